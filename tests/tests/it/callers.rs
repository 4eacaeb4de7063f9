//! Services that know their callers: real ServiceAccount tokens, and real RBAC on the auth cluster.

mod auth_cluster;
mod chart_lookups;
mod console;
mod fixture;
mod follow_up;
mod guarantees;
mod identity;
mod impersonate;
mod other_users;
mod permissions;
mod raw_calls;
mod records;
mod reservations;
mod rollouts;
mod rpc_permissions;
mod same_name;
mod teams;
mod watch;
