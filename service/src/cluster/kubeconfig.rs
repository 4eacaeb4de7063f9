//! Reads kubeconfigs as kubectl does. No error quotes a file, whose lines may hold a token.

use std::path::Path;

use kube::config::{Config, KubeConfigOptions, Kubeconfig, KubeconfigError};
use secrecy::{ExposeSecret, SecretString};
use serde_json::Value;
use serde_saphyr::options::DuplicateKeyPolicy;

use crate::file;

/// Reason why a kubeconfig cannot be read. The messages never quote its content.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file cannot be read, or is not text.
    #[error(transparent)]
    File(#[from] std::io::Error),
    /// The file does not parse. The text gives the position.
    #[error("{0}")]
    Syntax(String),
    /// The documents of the file cannot be merged.
    #[error("it is not a kubeconfig")]
    NotAKubeconfig,
    /// The file cannot be merged with the earlier files of a list.
    #[error(transparent)]
    Merge(#[from] Box<KubeconfigError>),
    /// One file of a list has an error.
    #[error("{}: {error}", path.display())]
    InList {
        /// The file.
        path: std::path::PathBuf,
        /// Its error.
        error: Box<Self>,
    },
}

/// Reads a file, or a list of files as in `KUBECONFIG`. In a list, the first file that sets a value
/// wins, and missing files are skipped if at least one exists.
pub fn read(path: &Path) -> Result<Kubeconfig, ReadError> {
    let list: Vec<_> =
        std::env::split_paths(path).filter(|path| !path.as_os_str().is_empty()).collect();
    let existing: Vec<_> = list.iter().filter(|path| path.exists()).collect();
    if path.exists() || existing.is_empty() {
        return read_file(path);
    }

    existing.into_iter().try_fold(Kubeconfig::default(), |merged, path| {
        let result = read_file(path).and_then(|next| Ok(merged.merge(next).map_err(Box::new)?));
        result.map_err(|error| ReadError::InList { path: path.clone(), error: Box::new(error) })
    })
}

/// Reads one file, whose documents are merged.
fn read_file(path: &Path) -> Result<Kubeconfig, ReadError> {
    let text = file::text(path)?;
    let mut merged = Kubeconfig::default();
    for document in documents(&text)? {
        merged = merged.merge(document).map_err(|_| ReadError::NotAKubeconfig)?;
    }

    // kubectl writes an empty name if there is no current context. That name must not hide the
    // current context of a later file.
    merged.current_context.take_if(|name| name.is_empty());
    resolve_paths(&mut merged, path.parent().unwrap_or(path));
    Ok(merged)
}

fn documents(text: &str) -> Result<Vec<Kubeconfig>, ReadError> {
    let values: Vec<Value> = file::documents(text, yaml_options()).unwrap_or_default();
    match values.into_iter().map(of_value).collect::<Option<Vec<Kubeconfig>>>() {
        Some(documents) if !documents.is_empty() => Ok(documents),
        // Read the text again, straight into the types of a kubeconfig. That way a name such as
        // `1.10` or `no` stays a text, and a mistake has a position.
        _ => file::documents(text, yaml_options())
            .map_err(|error| ReadError::Syntax(file::unparsed(&error))),
    }
}

fn yaml_options() -> serde_saphyr::Options {
    serde_saphyr::options! {
        with_snippet: false,
        duplicate_keys: DuplicateKeyPolicy::LastWins,
    }
}

/// Returns the kubeconfig that a document describes; `None` if a field has the wrong type.
///
/// For kubectl, an empty field is the same as a missing one. For kube, an empty field is a value,
/// such as a server name that no certificate has, and a missing name is a mistake, even in an entry
/// that is never used.
pub fn of_value(mut document: Value) -> Option<Kubeconfig> {
    remove_empty_fields(&mut document);
    for (list, key) in [("clusters", "cluster"), ("users", "user"), ("contexts", "context")] {
        for entry in document.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            let entry = entry.as_object_mut()?;
            entry.entry("name").or_insert("".into());
            if key == "context"
                && let Some(context) = entry.get_mut(key).and_then(Value::as_object_mut)
            {
                context.entry("cluster").or_insert("".into());
            }
        }
    }

    serde_json::from_value(document).ok()
}

fn remove_empty_fields(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.retain(|item| !item.is_null());
            items.iter_mut().for_each(remove_empty_fields);
        }
        Value::Object(fields) => {
            fields.retain(|key, field| {
                is_passed_on(key, field) || !(field.is_null() || *field == "")
            });
            if let Some(Value::Array(extensions)) = fields.get_mut("extensions") {
                extensions.retain(|entry| entry.get("extension").is_some());
            }
            for (key, field) in fields {
                if !is_passed_on(key, field) {
                    remove_empty_fields(field);
                }
            }
        }
        _ => {}
    }
}

/// Reports whether a field is passed on to a login plugin, for which an empty value may differ from
/// a missing one.
fn is_passed_on(key: &str, field: &Value) -> bool {
    key == "extension" || (matches!(key, "env" | "config" | "as-user-extra") && !field.is_null())
}

/// Makes the paths of a kubeconfig relative to its folder.
fn resolve_paths(kubeconfig: &mut Kubeconfig, folder: &Path) {
    let mut paths = Vec::new();
    for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
        paths.extend(&mut cluster.certificate_authority);
    }
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
        paths.extend(
            [&mut user.client_certificate, &mut user.client_key, &mut user.token_file]
                .into_iter()
                .flatten(),
        );
        // A program without a slash is looked up in PATH.
        if let Some(program) = user.exec.as_mut().and_then(|exec| exec.command.as_mut())
            && program.contains('/')
        {
            paths.push(program);
        }
    }

    for path in paths {
        if let Some(resolved) = folder.join(&*path).to_str() {
            *path = resolved.to_owned();
        }
    }
}

