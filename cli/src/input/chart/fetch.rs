//! Gets a chart onto this machine, once for all clusters. No password becomes an argument of helm.

use std::{
    collections::HashMap,
    env,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    slice,
    sync::Arc,
};

use parking_lot::Mutex;
use serde_json::json;
use switchyard_proto::{presentable, without_userinfo};
use switchyard_service::digest::{self, Digest};
use tempfile::TempDir;
use tokio::{process::Command, sync::OnceCell};

use super::{
    dependencies,
    helm::Helm,
    options::{ChartOptions, Password},
};
use crate::input::{
    download::{self, Login, TlsOptions},
    error::{PASSWORD, ReadError},
    files,
    program::Pipes,
};

/// The name that the repository of `--repo` has for helm.
const REPOSITORY: &str = "repo";

/// A folder or an archive.
pub(super) struct Fetched {
    pub(super) path: PathBuf,
    /// Holds what was downloaded.
    _folder: Option<TempDir>,
}

/// The indexes of the repositories that a command has read, each in a folder of its own, by the
/// digest of the repository's settings. That of a public repository has tens of megabytes.
#[derive(Default)]
pub(crate) struct Indexes(Mutex<HashMap<Digest, Arc<OnceCell<TempDir>>>>);

struct Download<'a> {
    /// `None` if the command has only this chart.
    indexes: Option<&'a Indexes>,
    helm: &'a Helm,
    options: &'a ChartOptions,
    /// The reference of the chart as the user has given it.
    reference: String,
    /// The words that follow "helm cannot" in an error.
    purpose: String,
    login: Option<Login>,
    into: &'a Path,
}

pub(super) async fn fetch(
    helm: &Helm,
    reference: &Path,
    options: &ChartOptions,
    indexes: Option<&Indexes>,
) -> Result<Fetched, ReadError> {
    let shown = presentable(&reference.to_string_lossy());
    if options.repo.is_none() && reference.exists() {
        check_local(reference, &shown)?;
        verify(helm, reference, options, &shown).await?;
        if !options.dependency_update || !dependencies::are_missing(reference) {
            return Ok(Fetched { path: reference.to_owned(), _folder: None });
        }
        let folder = private_folder()?;
        let path = update_dependencies(helm, reference, options, folder.path()).await?;
        return Ok(Fetched { path, _folder: Some(folder) });
    }

    if options.repo.is_none()
        && (reference.is_absolute() || shown.starts_with('.') || !shown.contains('/'))
    {
        return Err(ReadError::NoChart { chart: shown });
    }

    let reference = reference.to_string_lossy().into_owned();
    let login = login(options)
        .await?
        .or_else(|| Login::in_url(options.repo.as_ref().unwrap_or(&reference)));
    let folder = private_folder()?;
    let purpose = format!("download the chart {shown}");
    let download =
        Download { indexes, helm, options, reference, purpose, login, into: folder.path() };
    download.run().await?;
    Ok(Fetched { path: archive_in(folder.path()), _folder: Some(folder) })
}

/// Refuses a path that is no chart. helm would speak of gzip, or of a file that the user has not
/// named.
fn check_local(path: &Path, shown: &str) -> Result<(), ReadError> {
    let is_yaml = path.extension().is_some_and(|ending| ending == "yaml" || ending == "yml");
    let is_chart = if path.is_dir() { path.join("Chart.yaml").exists() } else { !is_yaml };
    if is_chart { Ok(()) } else { Err(ReadError::NotAChart { path: shown.into() }) }
}

/// Returns the path of a copy of the chart that has its dependencies. As with helm's own
/// `--dependency-update`, the login and the flags for TLS are for those in OCI registries.
async fn update_dependencies(
    helm: &Helm,
    chart: &Path,
    options: &ChartOptions,
    into: &Path,
) -> Result<PathBuf, ReadError> {
    let mut update = helm.command();
    update.args(["dependency", "update"]);

    let flags = connection_flags(options);
    // `helm dependency update` has these flags since 3.17.
    if !flags.is_empty() && !helm.version().await?.starts_with("v3.16.") {
        update.args(flags);
    }

    // This folder holds the password, and is deleted as soon as the dependencies are there.
    let settings = private_folder()?;
    if let Some(login) = login(options).await? {
        log_in(&mut update, &dependencies::in_registries(chart), &login, settings.path())?;
    }
    dependencies::update(helm, update, chart, into).await
}

