//! The command line, and the request that it stands for.

mod chart;
mod console;
mod current;
mod data;
mod deployments;
mod error;
mod examples;
pub(crate) mod help;
mod name;
mod named;
mod objects;
mod output;
mod project;
mod registry;
mod rollout;
mod tips;

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{
    CommandFactory as _, Subcommand, ValueEnum,
    builder::{PathBufValueParser, TypedValueParser as _},
    parser::ValueSource,
};
use humantime::parse_duration;
use switchyard_executor::{AddressPattern, RunLock};
use switchyard_proto::v1::{self, PlanRequest, RunOptions};

use self::data::DataFlag;
use self::error::FlagError;
pub(crate) use self::{
    chart::{ChartArgs, Offline},
    console::{ConsoleArgs, ConsoleFlags},
    current::{Drift, for_current_revision},
    deployments::{Clusters, DeploymentArgs, List},
    name::Name,
    named::NamedDeployment,
    objects::{ContentArg, Get, ObjectOutput, Render},
    output::{Format, LogFlags, Output, PlanFormat, RunOutput},
    project::{PROJECT_FILE, ProjectArgs, ProjectPlace},
    registry::{Import, Models, Registry},
    rollout::{Abort, RolloutRefArgs, RolloutSubcommand, Steering, Webhooks},
};
use crate::token::TokenFile;

/// Deploys manifests, Helm charts and more to one or many Kubernetes clusters.
#[derive(Debug, clap::Parser)]
#[command(name = "switchyard", version = env!("VERSION_AND_COMMIT"), max_term_width = 120)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Parses the arguments of the process. The error may be the help.
pub(crate) fn parse(line: &[OsString]) -> Result<clap::ArgMatches, clap::Error> {
    // The help is arranged only if it may be shown, since arranging it would slow every command.
    Args::command().try_get_matches_from(line).or_else(|_| {
        let wants_short_help = line.len() < 2 || line.iter().any(|word| word == "-h");
        let arrange = if wants_short_help { help::short } else { help::full };
        let matches = arrange(Args::command()).try_get_matches_from(tips::with_own_spellings(line));
        matches.map_err(|error| tips::with_own_tips(error, line))
    })
}

// In the help of a subcommand or a flag, the words before the first `;`, `:` or `[` must stand
// alone, since `-h` shows only those.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Check files against the schemas of their kinds; shows every problem, and contacts no cluster
    #[command(after_help = examples::VALIDATE)]
    Validate {
        #[command(flatten)]
        input: Input,
        #[command(flatten)]
        project: ProjectArgs,
        #[command(flatten)]
        offline: Offline,
        #[command(flatten)]
        output: Output,
    },
    /// Show the order in which objects would be applied; contacts no cluster
    #[command(after_help = examples::PLAN)]
    Plan {
        #[command(flatten)]
        input: Input,
        #[command(flatten)]
        project: ProjectArgs,
        #[command(flatten)]
        offline: Offline,
        /// Format of the plan
        #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT")]
        output: PlanFormat,
    },
    /// Print the objects that would be sent to each cluster
    #[command(after_help = examples::RENDER)]
    Render(Render),
    /// Show what a deployment would change, or what has drifted; without files, compares the
    /// clusters with their current revision. Exits with 1 if they differ, and with 4 if an object
    /// would be refused
    #[command(after_help = examples::DIFF, override_usage = examples::DIFF_USAGE)]
    Diff {
        #[command(flatten)]
        run: RunArgs,
        #[command(flatten)]
        project: ProjectArgs,
        #[command(flatten)]
        apply: Apply,
        #[command(flatten)]
        drift: Drift,
    },
    /// Show what would change, ask, and deploy; the name alone deploys the current revision again
    #[command(after_help = examples::DEPLOY, override_usage = examples::DEPLOY_USAGE)]
    Deploy {
        #[command(flatten)]
        run: RunArgs,
        #[command(flatten)]
        project: ProjectArgs,
        #[command(flatten)]
        apply: Apply,
        #[command(flatten)]
        approval: Approval,
        #[command(flatten)]
        webhooks: Webhooks,
    },
    /// Show what would be deleted, ask, and delete it; the name alone is enough for manifests
    #[command(after_help = examples::UNDEPLOY)]
    Undeploy {
        #[command(flatten)]
        run: RunArgs,
        #[command(flatten)]
        project: ProjectArgs,
        #[command(flatten)]
        remove: Remove,
        #[command(flatten)]
        approval: Approval,
    },
    /// Run the test hooks of a deployment; the name alone runs those that were deployed
    #[command(after_help = examples::TEST)]
    Test(Test),
    /// List the deployments on clusters
    #[command(after_help = examples::LIST, alias = "ls")]
    List(List),
    /// Show the health of a deployment's objects; exits with 4 if one is unhealthy, and with 5 if
    /// that is not known
    #[command(after_help = examples::STATUS)]
    Status {
        #[command(flatten)]
        named: DeploymentArgs,
        #[command(flatten)]
        project: ProjectArgs,
        /// Show the status again whenever it changes, until interrupted
        #[arg(short, long)]
        watch: bool,
    },
    /// List the revisions of a deployment, which the cluster keeps
    #[command(
        after_help = examples::HISTORY,
        mut_arg("deployment", |name| name.required_unless_present("name")),
    )]
    History {
        #[command(flatten)]
        named: DeploymentArgs,
        #[command(flatten)]
        project: ProjectPlace,
    },
    /// Print the manifests, the values or the notes of a revision
    #[command(after_help = examples::GET)]
    Get(Get),
    /// Show deployments, runs and rollouts in a browser; the pages are live, and only read unless
    /// --allow-actions is given
    #[command(after_help = examples::CONSOLE)]
    Console(ConsoleArgs),
    /// Go back to an earlier revision; shows what would change, and asks. It can also deploy the
    /// plan of an earlier run again
    #[command(after_help = examples::ROLLBACK)]
    Rollback(Rollback),
    /// Follow and steer a deployment that goes to a fleet in stages; `deploy --fleet` starts it
    #[command(subcommand, after_help = examples::ROLLOUT)]
    Rollout(RolloutSubcommand),
    /// List the runs in the store, newest first; each deploy, undeploy, test or rollback is one run
    #[command(after_help = examples::RUNS)]
    Runs {
        #[command(flatten)]
        filters: Filters,
        #[command(flatten)]
        history: History,
        #[command(flatten)]
        output: Output,
    },
    /// Write the report of a run as one HTML page; the run must have ended
    Report {
        /// Id of the run or its first characters; or the name of a deployment, for its latest run
        run: String,
        /// The file to write [default: run-ID.html]
        #[arg(short, long, alias = "report", value_name = "FILE.html")]
        output: Option<PathBuf>,
        #[command(flatten)]
        history: History,
    },
    /// Show the events of a run from its start, until it ends
    Watch {
        /// Id of the run or its first characters; or the name of a deployment, for its latest run
        run: String,
        #[command(flatten)]
        history: History,
        /// Write a report of the run as one HTML page
        #[arg(long, value_name = "FILE.html")]
        report: Option<PathBuf>,
        #[command(flatten)]
        output: RunOutput,
    },
    /// Stop a run: writes in flight finish, nothing new starts
    Cancel {
        /// Id of the run or its first characters; or the name of a deployment, for its latest run
        run: String,
        /// Reason, which everybody who can read the run sees
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        #[command(flatten)]
        history: History,
        #[command(flatten)]
        output: Output,
    },
    /// List and import the models of Meshery designs; a model registry says who deploys each
    #[command(subcommand)]
    Registry(Registry),
    /// Serve the gRPC API on one port; runs planner and executor with your kubeconfig
    #[command(after_help = examples::SERVE, disable_help_flag = true)]
    Serve {
        /// Flags of the two services; `switchyard serve --help` lists them
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAG")]
        flags: Vec<OsString>,
    },
    /// Print a completion script for a shell
    #[command(after_help = examples::COMPLETION)]
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
}

