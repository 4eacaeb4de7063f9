//! Undeploying and pruning: which objects are deleted, in which order, and which are kept.

mod by_name;
mod confirmation;
mod contents;
mod data;
mod dependents;
mod histories;
mod kept_objects;
mod order;
mod owner_references;
mod prune;
mod removal;
mod replaced_workloads;
mod shared_namespace;
mod throttled;
mod undeploy;
