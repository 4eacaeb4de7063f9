//! Services that know their callers: real ServiceAccount tokens, and real RBAC on the auth cluster.

mod console;
mod follow_up;
mod guarantees;
mod identity;
mod impersonate;
mod other_users;
mod permissions;
mod reservations;
mod reviews;
mod rollouts;
mod same_name;
mod stage;
mod table;
mod teams;
mod watch;
mod wire;