/// Reason why a context gives no client configuration.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// kube's text may quote paths, URLs and the content of files.
    #[error(transparent)]
    Kube(#[from] KubeconfigError),
    /// The address of the server is incomplete.
    #[error("its cluster's server does not begin with https:// or http://")]
    NoScheme,
}

/// Returns the client configuration of a context. It has no proxy: [`Proxy`](super::proxy::Proxy)
/// decides that.
pub async fn load(mut kubeconfig: Kubeconfig, context: String) -> Result<Config, LoadError> {
    unwrap_data(&mut kubeconfig);
    let options = KubeConfigOptions { context: Some(context), ..KubeConfigOptions::default() };
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
    // kube takes `HOST:PORT` here, and panics at the first request.
    if !matches!(config.cluster_url.scheme_str(), Some("https" | "http")) {
        return Err(LoadError::NoScheme);
    }

    // The retries of kube could delay a request for minutes.
    config.default_retry = false;
    // kube reads a proxy from the environment, also for a kubeconfig in a request.
    config.proxy_url = None;
    Ok(config)
}

/// Removes line breaks from wrapped base64. kubectl accepts them, but kube's decoder does not.
fn unwrap_data(kubeconfig: &mut Kubeconfig) {
    for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
        cluster.certificate_authority_data =
            cluster.certificate_authority_data.as_deref().map(remove_whitespace);
    }
    for user in kubeconfig.auth_infos.iter_mut().filter_map(|named| named.auth_info.as_mut()) {
        user.client_certificate_data =
            user.client_certificate_data.as_deref().map(remove_whitespace);
        let key = user
            .client_key_data
            .as_ref()
            .map(|key| SecretString::from(remove_whitespace(key.expose_secret())));
        user.client_key_data = key;
    }
}

fn remove_whitespace(data: &str) -> String {
    data.split_ascii_whitespace().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const USUAL: &str = "\
clusters:
- name: east
  cluster:
    server: https://east.example
users:
- name: me
  user:
    token: planted
contexts:
- name: east
  context: {cluster: east, user: me}
";

    fn read_text(text: &str) -> Result<Kubeconfig, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        read(file.path()).map_err(|error| error.to_string())
    }

    async fn config(text: &str) -> Result<Config, LoadError> {
        load(read_text(text).unwrap(), "east".into()).await
    }

    #[tokio::test]
    async fn what_does_not_matter_to_kubectl_changes_nothing() {
        let server = "    server: https://east.example\n";
        let token = "    token: planted\n";
        let empty_of_cluster = "    tls-server-name: ''\n    certificate-authority: ''\n    \
                                certificate-authority-data: ''\n";
        let empty_of_user =
            "    as: ''\n    client-key: ''\n    username: ''\n    password: ''\n    exec: null\n";
        for text in [
            format!("{USUAL}- name: old\n  context: {{namespace: x}}\n"),
            format!("{USUAL}- context: {{cluster: east}}\n"),
            format!("{USUAL}- null\nextensions: [{{name: empty}}]\n"),
            format!("{USUAL}- {{name: 1.10, context: {{cluster: no}}}}\n"),
            format!("\u{feff}{USUAL}---\n"),
            USUAL.replace(server, &format!("    server: https://former.example\n{server}")),
            USUAL.replace(server, &format!("{server}{empty_of_cluster}")),
            USUAL.replace(token, &format!("{token}{empty_of_user}")),
        ] {
            let config = config(&text).await.unwrap();
            assert_eq!(config.cluster_url, "https://east.example", "{text}");
            assert_eq!((config.tls_server_name, config.root_cert), (None, None), "{text}");
            let user = config.auth_info;
            assert_eq!(
                (user.impersonate, user.client_key, user.username),
                (None, None, None),
                "{text}"
            );
            assert_eq!(user.token.unwrap().expose_secret(), "planted");
        }
    }

    #[test]
    fn plugin_keeps_its_empty_arguments_and_variables() {
        let exec = "exec: {command: bin/login, args: [''], env: [{name: PROFILE, value: ''}], \
                    interactiveMode: ''}";
        let kubeconfig = read_text(&USUAL.replace("token: planted", exec)).unwrap();
        let exec = kubeconfig.auth_infos[0].auth_info.clone().unwrap().exec.unwrap();
        assert_eq!(exec.args.unwrap(), [""]);
        assert_eq!(exec.env.unwrap()[0]["value"], "");
        assert_eq!(Path::new(&exec.command.unwrap()), std::env::temp_dir().join("bin/login"));
    }

    #[tokio::test]
    async fn server_without_a_scheme_is_refused() {
        for server in ["east.example:6443", "east", "/path", "ftp://east.example"] {
            let refused = config(&USUAL.replace("https://east.example", server)).await;
            assert!(matches!(refused, Err(LoadError::NoScheme)), "{server}");
        }
    }

    #[test]
    fn mistake_has_a_position_and_is_not_quoted() {
        let error = read_text(&USUAL.replace("token: planted", "token: [planted]")).unwrap_err();
        assert!(
            error.starts_with("it does not parse at line 8") && !error.contains("planted"),
            "{error}"
        );
    }
}
