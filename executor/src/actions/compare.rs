//! Compares a plan with what the clusters have, and changes nothing (L5).

use std::sync::Arc;

use switchyard_proto::v1::{self, Standing};
use tokio_util::sync::CancellationToken;

use super::{Attempt, Fulfil, Needs, Observed, Order, Progress, Search, direct, direct::Prune as _};
use crate::{
    plan::{
        Adapter, Plan, Work,
        target::{StepIx, Target},
    },
    policy::responses::{
        classify::Verdict,
        failure::{Failure, Reason},
    },
};

/// Compares the steps of one plan.
pub(crate) struct Compare {
    pub(crate) plan: Arc<Plan>,
    pub(crate) direct: direct::Compare,
}

impl Fulfil for Compare {
    /// Charts are not compared.
    async fn prepare(self: Arc<Self>, _: StepIx, _: Target, _: CancellationToken) -> Needs {
        Needs::new()
    }

    async fn attempt(self: Arc<Self>, order: Order) -> Attempt {
        let Target::Cluster(cluster) = order.target else { unreachable!("steps are compared on clusters") };
        match &self.plan.steps[order.step].work {
            Work::Direct(object) | Work::Adapter(Adapter { object: Some(object), .. }) => {
                self.direct.compare(object, cluster, &order).await
            }
            Work::Adapter(Adapter { object: None, .. }) => {
                let text = "cannot be compared: the component is not a Kubernetes object, and only its adapter knows its state";
                let observed = Observed { standing: Standing::Unknown, ..Observed::default() };
                let verdict = Verdict::Unknown(Failure::new(Reason::KindUnknown, text));
                Attempt { observed: Some(Box::new(observed)), ..Attempt::ended(verdict) }
            }
        }
    }

    async fn clear_up(self: Arc<Self>, _: Progress) -> Needs {
        Needs::new()
    }

    async fn left_overs(self: Arc<Self>, verdict: v1::Verdict, stop: CancellationToken) -> Search {
        self.direct.left_overs(verdict, &stop).await
    }
}
