//! The phases before a run: checks the clusters, locks them, checks the caller's expectations, and admits the run.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use switchyard_proto::{Kept, v1};
use switchyard_service::{attributes as common, auth::Identity, telemetry};
use tokio::{sync::OwnedSemaphorePermit, time::Instant};
use tracing::{Instrument, Span, field::Empty};

use super::{
    Engine, Error,
    callers::{self, StoredCaller},
    claims::{self, Claim},
    history::History,
    intake::{Accepted, stored::Parts},
    log::Names,
    permissions::Origin,
    preflight::{Checks, PATIENCE},
    runs::{self, Caller, Run, Stored},
    task::Task,
};
use crate::{
    actions::{
        Site,
        direct::{Changed, Direct, Lists},
        handover,
    },
    clients::user_agent,
    kubernetes::{
        client::{
            access::{Access, Reader},
            fence,
        },
        locks::{ForRun, Locks},
        objects::{
            Cluster,
            lease::{LastRun, Leave},
        },
    },
    mask::OfDesign,
    plan::{Mode, Plan, target::Clusters},
    policy::resume::Earlier,
    store,
    telemetry::attributes,
};

/// A run that this executor has taken over.
pub(super) struct Resumed {
    pub(super) claim: Claim,
    pub(super) earlier: Arc<Earlier>,
    pub(super) events: Vec<Kept<v1::ExecuteResponse>>,
    pub(super) checkpoints: u64,
    pub(super) trace_id: String,
    /// Reason of a cancel that it has received.
    pub(super) cancel: Option<String>,
}

/// Checks the clusters and starts the run, or returns why it was not started.
pub(crate) async fn start(
    engine: &Arc<Engine>,
    accepted: Accepted,
    checks: Checks,
    is_gone: impl Fn() -> bool,
) -> Result<Caller, Error> {
    begin(engine, accepted, checks, is_gone, &mut None).await
}

/// Like [`start`], for a run that another executor has begun. Takes `resumed` unless it fails.
pub(super) async fn resume(
    engine: &Arc<Engine>,
    accepted: Accepted,
    checks: Checks,
    resumed: &mut Option<Resumed>,
) -> Result<(), Error> {
    let begun = begin(engine, accepted, checks, || false, resumed).await.map(Caller::leave);
    begun.map_err(|error| if engine.shutdown.is_draining() { Error::ShuttingDown } else { error })
}

async fn begin(
    engine: &Arc<Engine>,
    accepted: Accepted,
    checks: Checks,
    is_gone: impl Fn() -> bool,
    resumed: &mut Option<Resumed>,
) -> Result<Caller, Error> {
    let identity = checks.caller.clone();
    let caller = callers::name(identity.as_deref());
    let slot = match engine.slot(identity.as_deref()) {
        Ok(slot) => slot,
        // It was admitted when it began.
        Err(_) if resumed.is_some() => None,
        Err(error) => {
            error.record(caller, &Span::none());
            return Err(error);
        }
    };
    let plan = &accepted.plan;
    let not_allowed = handover::not_allowed(plan, &accepted.access, &engine.adapter_allow, engine.impersonates);
    let secrets = Arc::new(OfDesign::new(plan.secrets()));
    let run_id = checks.run_id.clone();
    let checked = if plan.mode() == Mode::CarryOut && !not_allowed.is_empty() {
        Err(Error::AdaptersNotAllowed(not_allowed))
    } else {
        let clusters = tokio::select! {
            clusters = checks.finish(plan, &accepted.access, &secrets) => clusters,
            // A login may take minutes, and no run would follow it.
            () = engine.shutdown.draining() => Err(Error::ShuttingDown),
        };
        clusters.map(|clusters| Checked {
            run_id: run_id.clone(),
            identity: identity.clone(),
            slot,
            secrets,
            not_allowed,
            clusters,
        })
    };
    // The run begins after the checks, so its span does not include them.
    let span = tracing::info_span!(
        "run",
        { common::OTEL_NAME } = "run",
        { common::OTEL_STATUS_CODE } = Empty,
        { common::OTEL_STATUS_DESCRIPTION } = Empty,
        { common::ERROR_TYPE } = Empty,
        { attributes::RUN_ID } = run_id,
        { common::CALLER } = attributes::non_empty(caller),
        { attributes::PLAN_ID } = plan.id,
        { attributes::DESIGN_ID } = plan.design.id,
        { attributes::DESIGN_NAME } = plan.design.name,
        { attributes::LABELS } = Empty,
        { attributes::OUTCOME } = Empty,
    );
    let labels = labels(&accepted.start);
    if !labels.is_empty() {
        span.record(attributes::LABELS, &labels);
    }
    let started = match checked {
        Ok(checked) => lock_and_begin(engine, accepted, checked, is_gone, resumed, &span).await,
        Err(error) => Err(error),
    };
    match &started {
        Err(Error::RequestTaken) | Ok(_) => {}
        Err(_) if resumed.is_some() => {}
        Err(error) => span.in_scope(|| error.record(caller, &span)),
    }
    started
}

