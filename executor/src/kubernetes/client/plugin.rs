//! Exec plugins: programs, named in the executor's own kubeconfig, that issue credentials
//! (<https://kubernetes.io/docs/reference/access-authn-authz/authentication/#client-go-credential-plugins>).
//!
//! kube would run them on a thread of the runtime, without a timeout, once per run and cluster, and
//! would quote their input and output in errors. Here a plugin is a child process with limits on
//! time and output. Only one runs at a time for each context. Its credential is cached until it
//! expires or an API server rejects it, and its output never appears in errors.

use std::{
    io,
    process::{ExitStatus, Stdio},
    sync::Arc,
    time::{Duration, SystemTime},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use http::{HeaderValue, Request, Response, StatusCode, header::AUTHORIZATION};
use hyper::body::Incoming;
use itertools::Itertools as _;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{
    client::Body,
    config::{AuthInfo, ExecAuthCluster, ExecConfig, ExecInteractiveMode},
};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group};
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::Command,
    time::{Instant, timeout},
};
use tower::{BoxError, Service};

use crate::mask::Secrets;

/// Timeout for a plugin. Plugins of cloud providers call a metadata service or a login server,
/// which takes seconds.
const LONGEST: Duration = Duration::from_secs(30);
/// Timeout for a plugin at a terminal, where a person may have to log in with a browser and a
/// second factor.
const LONGEST_LOGIN: Duration = Duration::from_secs(600);
/// Maximum output that is read, in bytes. A credential with a certificate has some kilobytes.
const MAX_OUTPUT: u64 = 256 * 1024;
/// Minimum remaining lifetime of a credential that is still used. The request must arrive before it
/// expires.
const MARGIN: Duration = Duration::from_secs(10);
/// Minimum remaining lifetime of a credential that is handed to helm or an adapter, which cannot
/// renew it.
const LASTING: Duration = Duration::from_secs(300);

/// Locked while a plugin may read the terminal: two that prompt at once would get each other's
/// input.
static TERMINAL: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// For whom plugins are run.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PluginUser {
    /// A client of the server, who must learn nothing of the operator's kubeconfig.
    #[default]
    Remote,
    /// The owner of the kubeconfig, without a terminal.
    Local,
    /// The owner of the kubeconfig, at the terminal of this process.
    AtTerminal,
}

/// Reason why a plugin returned no credential. The text never contains its environment, arguments
/// or output.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("its exec plugin needs a terminal (interactiveMode: Always), and there is none")]
    Interactive,
    #[error("its exec plugin has no command")]
    NoCommand,
    #[error("its exec plugin cannot be started ({0})")]
    NotStarted(io::ErrorKind),
    #[error("its exec plugin `{command}` was not found; {hint}")]
    NotInstalled { command: String, hint: String },
    #[error("its exec plugin did not finish within {} s", .0.as_secs())]
    Late(Duration),
    /// `command` is `None` for a caller who must not learn it.
    #[error(
        "its exec plugin{} failed ({status}); run it by hand to see why",
        command.as_ref().map(|command| format!(" `{command}`")).unwrap_or_default(),
    )]
    Failed { command: Option<String>, status: ExitStatus },
    #[error("its exec plugin did not return an ExecCredential of the requested apiVersion")]
    Unreadable,
    #[error("its exec plugin returned neither a token nor a certificate with its key")]
    Empty,
    #[error("an internal error ended the wait for its exec plugin")]
    Internal,
}

/// The plugin of one context.
pub(crate) struct Plugin {
    exec: ExecConfig,
    cluster: Option<ExecAuthCluster>,
    user: PluginUser,
    /// Locked while the plugin runs.
    line: tokio::sync::Mutex<()>,
    state: Mutex<PluginState>,
}

#[derive(Default)]
struct PluginState {
    credential: Option<Arc<PluginCredential>>,
    /// Time and reason of the last failure. Callers that waited for that run do not start another.
    failed: Option<(Instant, Error)>,
}

