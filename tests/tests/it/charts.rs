//! Helm charts and kustomize folders as the input of the command.

mod case;
mod drift;
mod flags;
mod input;
mod judge;
mod lives;
mod others;
mod record;
mod secrets;
mod server;
mod sops;
mod unchanged;
mod way_back;
