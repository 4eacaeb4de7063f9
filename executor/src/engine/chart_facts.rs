//! Reads the facts about a cluster that a chart is rendered with. Nothing is written.

use futures::{FutureExt as _, StreamExt as _, future::OptionFuture, stream};
use parking_lot::Mutex;
use prost::Message as _;
use switchyard_proto::{
    MAX_LOOKUPS, derived,
    v1::{
        self, ChartFacts, ChartLookup, DeploymentState, InstallStage, LastRevision, LookupResult,
        Operation,
    },
};
use switchyard_service::{
    auth::{self, Identity},
    budget::Share,
    message::UserMessage,
};
use tokio::time::{Duration, Instant};

use super::{cluster::warnings_of, error::Error, helm_release, permissions, state::Engine};
use crate::{
    actions::presence::PresenceSearch,
    kubernetes::{
        client::{access::AccessSource, discovery::capabilities},
        locks::Locks,
        objects::{
            Cluster,
            helm_record::HelmRecord,
            lease::{Kinds, list::RecordedDeployment},
            listing::ListError,
            lookup,
            revisions::RevisionStore,
        },
    },
    plan::Plan,
    policy::{
        deployment::{Deployment, revisions::Revision},
        ownership::{self, Instance},
        responses::capped,
    },
};

/// Time limit for all requests to one cluster.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Number of concurrent lookups on one cluster.
const AT_ONCE: usize = 8;

/// The deployment that facts are wanted for.
#[derive(Clone)]
pub(crate) struct ChartDeployment {
    pub(crate) name: String,
    pub(crate) instance: String,
    /// Not empty.
    pub(crate) namespace: String,
    pub(crate) operation: Operation,
    pub(crate) from_helm: bool,
    pub(crate) with_capabilities: bool,
}

/// Reads the facts of one cluster.
struct FactReader<'a> {
    engine: &'a Engine,
    cluster: &'a Cluster,
    wanted: &'a ChartDeployment,
    /// Why the caller may not have secret values of the cluster; `None` if it may.
    denial: Option<&'a str>,
    memory: &'a Mutex<Share>,
    deadline: Instant,
}

/// What the record of a deployment and its last revision tell.
#[derive(Default)]
struct RecordedHistory {
    stage: InstallStage,
    next_revision: u32,
    last: Option<LastRevision>,
    lookups: Vec<ChartLookup>,
    /// Whether the revisions are gone, as they are with their namespace.
    has_lost_namespace: bool,
    last_run_id: Option<String>,
}

impl Engine {
    /// Returns all facts about a cluster, or only the results of `lookups` if there are some. They
    /// are counted in `memory`.
    pub(crate) async fn chart_facts(
        &self,
        caller: Option<&Identity>,
        (name, source): (&String, &AccessSource),
        (wanted, lookups): (&ChartDeployment, &[ChartLookup]),
        memory: &Mutex<Share>,
    ) -> Result<ChartFacts, Error> {
        // Whoever may deploy a chart can have it copy any object that the credentials can read.
        let needed = permissions::of_plan(Operation::Deploy, false, [(name, source)].into_iter());
        let denial = match self.callers.require(caller, &needed).await {
            Ok(()) => None,
            Err(Error::Auth(denied @ auth::Error::Denied { .. })) => {
                self.may_read_clusters(caller, vec![(name.clone(), source.clone())]).await?;
                Some(denied.to_string())
            }
            Err(error) => return Err(error),
        };

        let denial = denial.as_deref();
        let deadline = Instant::now() + TIMEOUT;
        let read = |cluster: std::sync::Arc<Cluster>| {
            let reading = async move {
                let reader = FactReader {
                    engine: self,
                    cluster: &cluster,
                    wanted,
                    denial,
                    memory,
                    deadline,
                };
                if lookups.is_empty() {
                    return reader.all().await;
                }
                Ok(Ok(ChartFacts {
                    lookups: reader.look_up(lookups).await,
                    ..ChartFacts::default()
                }))
            };
            reading.boxed()
        };

        match self.read_cluster(caller, (name, source), read).await {
            Ok(Ok(facts)) => Ok(ChartFacts { cluster: name.clone(), ..facts }),
            Ok(Err(obstacle)) => Err(Error::Unusable(vec![(name.clone(), obstacle.map(capped))])),
            Err(why) => Err(Error::unusable(name, why)),
        }
    }
}

