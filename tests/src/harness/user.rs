//! Runs the `switchyard` command as its users do: in a shell, with a home folder of their own.

use std::{process::Stdio, time::Duration};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use switchyard_proto::v1::NamedOption;
use switchyard_service::message::options;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    process::{Child, Command},
};

use super::clusters::{SHOP, scripted};
use crate::{
    fault::Proxy,
    programs,
    sandbox::{Cluster, Folder, Kubeconfig, Tool, Toolbox},
};

const LIMIT: Duration = Duration::from_secs(600);

/// A home folder with a kubeconfig in kubectl's default place.
pub struct User {
    /// The home folder, in which all lines run.
    pub folder: Folder,
    variables: Vec<(&'static str, String)>,
}

/// A command that has ended.
#[derive(Debug)]
pub struct CommandOutput {
    /// Its exit code.
    pub code: i32,
    /// Its standard output.
    pub out: String,
    /// Its standard error.
    pub err: String,
}

/// A command that is still running. Both of its outputs arrive in one stream.
pub struct RunningCommand {
    child: Child,
    said: Vec<u8>,
}

impl User {
    /// Returns a user with this kubeconfig.
    pub fn new(kubeconfig: &str) -> Self {
        let folder = Folder::new("command").unwrap();
        std::fs::create_dir(folder.path().join(".kube")).unwrap();
        folder.write(".kube/config", kubeconfig).unwrap();
        Self { folder, variables: Vec::new() }
    }

    /// Returns an administrator whose context names a new namespace, and that namespace.
    pub async fn of(cluster: &Cluster, test: &str) -> (Self, String) {
        let namespace = cluster.namespace_for(test).await.unwrap();
        (Self::in_namespace(&cluster.kubeconfig_admin(), &namespace), namespace)
    }

    /// Returns a user whose contexts name this namespace.
    pub fn in_namespace(kubeconfig: &Kubeconfig, namespace: &str) -> Self {
        Self::new(&Self::kubeconfig_for(kubeconfig, namespace))
    }

    /// Returns an administrator of the scripted cluster `east`, whose context names the namespace
    /// `shop`, and that cluster.
    pub async fn with_scripted_cluster() -> (Self, Proxy) {
        let cluster = scripted("east").await;
        (Self::in_namespace(&cluster.kubeconfig(), SHOP), cluster)
    }

    /// Returns the text of a kubeconfig in which each context names this namespace.
    pub(super) fn kubeconfig_for(kubeconfig: &Kubeconfig, namespace: &str) -> String {
        let context = format!("  context:\n    namespace: {namespace}\n");
        kubeconfig.to_string().replace("  context:\n", &context)
    }

    /// Writes a file into the home folder.
    pub fn write(&self, name: &str, text: &str) {
        self.folder.write(name, text).unwrap();
    }

    /// Sets a variable for all further lines.
    pub fn set(&mut self, variable: &'static str, value: &str) {
        self.variables.push((variable, value.to_owned()));
    }

    /// Puts a program on the user's `PATH`.
    pub async fn install(&self, tool: Tool, name: &str) {
        let path = self.folder.path().join("bin").join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::remove_file(&path).ok();
        std::os::unix::fs::symlink(Toolbox::get(&[tool]).await.unwrap().path(tool).unwrap(), path)
            .unwrap();
    }

    /// Writes a shell script that the user may run.
    pub fn script(&self, name: &str, lines: &str) {
        self.write(name, &format!("#!/bin/sh\n{lines}\n"));
        let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(self.folder.path().join(name), executable).unwrap();
    }

