//! The subcommands of `switchyard rollout`.

use std::{env, path::PathBuf};

use super::{Credentials, ExecutorArgs, History, Output, RunOutput};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum RolloutSubcommand {
    /// List rollouts, newest first
    #[command(alias = "ls")]
    List {
        #[command(flatten)]
        name: super::Name,
        /// Only those that have not ended
        #[arg(long)]
        active: bool,
        /// Maximum number of rollouts
        #[arg(long, default_value_t = 50, value_name = "N")]
        max: usize,
        #[command(flatten)]
        history: History,
        #[command(flatten)]
        output: Output,
    },
    /// Show the stages and clusters of a rollout, and the diffs of a stage that waits for its
    /// approval
    Status(RolloutRefArgs),
    /// Show the events of a rollout from its start, until it ends or waits for a person
    Watch {
        #[command(flatten)]
        flags: RolloutRefArgs,
        /// Go on watching while it waits for a person
        #[arg(long)]
        until_end: bool,
    },
    /// Show the diffs of the stage that waits, ask, approve it, and follow the rollout
    Approve {
        #[command(flatten)]
        flags: Steering,
        /// Approve without the question if the diffs still have this digest, which `rollout status`
        /// shows
        #[arg(long)]
        digest: Option<String>,
        /// Approve the diffs without the question, whatever they are
        #[arg(short, long)]
        yes: bool,
    },
    /// Start no further cluster; runs in progress go on to their end
    Pause {
        #[command(flatten)]
        flags: RolloutRefArgs,
        /// Reason, which everybody who can read the rollout sees
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Go on with a rollout that is paused, or whose command was killed, and follow it
    Resume {
        #[command(flatten)]
        flags: Steering,
        /// Try the clusters that have failed again
        #[arg(long)]
        retry: bool,
        /// Go on without the clusters that have failed
        #[arg(long, conflicts_with = "retry")]
        skip: bool,
    },
    /// End a rollout, and roll back all clusters that it has changed
    Abort(Abort),
    /// Write the stages and clusters as an HTML page, and the reports of their runs into a folder
    /// beside it
    Report {
        /// Id of the rollout, its first characters, or the name of a deployment for its latest
        /// rollout
        rollout: String,
        /// The file to write [default: rollout-ID.html]
        #[arg(short, long, alias = "report", value_name = "FILE.html")]
        output: Option<PathBuf>,
        #[command(flatten)]
        history: History,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Abort {
    #[command(flatten)]
    pub(crate) flags: Steering,
    /// Let the clusters that have the new version keep it
    #[arg(long)]
    pub(crate) keep: bool,
    /// Reason, which everybody who can read the rollout sees
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
    /// Show what would be reverted and deleted, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for approval; needed if there is no terminal
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// For a subcommand that contacts no cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct RolloutRefArgs {
    /// Id of the rollout, its first characters, or the name of a deployment for its latest rollout
    pub(crate) rollout: String,
    #[command(flatten)]
    pub(crate) history: History,
    #[command(flatten)]
    pub(crate) webhooks: Webhooks,
    #[command(flatten)]
    pub(crate) output: RunOutput,
}

/// For a subcommand after which the rollout works on clusters.
#[derive(Debug, clap::Args)]
pub(crate) struct Steering {
    /// Id of the rollout, its first characters, or the name of a deployment for its latest rollout
    pub(crate) rollout: String,
    #[command(flatten)]
    pub(crate) executor: ExecutorArgs,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    #[command(flatten)]
    pub(crate) webhooks: Webhooks,
    #[command(flatten)]
    pub(crate) output: RunOutput,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Webhooks {
    /// URLs that are told when a rollout waits for a person, goes back or ends [env:
    /// SWITCHYARD_WEBHOOKS]
    #[arg(long = "webhooks", value_name = "FILE", conflicts_with = "url")]
    pub(crate) flag: Option<PathBuf>,
}

impl Webhooks {
    pub(crate) fn file(&self) -> Option<PathBuf> {
        // clap does not read the variable, because it would then report a conflict with --executor.
        let variable = env::var_os("SWITCHYARD_WEBHOOKS").filter(|path| !path.is_empty());
        self.flag.clone().or(variable.map(PathBuf::from))
    }
}

impl RolloutSubcommand {
    pub(super) fn is_json(&self) -> bool {
        match self {
            Self::List { output, .. } => output.is_json(),
            Self::Status(flags) | Self::Watch { flags, .. } | Self::Pause { flags, .. } => {
                flags.output.is_json()
            }
            Self::Approve { flags, .. }
            | Self::Resume { flags, .. }
            | Self::Abort(Abort { flags, .. }) => flags.output.is_json(),
            Self::Report { .. } => false,
        }
    }
}