/// What is planned, and by whom.
#[derive(Debug, clap::Args)]
pub(crate) struct Input {
    /// File, folder, URL, or - for standard input; folders are read recursively; can be repeated
    #[arg(short, long = "filename", value_name = "PATH")]
    pub(crate) files: Vec<PathBuf>,
    /// Folder or URL that kustomize builds; can be repeated
    #[arg(short, long, value_name = "FOLDER")]
    pub(crate) kustomize: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) name: Name,
    /// Name of a further copy of the same deployment
    #[arg(long, value_name = "NAME")]
    pub(crate) instance: Option<String>,
    /// Namespace of objects that name none [default: that of the context]
    #[arg(short, long, value_name = "NAME")]
    pub(crate) namespace: Option<String>,
    /// Contexts of the kubeconfig, one for each cluster [default: the current context]
    #[arg(long = "context", alias = "kube-context", value_name = "NAME", value_delimiter = ',')]
    pub(crate) contexts: Vec<String>,
    /// File with clusters, overrides and stages; --context then chooses among its clusters
    #[arg(long, value_name = "FILE")]
    pub(crate) fleet: Option<PathBuf>,
    /// File with patches for the objects, as for kubectl or kustomize; can be repeated
    #[arg(long = "patch", value_name = "FILE")]
    pub(crate) patches: Vec<PathBuf>,
    /// Replace an image, as in web:1.4.2 or web=registry.example/web:1.4.2; can be repeated
    #[arg(
        long = "image",
        value_name = "IMAGE",
        value_parser = switchyard_planner::fleet::parse_image,
    )]
    pub(crate) images: Vec<v1::Image>,
    /// Refuse keys that look misspelled or misplaced instead of warning; `validate` also refuses
    /// what does not match its schema
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    pub(crate) chart: ChartArgs,
    /// Only these objects, by name, id or KIND/NAME; of a project, these deployments
    #[arg(long, value_name = "OBJECT", value_delimiter = ',')]
    only: Vec<String>,
    /// Not these objects, by name, id or KIND/NAME; of a project, these deployments
    #[arg(long, value_name = "OBJECT", value_delimiter = ',')]
    except: Vec<String>,
    /// Also what those of --only depend on
    #[arg(long, requires = "only")]
    with_dependencies: bool,
    /// Also what depends on those of --only
    #[arg(long, requires = "only")]
    with_dependents: bool,
    /// Deploy objects to some of the clusters only, as in db,cache=east; can be repeated
    #[arg(long, value_name = "OBJECTS=CONTEXTS", value_parser = pair)]
    placement: Vec<(String, String)>,
    /// Model registry that routes models to adapters and names their charts [default: apply every
    /// model directly]
    #[arg(long, value_name = "PATH", conflicts_with = "planner")]
    pub(crate) registry: Option<PathBuf>,
    /// Registrant of models that the registry does not list; `kubernetes` applies them directly
    #[arg(long, value_name = "NAME")]
    default_registrant: Option<String>,
    /// Use this planner instead of one in this process
    #[arg(long, env = "SWITCHYARD_PLANNER", value_name = "URL")]
    pub(crate) planner: Option<String>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
}

