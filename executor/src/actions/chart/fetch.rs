//! Fetches a chart with helm, into a folder that is removed with it.

use std::path::PathBuf;

use backon::Retryable as _;
use base64::{Engine, prelude::BASE64_STANDARD};
use futures::FutureExt as _;
use percent_encoding::percent_decode_str;
use tokio::time::{Duration, sleep};

use super::{ChartKey, identity::version};
use crate::{
    clients::helm::{self, Bounds, Folder, Helm, HelmCall, Network, archive},
    mask::Secrets,
    pauses,
    policy::responses::{Failure, Reason, classify},
};

/// Memory limit for a fetch, in bytes. Helm buffers the whole download, so this also ends an
/// endless one.
const MEMORY: u64 = 512 * 1024 * 1024;

/// Pauses before the retries if the host is busy.
const BACKOFF: backon::ExponentialBuilder =
    pauses::doubling(Duration::from_millis(500), Duration::from_secs(4));
/// Number of these retries. After that the fetch fails.
const RETRIES: usize = 4;

/// Reports whether the host answered that it is busy, so that a retry may succeed.
fn is_busy(error: &helm::Error) -> bool {
    let helm::Error::Refused(message) = error else { return false };
    let known = [
        "429 Too Many Requests",
        "502 Bad Gateway",
        "503 Service Unavailable",
        "504 Gateway Timeout",
    ];
    let codes = ["status code 429", "status code 502", "status code 503", "status code 504"];
    known.iter().chain(&codes).any(|known| message.contains(known))
}

/// Chart that has been fetched and checked. Its file is removed when the value is dropped.
pub(super) struct Fetched {
    pub(super) about: archive::ChartMetadata,
    pub(super) path: PathBuf,
    _folder: Folder,
}

/// Fetches the chart with helm and checks it.
pub(super) async fn fetch(
    helm: &Helm,
    key: &ChartKey,
    bounds: Bounds<'_>,
) -> Result<Fetched, Failure> {
    let shown = key.shown();
    let secrets = Secrets::of_url(&key.url);
    let unfetchable = |error: helm::Error| {
        classify::helm_failed(
            Reason::ChartUnfetchable,
            &format!("chart {shown} cannot be fetched"),
            &error,
            &secrets,
        )
    };
    helm.major(bounds).await.map_err(unfetchable)?;
    let folder = Folder::new(&[]).map_err(|error| unfetchable(error.into()))?;
    // One folder deeper, so that whatever helm writes beside the archive stays private too. It does
    // that if it cannot use the archive's name.
    let destination = folder.path().join("chart");
    std::fs::create_dir(&destination).map_err(|error| unfetchable(error.into()))?;
    let HelmChartSource { mut arguments, files } = source(key);
    arguments.push(format!("--destination={}", destination.display()));
    let about = helm::HelmSpanFields { chart: &shown, ..Default::default() };
    let call = HelmCall {
        command: "pull",
        arguments,
        files: files.into_iter().map(|(name, text)| (name.into(), text.into())).collect(),
        memory: MEMORY,
        network: Network::ChartHost,
        ..HelmCall::default()
    };
    let stop = bounds.stop.clone();
    (|| helm.call(&call, about, bounds))
        .retry(pauses::until(bounds.deadline, BACKOFF.with_max_times(RETRIES)))
        .when(is_busy)
        .sleep(move |pause| stop.clone().run_until_cancelled_owned(sleep(pause)).map(drop))
        .await
        .map_err(unfetchable)?;
    // The check unpacks the archive, which would block the runtime.
    let checked = tokio::task::spawn_blocking(move || {
        let mut files =
            std::fs::read_dir(destination)?.filter_map(Result::ok).map(|entry| entry.path());
        let path = files.next().ok_or(archive::Error::NotAChart)?;
        let about = archive::check(&path)?;
        Ok::<_, archive::Error>(Fetched { about, path, _folder: folder })
    });
    let checked = checked.await.map_err(|_| {
        Failure::new(Reason::Internal, format!("an internal error ended the work on chart {shown}"))
    })?;
    let refused = |why: String| {
        Failure::new(Reason::ChartRefused, format!("chart {shown} is refused: {why}"))
    };
    // What an archive contains comes from its host too, so it is masked as well.
    let chart = checked.map_err(|error| refused(secrets.render(&error.to_string().into())))?;
    // Helm ignores `--version` for an archive.
    let of = |text| version(text).ok_or(text);
    let wanted = key.version.as_str();
    let has = chart.about.version.as_str();
    if !wanted.is_empty() && shown.starts_with("https://") && of(wanted) != of(has) {
        return Err(refused(format!("the registry names version {wanted}, but it is {has}")));
    }
    Ok(chart)
}

