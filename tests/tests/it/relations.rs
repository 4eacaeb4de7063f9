//! What objects mean to each other, in a deployment, a deletion and a rollback of manifests, on
//! clusters with controllers. Timeouts and the order of requests are tested on scripted clusters.

mod adoption;
mod argo;
mod data;
mod deleting;
mod gone;
mod histories;
mod hooks;
mod last_look;
mod mistakes;
mod model;
mod owners;
mod prerequisites;
mod rollback;
mod successors;
mod third_party;
mod webhooks;
mod writing;