/// What every command has that starts a run.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub(crate) input: Input,
    #[command(flatten)]
    pub(crate) executor: ExecutorArgs,
    /// Delete objects that the files no longer have; with a project, also the deployments that it
    /// no longer has
    #[arg(long)]
    pub(crate) prune: bool,
    /// Delete none of them if there are more than N
    #[arg(
        long,
        value_name = "N",
        requires = "prune",
        value_parser = clap::value_parser!(u32).range(1..),
    )]
    pub(crate) prune_at_most: Option<u32>,
    /// Prune even if the files look like another deployment
    #[arg(long, requires = "prune")]
    pub(crate) allow_prune_all: bool,
    /// Do not look for objects that the files no longer have
    #[arg(long, conflicts_with = "prune")]
    ignore_left_overs: bool,
    #[command(flatten)]
    data: DataFlag,
    /// What to do about objects that exist and do not belong to this deployment [default: refuse]
    #[arg(long, value_enum, value_name = "HOW")]
    existing: Option<Existing>,
    #[command(flatten)]
    hooks: HookFlags,
    /// Timeout for each object, such as 5m [default: 60s, 5m for a hook, 10m through an adapter and
    /// for a workload that makes progress]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
    /// Maximum number of writes in flight per cluster [default: adapted to the cluster]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    max_in_flight: Option<u32>,
    /// What happens to the other objects once one has failed [default: continue]
    #[arg(long, value_enum, value_name = "HOW")]
    on_failure: Option<OnFailureArg>,
    /// What the executor of --executor does if the connection is lost; only `continue` can be
    /// resumed in full
    #[arg(long, value_enum, default_value_t, value_name = "HOW")]
    on_disconnect: OnDisconnect,
    /// Labels to find the run by
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = pair)]
    pub(crate) labels: Vec<(String, String)>,
    /// Write a report of the run as one HTML page
    #[arg(long, value_name = "FILE.html")]
    pub(crate) report: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: RunOutput,
}

/// A run of test hooks.
#[derive(Debug, clap::Args)]
pub(crate) struct Test {
    #[command(flatten)]
    pub(crate) project: ProjectPlace,
    #[command(flatten)]
    input: Input,
    #[command(flatten)]
    executor: ExecutorArgs,
    /// Timeout of each test [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
    /// Labels to find the run by
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = pair)]
    labels: Vec<(String, String)>,
    /// Write a report of the run as one HTML page
    #[arg(long, value_name = "FILE.html")]
    report: Option<PathBuf>,
    #[command(flatten)]
    output: RunOutput,
    #[command(flatten)]
    pub(crate) logs: LogFlags,
}

#[derive(Debug, Default, clap::Args)]
struct HookFlags {
    /// When the hooks of Helm and Argo CD run [default: on-change]
    #[arg(long, value_enum, value_name = "WHEN")]
    hooks: Option<HookPolicy>,
    /// Run no hook; the same as --hooks never
    #[arg(long, conflicts_with = "hooks")]
    no_hooks: bool,
}

/// Options of a deployment.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Apply {
    /// Take over fields that other field managers own
    #[arg(long)]
    force_conflicts: bool,
    /// Take over the fields of these field managers, such as helm or kubectl-edit; what the files
    /// do not have is removed
    #[arg(long, value_name = "MANAGER", value_delimiter = ',')]
    take_over_managers: Vec<String>,
    /// Take over the Helm release of this name, with its values unless others are given, and then
    /// remove Helm's record of it
    #[arg(long, conflicts_with_all = ["only", "except", "placement", "instance"])]
    pub(crate) from_helm: bool,
    /// Delete and create objects in which an immutable field changes
    #[arg(long)]
    recreate_immutable: bool,
    /// Take over objects of other deployments; the same as --existing take-over
    #[arg(long, conflicts_with = "existing")]
    take_ownership: bool,
    /// Deploy without the fleet that the deployment was made with, which removes its overrides
    #[arg(long, conflicts_with = "fleet")]
    leave_fleet: bool,
    /// Create namespaces that do not exist
    #[arg(long)]
    create_namespace: bool,
    /// Wait until objects are ready; one that does not become ready fails the run, and what depends
    /// on it is not applied [default: only for declared dependencies and sync waves, and before
    /// --prune deletes a workload]
    #[arg(
        long,
        visible_alias = "require-ready",
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
    )]
    wait: Option<bool>,
    /// Like --wait, but an object that does not become ready is only reported, and fails nothing
    #[arg(long, conflicts_with = "wait")]
    wait_until_ready: bool,
    /// Wait, and revert everything on a failure; also if the run is interrupted. The same as --wait
    /// --on-failure roll-back --rollback-on-cancel
    #[arg(long, conflicts_with_all = ["on_failure", "wait_until_ready"])]
    atomic: bool,
    /// The same as --atomic
    #[arg(long, conflicts_with_all = ["on_failure", "wait_until_ready"])]
    rollback_on_failure: bool,
    /// With --on-failure roll-back, also revert everything if the run is interrupted or cancelled
    #[arg(long)]
    rollback_on_cancel: bool,
    /// Leave a CRD as it is, instead of failing, if stored objects have a field or version that the
    /// new one lacks
    #[arg(long)]
    keep_crds_in_use: bool,
    /// Also write objects that are already as requested
    #[arg(long)]
    write_always: bool,
    /// Report fields that the cluster changed while writing, as a mutating webhook does
    #[arg(long)]
    report_altered: bool,
    /// Install the Helm charts that the model registry names for the components of a design
    #[arg(long)]
    include_dependencies: bool,
    /// Upgrade those charts if they are installed with another version or other values
    #[arg(long, requires = "include_dependencies")]
    upgrade_dependencies: bool,
    /// Version that `list`, `status` and `history` show [default: that of the chart or design]
    #[arg(long, value_name = "VERSION")]
    pub(crate) app_version: Option<String>,
    /// Number of revisions that each cluster keeps in Secrets; 0 stores none [default: 10]
    #[arg(long, env = "SWITCHYARD_HISTORY_MAX", value_name = "N", value_parser = history_max())]
    pub(crate) history_max: Option<u32>,
}