    /// Writes the chart in the folder `chart`, or changes files of it.
    pub fn chart(&self, files: &[(&str, &str)]) {
        for (name, text) in
            [("Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\n")].iter().chain(files)
        {
            let path = self.folder.path().join("chart").join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
    }

    async fn shell(&self, line: &str) -> Command {
        let program = programs::command().await.unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", line]).current_dir(self.folder.path()).kill_on_drop(true).env_clear();
        shell.env("HOME", self.folder.path()).env("TERM", "xterm").env("SHELL", "/bin/sh");
        // helm and kubectl would spend a quarter of their start collecting garbage.
        shell.env("GOGC", "400");
        shell.envs(self.variables.iter().cloned());
        shell.env("XDG_STATE_HOME", self.folder.path().join("state"));
        shell.env(
            "PATH",
            format!(
                "{}:{}/bin:/usr/bin:/bin",
                program.parent().unwrap().display(),
                self.folder.path().display()
            ),
        );
        shell
    }

    /// Runs a line of the shell without a terminal.
    pub async fn run(&self, line: &str) -> CommandOutput {
        let output = self.shell(line).await.stdin(Stdio::null()).output();
        let output = tokio::time::timeout(LIMIT, output).await.expect(line).unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let finished = CommandOutput {
            code: output.status.code().unwrap(),
            out: text(output.stdout),
            err: text(output.stderr),
        };

        assert_names_flags(&finished);
        finished
    }

    /// Starts a line of the shell without a terminal.
    pub async fn start(&self, line: &str) -> RunningCommand {
        let mut shell = self.shell(&format!("exec {line} 2>&1")).await;
        RunningCommand {
            child: shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap(),
            said: Vec::new(),
        }
    }

    /// Starts a line on a terminal, which script(1) of util-linux provides.
    pub async fn on_terminal(&self, line: &str) -> RunningCommand {
        self.start(&format!(
            "script --quiet --return --command 'stty cols 200 rows 50; {line}' /dev/null"
        ))
        .await
    }
}

impl CommandOutput {
    /// Asserts the exit code, and that standard output has these texts. Runs of spaces count as
    /// one.
    #[track_caller]
    pub fn ends(&self, code: i32, wanted: &[&str]) -> &Self {
        assert_eq!(self.code, code, "{}{}", self.out, self.err);
        assert_has(&self.out, wanted);
        self
    }

    /// Asserts that standard error has these texts.
    #[track_caller]
    pub fn notes(&self, wanted: &[&str]) -> &Self {
        assert_has(&self.err, wanted);
        self
    }

    /// Returns the lines of standard output as JSON.
    pub fn json(&self) -> Vec<Value> {
        self.out.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
    }
}

/// Fails if a server's message reached the user with an option of the API instead of its flag. This
/// happens if the message was quoted with `format!` instead of `message!`.
fn assert_names_flags(finished: &CommandOutput) {
    for option in options::ALL {
        let spelling = NamedOption::from(*option).spelling();
        // A plain word in backticks may be a key of the user's file.
        let is_distinct = spelling.contains(['_', ':']);
        let is_shown = finished.out.contains(&spelling) || finished.err.contains(&spelling);
        assert!(
            !(is_distinct && is_shown),
            "{spelling} is shown instead of its flag: {finished:?}"
        );
    }
}

#[track_caller]
fn assert_has(text: &str, wanted: &[&str]) {
    let plain = anstream::adapter::strip_str(text).to_string();
    let plain = plain.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    wanted.iter().for_each(|wanted| assert!(plain.contains(wanted), "no `{wanted}` in\n{text}"));
}

impl RunningCommand {
    /// Returns the id of its process.
    pub fn pid(&self) -> u32 {
        self.child.id().unwrap()
    }

    /// Waits until the output has this text, and returns all of it so far.
    pub async fn until(&mut self, wanted: &str) -> String {
        // A command that waits keeps writing lines, so a limit for each read would never be
        // reached.
        let deadline = tokio::time::Instant::now() + LIMIT;
        loop {
            let said = String::from_utf8_lossy(&self.said).into_owned();
            if said.contains(wanted) {
                return said;
            }
            let read = tokio::time::timeout_at(
                deadline,
                self.child.stdout.as_mut().unwrap().read_buf(&mut self.said),
            )
            .await;
            assert!(matches!(read, Ok(Ok(1..))), "no `{wanted}` in\n{said}");
        }
    }

    /// Writes to its standard input.
    pub async fn types(&mut self, text: &str) {
        self.child.stdin.as_mut().unwrap().write_all(text.as_bytes()).await.unwrap();
    }

    /// Kills it, and waits until it is gone.
    pub async fn kill(&mut self) {
        self.child.kill().await.unwrap();
    }

    /// Does what Ctrl-C does.
    pub fn interrupt(&self) {
        kill_process(Pid::from_raw(self.pid().cast_signed()).unwrap(), Signal::INT).unwrap();
    }

    /// Waits until it has ended.
    pub async fn end(mut self) -> CommandOutput {
        let rest = self.child.stdout.as_mut().unwrap().read_to_end(&mut self.said);
        tokio::time::timeout(LIMIT, rest).await.unwrap().unwrap();
        let code = self.child.wait().await.unwrap().code().unwrap();
        CommandOutput {
            code,
            out: String::from_utf8_lossy(&self.said).into_owned(),
            err: String::new(),
        }
    }
}
