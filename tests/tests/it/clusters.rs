//! Access to clusters: credentials, connections, discovery, admission control, and API servers that
//! fail or differ in version.

mod admission;
mod connections;
mod discovery;
mod kubeconfigs;
mod login_plugins;
mod private_addresses;
mod responses;
mod shared_connections;
mod user_agent;
mod versions;
mod watches;