/// What the checks before a run have found.
struct Checked {
    run_id: String,
    identity: Option<Arc<Identity>>,
    slot: Option<OwnedSemaphorePermit>,
    secrets: Arc<OfDesign>,
    /// Adapters that may not be called; empty unless this is a dry run.
    not_allowed: Vec<handover::NotAllowed>,
    clusters: Clusters<Arc<Cluster>>,
}

async fn lock_and_begin(
    engine: &Arc<Engine>,
    accepted: Accepted,
    Checked { run_id, identity, slot, secrets, not_allowed, clusters }: Checked,
    is_gone: impl Fn() -> bool,
    resumed: &mut Option<Resumed>,
    span: &Span,
) -> Result<Caller, Error> {
    let Accepted { plan, access, start, expected, header, share, parts } = accepted;
    let origin = identity.as_ref().map(|caller| Origin::new(&caller.name, plan.clusters.iter().zip(&access)));
    let origin = origin.unwrap_or_default();
    let for_adapters = for_adapters(&plan, &clusters).await?;
    // Taken before the check, so that a drain either waits for this run or prevents it.
    let _awaited = engine.tasks.token();
    if engine.shutdown.is_draining() {
        return Err(Error::ShuttingDown);
    }
    let history = engine.history_for(&plan);
    let (trace_id, epoch) = match resumed {
        Some(resumed) => (resumed.trace_id.clone(), resumed.claim.stored.epoch),
        None => (telemetry::trace_id_of(span).unwrap_or_default(), history.is_some().into()),
    };
    let mut locks = lock(engine, &plan, (&run_id, epoch), &clusters).instrument(span.clone()).await?;
    if let (Some(resumed), Some(history)) = (resumed.as_mut(), history)
        && let Err(error) = catch_up(history, &plan, &clusters, &locks, resumed).await
    {
        locks.release(Duration::MAX, Leave::NotBegun).await;
        return Err(error);
    }
    locks.warnings.extend(clusters.iter().flat_map(|cluster| of_kubeconfig(&engine.access, &plan, cluster)));
    if is_gone() && !plan.options.continues_without_client {
        locks.release(Duration::MAX, Leave::NotBegun).await;
        return Err(Error::CallerGone);
    }
    let servers: Vec<_> =
        clusters.iter().map(|it| runs::Server { url: it.server.clone(), is_leased: it.is_leased() }).collect();
    let sites = clusters.into_iter().zip(for_adapters);
    let sites = sites.map(|(cluster, for_adapters)| Site { cluster, for_adapters });
    let sites: Arc<Clusters<_>> = Arc::new(sites.collect());
    let plan = Arc::new(plan);
    let lists = Lists::new(&plan, locks.past.clone().into(), engine.budget.clone(), !expected.is_empty());
    let mut direct = Direct::new(plan.clone(), sites.clone(), secrets.clone(), engine.everywhere.clone(), lists);
    if !expected.is_empty() {
        let checked = direct.hold_to(&expected, Instant::now() + PATIENCE).instrument(span.clone()).await;
        if let Some(refused) = not_as_expected(&plan, checked) {
            locks.release(Duration::MAX, Leave::NotBegun).await;
            return Err(refused);
        }
    }
    let options = header.options.clone();
    let (labels, request_id) = (labels(&start), start.request_id.clone());
    let stored = match resumed {
        Some(Resumed { events, checkpoints, .. }) => Some(Stored { events: events.clone(), checkpoints: *checkpoints }),
        None => history.map(|_| Stored::default()),
    };
    let entry =
        runs::Entry { id: run_id, plan: &plan, servers: &servers, trace_id, start, origin, slot, header, stored };
    let (run, controls) = engine.runs.begin(entry)?;
    let (claim, earlier) = match (resumed.take(), history) {
        (Some(Resumed { claim, earlier, cancel, .. }), _) => {
            if let Some(reason) = cancel {
                run.cancel(v1::CancelledBy::Caller, reason).await;
            }
            (Some(claim), earlier)
        }
        (None, Some(history)) => match create(engine, history, &run, identity.as_deref(), parts).await {
            Ok(claim) => (Some(claim), Arc::default()),
            Err(error) => {
                engine.runs.forget(&run);
                locks.release(Duration::MAX, Leave::NotBegun).await;
                return Err(error);
            }
        },
        (None, None) => (None, Arc::default()),
    };
    if let Some(claim) = &claim {
        sites.iter().for_each(|site| site.cluster.guard_with_claim(claim.fence.clone()));
    }
    let names = Names { caller: run.origin.caller.clone(), labels, request_id, epoch };
    let caller = Caller::of(run.clone());
    let task = Task { run, plan, sites, names, options, controls, locks, share, claim, earlier, span: span.clone() };
    task.spawn(engine, direct, secrets, not_allowed);
    Ok(caller)
}

