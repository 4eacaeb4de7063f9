//! The gRPC front end: streams and messages in and out. No other module handles streams or returns
//! a `tonic::Status`.

mod access;
mod chart_facts;
mod deploy;
mod deployments;
mod incoming;
mod planner;
mod refuse;
mod requests;
mod revision;
mod rollouts;
mod service;
mod session;

pub(crate) use self::{
    deployments::Deployments,
    incoming::Incoming,
    planner::{PlannerClient, RemotePlanner, TlsFiles},
    service::Executor,
};