/// Options of an undeploy.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Remove {
    /// Delete Namespaces and CRDs even if they hold objects of others
    #[arg(long)]
    delete_foreign: bool,
    /// Uninstall the Helm charts that were installed for the components
    #[arg(long)]
    remove_dependencies: bool,
    /// Delete no object and run no hook, but give the objects up, as for another tool; the
    /// revisions are removed
    #[arg(long, conflicts_with_all = ["delete_data", "delete_foreign", "remove_dependencies", "hooks"])]
    pub(crate) keep_objects: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Approval {
    /// Skip the preview and the question; required without a terminal
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Show the preview and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do exactly what the diff or dry run with this digest has shown, or nothing; does not ask
    #[arg(long, value_name = "VALUE")]
    pub(crate) digest: Option<String>,
    /// Print the fields that the run changes, and keep them in the store
    #[arg(long)]
    pub(crate) show_diff: bool,
    #[command(flatten)]
    pub(crate) logs: LogFlags,
}

/// The executor: a server, or one in this process.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExecutorArgs {
    /// Use this executor instead of one in this process; --context then names its contexts
    #[arg(long = "executor", env = "SWITCHYARD_EXECUTOR", value_name = "URL")]
    #[arg(
        conflicts_with_all = [
            "kubeconfig",
            "lock_namespace",
            "run_lock",
            "adapter_allow",
            "adapter_ca",
            "health_rules",
        ]
    )]
    pub(crate) url: Option<String>,
    /// Kubeconfig [default: $KUBECONFIG, or ~/.kube/config]
    #[arg(long, value_name = "PATH")]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// Namespace of the Leases that prevent concurrent runs [default: kube-system]
    #[arg(long, value_name = "NAME")]
    pub(crate) lock_namespace: Option<String>,
    /// Scope of the lock against concurrent runs [default: lease]
    #[arg(long, value_enum, value_name = "HOW")]
    pub(crate) run_lock: Option<RunLock>,
    /// The helm program for charts [default: the one on PATH]
    #[arg(long, value_name = "PATH")]
    pub(crate) helm: Option<PathBuf>,
    /// Rules in CEL that say when objects of a kind are ready
    #[arg(long, value_name = "FILE")]
    pub(crate) health_rules: Option<PathBuf>,
    /// Token files, CAs and headers for the URLs of Prometheus that checks name
    #[arg(long, value_name = "FILE", conflicts_with = "url")]
    pub(crate) prometheus_config: Option<PathBuf>,
    /// Adapters that may receive your cluster credentials
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub(crate) adapter_allow: Vec<AddressPattern>,
    /// PEM file with the authorities that adapters are verified with [default: plaintext]
    #[arg(long, value_name = "PATH")]
    pub(crate) adapter_ca: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) store: Store,
}

/// The store of the executor in this process.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Store {
    /// Where runs are kept: sqlite://PATH, postgres://… or none [env: SWITCHYARD_STORE] [default:
    /// switchyard/runs.db in $XDG_STATE_HOME or ~/.local/state]
    #[arg(long, value_name = "URL", conflicts_with = "url")]
    pub(crate) store: Option<String>,
    /// File with the keys that encrypt the store [default: for SQLite PATH.key, which is created]
    #[arg(long, env = "SWITCHYARD_STORE_KEY_FILE", value_name = "FILE")]
    pub(crate) store_key_file: Option<PathBuf>,
    /// How long the store keeps a run that has ended [default: 30d; no limit in a named store]
    #[arg(long, env = "SWITCHYARD_RETENTION", value_name = "DURATION")]
    #[arg(value_parser = parse_duration)]
    pub(crate) retention: Option<Duration>,
}

/// Who has the runs: a server, or a store.
#[derive(Debug, clap::Args)]
pub(crate) struct History {
    /// Use the runs of this executor instead of those in the store
    #[arg(long = "executor", env = "SWITCHYARD_EXECUTOR", value_name = "URL")]
    pub(crate) url: Option<String>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    #[command(flatten)]
    pub(crate) store: Store,
}

/// Which runs are listed.
#[derive(Debug, clap::Args)]
pub(crate) struct Filters {
    #[command(flatten)]
    pub(crate) name: Name,
    /// Only runs with these labels
    #[arg(short = 'l', long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = pair)]
    selector: Vec<(String, String)>,
    /// Only runs on this cluster
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Only runs that are in progress
    #[arg(long)]
    active: bool,
    /// Only runs that have ended like this
    #[arg(long, value_enum, conflicts_with = "active")]
    verdict: Option<VerdictFilter>,
    /// Only runs that are older than this one; gives the next page
    #[arg(long, value_name = "RUN")]
    pub(crate) before: Option<String>,
    /// Maximum number of runs
    #[arg(long, value_name = "N", default_value_t = 50)]
    pub(crate) max: usize,
}

