//! Reads what users deploy: manifests, kustomizations, charts, encrypted files and fleets.
//!
//! This is a library. It knows neither the terminal nor the command line, and calls neither planner
//! nor executor as a service. Its caller passes options, gets a [`ReadError`](error::ReadError) for
//! bad input, and learns of secret values and warnings through a [`Listener`](listener::Listener).

pub(crate) mod chart;
pub(crate) mod deployment_source;
pub(crate) mod download;
pub(crate) mod error;
pub(crate) mod files;
pub(crate) mod fleet;
pub(crate) mod home;
pub(crate) mod kustomize;
pub(crate) mod listener;
mod program;
pub(crate) mod sops;
pub(crate) mod source_map;