/// Arguments and files with which helm finds the chart.
struct HelmChartSource {
    arguments: Vec<String>,
    files: Vec<(&'static str, String)>,
}

/// Returns the chart's location and the credentials for it. Other users can read a command line, so
/// credentials are in files. So is the URL of an archive, because its query may be a signature.
fn source(key: &ChartKey) -> HelmChartSource {
    let url = switchyard_proto::without_userinfo(&key.url);
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let login = switchyard_proto::userinfo(&key.url).map(|userinfo| {
        let (user, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
        [user, password].map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned())
    });
    match scheme {
        "oci" => of_registry(&url, host, login, &key.version),
        _ => of_archive(&url, &format!("{scheme}://{host}"), login),
    }
}

type Login = Option<[String; 2]>;

fn of_registry(url: &str, host: &str, login: Login, version: &str) -> HelmChartSource {
    let name = "registry.json";
    let mut arguments = vec![url.to_owned()];
    if !version.is_empty() {
        arguments.push(format!("--version={version}"));
    }
    let files = login.map(|[user, password]| {
        arguments.push(format!("--registry-config={}", HelmCall::file(name)));
        let auth = BASE64_STANDARD.encode(format!("{user}:{password}"));
        (name, serde_json::json!({"auths": {host: {"auth": auth}}}).to_string())
    });
    HelmChartSource { arguments, files: files.into_iter().collect() }
}

/// Presents an archive as the only chart of a repository whose index is already cached. Helm takes
/// the URL from that index, and sends the credentials only to this host.
fn of_archive(url: &str, host: &str, login: Login) -> HelmChartSource {
    let repositories = "repositories.yaml";
    let index = "chart-index.yaml";
    let [user, password] = login.unwrap_or_default();
    let known = serde_json::json!({"repositories": [
        {"name": "chart", "url": host, "username": user, "password": password}
    ]});
    let listed = serde_json::json!({"apiVersion": "v1", "entries": {"chart": [
        {"apiVersion": "v2", "name": "chart", "version": "0.0.0", "urls": [url]}
    ]}});
    let config = format!("--repository-config={}", HelmCall::file(repositories));
    HelmChartSource {
        arguments: vec!["chart/chart".into(), config, "--repository-cache=.".into()],
        files: vec![(repositories, known.to_string()), (index, listed.to_string())],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::ClusterIx;

    #[test]
    fn what_is_secret_in_a_url_is_in_files_and_the_arguments_only_name_them() {
        for url in [
            "oci://robot:p%40ss:word@charts:5000/x",
            "https://robot:p%40ss:word@charts/x-1.0.0.tgz",
            "https://robot:p%40ss:word@charts/x-1.0.0.tgz?X-Amz-Signature=5f1c",
        ] {
            let key = ChartKey {
                cluster: ClusterIx::from(0),
                url: url.into(),
                version: String::new(),
                namespace: String::new(),
            };
            let HelmChartSource { arguments, files } = source(&key);
            let secret = ["robot", "ss:word", "5f1c"];
            assert!(
                !secret.iter().any(|secret| arguments.concat().contains(secret)),
                "{arguments:?}"
            );
            let message = files.iter().map(|(_, text)| text.as_str()).collect::<String>();
            let encoded = BASE64_STANDARD.encode("robot:p@ss:word");
            assert!(message.contains("p@ss:word") || message.contains(&encoded), "{message}");
            assert_eq!(message.contains("5f1c"), url.contains("5f1c"), "{message}");
        }
    }
}
