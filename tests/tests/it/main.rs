//! End-to-end tests with real control planes.

#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

mod adapter;
mod architecture;
mod carrier;
mod clients;
mod command;
mod compare;
mod crash;
mod deletion;
mod demo;
mod dependencies;
mod deploy;
mod design;
mod dice;
mod dry_run;
mod edits;
mod embedded;
mod faults;
mod fields;
mod grpcurl;
mod high_availability;
mod instructions;
mod judges;
mod kubeconfigs;
mod links;
mod manifests;
mod metrics;
mod pair;
mod partial;
mod proof;
mod readiness;
mod readme;
mod reasons;
mod releases;
mod sandbox;
mod secrets;
mod store;
mod store_input;
mod story;
mod trace;
mod two_designs;
mod undeploy;
mod world;
mod yaml;