/// Learns what has happened since the run lost its owner: a later run of its design, which is an error, or a cancel.
async fn catch_up(
    history: &History,
    plan: &Plan,
    clusters: &Clusters<Arc<Cluster>>,
    locks: &Locks,
    resumed: &mut Resumed,
) -> Result<(), Error> {
    let run_id = &resumed.claim.stored.run_id;
    let mut why = locks.superseded(run_id, plan.undeploys()).await;
    let without_lease: Vec<_> = clusters.iter().filter(|it| !it.is_leased()).map(|it| &it.name).collect();
    if why.is_none() && !plan.dry_run && !without_lease.is_empty() {
        why = history.superseded(run_id, plan, &without_lease).await?;
    }
    if let Some(why) = why {
        return Err(Error::Superseded(why));
    }
    if resumed.cancel.is_none() {
        let cancels = history.counted(history.store.cancels(&history.owner).await)?;
        resumed.cancel = cancels.into_iter().find(|(id, _)| id == run_id).map(|(_, reason)| reason);
    }
    Ok(())
}

/// Stores a new run with its plan, and returns the claim on it.
async fn create(
    engine: &Engine,
    history: &Arc<History>,
    run: &Run,
    caller: Option<&Identity>,
    parts: Option<Parts>,
) -> Result<Claim, Error> {
    let Parts { head, steps, secrets } = parts.ok_or(Error::Internal)?;
    let (plan, header) = (store::Plan { head, steps }, run.header().unwrap_or_default());
    let secrets = match caller.cloned() {
        Some(identity) => StoredCaller { identity, impersonated: engine.impersonates }.before(&secrets),
        None => secrets,
    };
    let (request_id, contexts) = (run.request_key.clone(), run.origin.contexts.clone());
    let new = store::NewRun { info: run.info(), request_id, contexts, header, plan, secrets };
    let asked = fence::now();
    match history.counted(history.store.create(&new, &history.owner, claims::term()).await) {
        Ok(Some(stored)) => {
            // A wait for the database counts against the claim, which might then end before its first renewal.
            let again = fence::now();
            let is_renewed = again.saturating_sub(asked) > claims::term() / 5
                && history.counted(history.store.renew(&stored, claims::term()).await).is_ok();
            Ok(Claim::new(history.clone(), stored, if is_renewed { again } else { asked }))
        }
        Ok(None) => Err(Error::RequestTaken),
        Err(error) => {
            // The commit may have happened, and a run that was refused must not be carried out by a takeover.
            let (history, run_id) = (history.clone(), run.id.clone());
            let cancelling = async move {
                while history.store.cancel(&run_id, "its start was refused").await.is_err() {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            };
            let cancelling = tokio::time::timeout(claims::term() * 4, cancelling);
            engine.tasks.spawn(engine.shutdown.token().run_until_cancelled_owned(cancelling));
            Err(error.into())
        }
    }
}

/// Locks the design on its clusters. A run that writes nothing only reads what the Leases record.
async fn lock(
    engine: &Engine,
    plan: &Plan,
    owner: (&str, u32),
    clusters: &Clusters<Arc<Cluster>>,
) -> Result<Locks, Error> {
    let Some(locking) = &engine.locking else { return Ok(Locks::none(engine.tasks.clone(), Vec::new())) };
    match plan.mode() {
        Mode::CarryOut => {
            read_ahead(engine, plan, clusters);
            Ok(locking.lock(for_run(engine, plan, owner), &clusters.raw).await?)
        }
        Mode::Rehearse => {
            let kinds = plan.clusters.keys().map(|cluster| plan.kinds_on(cluster).collect()).collect();
            Ok(Locks::none(engine.tasks.clone(), locking.past(plan.design_key(), &clusters.raw, kinds).await))
        }
    }
}

/// Returns the labels as text for spans and the log.
fn labels(start: &v1::Start) -> String {
    let mut labels: Vec<_> = start.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    labels.sort_unstable();
    labels.join(",")
}

/// Starts to read what the first writes need: the schemas, and the kinds that do not come with the design. Nobody waits for it here:
/// the answers are cached, and whoever needs one that is still under way waits for it.
fn read_ahead(engine: &Engine, plan: &Plan, clusters: &Clusters<Arc<Cluster>>) {
    let deadline = Instant::now() + PATIENCE;
    let deploys = plan.operation != v1::Operation::Undeploy;
    for (ix, cluster) in clusters.iter_enumerated() {
        // One kind of each version is enough, because the answer has all of them.
        let kinds: BTreeMap<_, _> =
            plan.served_kinds_on(ix).map(|(version, kind)| (version.to_owned(), kind.to_owned())).collect();
        let cluster = cluster.clone();
        let reading = async move {
            let cluster = &cluster;
            let find = |(version, kind): (String, String)| async move {
                cluster.find(&version, &kind, Instant::now(), deadline).await.ok()
            };
            let schema = async {
                if deploys {
                    cluster.schema("v1", deadline).await;
                }
            };
            tokio::join!(join_all(kinds.into_iter().map(find)), schema);
        };
        // A drain does not wait for what no run may need any more.
        engine.tasks.spawn(engine.shutdown.token().run_until_cancelled_owned(reading).in_current_span());
    }
}

/// Returns the description of the run for its locks.
fn for_run<'a>(engine: &Engine, plan: &'a Plan, (run_id, epoch): (&str, u32)) -> ForRun<'a> {
    ForRun {
        design: plan.design_key(),
        run: LastRun::begin(run_id, &plan.id, &plan.design.version, plan.operation, user_agent::executor()),
        epoch,
        stop: engine.shutdown.token(),
        removes: plan.operation == v1::Operation::Undeploy,
        kinds: plan.clusters.keys().map(|cluster| plan.kinds_on(cluster).collect()).collect(),
    }
}

