//! Runs the command `switchyard`. Each line that runs is also a line of the transcript.

use std::{collections::BTreeSet, fs, process::Command};

use itertools::Itertools as _;
use rustix::process::Signal;
use switchyard_tests::{
    console::{self, Visitor},
    sandbox::Process,
};
use uuid::Uuid;

use super::{LONGEST_RUN, Mode, Signals, Stage};
use crate::{
    history::{Interface, Job, Look, Operation, Request, View, checkout::Format},
    report::{Ending, Report},
};

/// The name of the previous release's command on the `PATH`.
pub(super) const PREVIOUS_RELEASE: &str = "switchyard-previous";

/// The number of the console's pages that one look visits.
const PAGES: usize = 12;

impl Stage<'_> {
    pub(super) async fn run_command(
        &self,
        request: &Request,
        mode: Mode,
        signals: &Signals,
    ) -> anyhow::Result<Report> {
        let job = &request.job;
        let is_previous = request.interface == Interface::PreviousRelease;
        let program = if is_previous { PREVIOUS_RELEASE } else { "switchyard" };

        let subcommand = match request.operation {
            Operation::Deploy => format!("deploy {}", self.input_arguments(job)?),
            Operation::Undeploy => format!("undeploy {}", self.subject(job)?),
            Operation::Repair => format!("deploy {}", self.subject(job)?),
            Operation::Rollback(None) if job.environment().is_some() => {
                format!("rollback {} {}", job.name(), self.input_arguments(job)?)
            }
            Operation::Rollback(None) => format!("rollback {}", job.name()),
            Operation::Rollback(Some(number)) => format!("rollback {} {number}", job.name()),
        };

        let mut words = vec![program.to_owned(), subcommand, self.place(job)];
        words.extend(request.flags.iter().map(|flag| flag.argument().to_owned()));
        words.extend(self.design_arguments(job, request.operation == Operation::Deploy)?);
        words.push(format!("--timeout {}", mode.timeout()));
        words.push(if mode.is_dry_run { "--dry-run -o json" } else { "--yes -o json" }.to_owned());

        self.run_line(&words.join(" "), signals).await
    }

    /// Runs a command that only reads. The output of the report includes any pages.
    pub(crate) async fn look(&self, look: &Look) -> anyhow::Result<Report> {
        let job = &look.job;
        let name = job.name();
        let subcommand = match look.view {
            View::Status => format!("status {} -o json", self.subject(job)?),
            View::Drift => format!("diff {name} -o json"),
            View::Diff => format!("diff {}", self.input_arguments(job)?),
            View::MarkdownDiff => format!("diff {} -o markdown", self.input_arguments(job)?),
            View::Render => format!("render {}", self.input_arguments(job)?),
            View::Manifests => format!("get manifests {name}"),
            View::ManifestsWithSecrets => format!("get manifests {name} --show-secrets"),
            View::Values => format!("get values {name}"),
            View::Report => return self.read_report(job).await,
            View::Console => return self.browse_console(job).await,
        };

        let mut words = vec!["switchyard".to_owned(), subcommand, self.place(job)];
        if matches!(look.view, View::Drift | View::Diff | View::MarkdownDiff) {
            words.extend(self.design_arguments(job, look.view != View::Drift)?);
        }

        let line = words.join(" ");
        let report = self.run_line(&line, &Signals::default()).await?;
        self.transcript.result(&report);
        Ok(report)
    }

    /// Returns the output of `history` for the deployment of a job.
    pub(crate) async fn read_history(&self, job: &Job) -> anyhow::Result<Report> {
        let line = format!("switchyard history {} {} -o json", job.name(), self.place(job));
        self.run_line(&line, &Signals::default()).await
    }

    async fn read_report(&self, job: &Job) -> anyhow::Result<Report> {
        const PAGE: &str = "report.html";
        let line = format!("switchyard report {} -o {PAGE}", job.name());
        let mut report = self.run_line(&line, &Signals::default()).await?;

        if report.ending == Ending::Succeeded {
            report.output += &fs::read_to_string(self.folder.path().join(PAGE))?;
        }
        self.transcript.result(&report);
        Ok(report)
    }

    /// Follows the links of the console, breadth first.
    async fn browse_console(&self, job: &Job) -> anyhow::Result<Report> {
        let line =
            format!("switchyard console --no-browser --listen 127.0.0.1:0 {}", self.place(job));
        self.transcript.command(&line);
        let log = self.folder.path().join(Uuid::new_v4().to_string());
        let (_console, url) = console::start(&self.shell(&line), &log).await?;
        let visitor = Visitor::sign_in(&url).await?;

        let mut pages = String::new();
        let mut paths = vec!["/".to_owned()];
        let mut known = BTreeSet::from_iter(paths.clone());
        for index in 0..PAGES {
            let Some(path) = paths.get(index) else { break };
            let page = visitor.get(path).await?;

            let links = page.links().into_iter().filter(|link| link.contains(&self.tag));
            paths.extend(links.filter(|link| link.starts_with('/') && known.insert(link.clone())));
            pages += &page.body;
        }
        Ok(Report::new(Ending::Succeeded, pages))
    }

    /// Returns the arguments that a design needs. Only its file needs the model registry.
    fn design_arguments(&self, job: &Job, has_file: bool) -> anyhow::Result<Vec<String>> {
        Ok(match job.checkout.format {
            Format::Design if has_file => vec![self.registry_argument()?, self.adapter_argument()],
            Format::Design => vec![self.adapter_argument()],
            Format::Manifests | Format::Chart { .. } => Vec::new(),
        })
    }

    /// Returns the arguments that name the deployments of a job without their manifests.
    fn subject(&self, job: &Job) -> anyhow::Result<String> {
        match job.environment() {
            Some(_) => self.input_arguments(job),
            None => Ok(job.name().to_owned()),
        }
    }

    /// Returns the arguments for the credentials, the namespace and the clusters of a job.
    fn place(&self, job: &Job) -> String {
        let kubeconfig = format!("--kubeconfig {}.kubeconfig", job.account);
        if job.environment().is_some() {
            return kubeconfig;
        }
        format!(
            "{kubeconfig} -n {} --context {}",
            job.namespace(),
            self.clusters().iter().join(",")
        )
    }

    async fn run_line(&self, line: &str, signals: &Signals) -> anyhow::Result<Report> {
        self.transcript.command(line);

        // Standard error has its own file, so that it cannot interrupt a line of JSON.
        let name = Uuid::new_v4();
        let errors = self.folder.path().join(format!("{name}.err"));
        let shell = self.shell(&format!("{line} 2>{name}.err"));
        let log = self.folder.path().join(format!("{name}.out"));
        let mut process = Process::start("switchyard", &shell, &log)?;

        let ending = supervise(&mut process, signals).await;
        let output = format!("{}\n{}", process.log(), fs::read_to_string(errors)?);
        Ok(Report::new(ending, output))
    }

    /// Returns a shell that becomes the program of a line, in the folder and environment of a user.
    pub(super) fn shell(&self, line: &str) -> Command {
        let home = self.folder.path().display();
        let mut shell = Command::new("/usr/bin/env");
        shell.current_dir(self.folder.path()).arg("-i");
        shell.arg(format!("HOME={home}")).arg(format!("PATH={home}/bin:/usr/bin:/bin"));
        // CI gives a secret that is not set as an empty variable.
        shell.arg("LOGIN=");
        // helm would spend a quarter of its start collecting garbage.
        shell.arg("GOGC=400");

        if let Some(collector) = &self.collector {
            shell.arg(format!("OTEL_EXPORTER_OTLP_ENDPOINT={}", collector.otlp_url()));
            shell.arg("OTEL_BSP_SCHEDULE_DELAY=200");
        }
        shell.args(["/bin/sh", "-c", &format!("exec {line}")]);
        shell
    }
}

/// Waits until a process ends, and passes the signals of a disturbance on to it.
async fn supervise(process: &mut Process, signals: &Signals) -> Ending {
    let status = tokio::select! {
        status = process.wait(LONGEST_RUN) => status,
        () = signals.kill.cancelled() => Some(process.kill()),
        () = signals.cancel.cancelled() => {
            process.signal(Signal::INT);
            process.wait(LONGEST_RUN).await
        }
    };

    let was_signalled = signals.kill.is_cancelled() || signals.cancel.is_cancelled();
    match status {
        Some(status) if status.code().is_some() || was_signalled => {
            Ending::of_exit_code(status.code())
        }
        _ => Ending::Crashed,
    }
}
