//! The helpers that the tests of all features share.

pub(crate) mod api;
pub(crate) mod clusters;
pub(crate) mod console;
pub(crate) mod control_planes;
pub(crate) mod controllers;
pub(crate) mod design;
pub(crate) mod manifests;
pub(crate) mod metrics;
pub(crate) mod objects;
pub(crate) mod outcomes;
pub(crate) mod pair;
pub(crate) mod random;
pub(crate) mod recordings;
pub(crate) mod repository;
pub(crate) mod request;
pub(crate) mod rollouts;
pub(crate) mod seeds;
pub(crate) mod serve;
pub(crate) mod stage;
pub(crate) mod user;
pub(crate) mod wait;
pub(crate) mod workspace;
pub(crate) mod world;
