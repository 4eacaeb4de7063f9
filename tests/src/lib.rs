//! The test environment of Switchyard: API servers on etcd, a collector of traces, and the two
//! programs themselves.
//!
//! Tests share one environment per test binary, [`Sandbox::shared`](sandbox::Sandbox::shared), and
//! use separate namespaces. A test that disturbs a cluster starts its own
//! [`ControlPlane`](sandbox::ControlPlane). Everything runs on this machine, listens only on
//! loopback, and ends with the process that started it. A test that is not about the API server's
//! own behaviour uses a [`ScriptedCluster`](scripted::ScriptedCluster) instead.

pub mod adapter;
pub mod browser;
pub mod chart;
pub mod client;
pub mod clients;
pub mod console;
pub mod embedded;
pub mod fault;
pub mod fleet;
pub mod harness;
pub mod plan;
pub mod pods;
pub mod prerequisites;
pub mod programs;
pub mod registration;
pub mod relay;
pub mod rollout;
pub mod sandbox;
pub mod scripted;
pub mod tenants;
pub mod usage;
pub mod work;
