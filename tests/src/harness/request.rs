//! Requests to the planner.

use std::collections::BTreeMap;

use serde_json::Value;
use switchyard_proto::v1::{self, Operation, PlanRequest, Prune, RunOptions, Verdict};

use super::{
    objects::{documents, text},
    outcomes::{fates, left_overs},
    services::Services,
    wait::LIMIT,
};
use crate::client::{self, Outcome};

/// A request under construction.
#[derive(Clone)]
pub struct Request(pub PlanRequest);

impl Request {
    /// Starts a request that deploys a design to the cluster `main`, and creates its namespaces.
    pub fn of(design: &Value) -> Self {
        Self(client::deploy(design.to_string(), &["main"])).options(|options| {
            options.create_namespaces = true;
            options.step_timeout = LIMIT.try_into().ok();
        })
    }

    /// Changes the run options.
    pub fn options(self, change: impl FnOnce(&mut RunOptions)) -> Self {
        Self(with_options(self.0, change))
    }

    /// Makes the run delete leftover objects.
    pub fn prune(self) -> Self {
        self.options(|options| options.set_prune(Prune::Delete))
    }

    /// Turns the request into an undeploy.
    pub fn undeploy(self) -> Self {
        Self(undeploy(&self.0))
    }

    /// Returns the request for a dry run.
    pub fn dry(&self) -> PlanRequest {
        PlanRequest { dry_run: true, ..self.0.clone() }
    }

    /// Sets the namespace of objects that name none.
    pub fn default_namespace(self, namespace: &str) -> Self {
        self.options(|options| options.default_namespace = namespace.into())
    }

    /// Sets the timeout of each step.
    pub fn timeout(self, seconds: i64) -> Self {
        self.options(|options| {
            options.step_timeout = Some(prost_types::Duration { seconds, nanos: 0 })
        })
    }

    /// Runs the request on the cluster with controllers, and checks its verdict.
    pub async fn run(&self, verdict: Verdict) -> Outcome {
        let outcome = Services::with_controllers().await.run(self.0.clone()).await;
        assert_eq!(
            outcome.verdict(),
            verdict,
            "{:#?}\n{:#?}",
            outcome.summary.rows,
            left_overs(&outcome).collect::<Vec<_>>()
        );
        outcome
    }

    /// Checks that the dry run, the comparison and the run all report these [`fates`].
    pub async fn expect(&self, verdict: Verdict, wanted: &[(&Value, &str)]) -> Outcome {
        let services = Services::with_controllers().await;
        let wanted: BTreeMap<_, _> = wanted
            .iter()
            .map(|(object, fate)| {
                (text(&object["metadata"]["name"]).to_owned(), (*fate).to_owned())
            })
            .collect();
        let dry = services.run(self.dry()).await;
        assert_eq!(fates(&dry), wanted, "dry run: {:#?}", dry.summary);
        if self.0.operation() != Operation::Undeploy {
            let client = services.client().await;
            let compared = client
                .compare(client.plan(self.0.clone()).await.unwrap(), services.access())
                .await
                .unwrap();
            assert_eq!(fates(&compared), wanted, "comparison");
        }
        let outcome = self.run(verdict).await;
        assert_eq!(fates(&outcome), wanted, "run");
        outcome
    }
}

/// Returns a request to deploy these manifests to the cluster east of a testbed in memory.
pub fn manifests(objects: &[&Value]) -> Request {
    let request = client::deploy(documents(objects.iter().copied()), &["east"]);
    Request(PlanRequest { name: "shop".into(), ..request }).default_namespace("shop")
}

/// Changes the run options of a request.
pub fn with_options(
    mut request: PlanRequest,
    change: impl FnOnce(&mut v1::RunOptions),
) -> PlanRequest {
    change(request.options.get_or_insert_default());
    request
}

/// Returns the request that undeploys the same design.
pub fn undeploy(request: &PlanRequest) -> PlanRequest {
    PlanRequest { operation: Operation::Undeploy.into(), ..request.clone() }
}

/// Replaces the options of a request by a step timeout, which includes the step's dependencies.
pub fn with_step_timeout(request: PlanRequest, seconds: i64) -> PlanRequest {
    let step_timeout = Some(prost_types::Duration { seconds, nanos: 0 });
    PlanRequest { options: Some(RunOptions { step_timeout, ..RunOptions::default() }), ..request }
}
