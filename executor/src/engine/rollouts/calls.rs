//! Calls about stored rollouts: who may make them, and what they do.

use std::{collections::BTreeSet, sync::Arc};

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
    rollout::Order,
    store::{self, rollouts::By},
    telemetry::attributes,
};

/// Maximum number of rollouts on a page, and the number that are looked at for one.
const PAGE: usize = 100;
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
            checked => checked.map(|()| (rollout, needed)),
        }
    }

    /// `before` is what the page token stands for.
    pub(crate) async fn list(
        &self,
        caller: Option<&Identity>,
        request: &v1::ListRolloutsRequest,
        before: i64,
    ) -> Result<v1::ListRolloutsResponse, Error> {
        let size = Some(request.page_size as usize).filter(|it| (1..PAGE).contains(it)).unwrap_or(PAGE);
        let found = self.history.counted(self.history.store.list_rollouts(request, before, SEARCHED + 1).await)?;
        let mut page = v1::ListRolloutsResponse::default();
        for (position, (key, info)) in found.into_iter().enumerate() {
            if page.rollouts.len() == size || position == SEARCHED {
                page.next_page_token = (key.number + 1).to_string();
                break;
            }
            let mut is_wanted =
                request.name.is_empty() || info.design.as_ref().is_some_and(|it| it.name == request.name);
            if let Some((auth, caller)) = self.engine.callers.auth.as_ref().zip(caller).filter(|_| is_wanted) {
                let origin = match self.get(key).setup().await {
                    Err(store::Error::Unreadable(_)) => permissions::Origin::default(),
                    setup => setup?.origin(),
                };
                is_wanted = auth.for_lists().missing(caller, &origin.needs(&caller.name, Verb::Get)).await?.is_empty();
            }
            page.rollouts.extend(is_wanted.then_some(info));
        }
        Ok(page)
    }

    /// Fails if the rollout's runs would not work here as where it was started.
    async fn can_continue(&self, id: &str, setup: &Setup) -> Result<(), Error> {
        let refuse = |how: &str| Err(Error::Rollout(format!("rollout {id} was started {how}")));
        // A command authenticates nobody, and a server has other contexts.
        match (setup.is_of_command, self.history.role == Role::Command) {
            (false, false) => return Ok(()),
            (false, true) => return refuse("by a server; go on with --executor"),
            (true, false) => return refuse("by the command; go on with it, without --executor"),
            (true, true) => {}
        }
        let given = setup::flags(&self.engine);
        let missing: Vec<_> = setup.flags.iter().filter(|it| !given.contains(it)).cloned().collect();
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
        let (rollout, by) = (self.find(id).await?, callers::name(caller));
        let setup = rollout.setup().await?;
        let (stage, members, dry_run) = {
            let machine = &rollout.current().await?.machine;
            (machine.current(), machine.members(machine.current()..machine.current() + 1), machine.head.info.dry_run)
        };
        let needed: BTreeSet<_> = match order {
            Order::Approve { .. } => {
                setup.targets[members].iter().map(|it| permissions::on(Verb::Approve, &it.context)).collect()
            }
            Order::Resume(_) => setup.targets.iter().map(|it| it.needs(dry_run)).collect(),
            Order::Pause { .. } | Order::Abort { .. } => setup.origin().needs(by, Verb::Cancel).into_iter().collect(),
        };
        if let Err(denied) = self.engine.callers.require(caller, &Vec::from_iter(needed)).await {
            return self.read(caller, id).await.and(Err(denied));
        }
        if !matches!(order, Order::Pause { .. } | Order::Abort { keeps: true, .. }) {
            self.can_continue(id, setup).await?;
        }
        let mut refusal = None;
        let committing = rollout.commit(|machine, now| {
            let result = match order {
                Order::Approve { .. } if machine.current() != stage => {
                    Err("the rollout has reached another stage; look at it again".into())
                }
                _ => machine.order(&order, by, now),
            };
            result.map_err(|why| refusal = Some(why)).unwrap_or_default()
        });
        let info = committing.await?;
        refusal.map_or(Ok(()), |why| Err(Error::Rollout(why)))?;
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