/// Gives one call of helm a login for the registries of these `oci://` URLs.
fn log_in(
    helm: &mut Command,
    urls: &[String],
    login: &Login,
    settings: &Path,
) -> Result<(), ReadError> {
    let registries = urls.iter().filter_map(|url| url.strip_prefix("oci://")?.split('/').next());
    let logins = registries.map(|registry| (registry.to_owned(), json!({"auth": login.encoded()})));
    let config = json!({"auths": logins.collect::<serde_json::Map<_, _>>()});
    helm.env("HELM_REGISTRY_CONFIG", write(settings, "registries.json", &config)?);
    Ok(())
}

/// Returns the flags that say how helm connects to a repository or registry.
fn connection_flags(ChartOptions { plain_http, tls, .. }: &ChartOptions) -> Vec<OsString> {
    let mut flags = Vec::new();
    if *plain_http {
        flags.push("--plain-http".into());
    }
    if tls.insecure_skip_tls_verify {
        flags.push("--insecure-skip-tls-verify".into());
    }

    let files = [
        ("--ca-file", &tls.ca_file),
        ("--cert-file", &tls.cert_file),
        ("--key-file", &tls.key_file),
    ];
    flags.extend(
        files.into_iter().filter_map(|(flag, path)| path_flag(flag, path)).map(OsString::from),
    );
    flags
}

/// Returns the login of the options.
async fn login(options: &ChartOptions) -> Result<Option<Login>, ReadError> {
    let Some(user) = options.username.clone() else { return Ok(None) };

    let password = match &options.password {
        Some(Password::Text(text)) => text.clone(),
        Some(Password::File(path)) => {
            String::from_utf8_lossy(&files::one_file(path).await?.content).into_owned()
        }
        None => env::var(PASSWORD).map_err(|_| ReadError::NoPassword)?,
    };
    Ok(Some(Login { user, password: password.trim_end_matches(['\r', '\n']).to_owned() }))
}

/// Checks an archive against the `.prov` file beside it, if the options ask for that.
async fn verify(
    helm: &Helm,
    archive: &Path,
    options: &ChartOptions,
    shown: &str,
) -> Result<(), ReadError> {
    if options.verify {
        let mut command = helm.command();
        command.arg("verify").args(path_flag("--keyring", &options.keyring)).arg("--").arg(archive);
        helm.run(&mut command, Pipes::default(), &format!("verify the chart {shown}")).await?;
    }
    Ok(())
}

