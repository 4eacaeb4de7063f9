//! Reads kubeconfigs as kubectl does. No error quotes a file, whose lines may hold a token.

use std::path::Path;

use kube::config::{Config, KubeConfigOptions, Kubeconfig, KubeconfigError};
use secrecy::{ExposeSecret, SecretString};

/// Reads a file, or a list of files as in `KUBECONFIG`. In a list, the first file that sets a value wins, and missing files are
/// skipped if at least one exists.
pub fn read(path: &Path) -> Result<Kubeconfig, String> {
    let list: Vec<_> = std::env::split_paths(path).filter(|path| !path.as_os_str().is_empty()).collect();
    let there: Vec<_> = list.iter().filter(|path| path.exists()).collect();
    if path.exists() || there.is_empty() {
        return read_file(path);
    }
    there.into_iter().try_fold(Kubeconfig::default(), |merged, path| {
        let of_file = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
        let next = read_file(path).map_err(|error| of_file(&error))?;
        merged.merge(next).map_err(|error| of_file(&error))
    })
}

/// Reads one file. kube resolves relative paths in it.
fn read_file(path: &Path) -> Result<Kubeconfig, String> {
    let mut kubeconfig = Kubeconfig::read_from(path).map_err(|error| match error {
        KubeconfigError::ReadConfig(error, _) => error.to_string(), // Only the operator sees this.
        KubeconfigError::Parse(error) => unparsed(&error),
        _ => "it is not a kubeconfig".into(),
    })?;
    // kubectl writes an empty name for none, which must not hide that of a later file.
    kubeconfig.current_context.take_if(|name| name.is_empty());
    Ok(kubeconfig)
}

/// Returns the position of a parse error, without quoting the file.
pub fn unparsed(error: &serde_saphyr::Error) -> String {
    match error.location() {
        Some(at) => format!("it does not parse at line {}, column {}", at.line(), at.column()),
        None => "it does not parse".into(),
    }
}

/// Returns the client configuration of a context. It has no proxy: [`Proxy`](super::proxy::Proxy) decides that.
pub async fn load(mut kubeconfig: Kubeconfig, context: String) -> Result<Config, KubeconfigError> {
    unwrap_data(&mut kubeconfig);
    let options = KubeConfigOptions { context: Some(context), ..KubeConfigOptions::default() };
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
    // The retries of kube could delay a request for minutes.
    config.default_retry = false;
    // kube reads a proxy from the environment, also for a kubeconfig in a request.
    config.proxy_url = None;
    Ok(config)
}

/// Removes line breaks from wrapped base64. kubectl accepts them, but kube's decoder does not.
fn unwrap_data(kubeconfig: &mut Kubeconfig) {
    let plain = |data: &str| data.split_ascii_whitespace().collect::<String>();
    for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
        cluster.certificate_authority_data = cluster.certificate_authority_data.as_deref().map(plain);
    }
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
        user.client_certificate_data = user.client_certificate_data.as_deref().map(plain);
        let key = user.client_key_data.as_ref().map(|key| SecretString::from(plain(key.expose_secret())));
        user.client_key_data = key;
    }
}