/// A new run of a revision, or of an earlier run's plan.
#[derive(Debug, clap::Args)]
pub(crate) struct Rollback {
    #[command(flatten)]
    pub(crate) project: ProjectPlace,
    #[command(flatten)]
    pub(crate) name: Name,
    /// Number of the revision; the same as --to
    #[arg(value_name = "REVISION", conflicts_with = "to")]
    revision: Option<String>,
    /// Revision to go back to [default: the last good one]; without a name, the id of a run or its
    /// first characters
    #[arg(long, value_name = "REVISION|RUN")]
    to: Option<String>,
    /// Instance of the deployment
    #[arg(long, value_name = "NAME", requires = "deployment-name")]
    pub(crate) instance: Option<String>,
    /// Namespace of the deployment; needed if several have this name
    #[arg(short, long, value_name = "NAME", requires = "deployment-name")]
    pub(crate) namespace: Option<String>,
    /// Contexts of the kubeconfig, one for each cluster [default: the current context]
    #[arg(
        long = "context",
        alias = "kube-context",
        value_name = "NAME",
        value_delimiter = ',',
        requires = "deployment-name"
    )]
    pub(crate) contexts: Vec<String>,
    /// Number of revisions that each cluster keeps in Secrets; 0 stores none [default: as in that
    /// run]
    #[arg(long, env = "SWITCHYARD_HISTORY_MAX", value_name = "N", value_parser = history_max())]
    history_max: Option<u32>,
    #[command(flatten)]
    pub(crate) approval: Approval,
    /// Delete objects that the revision does not have
    #[arg(long)]
    prune: bool,
    /// Delete none of them if there are more than N
    #[arg(
        long,
        value_name = "N",
        requires = "prune",
        value_parser = clap::value_parser!(u32).range(1..),
    )]
    prune_at_most: Option<u32>,
    #[command(flatten)]
    data: DataFlag,
    /// Take over fields that other field managers own
    #[arg(long)]
    force_conflicts: bool,
    /// Take over the fields of these field managers, besides those that the run named
    #[arg(long, value_name = "MANAGER", value_delimiter = ',')]
    take_over_managers: Vec<String>,
    /// Delete and create objects in which an immutable field changes
    #[arg(long)]
    recreate_immutable: bool,
    #[command(flatten)]
    hooks: HookFlags,
    /// Wait until objects are ready; what is not fails the run [default: as in that run]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
    )]
    wait: Option<bool>,
    /// Timeout for each object, such as 5m [default: as in that run]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
    /// What happens to the other objects once one has failed [default: as in that run]
    #[arg(long, value_enum, value_name = "HOW")]
    on_failure: Option<OnFailureArg>,
    /// Write a report of the run as one HTML page
    #[arg(long, value_name = "FILE.html")]
    pub(crate) report: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: RunOutput,
    #[command(flatten)]
    pub(crate) executor: ExecutorArgs,
    /// What the executor of --executor does if the connection is lost; only `continue` can be
    /// resumed in full
    #[arg(long, value_enum, default_value_t, value_name = "HOW")]
    on_disconnect: OnDisconnect,
    /// Labels to find the run by
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = pair)]
    pub(crate) labels: Vec<(String, String)>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Credentials {
    /// File with a bearer token for the services, read again for each call; sent only over TLS or
    /// to loopback
    #[arg(
        long,
        env = "SWITCHYARD_TOKEN_FILE",
        hide_env_values = true,
        value_name = "FILE",
        value_parser = PathBufValueParser::new().map(TokenFile::new)
    )]
    pub(crate) token_file: Option<TokenFile>,
    /// PEM file with the authorities that the services are verified with [default: those of the
    /// system]
    #[arg(long = "tls-ca", value_name = "PATH")]
    pub(crate) ca: Option<PathBuf>,
    /// PEM file with a client certificate for the services
    #[arg(long = "tls-cert", value_name = "PATH", requires = "key")]
    pub(crate) cert: Option<PathBuf>,
    /// PEM file with the key of --tls-cert
    #[arg(long = "tls-key", value_name = "PATH", requires = "cert")]
    pub(crate) key: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Existing {
    /// Refuse them; an approved preview adopts the objects of no deployment
    #[default]
    Refuse,
    /// Adopt objects of no deployment, so that an undeploy deletes them
    Adopt,
    /// Use them if they are as requested
    Share,
    /// Adopt them, also from other deployments and Helm releases
    TakeOver,
    /// Refuse them, even after an approved preview
    RefuseUnmarked,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum OnFailureArg {
    /// Go on with what does not depend on it
    #[default]
    Continue,
    /// Start nothing more
    Stop,
    /// Stop, and revert what a deployment has changed
    RollBack,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum HookPolicy {
    /// On clusters where an object or a hook changes, or the last run did not succeed
    OnChange,
    /// In every run, as with Helm
    Always,
    /// In no run
    Never,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum OnDisconnect {
    #[default]
    Continue,
    Stop,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum VerdictFilter {
    Succeeded,
    Partial,
    Failed,
    Cancelled,
}

impl OnFailureArg {
    fn option(self) -> v1::OnFailure {
        match self {
            Self::Continue => v1::OnFailure::Continue,
            Self::Stop => v1::OnFailure::Stop,
            Self::RollBack => v1::OnFailure::RollBack,
        }
    }
}

impl HookFlags {
    fn option(&self) -> Option<v1::Hooks> {
        Some(match self.hooks.or(self.no_hooks.then_some(HookPolicy::Never))? {
            HookPolicy::OnChange => v1::Hooks::OnChange,
            HookPolicy::Always => v1::Hooks::Always,
            HookPolicy::Never => v1::Hooks::Never,
        })
    }
}

impl From<Test> for RunArgs {
    fn from(Test { input, executor, timeout, labels, report, output, .. }: Test) -> Self {
        Self {
            input,
            executor,
            prune: false,
            prune_at_most: None,
            allow_prune_all: false,
            ignore_left_overs: true,
            data: DataFlag::default(),
            existing: None,
            hooks: HookFlags::default(),
            timeout,
            max_in_flight: None,
            on_failure: None,
            on_disconnect: OnDisconnect::default(),
            labels,
            report,
            output,
        }
    }
}

impl OnDisconnect {
    fn option(self, executor: &ExecutorArgs) -> v1::OnDisconnect {
        match self {
            Self::Continue if executor.url.is_some() => v1::OnDisconnect::Continue,
            Self::Continue | Self::Stop => v1::OnDisconnect::Stop,
        }
    }
}

impl Filters {
    /// Returns the filters that the executor applies.
    pub(crate) fn request(&self) -> v1::ListRunsRequest {
        let verdict = match self.verdict {
            None => v1::Verdict::Unspecified,
            Some(VerdictFilter::Succeeded) => v1::Verdict::Succeeded,
            Some(VerdictFilter::Partial) => v1::Verdict::Partial,
            Some(VerdictFilter::Failed) => v1::Verdict::Failed,
            Some(VerdictFilter::Cancelled) => v1::Verdict::Cancelled,
        };

        v1::ListRunsRequest {
            labels: self.selector.iter().cloned().collect(),
            cluster: self.context.clone().unwrap_or_default(),
            going_on: self.active.then_some(true),
            name: self.name.get().unwrap_or_default().to_owned(),
            verdict: verdict.into(),
            ..v1::ListRunsRequest::default()
        }
    }
}

/// Converts a timeout, and saturates if it is too long. The services refuse such a timeout with a
/// message that names the limit.
pub(crate) fn step_timeout(timeout: Duration) -> prost_types::Duration {
    timeout.try_into().unwrap_or(prost_types::Duration { seconds: i64::MAX, nanos: 0 })
}

impl Rollback {
    /// Returns the revision or the run to go back to.
    pub(crate) fn to(&self) -> Option<&str> {
        self.to.as_deref().or(self.revision.as_deref())
    }

    /// Returns the request to roll back to a stored plan.
    pub(crate) fn stored(&self, run_id: String) -> v1::StoredPlan {
        v1::StoredPlan {
            run_id,
            dry_run: false,
            delete_data: self.data.covers_all_volumes(),
            delete_data_of: self.data.named(),
            force_conflicts: Some(self.force_conflicts),
            recreate_immutable: Some(self.recreate_immutable),
            take_over_managers: self.take_over_managers.clone(),
            prune: if self.prune { v1::Prune::Delete } else { v1::Prune::Report }.into(),
            prune_at_most: Some(self.prune_at_most.unwrap_or_default()),
            wait: self.wait,
            without_waiting: self.wait == Some(false),
            on_failure: self.on_failure.map(OnFailureArg::option).unwrap_or_default().into(),
            on_disconnect: self.on_disconnect.option(&self.executor).into(),
            keep_crds_in_use: None,
            hooks: self.hooks.option().unwrap_or_default().into(),
            is_rollback: Some(true),
            is_repair: false,
            report_diff: Some(false),
            revision: None,
            revisions: Vec::new(),
            history_max: self.history_max,
            step_timeout: self.timeout.map(step_timeout),
            logs: v1::Logs::Unspecified.into(),
        }
    }
}

/// Refuses the flags that would be ignored, because they mean nothing for a project or without
/// files.
pub(crate) fn check_flags(command: &Command, matches: &clap::ArgMatches) -> Result<(), FlagError> {
    if command.is_for_a_project() || command.is_placed_by_a_project() {
        project::check_flags(matches)
    } else {
        current::check_flags_without_files(command, matches)
    }
}

/// Returns the subcommand, and its flags that stand on the command line.
fn given_flags(matches: &clap::ArgMatches) -> (&str, Vec<clap::Arg>) {
    let Some((verb, given)) = matches.subcommand() else { return ("", Vec::new()) };
    let all = Args::command();
    let arguments = all.find_subcommand(verb).into_iter().flat_map(clap::Command::get_arguments);

    let flags = arguments
        .filter(|argument| {
            given.value_source(argument.get_id().as_str()) == Some(ValueSource::CommandLine)
        })
        .filter(|argument| argument.get_long().is_some())
        .cloned()
        .collect();
    (verb, flags)
}

impl Command {
    /// Reports whether standard output is JSON.
    pub(crate) fn is_json(&self) -> bool {
        match self {
            Self::Validate { output, .. }
            | Self::Runs { output, .. }
            | Self::Cancel { output, .. } => output.is_json(),
            Self::Plan { output, .. } => *output == PlanFormat::Json,
            Self::Diff { run, .. } | Self::Deploy { run, .. } | Self::Undeploy { run, .. } => {
                run.output.is_json()
            }
            Self::Test(Test { output, .. })
            | Self::Rollback(Rollback { output, .. })
            | Self::Watch { output, .. } => output.is_json(),
            Self::List(List { clusters, .. })
            | Self::Status { named: DeploymentArgs { clusters, .. }, .. }
            | Self::History { named: DeploymentArgs { clusters, .. }, .. } => {
                clusters.output.is_json()
            }
            Self::Render(Render { output, .. }) | Self::Get(Get { output, .. }) => output.is_json(),
            Self::Rollout(command) => command.is_json(),
            Self::Registry(Registry::List(flags)) => flags.output.is_json(),
            Self::Report { .. }
            | Self::Console(_)
            | Self::Registry(Registry::Import(_))
            | Self::Serve { .. }
            | Self::Completion { .. } => false,
        }
    }
}

impl Input {
    pub(crate) fn has_name(&self) -> bool {
        self.name.get().is_some()
    }

    /// Reports whether a deployment is named, and nothing to be read or rendered.
    pub(crate) fn is_only_a_name(&self) -> bool {
        self.is_empty() && self.has_name()
    }

    /// Reports whether nothing is named to be read or rendered.
    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.kustomize.is_empty() && self.chart.reference.is_none()
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.strict
    }

    pub(crate) fn takes_stdin(&self) -> bool {
        self.files
            .iter()
            .cloned()
            .chain(self.chart.values_files())
            .chain(self.chart.password_file())
            .any(|path| path.as_os_str() == "-")
    }

    /// Returns a request to deploy with the default options. It has no files yet.
    pub(crate) fn request(&self, clusters: Vec<String>, namespace: String) -> PlanRequest {
        let placements = self.placement.iter();
        let is_direct = self.registry.is_none() && self.planner.is_none();
        let registry = self
            .default_registrant
            .clone()
            .map(|default_registrant| v1::Registry {
                default_registrant,
                ..v1::Registry::default()
            })
            .or_else(|| is_direct.then(all_direct));

        PlanRequest {
            design: Some(v1::Design {
                source: Some(v1::design::Source::Files(v1::Files::default())),
            }),
            operation: v1::Operation::Deploy.into(),
            dry_run: false,
            clusters,
            include_dependencies: false,
            registry,
            options: Some(RunOptions {
                default_namespace: namespace,
                on_disconnect: v1::OnDisconnect::Stop.into(),
                ..RunOptions::default()
            }),
            encoded: true,
            problems_as_parts: true,
            only: self.only.clone(),
            except: self.except.clone(),
            with_dependencies: self.with_dependencies,
            with_dependents: self.with_dependents,
            placements: placements
                .map(|(components, clusters)| v1::Placement {
                    components: split_at_commas(components),
                    clusters: split_at_commas(clusters),
                })
                .collect(),
            instance: self.instance.clone().unwrap_or_default(),
            name: self.name.get().unwrap_or_default().to_owned(),
            strict: self.strict,
            check_schemas: false,
            fleet: None,
            one_plan: false,
            patches: Vec::new(),
            images: Vec::new(),
            refuse_unknown_fields: false,
            refuse_ciphertext: false,
            without_revisions: false,
        }
    }
}

fn split_at_commas(text: &str) -> Vec<String> {
    text.split(',').map(str::to_owned).collect()
}

/// Model and registrant that the planner knows without a registry. The executor applies their
/// components itself.
pub(crate) const DIRECT: &str = "kubernetes";

/// Returns what stands in for a registry if the user names none.
pub(crate) fn all_direct() -> v1::Registry {
    let registrants = vec![v1::Registrant {
        name: DIRECT.into(),
        kind: DIRECT.into(),
        ..v1::Registrant::default()
    }];
    v1::Registry { registrants, default_registrant: DIRECT.into(), ..v1::Registry::default() }
}

impl Apply {
    pub(crate) fn takes_ownership(&self, run: &RunArgs) -> bool {
        self.take_ownership || matches!(run.existing, Some(Existing::TakeOver))
    }

    /// Reports whether a flag says what to do about objects that exist.
    pub(crate) fn has_existing(&self, run: &RunArgs) -> bool {
        self.take_ownership || run.existing.is_some()
    }

    pub(crate) fn is_atomic(&self) -> bool {
        self.atomic || self.rollback_on_failure
    }
}

impl RunArgs {
    pub(crate) fn stops_on_failure(&self) -> bool {
        matches!(self.on_failure, Some(OnFailureArg::Stop | OnFailureArg::RollBack))
    }

    /// Reports whether `--on-failure` asks for something other than a rollback.
    pub(crate) fn has_on_failure(&self) -> bool {
        matches!(self.on_failure, Some(OnFailureArg::Continue | OnFailureArg::Stop))
    }

    /// Sets the options of a request. Every field is named, so that a new option cannot be left
    /// without a flag.
    pub(crate) fn configure(
        &self,
        request: &mut PlanRequest,
        apply: &Apply,
        remove: &Remove,
        has_no_files: bool,
    ) {
        // Without files, everything that was deployed under the name is a left-over.
        let is_by_name = has_no_files && request.operation() != v1::Operation::Test;

        let existing = match self.existing.unwrap_or_default() {
            _ if apply.take_ownership => v1::Existing::TakeOver,
            Existing::Refuse => v1::Existing::Refuse,
            Existing::Adopt => v1::Existing::Adopt,
            Existing::Share => v1::Existing::Share,
            Existing::TakeOver => v1::Existing::TakeOver,
            Existing::RefuseUnmarked => v1::Existing::RefuseUnmarked,
        };
        let on_failure = if apply.is_atomic() {
            OnFailureArg::RollBack
        } else {
            self.on_failure.unwrap_or_default()
        }
        .option();
        let on_disconnect = self.on_disconnect.option(&self.executor);
        let prune = match (self.prune || is_by_name, self.ignore_left_overs) {
            (true, _) => v1::Prune::Delete,
            (false, true) => v1::Prune::Never,
            (false, false) => v1::Prune::Report,
        };

        request.without_revisions = apply.history_max == Some(0);
        request.include_dependencies = apply.include_dependencies || remove.remove_dependencies;
        request.options = Some(RunOptions {
            step_timeout: self.timeout.map(step_timeout),
            max_in_flight: self.max_in_flight.unwrap_or_default(),
            force_conflicts: apply.force_conflicts,
            default_namespace: request.options.take().unwrap_or_default().default_namespace,
            create_namespaces: apply.create_namespace,
            wait_until_ready: apply.wait_until_ready,
            on_disconnect: on_disconnect.into(),
            delete_data: self.data.covers_all_volumes(),
            delete_data_of: self.data.named(),
            delete_foreign: remove.delete_foreign,
            upgrade_dependencies: apply.upgrade_dependencies,
            remove_dependencies: remove.remove_dependencies,
            existing: existing.into(),
            report_altered: apply.report_altered,
            write_always: apply.write_always,
            prune: prune.into(),
            prune_at_most: self.prune_at_most.unwrap_or_default(),
            on_failure: on_failure.into(),
            require_ready: apply.wait == Some(true) || apply.is_atomic(),
            without_waiting: apply.wait == Some(false),
            allow_prune_all: self.allow_prune_all || is_by_name,
            recreate_immutable: apply.recreate_immutable,
            take_over_managers: apply.take_over_managers.clone(),
            roll_back_on_cancel: apply.rollback_on_cancel || apply.is_atomic(),
            // Helm does not upgrade the `crds` folder, so the cluster may have newer CRDs than the
            // chart.
            keep_crds_in_use: apply.keep_crds_in_use || apply.from_helm,
            hooks: self.hooks.option().unwrap_or_default().into(),
            is_rollback: false,
            is_repair: false,
            keep_objects: remove.keep_objects,
            revertible: false,
            report_diff: false,
            logs: v1::Logs::Unspecified.into(),
            history_max: apply.history_max.unwrap_or_default(),
            // The planner names the fleet.
            fleet_name: String::new(),
            leave_fleet: apply.leave_fleet,
            app_version: apply.app_version.clone().unwrap_or_default(),
        });
    }
}

fn history_max() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(..=i64::from(switchyard_proto::MAX_HISTORY))
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or("it has no `=`")
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    fn options(line: &str) -> RunOptions {
        let mut request = PlanRequest::default();
        match Args::try_parse_from(line.split(' ')).unwrap().command {
            Command::Deploy { run, apply, .. } => {
                run.configure(&mut request, &apply, &Remove::default(), false)
            }
            Command::Undeploy { run, remove, .. } => {
                run.configure(&mut request, &Apply::default(), &remove, run.input.is_empty())
            }
            other => panic!("{other:?}"),
        }
        request.options.unwrap()
    }

    #[test]
    fn flags_do_not_contradict_each_other() {
        Args::command().debug_assert();
    }

    #[test]
    fn helms_atomic_waits_and_rolls_back() {
        for flag in ["--atomic", "--rollback-on-failure"] {
            let options = options(&format!("switchyard deploy -f a {flag}"));
            assert_eq!(
                (options.require_ready, options.on_failure()),
                (true, v1::OnFailure::RollBack)
            );
            assert!(options.roll_back_on_cancel);
        }
    }

    #[test]
    fn rollback_inherits_no_permission_to_destroy() {
        let stored = |flags: &str| match Args::try_parse_from(
            format!("switchyard rollback --to a{flags}").split(' '),
        )
        .unwrap()
        .command
        {
            Command::Rollback(rollback) => rollback.stored("a".into()),
            other => panic!("{other:?}"),
        };
        let told = |stored: v1::StoredPlan| {
            (stored.prune(), stored.force_conflicts, stored.recreate_immutable, stored.wait)
        };
        assert_eq!(told(stored("")), (v1::Prune::Report, Some(false), Some(false), None));
        let all = stored(" --prune --force-conflicts --recreate-immutable --wait");
        assert_eq!(told(all), (v1::Prune::Delete, Some(true), Some(true), Some(true)));
        assert_eq!(stored(" --wait=false").wait, Some(false));
    }

    #[test]
    fn only_an_undeploy_without_files_prunes_unasked() {
        for (line, prune, all) in [
            ("switchyard deploy -f a", v1::Prune::Report, false),
            ("switchyard deploy -f a --prune", v1::Prune::Delete, false),
            ("switchyard undeploy -f a", v1::Prune::Report, false),
            ("switchyard undeploy --name a", v1::Prune::Delete, true),
        ] {
            assert_eq!(
                (options(line).prune(), options(line).allow_prune_all),
                (prune, all),
                "{line}"
            );
        }
    }
}
