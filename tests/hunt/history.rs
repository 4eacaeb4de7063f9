//! A history: the steps that several actors take, as plain data.
//!
//! Each step contains everything that it needs, so a history stays valid when steps are removed.

pub(crate) mod checkout;
pub(crate) mod draw;
pub(crate) mod flag;
pub(crate) mod objects;
mod others;
mod repository;
mod themes;

use std::collections::BTreeSet;

use derive_more::Display;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::{checkout::Checkout, flag::Flag};

/// The placeholder in all names that must be unique on the clusters. Each play replaces it.
pub(crate) const TAG: &str = "TAG";

/// The namespace of the team, and of the environment `prod`.
pub(crate) const HOME: &str = "TAG-a";

/// The namespace of the second tenant, and of the environment `staging`.
pub(crate) const NEXT_DOOR: &str = "TAG-b";

/// A namespace that exists only if a deployment creates it.
pub(crate) const DECLARED: &str = "TAG-c";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct History {
    pub(crate) setup: Setup,
    pub(crate) steps: Vec<Step>,
}

/// The choices that hold for a whole history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Setup {
    pub(crate) has_two_clusters: bool,
    /// Whether the server keeps its runs in a database.
    pub(crate) has_store: bool,
    /// Whether there are two servers, which get the calls in turn.
    #[serde(default)]
    pub(crate) has_two_replicas: bool,
    /// Whether callers of the API use the server's contexts instead of sending kubeconfigs.
    pub(crate) impersonates: bool,
    pub(crate) is_traced: bool,
    /// Whether the history is played once through each interface, and the effects are compared.
    pub(crate) compares_interfaces: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Step {
    Run(Request),
    /// Two jobs at once. The older one is delayed at a moment, and the newer one overtakes it.
    Race {
        older: Request,
        delayed_at: Moment,
        newer: Request,
    },
    ByHand(Edit),
    Look(Look),
}

/// A request that can change the clusters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) operation: Operation,
    pub(crate) job: Job,
    pub(crate) flags: BTreeSet<Flag>,
    pub(crate) interface: Interface,
    /// Whether a dry run comes first.
    pub(crate) has_preview: bool,
    /// Whether the user repeats the request, and follows its advice, until it succeeds.
    pub(crate) insists: bool,
    pub(crate) disturbance: Option<Disturbance>,
}

/// Who acts on which deployments, and with which files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) account: Account,
    pub(crate) target: Target,
    pub(crate) checkout: Checkout,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Target {
    /// The only deployment of the checkout, with this default namespace.
    Deployment { namespace: String },
    /// All deployments of the checkout, as an environment of a project.
    Environment(Environment),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Environment {
    pub(crate) name: String,
    pub(crate) namespace: String,
}

#[derive(Clone, Copy, Debug, Display, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Operation {
    #[display("deploy")]
    Deploy,
    #[display("undeploy")]
    Undeploy,
    /// A rollback to this revision, or else to the default one.
    #[display("rollback")]
    Rollback(Option<u32>),
    /// A deploy without files, which repairs drift.
    #[display("repair")]
    Repair,
}

#[derive(Clone, Copy, Debug, Display, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Interface {
    #[display("the command")]
    Command,
    #[display("Deploy")]
    Deploy,
    #[display("Plan with Execute")]
    PlanAndExecute,
    /// The command of the previous release. Its runs store data, but are not judged.
    #[display("the previous release")]
    PreviousRelease,
}

/// The credentials of an actor.
#[derive(Clone, Copy, Debug, Display, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Account {
    #[display("admin")]
    Administrator,
    /// The Role of the manual, in the team's namespace.
    #[display("ci")]
    Ci,
    /// The same without any right to PVCs.
    #[display("narrow")]
    Narrow,
    /// The Role of the manual, in both namespaces.
    #[display("wide")]
    Wide,
    /// Another team, with the Role of the manual in the namespace next door.
    #[display("tenant")]
    Tenant,
    /// May read everything in the team's namespace.
    #[display("reader")]
    Reader,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Disturbance {
    pub(crate) moment: Moment,
    pub(crate) event: Event,
}

/// One of the requests that a run sends to the first cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Moment {
    pub(crate) among: Traffic,
    /// Number of such requests that pass before it.
    pub(crate) skip: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Traffic {
    All,
    Writes,
    /// Writes to the application's objects, as opposed to locks and revisions.
    ObjectWrites,
    Lists,
    /// Requests with this method and path. `*` stands for the generated name of a record.
    Exactly(String),
}

#[derive(Clone, Copy, Debug, Display, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Event {
    #[display("Switchyard is killed before the request arrives")]
    KillBefore,
    #[display("Switchyard is killed before it gets the response")]
    KillAfter,
    #[display("the user cancels")]
    Cancel,
    #[display("the response is lost")]
    LoseResponse,
    #[display("the token expires, so this request and all later ones get 401")]
    ExpireToken,
    #[display("this request and its retries get 500")]
    FailRequest,
    #[display("the request gets 429 once")]
    Throttle,
    #[display("somebody first adds an annotation to the object")]
    Annotate,
    #[display("somebody first marks the object to be kept")]
    Keep,
    #[display("somebody first replaces the object with one of their own")]
    Recreate,
}

