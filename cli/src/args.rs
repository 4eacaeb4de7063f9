//! The command line, and the request that it stands for.

mod chart;
pub(crate) mod completion;
pub(crate) mod connect;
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
mod options;
mod output;
mod project;
mod registry;
mod rollback;
mod rollout;
mod store;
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

use self::error::FlagError;
pub(crate) use self::{
    chart::{ChartArgs, Offline},
    console::{ConsoleArgs, ConsoleFlags},
    current::Drift,
    deployments::{Clusters, DeploymentArgs, List},
    name::Name,
    named::NamedDeployment,
    objects::{ContentArg, Get, ObjectOutput, Render},
    options::{Apply, Remove, RunArgs, Test},
    output::{LogFlags, Output, PlanFormat, RunOutput},
    project::{PROJECT_FILE, ProjectArgs, ProjectPlace},
    registry::{Import, Models, Registry},
    rollback::Rollback,
    rollout::{Abort, RolloutRefArgs, RolloutSubcommand, Steering, Webhooks},
    store::Need,
};
use crate::{client::token::TokenFile, view::names::DIRECT};

/// Deploys manifests, Helm charts and more to one or many Kubernetes clusters.
#[derive(clap::Parser)]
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
    pub(crate) strict: bool,
    #[command(flatten)]
    pub(crate) chart: ChartArgs,
    /// Only these objects, by name, id or KIND/NAME; of a project, these deployments
    #[arg(long, value_name = "OBJECT", value_delimiter = ',')]
    pub(crate) only: Vec<String>,
    /// Not these objects, by name, id or KIND/NAME; of a project, these deployments
    #[arg(long, value_name = "OBJECT", value_delimiter = ',')]
    pub(crate) except: Vec<String>,
    /// Also what those of --only depend on
    #[arg(long, requires = "only")]
    pub(crate) with_dependencies: bool,
    /// Also what depends on those of --only
    #[arg(long, requires = "only")]
    pub(crate) with_dependents: bool,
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
    store: Option<String>,
    /// File with the keys that encrypt the store [default: for SQLite PATH.key, which is created]
    #[arg(long, env = "SWITCHYARD_STORE_KEY_FILE", value_name = "FILE")]
    store_key_file: Option<PathBuf>,
    /// How long the store keeps a run that has ended [default: 30d; no limit in a named store]
    #[arg(long, env = "SWITCHYARD_RETENTION", value_name = "DURATION")]
    #[arg(value_parser = parse_duration)]
    retention: Option<Duration>,
}

/// Who has the runs: a server, or a store.
#[derive(Debug, clap::Args)]
pub(crate) struct History {
    /// Use the runs of this executor instead of those in the store
    #[arg(long = "executor", env = "SWITCHYARD_EXECUTOR", value_name = "URL")]
    url: Option<String>,
    #[command(flatten)]
    credentials: Credentials,
    #[command(flatten)]
    store: Store,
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
    token_file: Option<TokenFile>,
    /// PEM file with the authorities that the services are verified with [default: those of the
    /// system]
    #[arg(long = "tls-ca", value_name = "PATH")]
    ca: Option<PathBuf>,
    /// PEM file with a client certificate for the services
    #[arg(long = "tls-cert", value_name = "PATH", requires = "key")]
    cert: Option<PathBuf>,
    /// PEM file with the key of --tls-cert
    #[arg(long = "tls-key", value_name = "PATH", requires = "cert")]
    key: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum VerdictFilter {
    Succeeded,
    Partial,
    Failed,
    Cancelled,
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
    pub(crate) fn is_for_a_project(&self) -> bool {
        let (project, has_no_input) = match self {
            Self::Validate { input, project, .. }
            | Self::Plan { input, project, .. }
            | Self::Render(Render { input, project, .. }) => (project, input.names_nothing()),
            Self::Diff { run, project, drift, .. } => {
                (project, run.input.names_nothing() && !drift.all)
            }
            Self::Deploy { run, project, .. } | Self::Undeploy { run, project, .. } => {
                (project, run.input.names_nothing())
            }
            Self::Status { named, project, .. } => (project, named.name().is_empty()),
            _ => return false,
        };

        project.is_given() || (has_no_input && project.file().exists())
    }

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
            chart_facts: Vec::new(),
            assume_lookups_empty: false,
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

/// Returns what stands in for a registry if the user names none.
pub(crate) fn all_direct() -> v1::Registry {
    let registrants = vec![v1::Registrant {
        name: DIRECT.into(),
        kind: DIRECT.into(),
        ..v1::Registrant::default()
    }];
    v1::Registry { registrants, default_registrant: DIRECT.into(), ..v1::Registry::default() }
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or("it has no `=`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_do_not_contradict_each_other() {
        Args::command().debug_assert();
    }
}