impl Download<'_> {
    async fn run(&self) -> Result<(), ReadError> {
        let Self { options, reference, login, .. } = self;
        let mut pull = self.helm.command();
        pull.arg("pull");

        // This folder holds the password, and is deleted as soon as the chart has been downloaded.
        let settings = private_folder()?;
        let own_indexes = Indexes::default();
        let indexes = self.indexes.unwrap_or(&own_indexes);
        let name = match (&options.repo, login) {
            (Some(url), _) if login.is_some() || url.contains('?') || self.shares_index(url) => {
                self.add_repository(url, indexes, settings.path(), &mut pull).await?;
                format!("{REPOSITORY}/{reference}")
            }
            (Some(url), _) => {
                pull.arg(format!("--repo={url}"));
                reference.clone()
            }
            (None, Some(login)) if reference.starts_with("oci://") => {
                let name = without_userinfo(reference);
                log_in(&mut pull, slice::from_ref(&name), login, settings.path())?;
                name
            }
            (None, _)
                if download::url_in(reference.as_ref()).is_some()
                    && (login.is_some() || reference.contains('?')) =>
            {
                return self.without_helm().await;
            }
            (None, Some(_)) => {
                return Err(ReadError::LoginWithoutRepository { chart: presentable(reference) });
            }
            (None, None) => reference.clone(),
        };

        self.pull(pull, &name).await
    }

    fn shares_index(&self, url: &str) -> bool {
        self.indexes.is_some() && download::url_in(url.as_ref()).is_some()
    }

    /// Makes a repository known to `pull` alone, and downloads its index unless `indexes` has it.
    async fn add_repository(
        &self,
        url: &str,
        indexes: &Indexes,
        settings: &Path,
        pull: &mut Command,
    ) -> Result<(), ReadError> {
        let TlsOptions { ca_file, cert_file, key_file, insecure_skip_tls_verify } =
            &self.options.tls;
        let repository = json!({
            "name": REPOSITORY,
            "url": without_userinfo(url),
            "username": self.login.as_ref().map(|login| &login.user),
            "password": self.login.as_ref().map(|login| &login.password),
            "caFile": ca_file.as_deref().map(Path::to_string_lossy),
            "certFile": cert_file.as_deref().map(Path::to_string_lossy),
            "keyFile": key_file.as_deref().map(Path::to_string_lossy),
            "insecure_skip_tls_verify": insecure_skip_tls_verify,
            "pass_credentials_all": self.options.pass_credentials,
        });
        let file = write(settings, "repositories.yaml", &json!({"repositories": [repository]}))?;

        let key = digest::of([repository.to_string()]);
        let cell = indexes.0.lock().entry(key).or_default().clone();
        let cache = cell.get_or_try_init(|| self.download_index(url, &file)).await?;
        pull.env("HELM_REPOSITORY_CONFIG", &file).env("HELM_REPOSITORY_CACHE", cache.path());
        Ok(())
    }

    /// Returns a folder with the index of the one repository that the file `config` has.
    async fn download_index(&self, url: &str, config: &Path) -> Result<TempDir, ReadError> {
        let cache = private_folder()?;
        let mut update = self.helm.command();
        update.env("HELM_REPOSITORY_CONFIG", config).env("HELM_REPOSITORY_CACHE", cache.path());

        let said =
            self.helm.run(update.args(["repo", "update"]), Pipes::default(), &self.purpose).await;
        // helm prints the cause on standard output, and some versions succeed all the same.
        if said.is_err() || !cache.path().join(format!("{REPOSITORY}-index.yaml")).exists() {
            let index = format!(
                "{}/index.yaml",
                url.split('?').next().unwrap_or_default().trim_end_matches('/')
            );
            download::get(&index, self.login.as_ref(), &self.options.tls).await?;
        }
        said.map(|_| cache)
    }

    async fn pull(&self, mut pull: Command, name: &str) -> Result<(), ReadError> {
        let ChartOptions { version, devel, verify, keyring, .. } = self.options;
        pull.arg("--destination")
            .arg(self.into)
            .args(version.iter().map(|version| format!("--version={version}")));
        for (flag, is_given) in [("--devel", devel), ("--verify", verify)] {
            pull.args(is_given.then_some(flag));
        }
        pull.args(path_flag("--keyring", keyring)).args(connection_flags(self.options));

        self.helm.run(pull.args(["--", name]), Pipes::default(), &self.purpose).await.map(drop)
    }

    /// Downloads an archive whose URL is secret.
    async fn without_helm(&self) -> Result<(), ReadError> {
        let (place, query) =
            self.reference.split_at(self.reference.find('?').unwrap_or(self.reference.len()));
        // A signature names the file that it is for.
        let name = Path::new(place).file_name().unwrap_or("chart.tgz".as_ref()).to_string_lossy();
        for suffix in if self.options.verify { &["", ".prov"][..] } else { &[""] } {
            let content = download::get(
                &format!("{place}{suffix}{query}"),
                self.login.as_ref(),
                &self.options.tls,
            )
            .await?;
            fs::write(self.into.join(format!("{name}{suffix}")), content)
                .map_err(ReadError::System)?;
        }
        verify(self.helm, &self.into.join(&*name), self.options, &presentable(&self.reference))
            .await
    }
}

fn path_flag(flag: &str, path: &Option<PathBuf>) -> Option<String> {
    path.as_ref().map(|path| format!("{flag}={}", path.display()))
}

fn write(folder: &Path, name: &str, content: &serde_json::Value) -> Result<PathBuf, ReadError> {
    let path = folder.join(name);
    fs::write(&path, content.to_string()).map(|()| path).map_err(ReadError::System)
}

/// Returns the archive that helm has written into an empty folder, or else that folder.
pub(super) fn archive_in(folder: &Path) -> PathBuf {
    let mut files = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    files
        .find(|path| path.extension().is_none_or(|extension| extension != "prov"))
        .unwrap_or_else(|| folder.to_owned())
}

/// Returns a folder that only the user may enter.
pub(super) fn private_folder() -> Result<TempDir, ReadError> {
    let only_the_user = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    tempfile::Builder::new()
        .prefix("switchyard-chart-")
        .permissions(only_the_user)
        .tempdir()
        .map_err(ReadError::System)
}
