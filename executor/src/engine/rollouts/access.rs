//! The kubeconfigs that a caller has sent for a rollout: whether their tokens last long enough, and
//! their renewal.

use std::{
    collections::HashSet,
    time::{Duration, SystemTime},
};

use humantime::format_duration;
use prost::Message as _;
use switchyard_proto::v1::{self, cluster_access};
use switchyard_service::auth::{Identity, Permission};

use super::{
    Rollouts,
    log::Rollout,
    setup::{self, Setup},
};
use crate::{
    engine::{
        callers,
        error::Error,
        intake::{
            rollout::{PartialRolloutRequest, Template},
            stored,
        },
        permissions::{self, UNNAMED},
    },
    kubernetes::client::access::AccessSource,
    plan::AddressOrigin,
};

/// Fails if a token expires before the soaks can end, unless the caller renews it. Each cluster is
/// needed up to the end, for a rollback or a prune.
pub(super) fn check_expiry(request: &PartialRolloutRequest, now: SystemTime) -> Result<(), Error> {
    let stages = &request.strategy.stages;
    let soaks = stages.iter().filter_map(|stage| Duration::try_from(stage.soak?).ok());
    let soaks = soaks.fold(Duration::ZERO, Duration::saturating_add);
    if request.renews_access || soaks.is_zero() {
        return Ok(());
    }

    for cluster in stages.iter().flat_map(|stage| &stage.clusters) {
        let Some(expiry) = setup::source(request.access.get(cluster)).token_expiry() else {
            continue;
        };
        let left = expiry.duration_since(now).unwrap_or_default();
        if left < soaks {
            return Err(Error::TokenExpires {
                cluster: cluster.clone(),
                left: format_duration(Duration::from_secs(left.as_secs())),
                soaks: format_duration(soaks),
            });
        }
    }
    Ok(())
}

impl Rollouts {
    /// Replaces the kubeconfigs of a rollout, all of them or none. A run in progress keeps the
    /// kubeconfig that it began with.
    pub(super) async fn renew(
        &self,
        caller: Option<&Identity>,
        rollout: &Rollout,
        access: &[(String, AccessSource)],
    ) -> Result<(), Error> {
        if access.iter().any(|(_, source)| matches!(source, AccessSource::Kubeconfig(_))) {
            self.engine.callers.require(caller, &[Permission::use_kubeconfigs()]).await?;
        }

        let setup = rollout.setup().await?;
        let mut parts = Vec::new();
        let mut checked_variants = HashSet::new();
        for (name, source) in access {
            let Some((position, renewed)) = self.renewal(setup, name, source).await? else {
                continue;
            };
            let variant = setup.targets[position].variant;
            if callers::name(caller) != setup.author && checked_variants.insert(variant) {
                self.check_adapters(rollout, variant, renewed.clone()).await?;
            }

            parts.push((setup::access_part(position), renewed.encode_to_vec().into()));
            tokio::task::yield_now().await;
        }

        if !parts.is_empty() {
            let replacing = self.history.store.replace_rollout_parts(&rollout.key, &parts);
            self.history.written(replacing.await)?;
        }
        Ok(())
    }

    /// Returns the position of a cluster and its new access. Returns `None` for the context that
    /// the cluster already has, so that a caller can send all access of its first request.
    async fn renewal(
        &self,
        setup: &Setup,
        name: &str,
        source: &AccessSource,
    ) -> Result<Option<(usize, v1::ClusterAccess)>, Error> {
        let Some(position) = setup.targets.iter().position(|target| target.name == name) else {
            return Err(Error::unusable(name, "it is in no stage of the rollout; leave it out"));
        };
        let target = &setup.targets[position];
        if permissions::context(name, source).unwrap_or(UNNAMED) != target.context {
            let why = "the rollout reaches it in another way; only a kubeconfig that was sent with \
                       the rollout can be replaced";
            return Err(Error::unusable(name, why));
        }
        let AccessSource::Kubeconfig(text) = source else { return Ok(None) };
        target.locate(&self.engine, source).await?;

        let source = Some(cluster_access::Source::Kubeconfig(text.clone()));
        Ok(Some((position, v1::ClusterAccess { name: name.to_owned(), source })))
    }

    /// Fails if a kubeconfig would go to an adapter that only the rollout's author has named.
    async fn check_adapters(
        &self,
        rollout: &Rollout,
        variant: u32,
        access: v1::ClusterAccess,
    ) -> Result<(), Error> {
        let Template { header, steps, source } = rollout.part(&setup::plan_part(variant)).await?;
        let accepted = stored::of_rollout(
            self.engine.budget.share(usize::MAX),
            v1::PlanHeader { clusters: vec![access.name.clone()], ..header },
            steps,
            source,
            Some(access),
            AddressOrigin::EarlierRequest,
        )?;

        let not_allowed = self.engine.handover_policy(&accepted.access).refusals(&accepted.plan);
        if not_allowed.is_empty() { Ok(()) } else { Err(Error::AdaptersNotAllowed(not_allowed)) }
    }
}
