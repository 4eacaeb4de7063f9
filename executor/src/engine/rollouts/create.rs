//! Checks the request for a rollout against this executor, and stores it. No cluster is contacted.

use std::{collections::BTreeSet, time::SystemTime};

use prost::Message as _;
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1;
use switchyard_service::{attributes as common, auth::Identity, telemetry};
use tracing::Span;

use super::{
    Rollouts, log,
    setup::{self, Setup, Target},
    task::link,
};
use crate::{
    engine::{
        callers::{self, StoredCaller},
        child,
        error::Error,
        history::Role,
        intake::rollout::Request,
        permissions::{self, UNNAMED, request_key},
    },
    rollout::Machine,
    store::rollouts::{By, NewRollout, SETUP},
    telemetry::attributes,
};

/// Number of clusters without a stage that are named.
const NAMED: usize = 50;

impl Rollouts {
    /// Starts a rollout, or returns the one that was started with the same request id.
    pub(crate) async fn create(&self, caller: Option<&Identity>, request: &Request) -> Result<v1::RolloutInfo, Error> {
        let Self { engine, history, .. } = self;
        if let Some(stage) = request.strategy.stages.iter().find(|it| it.separate_approver && caller.is_none()) {
            return Err(Error::Rollout(format!(
                "stage {} demands a separate approver, but only an executor with --auth-cluster knows who calls; use one",
                stage.name
            )));
        }
        let (targets, info) = (self.targets(caller, request).await?, info(caller, request));
        let (stages, traceparents) = request.strategy.stages.iter().map(|it| traced(&info.rollout_id, it)).unzip();
        let (machine, entries) = Machine::begin(info, stages, &request.unplanned, request.is_paused, SystemTime::now());
        let (info, is_of_command) = (&machine.head.info, history.role == Role::Command);

        let plans =
            (0..).zip(&request.variants).map(|(ix, it)| (setup::plan_part(ix), it.template.encode_to_vec().into()));
        let mut parts: Vec<(String, bytes::Bytes)> = plans.collect();
        let mut digest = Sha256::new_with_prefix(request.strategy.encode_length_delimited_to_vec());
        parts.iter().for_each(|(_, plan)| digest.update(plan));
        targets.iter().for_each(|it| digest.update(it.encode_length_delimited_to_vec()));
        let setup = Setup {
            targets,
            traceparents,
            is_of_command,
            digest: digest.finalize().to_vec(),
            author: info.caller.clone(),
            flags: setup::flags(engine),
        };
        let stored = caller
            .map(|it| StoredCaller { identity: it.clone(), impersonated: engine.callers.impersonates }.before(&[]));
        parts
            .extend([(SETUP.into(), setup.encode_to_vec().into()), (setup::CALLER.into(), stored.unwrap_or_default())]);
        for (ix, target) in setup.targets.iter().enumerate() {
            parts
                .extend(request.access.get(&target.name).map(|it| (setup::access_part(ix), it.encode_to_vec().into())));
        }

        let written: Vec<_> = setup.targets.iter().filter(|it| !it.server.is_empty() && !info.dry_run).collect();
        let deployment = |target: &Target| &request.variants[target.variant as usize].deployment;
        let new = NewRollout {
            request_id: request_key(&info.caller, &request.start.request_id),
            parts,
            design: request.variants[0].deployment.design.clone(),
            places: written.iter().flat_map(|it| child::places(deployment(it), &it.server)).collect(),
            first: log::change(&Machine::default(), &machine, &entries, is_of_command),
        };
        if let Some(key) = history.written(history.store.create_rollout(&new).await)? {
            log::announce(history, &key.id, &Machine::default(), &entries);
            self.take_up(&self.get(key));
            return Ok(info.clone());
        }
        if let Some(key) = history.counted(history.store.find_rollout(By::Request(&new.request_id)).await)? {
            let earlier = self.get(key);
            if earlier.setup().await?.digest != setup.digest {
                return Err(Error::OtherRollout(earlier.key.id.clone()));
            }
            self.take_up(&earlier);
            return Ok(earlier.current().await?.machine.head.info.clone());
        }
        let taken = history.counted(history.store.rollout_places(&new.design).await)?;
        written.iter().try_for_each(|it| child::check_free(&taken, deployment(it), &it.name, &it.server))?;
        Err(Error::Superseded("another rollout of this deployment has just ended; try again".into()))
    }

    /// Returns the clusters of all stages, if the caller may deploy to them and this executor knows the way.
    async fn targets(&self, caller: Option<&Identity>, request: &Request) -> Result<Vec<Target>, Error> {
        let (mut targets, mut sources, mut unusable) = (Vec::new(), Vec::new(), Vec::new());
        for name in request.strategy.stages.iter().flat_map(|it| &it.clusters) {
            let (access, variant) = (request.access.get(name), request.planned.get(name).copied().unwrap_or_default());
            let source = setup::source(access);
            let context = permissions::context(name, &source).unwrap_or(UNNAMED).to_owned();
            targets.push(Target {
                name: name.clone(),
                context,
                server: String::new(),
                variant,
                has_access: access.is_some(),
            });
            sources.push(source);
        }
        let dry_run = request.variants[0].template.header.dry_run;
        let needed: BTreeSet<_> = targets.iter().map(|it| it.needs(dry_run)).collect();
        self.engine.callers.require(caller, &Vec::from_iter(needed)).await?;
        for (target, source) in targets.iter_mut().zip(&sources) {
            if request.planned.contains_key(&target.name) {
                match target.locate(&self.engine, source).await {
                    Err(Error::Unusable(why)) => unusable.extend(why),
                    located => target.server = located?,
                }
                tokio::task::yield_now().await;
            }
        }
        if unusable.is_empty() { Ok(targets) } else { Err(Error::Unusable(unusable)) }
    }
}

fn info(caller: Option<&Identity>, Request { strategy, variants, start, .. }: &Request) -> v1::RolloutInfo {
    let (header, version) = (&variants[0].template.header, variants[0].deployment.version.clone());
    v1::RolloutInfo {
        rollout_id: uuid::Uuid::new_v4().to_string(),
        design: Some(v1::DesignRef { version, ..header.design.clone().unwrap_or_default() }),
        instance: header.instance.clone(),
        caller: callers::name(caller).to_owned(),
        labels: start.labels.clone(),
        on_failure: strategy.on_failure().max(v1::OnStageFailure::Pause).into(),
        without_stage: strategy.without_stage.iter().take(NAMED).cloned().collect(),
        without_stage_left_out: strategy.without_stage.len().saturating_sub(NAMED) as u32,
        dry_run: header.dry_run,
        trace_id: telemetry::trace_id_of(&Span::current()).unwrap_or_default(),
        ..Default::default()
    }
}

/// Begins the trace of a stage. Its root ends at once, since no process lasts as long as a stage may; its tasks add their spans.
fn traced(rollout_id: &str, stage: &v1::PlannedStage) -> (v1::RolloutStage, String) {
    let span = tracing::info_span!(
        parent: None,
        "stage",
        { common::OTEL_NAME } = format_args!("stage {}", stage.name),
        { attributes::ROLLOUT_ID } = rollout_id,
        { attributes::STAGE } = stage.name,
    );
    link(&Span::current(), &span);
    let trace_id = telemetry::trace_id_of(&span).unwrap_or_default();
    (
        v1::RolloutStage { settings: Some(stage.clone()), trace_id, ..Default::default() },
        telemetry::traceparent_of(&span).unwrap_or_default(),
    )
}
