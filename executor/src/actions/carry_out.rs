//! Carries steps out.

use std::sync::Arc;

use switchyard_proto::v1;
use tokio_util::sync::CancellationToken;

use super::{
    Attempt, Fulfil, Needs, Order, Progress, Search, adapter::ByAdapter, chart::Charts, direct::Prune as _,
    direct::Write,
};
use crate::{
    plan::{
        Plan, Work,
        target::{StepIx, Target},
    },
    policy::responses::{
        classify::Verdict,
        failure::{Failure, Reason},
    },
};

/// Dispatches each attempt by its kind of work.
///
/// An attempt's future is copied a few times on its way to where it runs. Rarely needed parts are boxed, so that the
/// common case, one PATCH, stays small.
pub(crate) struct CarryOut {
    pub(crate) plan: Arc<Plan>,
    pub(crate) direct: Write,
    pub(crate) adapter: ByAdapter,
    pub(crate) charts: Charts,
    pub(crate) is_first_run: bool,
}

impl Fulfil for CarryOut {
    async fn prepare(self: Arc<Self>, step: StepIx, target: Target, stop: CancellationToken) -> Needs {
        self.charts.prepare(step, target, &stop).await
    }

    async fn attempt(self: Arc<Self>, order: Order) -> Attempt {
        match (&self.plan.steps[order.step].work, order.target) {
            (Work::Direct(object), Target::Cluster(cluster)) => self.direct.carry_out(object, cluster, &order).await,
            (Work::Adapter(adapter), _) => {
                if self.plan.undeploys() {
                    let searches = adapter.clusters.iter().map(|&at| self.direct.direct().search_for(at, &order));
                    futures::future::join_all(searches).await;
                }
                Box::pin(self.adapter.carry_out(adapter, &order)).await
            }
            (Work::Direct(_), Target::Adapter(_)) => unreachable!("direct steps have clusters as targets"),
        }
    }

    async fn roll_back(self: Arc<Self>, order: Order) -> Attempt {
        match (&self.plan.steps[order.step].work, order.target) {
            (Work::Direct(object), Target::Cluster(cluster)) => self.direct.roll_back(object, cluster, &order).await,
            (Work::Adapter(_) | Work::Direct(_), _) => {
                let text = "not rolled back: what an adapter has done cannot be reverted";
                Attempt::ended(Verdict::Refused(Failure::new(Reason::Cancelled, text)))
            }
        }
    }

    async fn await_restored(self: Arc<Self>, order: Order) -> Attempt {
        match (&self.plan.steps[order.step].work, order.target) {
            (Work::Direct(object), Target::Cluster(at)) => {
                Box::pin(self.direct.await_restored(object, at, &order)).await
            }
            (Work::Adapter(_) | Work::Direct(_), _) => Attempt::nothing_to_revert(),
        }
    }

    async fn clear_up(self: Arc<Self>, progress: Progress) -> Needs {
        Box::pin(self.charts.clear_up(&progress)).await
    }

    fn is_first_run(&self) -> bool {
        self.is_first_run
    }

    async fn before_steps(self: Arc<Self>, stop: CancellationToken) -> Search {
        self.direct.before_steps(&stop).await
    }

    async fn left_overs(self: Arc<Self>, verdict: v1::Verdict, stop: CancellationToken) -> Search {
        self.direct.left_overs(verdict, &stop).await
    }
}
