//! The kustomize folders and the Helm chart in `k8s/`, which install the services.

mod chart;
mod high_availability;
mod kustomize;
mod multi_tenant;
mod rights;
