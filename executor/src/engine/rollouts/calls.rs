//! Calls about stored rollouts: who may make them, and what they do.

use std::sync::Arc;

use switchyard_proto::v1;
use switchyard_service::{
    attributes::CALLER,
    auth::{self, Identity, Permission, Verb},
};

use super::{
    Rollouts,
    log::Rollout,
    setup::{self, Setup},
};
use crate::{
    engine::{callers, error::Error, history::Role, permissions},
    kubernetes::client::access::Source,
    rollout::{Order, state::only},
    store::{
        self,
        rollouts::{By, Key},
    },
    telemetry::attributes,
};

/// Maximum number of rollouts on a page.
const PAGE: usize = 100;
/// Maximum number of rollouts that are decrypted and checked for one page.
const SEARCHED: usize = 500;

impl Rollouts {
    async fn find(&self, id: &str) -> Result<Arc<Rollout>, Error> {
        let key = self.history.counted(self.history.store.find_rollout(By::Id(id)).await)?;
        key.map(|key| self.get(key)).ok_or(Error::UnknownRollout)
    }

    /// Returns a rollout that the caller may see, and the permissions that allow that.
    pub(crate) async fn read(
        &self,
        caller: Option<&Identity>,
        id: &str,
    ) -> Result<(Arc<Rollout>, Vec<Permission>), Error> {
        let rollout = self.find(id).await?;
        let needed = rollout.setup().await?.origin().needs(callers::name(caller), Verb::Get);
        match self.engine.callers.require(caller, &needed).await {
            Err(Error::Auth(auth::Error::Denied { .. })) => Err(Error::UnknownRollout),
            Err(error) => Err(error),
            Ok(()) => Ok((rollout, needed)),
        }
    }

    /// `before` is what the page token stands for.
    pub(crate) async fn list(
        &self,
        caller: Option<&Identity>,
        request: &v1::ListRolloutsRequest,
        before: i64,
    ) -> Result<v1::ListRolloutsResponse, Error> {
        let size = if request.page_size == 0 { PAGE } else { PAGE.min(request.page_size as usize) };
        let found = self.history.counted(self.history.store.list_rollouts(request, before, SEARCHED + 1).await)?;
        let mut page = v1::ListRolloutsResponse::default();
        for (position, (key, info)) in found.into_iter().enumerate() {
            if page.rollouts.len() == size || position == SEARCHED {
                page.next_page_token = (key.number + 1).to_string();
                break;
            }
            let has_name =
                request.name.is_empty() || info.design.as_ref().is_some_and(|design| design.name == request.name);
            if has_name && self.is_visible(caller, key).await? {
                page.rollouts.push(info);
            }
        }
        Ok(page)
    }

    async fn is_visible(&self, caller: Option<&Identity>, key: Key) -> Result<bool, Error> {
        let Some((auth, caller)) = self.engine.callers.to_check(caller)? else { return Ok(true) };
        let origin = match self.get(key).setup().await {
            // Without its setup, only a caller who may read all clusters sees the rollout.
            Err(store::Error::Unreadable(_)) => permissions::Origin::default(),
            setup => setup?.origin(),
        };
        Ok(auth.for_lists().missing(caller, &origin.needs(&caller.name, Verb::Get)).await?.is_empty())
    }

    /// Fails if the rollout's runs would not work here as where it was started.
    async fn can_continue(&self, id: &str, setup: &Setup) -> Result<(), Error> {
        let refuse = |how: &str| Err(Error::Rollout(format!("rollout {id} was started {how}")));
        // A command authenticates nobody, and a server has other contexts.
        match self.history.role {
            Role::Server if setup.is_of_command => return refuse("by the command; go on with it, without --executor"),
            Role::Server => return Ok(()),
            Role::Command if setup.is_of_command => {}
            Role::Command => return refuse("by a server; go on with --executor"),
        }
        let given = setup::flags(&self.engine);
        let missing: Vec<_> = setup.flags.iter().filter(|flag| !given.contains(flag)).cloned().collect();
        if !missing.is_empty() {
            return refuse(&format!("with {}; pass that here too", missing.join(" and ")));
        }
        // With another kubeconfig, every cluster would fail.
        for target in &setup.targets {
            if !target.has_access && !target.server.is_empty() {
                target.locate(&self.engine, &Source::Name).await?;
            }
        }
        Ok(())
    }

    /// Carries out an order, and returns the rollout after it.
    pub(crate) async fn order(
        &self,
        caller: Option<&Identity>,
        id: &str,
        order: Order,
    ) -> Result<v1::RolloutInfo, Error> {
        let rollout = self.find(id).await?;
        let by = callers::name(caller);
        let setup = rollout.setup().await?;
        let log = rollout.current().await?;
        let stage = log.machine.current();
        let needed = setup.needed_for(&order, by, log.machine.members(only(stage)), log.machine.head.info.dry_run);
        drop(log);
        if let Err(denied) = self.engine.callers.require(caller, &needed).await {
            // A denial would tell a caller who may not read the rollout that it exists.
            self.read(caller, id).await?;
            return Err(denied);
        }
        let starts_runs = match order {
            Order::Approve { .. } | Order::Resume(_) => true,
            Order::Pause { .. } => false,
            Order::Abort { keeps, .. } => !keeps,
        };
        if starts_runs {
            self.can_continue(id, setup).await?;
        }
        let mut refusal = None;
        let committing = rollout.commit(|machine, now| {
            // The permission to approve was checked for the clusters of that stage only.
            let result = if matches!(order, Order::Approve { .. }) && machine.current() != stage {
                Err("the rollout has reached another stage; look at it again".into())
            } else {
                machine.order(&order, by, now)
            };
            result.unwrap_or_else(|why| {
                refusal = Some(why);
                Vec::new()
            })
        });
        let info = committing.await?;
        if let Some(why) = refusal {
            return Err(Error::Rollout(why));
        }
        tracing::info!(
            { attributes::ROLLOUT_ID } = id,
            { CALLER } = attributes::non_empty(by),
            ?order,
            "the rollout was steered"
        );
        if !matches!(order, Order::Pause { .. }) {
            self.take_up(&rollout);
        }
        Ok(info)
    }
}
