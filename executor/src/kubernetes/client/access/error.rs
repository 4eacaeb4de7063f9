//! Why there is no access to a cluster, in words that quote nothing of a kubeconfig but names.

use kube::config::KubeconfigError;

use super::{MAX_KUBECONFIG, impersonate};
use crate::kubernetes::client::plugin;

/// Reason why there is no configuration. The text never quotes secret values of a kubeconfig.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the kubeconfig is empty")]
    Empty,
    #[error("the kubeconfig has {0} bytes; at most {MAX_KUBECONFIG} are allowed")]
    TooLarge(usize),
    #[error("the kubeconfig cannot be read: {0}")]
    Unreadable(String),
    #[error(
        "{what} `{name}` of the kubeconfig sets `{key}`, which {does}; a kubeconfig in a request \
         must hold plain data only"
    )]
    NotData { what: &'static str, name: String, key: &'static str, does: &'static str },
    #[error("the kubeconfig has more than one {what} `{name}`; remove or rename the others")]
    Ambiguous { what: &'static str, name: String },
    #[error("the kubeconfig names no current-context")]
    NoContext,
    #[error("context `{0}` of the kubeconfig names no cluster")]
    NoCluster(String),
    #[error("context `{0}` of the kubeconfig names no user")]
    NoUser(String),
    #[error("the kubeconfig has no {what} `{name}`")]
    Missing { what: &'static str, name: String },
    #[error("the kubeconfig cannot be used: {0}")]
    Unusable(String),
    #[error(
        "kubeconfigs in requests are refused by this executor; name one of its own contexts \
         instead"
    )]
    Denied,
    #[error(
        "{asked}, and the executor has {known}; send a kubeconfig or name a context that exists"
    )]
    UnknownContext { asked: String, known: String },
    /// Like [`Self::UnknownContext`], for the user who runs the process.
    #[error("the kubeconfig has no context `{context}`; {known}")]
    NotInKubeconfig { context: String, known: String },
    #[error("the executor does not run in a cluster: {0}")]
    NotInCluster(&'static str),
    #[error("cannot get its credentials: {0}")]
    Plugin(#[from] plugin::Error),
    #[error(transparent)]
    Impersonation(#[from] impersonate::Error),
}

/// Returns why a kubeconfig cannot be used. kube's own texts quote paths, URLs and file contents.
pub(super) fn unusable_kubeconfig(error: &KubeconfigError) -> Error {
    let text = match error {
        KubeconfigError::MissingClusterUrl => "its cluster has no server",
        KubeconfigError::ParseClusterUrl(_) => "its cluster's server is not a URL",
        KubeconfigError::ParseProxyUrl(_) => "its proxy-url is not a URL",
        KubeconfigError::LoadCertificateAuthority(_) => {
            "the file of `certificate-authority` cannot be read, or `certificate-authority-data` \
             is not base64"
        }
        KubeconfigError::LoadClientCertificate(_) => {
            "the file of `client-certificate` cannot be read, or `client-certificate-data` is not \
             base64"
        }
        KubeconfigError::LoadClientKey(_) => {
            "the file of `client-key` cannot be read, or `client-key-data` is not base64"
        }
        KubeconfigError::ParseCertificates(_) => {
            "its certificate authority is not a certificate in PEM form"
        }
        _ => "it cannot be read",
    };
    Error::Unusable(text.into())
}

/// Returns why there is no in-cluster configuration.
pub(super) fn not_in_cluster(error: &kube::config::InClusterError) -> Error {
    use kube::config::InClusterError as In;
    Error::NotInCluster(match error {
        In::ReadEnvironmentVariable(_) => {
            "KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set"
        }
        In::ReadDefaultNamespace(_) | In::ReadCertificateBundle(_) => {
            "the files of its service account cannot be read"
        }
        _ => "the configuration of its pod cannot be used",
    })
}

/// Returns why no client can be created with the credentials. kube's own texts quote files,
/// headers, and the input and output of programs.
pub(crate) fn unusable(error: &kube::Error) -> &'static str {
    use kube::client::AuthError;
    match error {
        kube::Error::Auth(AuthError::ReadTokenFile(..)) => {
            "the token file cannot be read, or is empty"
        }
        kube::Error::Auth(AuthError::InvalidBearerToken(_) | AuthError::InvalidBasicAuth(_)) => {
            "a token, user name or password has characters that are not allowed in an HTTP header"
        }
        kube::Error::Auth(_) => "their type is not supported",
        kube::Error::RustlsTls(_) => {
            "a certificate or key is not in PEM form, or the two do not match"
        }
        _ => "no client can be created with them",
    }
}