impl FactReader<'_> {
    /// The inner error says why the state of the cluster does not allow the request.
    async fn all(&self) -> Result<Result<ChartFacts, UserMessage>, ListError> {
        let Self { cluster, wanted, deadline, .. } = *self;
        let capabilities = wanted.with_capabilities.then_some(async {
            tokio::try_join!(
                capabilities::version(cluster, deadline),
                capabilities::read(cluster, deadline)
            )
        });
        let capabilities = async { Ok(OptionFuture::from(capabilities).await.transpose()?) };
        let (capabilities, (history, kinds)) = tokio::try_join!(capabilities, self.history())?;

        let RecordedHistory {
            stage,
            next_revision,
            last,
            lookups,
            has_lost_namespace,
            last_run_id,
        } = history;
        let (stage, release, lookups) = tokio::join!(
            self.stage_by_objects(stage, kinds.as_ref(), has_lost_namespace).boxed(),
            self.release(stage).boxed(),
            self.look_up(&lookups).boxed()
        );
        let release = match release {
            Ok(release) => release,
            Err(obstacle) => return Ok(Err(obstacle)),
        };

        let (kube_version, apis) = capabilities.unzip();
        let apis = apis.unwrap_or_default();
        let mut facts = ChartFacts {
            kube_version,
            warnings: warnings_of(&apis),
            api_versions: apis.names.into_iter().collect(),
            stage: stage.into(),
            next_revision,
            last,
            release,
            last_run_id,
            ..ChartFacts::default()
        };
        if let Err(why) = self.memory.lock().take(facts.encoded_len()) {
            return Ok(Err(why.to_string().into()));
        }
        facts.lookups = lookups;
        Ok(Ok(facts))
    }

    fn design_id(&self) -> String {
        derived::instance_id(&derived::id(&self.wanted.name, ""), &self.wanted.instance)
    }

    /// Returns the history, and the kinds in the design's Leases. Credentials that may not list
    /// Leases have no record. After any other failure, a record may exist, and going on would lose
    /// the values of its revisions.
    async fn history(&self) -> Result<(RecordedHistory, Option<Kinds>), ListError> {
        let namespace = &self.wanted.namespace;
        let records = match self
            .engine
            .list_records(self.cluster, Some(&self.design_id()), namespace)
            .await
        {
            Ok(records) => records,
            Err(ListError::Forbidden(_)) => return Ok((RecordedHistory::default(), None)),
            Err(failed) => return Err(failed),
        };
        let kinds = records.all.first().map(|recorded| recorded.kinds.clone()).unwrap_or_default();
        let own = own_record(&records.all, namespace);

        let mut history = match own.map(|own| &own.deployment) {
            Some(deployment) if deployment.state != DeploymentState::Undeployed => {
                self.history_of(deployment).await
            }
            _ => RecordedHistory::default(),
        };
        history.last_run_id = match own {
            Some(own) if !own.in_progress => Some(own.deployment.run.clone()),
            None if records.only_in.is_some() => None,
            Some(_) | None => Some(String::new()),
        };
        Ok((history, Some(kinds)))
    }

    /// If the record does not tell the stage, the stage stays unspecified.
    async fn history_of(&self, deployment: &Deployment) -> RecordedHistory {
        let mut history = RecordedHistory {
            next_revision: deployment.revisions.last().map_or(0, |revision| revision.number) + 1,
            ..RecordedHistory::default()
        };
        if deployment.is_installing {
            history.stage = InstallStage::Installing;
        }

        let Some(revision) = revision_with_values(deployment) else { return history };
        let last = history.last.insert(LastRevision::default());
        let Some(stored) = revision.source.as_ref().filter(|source| !source.chart.is_empty())
        else {
            if revision.state != DeploymentState::Deployed && deployment.revisions[0].number == 1 {
                history.stage = InstallStage::Installing;
            }
            return history;
        };

        let number = revision.number;
        let revisions = RevisionStore {
            cluster: self.cluster,
            design: &deployment.design,
            deadline: self.deadline,
        };
        let source = match self.denial {
            Some(denial) => Err(denial.to_owned()),
            None => revisions.read_source(stored).await.map_err(|failure| {
                format!("revision {number} cannot be read: {}", failure.message.text)
            }),
        };
        match source {
            Ok(Some(source)) => {
                last.source = source.encode_to_vec();
                last.is_in_place = is_in_place(deployment, revision);
                history.lookups = source.chart.unwrap_or_default().lookups;
                history.lookups.truncate(MAX_LOOKUPS);
            }
            Ok(None) => {
                last.error = format!(
                    "the Secrets of revision {number} in namespace {} are gone or damaged",
                    stored.namespace
                );
                history.has_lost_namespace = true;
                return history;
            }
            Err(why) => last.error = why,
        }

        if !deployment.is_installing {
            history.stage = InstallStage::Installed;
        }
        history
    }

    async fn stage_by_objects(
        &self,
        recorded_stage: InstallStage,
        recorded: Option<&Kinds>,
        has_lost_namespace: bool,
    ) -> InstallStage {
        if recorded_stage != InstallStage::Unspecified {
            return recorded_stage;
        }

        let id = self.design_id();
        let instance = &Instance {
            manager: ownership::manager(&id),
            default_namespace: self.wanted.namespace.clone(),
            id,
            ..Instance::default()
        };
        let Self { engine, cluster, deadline, .. } = *self;
        let search = PresenceSearch {
            cluster,
            instance,
            recorded,
            has_lost_namespace,
            budget: &engine.budget,
            deadline,
        };
        if search.finds_objects().await {
            InstallStage::Installed
        } else {
            InstallStage::Unspecified
        }
    }

    /// Returns the Helm release to take over. Fails if a release is in the way of an install, whose
    /// chart would otherwise fail for lack of that release's values. The run checks other cases.
    async fn release(
        &self,
        stage: InstallStage,
    ) -> Result<Option<v1::ReleaseHistory>, UserMessage> {
        let ChartDeployment { name, instance, namespace, operation, from_helm, .. } = self.wanted;
        if *operation != Operation::Deploy || !instance.is_empty() {
            return Ok(None);
        }
        if !from_helm {
            let checking = (stage != InstallStage::Installed)
                .then(|| helm_release::in_the_way(self.cluster, (namespace, name), *operation));
            return OptionFuture::from(checking).await.flatten().map_or(Ok(None), Err);
        }

        let release = format!("the Helm release {namespace}/{name}");
        let unreadable = |why: &str| UserMessage::from(format!("{release} cannot be read: {why}"));
        if let Some(denial) = self.denial {
            return Err(unreadable(denial));
        }

        let found = HelmRecord::find(self.cluster, (namespace, name), self.deadline).await;
        let Some(record) = found.map_err(|why| unreadable(&why.to_string()))? else {
            return Ok(None);
        };
        if let Some(status) = record.unfinished() {
            let why = format!(
                "{release} is {status}; wait for helm, or run `helm rollback` if it was interrupted"
            );
            return Err(why.into());
        }
        record.read().await.map(Some).map_err(|why| unreadable(&why.to_string()))
    }

    async fn look_up(&self, lookups: &[ChartLookup]) -> Vec<LookupResult> {
        let mut reads = Vec::new();
        for lookup in lookups {
            let reading = async move {
                let read = match self.denial {
                    Some(denial) => Err(denial.to_owned()),
                    None => lookup::read(self.cluster, lookup, self.memory, self.deadline)
                        .await
                        .map_err(|why| why.to_string()),
                };

                let mut result =
                    LookupResult { lookup: Some(lookup.clone()), ..Default::default() };
                match read {
                    Ok(json) => result.json = json.into(),
                    Err(why) => result.error = capped(&format!("{lookup} has failed: {why}")),
                }
                result
            };
            reads.push(reading.boxed());
        }
        stream::iter(reads).buffered(AT_ONCE).collect().await
    }
}

