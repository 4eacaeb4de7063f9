//! Helm charts and kustomize folders as the input of the command.

mod back_to_helm;
mod drift;
mod flags;
mod input;
mod other_releases;
mod races;
mod random_hooks;
mod random_upgrades;
mod record;
mod remote_executor;
mod secrets;
mod sops;
mod templates;
mod unchanged;
