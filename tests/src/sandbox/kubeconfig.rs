//! Kubeconfigs as text, valid or not.

use std::fmt;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use kube::{Config, config::KubeConfigOptions};

use super::certs::Identity;

/// Returns the settings for a client of a cluster on loopback. kube takes `HTTPS_PROXY` even for
/// loopback, so no client could be made on a machine that has a proxy.
pub async fn client_config(kubeconfig: kube::config::Kubeconfig) -> anyhow::Result<Config> {
    let mut config =
        Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
    config.proxy_url = None;
    Ok(config)
}

/// Credentials of a user in a kubeconfig.
#[derive(Debug, Clone)]
pub enum Credential {
    /// A client certificate.
    Certificate(Identity),
    /// A bearer token.
    Token(String),
    /// None: the API server treats the user as `system:anonymous`.
    Nothing,
}

#[derive(Debug, Clone)]
struct Entry {
    context: String,
    server: String,
    authority: String,
    credential: Credential,
}

/// A kubeconfig with inline data. [`Display`](fmt::Display) writes it as YAML. The first context is
/// the current one.
#[derive(Debug, Clone, Default)]
pub struct Kubeconfig(Vec<Entry>);

impl Kubeconfig {
    /// Creates a kubeconfig without contexts.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a context, with a cluster and a user of the same name.
    #[must_use]
    pub fn context(
        mut self,
        name: &str,
        server: &str,
        authority_pem: &str,
        credential: Credential,
    ) -> Self {
        self.0.push(Entry {
            context: name.to_owned(),
            server: server.to_owned(),
            authority: authority_pem.to_owned(),
            credential,
        });
        self
    }

    /// Adds all contexts of another kubeconfig.
    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }
}

impl fmt::Display for Kubeconfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(entries) = self;
        writeln!(f, "apiVersion: v1\nkind: Config")?;
        if let Some(first) = entries.first() {
            writeln!(f, "current-context: {}", first.context)?;
        }
        writeln!(f, "clusters:")?;
        for Entry { context, server, authority, .. } in entries {
            let authority = BASE64_STANDARD.encode(authority);
            writeln!(f, "- name: {context}\n  cluster:\n    server: {server}")?;
            writeln!(f, "    certificate-authority-data: {authority}")?;
        }
        writeln!(f, "contexts:")?;
        for Entry { context, .. } in entries {
            writeln!(
                f,
                "- name: {context}\n  context:\n    cluster: {context}\n    user: {context}"
            )?;
        }
        writeln!(f, "users:")?;
        for Entry { context, credential, .. } in entries {
            writeln!(f, "- name: {context}")?;
            match credential {
                Credential::Certificate(Identity { certificate, key }) => {
                    let certificate = BASE64_STANDARD.encode(certificate);
                    let key = BASE64_STANDARD.encode(key);
                    writeln!(
                        f,
                        "  user:\n    client-certificate-data: {certificate}\n    \
                         client-key-data: {key}"
                    )?;
                }
                Credential::Token(token) => writeln!(f, "  user:\n    token: {token}")?,
                Credential::Nothing => writeln!(f, "  user: {{}}")?,
            }
        }
        Ok(())
    }
}