/// A change that a person or a controller makes on the first cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Edit {
    Create(Value),
    /// A merge patch. It also names the kind, namespace and name of the object.
    Patch {
        manager: String,
        patch: Value,
    },
    Delete(Value),
    /// Creates an object that has another one as its owner.
    CreateDependent {
        owner: Value,
        dependent: Value,
    },
}

/// A command that only reads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Look {
    pub(crate) job: Job,
    pub(crate) view: View,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum View {
    Status,
    /// `diff` without files.
    Drift,
    Diff,
    MarkdownDiff,
    Render,
    Manifests,
    ManifestsWithSecrets,
    Values,
    Report,
    Console,
}

impl History {
    /// Returns the history with this tag in its names.
    pub(crate) fn tagged(&self, tag: &str) -> serde_json::Result<Self> {
        serde_json::from_str(&self.text().replace(TAG, tag))
    }

    /// Returns the history as JSON.
    pub(crate) fn text(&self) -> String {
        json!(self).to_string()
    }

    pub(crate) fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.steps.iter().flat_map(|step| match step {
            Step::Run(request) => vec![&request.job],
            Step::Race { older, newer, .. } => vec![&older.job, &newer.job],
            Step::Look(look) => vec![&look.job],
            Step::ByHand(_) => Vec::new(),
        })
    }

    /// Lets the current build carry out the requests of the previous release.
    pub(crate) fn replace_previous_release(&mut self) {
        for request in self.steps.iter_mut().flat_map(Step::requests_mut) {
            if request.interface == Interface::PreviousRelease {
                request.interface = Interface::Command;
            }
        }
    }

    /// Returns the history with all requests that the API supports sent through this interface.
    pub(crate) fn through(&self, interface: Interface) -> Self {
        let mut history = self.clone();
        for request in history.steps.iter_mut().flat_map(Step::requests_mut) {
            request.interface = request.closest_interface(interface);
        }
        history
    }
}

impl Step {
    pub(crate) fn requests_mut(&mut self) -> Vec<&mut Request> {
        match self {
            Self::Run(request) => vec![request],
            Self::Race { older, newer, .. } => vec![older, newer],
            Self::ByHand(_) | Self::Look(_) => Vec::new(),
        }
    }

    pub(crate) fn jobs_mut(&mut self) -> Vec<&mut Job> {
        match self {
            Self::Look(look) => vec![&mut look.job],
            other => other.requests_mut().into_iter().map(|request| &mut request.job).collect(),
        }
    }
}

impl Request {
    /// Returns an undisturbed request of the command, without flags.
    pub(crate) fn new(operation: Operation, job: Job) -> Self {
        Self {
            operation,
            job,
            flags: BTreeSet::new(),
            interface: Interface::Command,
            has_preview: false,
            insists: false,
            disturbance: None,
        }
    }

    pub(crate) fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Adds a flag, and removes any flag that contradicts it.
    pub(crate) fn add(&mut self, flag: Flag) {
        self.flags.retain(|other| !flag.replaces(*other));
        self.flags.insert(flag);
    }

    pub(crate) fn waits(&self) -> bool {
        self.has(Flag::Wait) || self.has(Flag::Atomic)
    }

    pub(crate) fn event(&self) -> Option<Event> {
        self.disturbance.as_ref().map(|disturbance| disturbance.event)
    }

    /// Returns the wanted interface, or another one if the API has no such request. A chart goes
    /// through Deploy, which reads the facts that Plan needs for it.
    fn closest_interface(&self, wanted: Interface) -> Interface {
        let is_chart = matches!(self.job.checkout.format, checkout::Format::Chart { .. });
        if !wanted.is_api() {
            return wanted;
        }

        match self.operation {
            _ if self.job.environment().is_some() => Interface::Command,
            Operation::Deploy if is_chart => Interface::Deploy,
            _ => wanted,
        }
    }
}

impl Job {
    pub(crate) fn environment(&self) -> Option<&Environment> {
        match &self.target {
            Target::Environment(environment) => Some(environment),
            Target::Deployment { .. } => None,
        }
    }

    /// Returns the namespace of objects that name none, unless their deployment is shared.
    pub(crate) fn namespace(&self) -> &str {
        match &self.target {
            Target::Environment(environment) => &environment.namespace,
            Target::Deployment { namespace } => namespace,
        }
    }

    /// Returns the name of the checkout's first deployment.
    pub(crate) fn name(&self) -> &str {
        self.checkout.deployments.first().map_or("", |deployment| &deployment.name)
    }
}

impl Interface {
    pub(crate) fn is_api(self) -> bool {
        matches!(self, Self::Deploy | Self::PlanAndExecute)
    }
}

impl Event {
    pub(crate) fn is_kill(self) -> bool {
        matches!(self, Self::KillBefore | Self::KillAfter)
    }
}