/// Returns the kubeconfigs that adapters receive; empty ones if no adapter is called.
async fn for_adapters(plan: &Plan, clusters: &Clusters<Arc<Cluster>>) -> Result<Clusters<String>, Error> {
    if plan.adapters.is_empty() || plan.mode() == Mode::Rehearse {
        return Ok(plan.clusters.iter().map(|_| String::new()).collect());
    }
    let mut unusable = Vec::new();
    let mut kubeconfigs = Clusters::with_capacity(clusters.len());
    for (name, cluster) in plan.clusters.iter().zip(clusters) {
        match cluster.way().kubeconfig(Reader::Adapter).await {
            Ok(kubeconfig) => kubeconfigs.push(kubeconfig),
            Err(error) => unusable.push((name.clone(), error.to_string())),
        }
    }
    if unusable.is_empty() { Ok(kubeconfigs) } else { Err(Error::Unusable(unusable)) }
}

/// Returns the warnings about the kubeconfig of a cluster.
fn of_kubeconfig(access: &Access, plan: &Plan, cluster: &Cluster) -> Vec<String> {
    let uses_default = || {
        let mut objects = plan.steps.iter().filter_map(|step| step.object());
        plan.options.default_namespace == "default" && objects.any(|object| object.head.metadata.namespace.is_none())
    };
    let ignored = access.ignored_namespace(cluster.way()).filter(|_| uses_default()).map(|namespace| {
        format!(
            "its context has the namespace `{}`, but objects without a namespace go to `default`; set `default_namespace` to \
             change that",
            switchyard_service::status::capped(namespace, 256)
        )
    });
    cluster
        .way()
        .warnings
        .iter()
        .chain(&ignored)
        .map(|warning| format!("cluster {}: {warning}", cluster.name))
        .collect()
}

/// Returns the refusal if an object is no longer as the caller observed it.
fn not_as_expected(plan: &Plan, checked: Result<Vec<Changed>, String>) -> Option<Error> {
    match checked {
        Ok(changed) if changed.is_empty() => None,
        Ok(changed) => {
            let named = |it: Changed| (format!("{} on cluster {}", it.component, plan.clusters[it.cluster]), it.what);
            Some(Error::Changed(changed.into_iter().map(named).collect()))
        }
        Err(why) => Some(Error::ExpectationUnchecked(why)),
    }
}