/// Returns the record of the copy with this default namespace.
fn own_record<'r>(
    records: &'r [RecordedDeployment],
    namespace: &str,
) -> Option<&'r RecordedDeployment> {
    let filter = v1::DeploymentFilter { namespace: namespace.into(), ..Default::default() };
    let mut reached = records.iter().filter(|recorded| recorded.deployment.matches(&filter));

    // Copies in other namespaces may have had this default namespace too.
    let own =
        reached.clone().rfind(|recorded| recorded.deployment.default_namespace() == namespace);
    own.or(reached.next())
}

/// Fails if a deployment has had another run since the facts for its chart were read. That run may
/// have generated passwords or stored values, which the plan would replace.
pub(super) fn refuse_outdated(plan: &Plan, locks: &Locks) -> Result<(), Error> {
    for (at, record) in locks.records.iter().enumerate() {
        let Some((record, source)) = record.as_ref().zip(plan.sources.on(at.into())) else {
            continue;
        };
        let known = source.known_runs.iter().find(|run| run.cluster == record.cluster.name);

        if let Some(former) = &record.former
            && known.is_some_and(|known| known.run_id != former.run)
            && !former.is_removed
            && former.default_namespace() == plan.options.default_namespace
        {
            let cluster = record.cluster.name.clone();
            return Err(Error::ChartFactsOutdated { cluster, run_id: former.run.clone() });
        }
    }
    Ok(())
}

/// Returns the revision whose values count, as with Helm: the current revision if it has succeeded,
/// else the latest successful revision, else the latest revision.
fn revision_with_values(deployment: &Deployment) -> Option<&Revision> {
    let latest_first = deployment.revisions.iter().rev();
    let mut succeeded = latest_first.filter(|revision| revision.state == DeploymentState::Deployed);

    let current = succeeded.clone().find(|revision| revision.number == deployment.revision);
    current.or(succeeded.next()).or(deployment.revisions.last())
}

fn is_in_place(deployment: &Deployment, revision: &Revision) -> bool {
    let has_failed =
        matches!(deployment.state, DeploymentState::PartlyChanged | DeploymentState::Unknown);
    // After a partial run, no revision is the current one.
    let is_current = [0, revision.number].contains(&deployment.revision);
    revision.state == DeploymentState::Deployed && !has_failed && is_current
}