/// A credential.
pub(crate) struct PluginCredential {
    token: Option<SecretString>,
    certificate: Option<(String, SecretString)>,
    expires: Option<SystemTime>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Credential {
    api_version: String,
    kind: String,
    #[serde(default)]
    status: ExecCredentialStatus,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ExecCredentialStatus {
    expiration_timestamp: Option<Time>,
    token: Option<String>,
    client_certificate_data: Option<String>,
    client_key_data: Option<String>,
}

impl PluginCredential {
    fn lasts(&self, time: Duration) -> bool {
        self.expires.is_none_or(|expires| SystemTime::now() + time < expires)
    }

    /// Writes the credential into a user entry of a kubeconfig.
    pub(crate) fn fill(&self, user: &mut AuthInfo) {
        user.token = self.token.clone();
        if let Some((certificate, key)) = &self.certificate {
            // kube expects base64 here; plugins return PEM.
            user.client_certificate_data = Some(BASE64_STANDARD.encode(certificate));
            user.client_key_data = Some(BASE64_STANDARD.encode(key.expose_secret()).into());
        }
    }

    fn header(&self) -> Option<HeaderValue> {
        let token = self.token.as_ref()?;
        let mut value = HeaderValue::try_from(format!("Bearer {}", token.expose_secret())).ok()?;
        value.set_sensitive(true);
        Some(value)
    }

    fn of(written: &[u8], asked: Option<&str>) -> Result<Self, Error> {
        let written = std::str::from_utf8(written).map_err(|_| Error::Unreadable)?;
        let options = serde_saphyr::options! { with_snippet: false };
        let Credential { api_version, kind, status } =
            serde_saphyr::from_str_with_options(written, options).map_err(|_| Error::Unreadable)?;
        if kind != "ExecCredential" || asked.is_some_and(|asked| asked != api_version) {
            return Err(Error::Unreadable);
        }

        let credential = Self {
            token: status.token.filter(|token| !token.is_empty()).map(SecretString::from),
            certificate: status
                .client_certificate_data
                .zip(status.client_key_data.map(SecretString::from)),
            expires: status.expiration_timestamp.map(|Time(time)| SystemTime::from(time)),
        };

        let is_usable = credential.header().is_some()
            || (credential.token.is_none() && credential.certificate.is_some());
        if is_usable { Ok(credential) } else { Err(Error::Empty) }
    }
}

impl Plugin {
    /// Creates the plugin without running it. `cluster` is passed to it if `exec` sets
    /// `provideClusterInfo`.
    pub(crate) fn new(
        exec: ExecConfig,
        cluster: Option<ExecAuthCluster>,
        user: PluginUser,
    ) -> Self {
        Self { exec, cluster, user, line: Default::default(), state: Mutex::default() }
    }

    /// Returns the cached credential, or runs the plugin if there is none or it has expired.
    pub(crate) async fn credential(self: &Arc<Self>) -> Result<Arc<PluginCredential>, Error> {
        if let Some(credential) = self.fresh() {
            return Ok(credential);
        }

        // A separate task, so that the plugin finishes even if this caller is cancelled: others may
        // need the credential.
        let plugin = self.clone();
        let asked = Instant::now();
        tokio::spawn(async move { plugin.renew(asked).await }).await.map_err(|_| Error::Internal)?
    }

    /// Returns a credential for another program. A credential that expires soon is renewed first,
    /// if possible.
    pub(crate) async fn lasting_credential(
        self: &Arc<Self>,
    ) -> Result<Arc<PluginCredential>, Error> {
        let credential = self.credential().await?;
        if credential.lasts(LASTING) {
            return Ok(credential);
        }

        self.reject(&credential);
        Ok(self.credential().await.unwrap_or(credential))
    }

    /// Reports whether both run the same command for the same cluster.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        self.serialize_config() == other.serialize_config()
    }

    fn serialize_config(&self) -> Option<serde_json::Value> {
        serde_json::to_value((&self.exec, &self.cluster)).ok()
    }

    /// Returns the secrets of the current credential, to redact them.
    pub(crate) fn secrets(&self) -> Secrets {
        let Some(credential) = self.state.lock().credential.clone() else {
            return Secrets::default();
        };
        let key = credential.certificate.as_ref().map(|(_, key)| key);
        Secrets::of_values(credential.token.iter().chain(key).map(|secret| secret.expose_secret()))
    }

    fn fresh(&self) -> Option<Arc<PluginCredential>> {
        self.state.lock().credential.clone().filter(|credential| credential.lasts(MARGIN))
    }

    /// Drops a credential that an API server rejected, unless it has been replaced already.
    fn reject(&self, rejected: &Arc<PluginCredential>) {
        self.state.lock().credential.take_if(|credential| Arc::ptr_eq(credential, rejected));
    }

    async fn renew(&self, asked: Instant) -> Result<Arc<PluginCredential>, Error> {
        let _line = self.line.lock().await;
        if let Some(credential) = self.fresh() {
            return Ok(credential);
        }
        if let Some((when, error)) = &self.state.lock().failed
            && *when >= asked
        {
            return Err(error.clone());
        }

        let made = self.run().await;
        let mut state = self.state.lock();
        match made {
            Ok(credential) => Ok(state.credential.insert(Arc::new(credential)).clone()),
            Err(error) => {
                state.failed = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    async fn run(&self) -> Result<PluginCredential, Error> {
        let ExecConfig {
            api_version,
            command,
            args,
            env,
            interactive_mode,
            provide_cluster_info,
            ..
        } = &self.exec;

        let at_terminal = self.user == PluginUser::AtTerminal;
        let interactive = at_terminal && *interactive_mode != Some(ExecInteractiveMode::Never);
        if !interactive && *interactive_mode == Some(ExecInteractiveMode::Always) {
            return Err(Error::Interactive);
        }
        let command =
            command.as_deref().filter(|command| !command.is_empty()).ok_or(Error::NoCommand)?;

        let mut spec = serde_json::json!({"interactive": interactive});
        if *provide_cluster_info && let Some(cluster) = &self.cluster {
            spec["cluster"] = serde_json::to_value(cluster).map_err(|_| Error::Internal)?;
        }
        let info =
            serde_json::json!({"apiVersion": api_version, "kind": "ExecCredential", "spec": spec});

        let named = env
            .iter()
            .flatten()
            .filter_map(|entry| Some((entry.get("name")?, entry.get("value")?)));
        let mut process = Command::new(command);
        process
            .args(args.iter().flatten())
            .envs(named)
            .env("KUBERNETES_EXEC_INFO", info.to_string())
            .stdin(if interactive { Stdio::inherit() } else { Stdio::null() })
            .stdout(Stdio::piped())
            // Even a plugin that reads no input may show a URL and a code to log in with.
            .stderr(if at_terminal { Stdio::inherit() } else { Stdio::null() })
            .kill_on_drop(true);
        // A separate process group lets us kill its child processes too, but would be stopped when
        // it reads the terminal.
        if !at_terminal {
            process.process_group(0);
        }

        let _terminal = if interactive { Some(TERMINAL.lock().await) } else { None };
        let mut child = process.spawn().map_err(|error| self.not_started(command, error.kind()))?;
        let out = child.stdout.take();
        let group = if at_terminal {
            None
        } else {
            child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?))
        };

        let longest = if at_terminal { LONGEST_LOGIN } else { LONGEST };
        let ended = timeout(longest, async { tokio::join!(gather(out), child.wait()) }).await;
        let Ok((out, status)) = ended else {
            if let Some(group) = group {
                kill_process_group(group, Signal::KILL).ok();
            }
            child.kill().await.ok();
            return Err(Error::Late(longest));
        };

        let status = status.map_err(|error| Error::NotStarted(error.kind()))?;
        if status.success() {
            return PluginCredential::of(&out, api_version.as_deref());
        }
        let command =
            if self.user == PluginUser::Remote { None } else { self.exec.command.clone() };
        Err(Error::Failed { command, status })
    }

    fn not_started(&self, command: &str, why: io::ErrorKind) -> Error {
        if why != io::ErrorKind::NotFound {
            return Error::NotStarted(why);
        }

        let hint = self.exec.install_hint.as_deref().filter(|hint| !hint.trim().is_empty());
        // Hints are paragraphs, and an error is one line.
        let hint =
            hint.unwrap_or("install it, or add its folder to PATH").split_whitespace().join(" ");

        if self.user == PluginUser::Remote {
            tracing::warn!(command, hint, "an exec plugin of --kubeconfig was not found");
            return Error::NotStarted(why);
        }
        Error::NotInstalled { command: command.to_owned(), hint }
    }
}

/// Reads the whole output but keeps only the first [`MAX_OUTPUT`] bytes.
async fn gather(output: Option<impl AsyncRead + Unpin>) -> Vec<u8> {
    let mut kept = Vec::new();
    if let Some(mut output) = output {
        (&mut output).take(MAX_OUTPUT).read_to_end(&mut kept).await.ok();
        tokio::io::copy(&mut output, &mut tokio::io::sink()).await.ok();
    }
    kept
}

/// Service that adds the current token of the plugin to each request.
#[derive(Clone)]
pub(super) struct WithToken<S> {
    pub(super) inner: S,
    pub(super) plugin: Arc<Plugin>,
}

impl<S> Service<Request<Body>> for WithToken<S>
where
    S: Service<Request<Body>, Response = Response<Incoming>, Error = BoxError, Future: Send>
        + Clone
        + Send
        + 'static,
{
    type Response = Response<Incoming>;
    type Error = BoxError;
    type Future = futures::future::BoxFuture<'static, Result<Response<Incoming>, BoxError>>;

    fn poll_ready(
        &mut self,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Result<(), BoxError>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // `poll_ready` was called on the current service, so this request must use it; the clone is
        // left for the next one.
        let new = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, new);
        let plugin = self.plugin.clone();

        Box::pin(async move {
            let credential = plugin.credential().await?;
            if let Some(token) = credential.header() {
                request.headers_mut().insert(AUTHORIZATION, token);
            }
            let response = inner.call(request).await?;
            if response.status() == StatusCode::UNAUTHORIZED {
                plugin.reject(&credential);
            }
            Ok(response)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plugin(script: &str) -> Arc<Plugin> {
        let exec = serde_json::json!({
            "apiVersion": "client.authentication.k8s.io/v1",
            "command": "/bin/sh",
            "args": ["-c", script],
            "interactiveMode": "IfAvailable",
            "env": [{"name": "KEY", "value": "env-canary-7f1"}],
        });
        Arc::new(Plugin::new(serde_json::from_value(exec).unwrap(), None, PluginUser::Remote))
    }

    fn credential(status: &str) -> String {
        format!(
            r#"{{"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential",
                "status": {{{status}}}}}"#
        )
    }

    /// Returns a plugin that writes a line to `log` on each run.
    fn counted(log: &std::path::Path, status: &str) -> Arc<Plugin> {
        plugin(&format!("echo x >> {}; cat <<'END'\n{}\nEND", log.display(), credential(status)))
    }

    fn runs(log: &std::path::Path) -> usize {
        std::fs::read_to_string(log).unwrap_or_default().lines().count()
    }

    #[tokio::test]
    async fn one_run_serves_all_who_ask_until_it_expires_or_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log");
        let lasting =
            counted(&log, r#""token": "abc", "expirationTimestamp": "2999-01-01T00:00:00Z""#);
        let all = futures::future::join_all((0..20).map(|_| lasting.credential())).await;
        assert!(all.iter().all(Result::is_ok));
        assert_eq!(runs(&log), 1);
        lasting.reject(all[0].as_ref().unwrap());
        lasting.credential().await.unwrap();
        assert_eq!(runs(&log), 2);
        let expired =
            counted(&log, r#""token": "abc", "expirationTimestamp": "2020-01-01T00:00:00Z""#);
        expired.credential().await.unwrap();
        expired.credential().await.unwrap();
        assert_eq!(runs(&log), 4);
    }

    #[tokio::test]
    async fn failure_is_reported_without_a_word_of_the_plugins() {
        let canaries = "echo out-canary-7f1; echo err-canary-7f1 >&2";
        for (script, wanted) in [
            (format!("{canaries}; exit 7"), "exit status: 7"),
            (canaries.into(), "did not return an ExecCredential"),
            (format!("printf %s '{}'", credential("")), "neither a token"),
            (format!("printf %s '{}'", credential(r#""token": "a\nb""#)), "neither a token"),
            (
                format!("printf %s '{}'", credential(r#""token": "a""#).replace("/v1\"", "/v2\"")),
                "did not return",
            ),
        ] {
            let error = plugin(&script).credential().await.map(|_| ()).unwrap_err();
            let text = format!("{error} {error:?}");
            assert!(text.contains(wanted) && !text.contains("canary"), "{text}");
        }
    }

    #[tokio::test]
    async fn plugin_that_wants_a_person_is_not_run() {
        let mut asks = Plugin::new(plugin("exit 0").exec.clone(), None, PluginUser::Remote);
        asks.exec.interactive_mode = Some(ExecInteractiveMode::Always);
        assert_eq!(Arc::new(asks).credential().await.map(|_| ()).unwrap_err(), Error::Interactive);
    }

    #[tokio::test]
    async fn plugin_has_no_terminal_and_is_told_so() {
        let checked = plugin(
            "read line && exit 9; echo \"$KUBERNETES_EXEC_INFO\" | grep -q \
             '\"interactive\":false' || exit 8; exit 7",
        );
        assert!(
            checked
                .credential()
                .await
                .map(|_| ())
                .unwrap_err()
                .to_string()
                .contains("exit status: 7")
        );
    }

    #[tokio::test(start_paused = true)]
    async fn plugin_that_hangs_is_ended_at_its_bound() {
        let error = plugin("sleep 600 & sleep 600").credential().await.map(|_| ()).unwrap_err();
        assert_eq!(error, Error::Late(LONGEST));
    }

    #[tokio::test]
    async fn plugin_at_a_terminal_is_interactive_as_its_mode_says_and_stays_in_our_process_group() {
        use ExecInteractiveMode::{Always, IfAvailable, Never};
        for (mode, interactive) in
            [(None, true), (Some(IfAvailable), true), (Some(Always), true), (Some(Never), false)]
        {
            // A process that leads a group has its own id as the group's, and only then can signal
            // `-$$`.
            let script = format!(
                "echo \"$KUBERNETES_EXEC_INFO\" | grep -q '\"interactive\":{interactive}' || exit \
                 8; kill -0 -$$ 2>/dev/null && exit 9; exit 7"
            );
            let exec =
                ExecConfig { interactive_mode: mode.clone(), ..plugin(&script).exec.clone() };
            let error = Arc::new(Plugin::new(exec, None, PluginUser::AtTerminal))
                .credential()
                .await
                .map(|_| ())
                .unwrap_err();
            assert!(error.to_string().contains("exit status: 7"), "{mode:?}: {error}");
        }
    }

    #[tokio::test]
    async fn plugins_at_a_terminal_take_turns() {
        let folder = tempfile::tempdir().unwrap();
        let busy = folder.path().join("busy").display().to_string();
        let script = format!(
            "mkdir {busy} || exit 8; sleep 0.05; rmdir {busy}; echo '{}'",
            credential(r#""token": "a""#)
        );
        let each = (0..4).map(async |_| {
            Arc::new(Plugin::new(plugin(&script).exec.clone(), None, PluginUser::AtTerminal))
                .credential()
                .await
                .err()
        });
        assert_eq!(futures::future::join_all(each).await, [None, None, None, None]);
    }

    #[tokio::test]
    async fn missing_plugin_is_named_with_its_hint_only_to_the_owner_of_the_kubeconfig() {
        let error = async |user| {
            let command = Some("no-such-login".into());
            let install_hint = Some("Install it:\n  brew install it\n".into());
            let exec = ExecConfig { command, install_hint, ..plugin("").exec.clone() };
            Arc::new(Plugin::new(exec, None, user))
                .credential()
                .await
                .map(|_| ())
                .unwrap_err()
                .to_string()
        };
        let named = "its exec plugin `no-such-login` was not found; Install it: brew install it";
        assert_eq!(
            [error(PluginUser::Local).await, error(PluginUser::AtTerminal).await],
            [named, named]
        );
        assert_eq!(
            error(PluginUser::Remote).await,
            "its exec plugin cannot be started (entity not found)"
        );
    }

    #[test]
    fn certificates_and_times_with_an_offset_are_read() {
        let status = r#""clientCertificateData": "CERT", "clientKeyData": "KEY",
            "expirationTimestamp": "2999-01-01T00:00:00+02:00""#;
        let parsed = PluginCredential::of(credential(status).as_bytes(), None).unwrap();
        let mut user = AuthInfo::default();
        parsed.fill(&mut user);
        assert_eq!(user.client_certificate_data.as_deref(), Some("Q0VSVA=="));
        assert!(user.token.is_none() && parsed.lasts(MARGIN));
    }
}
