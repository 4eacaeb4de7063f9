//! The planner's readers, compared with those of Kubernetes.

mod schemas;
mod yaml;
