//! Kubeconfigs for helm and adapters: one context, with a credential instead of the plugin that
//! issues it.

use base64::{Engine, prelude::BASE64_STANDARD};
use kube::config::Kubeconfig;

use super::{ClusterConfig, Error, KubeconfigRecipient};

impl ClusterConfig {
    /// Returns a kubeconfig with only this cluster and its current credential. The result is empty
    /// for an adapter if the credential impersonates a caller, because an adapter could use the
    /// credential without impersonation.
    pub(crate) async fn kubeconfig(&self, reader: KubeconfigRecipient) -> Result<String, Error> {
        if reader == KubeconfigRecipient::Adapter && self.caller.is_some() {
            return Ok(String::new());
        }

        let mut kubeconfig = Kubeconfig::clone(&self.entries);
        for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
            let authority = reader.inline(&mut cluster.certificate_authority)?;
            cluster.certificate_authority_data =
                cluster.certificate_authority_data.take().or(authority);
            // helm does not inherit HTTPS_PROXY for a cluster. An adapter has its own network.
            if reader == KubeconfigRecipient::Helm {
                cluster.proxy_url = self.proxy.as_ref().map(|proxy| proxy.url());
            }
        }

        for user in
            kubeconfig.auth_infos.iter_mut().map(|named| named.auth_info.get_or_insert_default())
        {
            if user.auth_provider.is_some() {
                return Err(
                    reader.refuse("its credentials come from an auth provider; use an exec plugin")
                );
            }
            if let Some(plugin) = &self.plugin {
                plugin.lasting_credential().await?.fill(user);
            }

            // helm reads the file itself, and so notices a new token.
            if let Some(path) = user.token_file.take_if(|_| reader == KubeconfigRecipient::Adapter)
                && user.token.is_none()
            {
                user.token =
                    Some(String::from_utf8_lossy(&reader.read(path)?).trim().to_owned().into());
            }

            let certificate = reader.inline(&mut user.client_certificate)?;
            user.client_certificate_data = user.client_certificate_data.take().or(certificate);
            if let Some(key) = reader.inline(&mut user.client_key)? {
                user.client_key_data.get_or_insert_with(|| key.into());
            }
            if let Some(caller) = &self.caller {
                caller.apply(user);
            }
        }

        // JSON is YAML.
        serde_json::to_string(&kubeconfig).map_err(|_| reader.refuse("it cannot be serialized"))
    }
}

impl KubeconfigRecipient {
    /// Takes the path out of a field of a kubeconfig, and returns the content of the file in
    /// base64.
    fn inline(self, file: &mut Option<String>) -> Result<Option<String>, Error> {
        file.take()
            .map(|path| self.read(path).map(|bytes| BASE64_STANDARD.encode(bytes)))
            .transpose()
    }

    fn read(self, path: String) -> Result<Vec<u8>, Error> {
        std::fs::read(path).map_err(|error| {
            self.refuse(&format!("a file that it names cannot be read ({})", error.kind()))
        })
    }

    /// Returns the error for a kubeconfig that cannot be handed to this recipient.
    fn refuse(self, why: &str) -> Error {
        let whom = if self == Self::Adapter { "an adapter" } else { "helm" };
        Error::Unusable(format!("it cannot be handed to {whom}, because {why}"))
    }
}
