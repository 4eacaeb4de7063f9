//! What the flags of `diff`, `deploy`, `undeploy` and `test` ask for, whether the input is one
//! deployment or a project.

use std::path::PathBuf;

use switchyard_proto::v1::Operation;
use tokio_util::sync::CancellationToken;

use super::{
    approval::Stdin,
    session::{Mode, Session},
};
use crate::{
    args::{self, Apply, Approval, Remove},
    client::connect::Executor,
    error::{Error, Result},
    output::Screen,
};

pub(crate) enum DeployVerb {
    Diff,
    Deploy(Approval, args::Webhooks),
    Undeploy(Approval),
    Test(args::LogFlags),
}

/// One of these subcommands. It has the defaults of the flags that it does not take.
pub(crate) struct Subcommand {
    pub(crate) verb: DeployVerb,
    pub(crate) flags: args::RunArgs,
    pub(crate) apply: Apply,
    pub(crate) remove: Remove,
}

impl Subcommand {
    pub(crate) fn session<'a>(
        &self,
        executor: &'a Executor,
        screen: &'a Screen,
        stop: &'a CancellationToken,
    ) -> Session<'a> {
        Session {
            executor,
            labels: self.flags.labels.clone(),
            has_needs: false,
            digest: self.digest().map(str::to_owned),
            format: self.flags.output.format,
            shows_diff: matches!(&self.verb, DeployVerb::Deploy(approval, _) if approval.show_diff),
            logs: match &self.verb {
                DeployVerb::Deploy(Approval { logs, .. }, _)
                | DeployVerb::Undeploy(Approval { logs, .. })
                | DeployVerb::Test(logs) => *logs,
                DeployVerb::Diff => args::LogFlags::default(),
            },
            screen,
            stop,
        }
    }

    pub(crate) fn check_flags_for_a_rollout(&self, screen: &Screen) -> Result<()> {
        if self.apply.from_helm {
            return Err(Error::Usage(
                "a rollout cannot give a release back to Helm; use --from-helm without stages \
                 first"
                    .into(),
            ));
        }
        if self.flags.has_on_failure() {
            let why = "--on-failure has no effect on a rollout: a cluster that fails is rolled \
                       back, and `onFailure` in the fleet file says what the others do";
            screen.warn(why);
        }
        Ok(())
    }

    /// Returns the file of the webhooks that get events of this command.
    pub(crate) fn webhooks(&self, rolls_out: bool, screen: &Screen) -> Option<PathBuf> {
        let DeployVerb::Deploy(_, webhooks) = &self.verb else { return None };
        if !rolls_out && webhooks.flag.is_some() {
            screen.warn(
                "--webhooks has no effect: only a rollout sends events, and that needs a --fleet \
                 with stages",
            );
        }
        if rolls_out { webhooks.file() } else { None }
    }

    /// Returns the value of `--digest`.
    pub(crate) fn digest(&self) -> Option<&str> {
        match &self.verb {
            DeployVerb::Deploy(approval, _) | DeployVerb::Undeploy(approval) => {
                approval.digest.as_deref()
            }
            DeployVerb::Diff | DeployVerb::Test(_) => None,
        }
    }

    pub(crate) fn deploys(&self) -> bool {
        matches!(self.verb, DeployVerb::Deploy(..))
    }

    /// Reports whether a deployment waits for the user to approve its preview.
    pub(crate) fn operation(&self) -> Operation {
        match self.verb {
            DeployVerb::Diff | DeployVerb::Deploy(..) => Operation::Deploy,
            DeployVerb::Undeploy(_) => Operation::Undeploy,
            DeployVerb::Test(_) => Operation::Test,
        }
    }

    fn stdin(&self) -> Stdin {
        if self.flags.input.takes_stdin() { Stdin::HasInput } else { Stdin::Free }
    }

    pub(crate) fn mode(&self) -> Result<Mode> {
        match &self.verb {
            DeployVerb::Diff => Ok(Mode::Compare),
            DeployVerb::Test(_) => Ok(Mode::Run),
            DeployVerb::Deploy(approval, _) | DeployVerb::Undeploy(approval) => {
                Mode::of(approval, self.stdin())
            }
        }
    }
}
