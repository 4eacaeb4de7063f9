//! Kubeconfigs for helm and adapters: one context, with a credential instead of the plugin that
//! issues it.

use base64::{Engine, prelude::BASE64_STANDARD};
use kube::config::Kubeconfig;

use super::{ClusterConfig, Error, KubeconfigRecipient};

impl ClusterConfig {
    /// Returns a kubeconfig with only this cluster and its current credential. It is empty for an
    /// adapter if the credential acts as a caller, because an adapter could use it without doing
    /// so.
    pub(crate) async fn kubeconfig(&self, reader: KubeconfigRecipient) -> Result<String, Error> {
        if reader == KubeconfigRecipient::Adapter && self.caller.is_some() {
            return Ok(String::new());
        }
        let whom = if reader == KubeconfigRecipient::Adapter { "an adapter" } else { "helm" };
        let not_portable =
            |why: &str| Error::Unusable(format!("it cannot be handed to {whom}, because {why}"));
        let read = |path: String| {
            std::fs::read(path).map_err(|error| {
                not_portable(&format!("a file that it names cannot be read ({})", error.kind()))
            })
        };
        let inline = |file: &mut Option<String>| {
            file.take()
                .map(|path| read(path).map(|bytes| BASE64_STANDARD.encode(bytes)))
                .transpose()
        };
        let or = |data: &mut Option<String>, other: Option<String>| *data = data.take().or(other);
        let mut kubeconfig = Kubeconfig::clone(&self.entries);
        for cluster in kubeconfig.clusters.iter_mut().filter_map(|named| named.cluster.as_mut()) {
            or(
                &mut cluster.certificate_authority_data,
                inline(&mut cluster.certificate_authority)?,
            );
            // helm does not inherit HTTPS_PROXY for a cluster. An adapter has its own network.
            if reader == KubeconfigRecipient::Helm {
                cluster.proxy_url = self.proxy.as_ref().map(|proxy| proxy.url());
            }
        }
        for user in
            kubeconfig.auth_infos.iter_mut().map(|named| named.auth_info.get_or_insert_default())
        {
            if user.auth_provider.is_some() {
                return Err(not_portable(
                    "its credentials come from an auth provider; use an exec plugin",
                ));
            }
            if let Some(plugin) = &self.plugin {
                plugin.lasting_credential().await?.fill(user);
            }
            // helm reads the file itself, and so notices a new token.
            if let Some(path) = user.token_file.take_if(|_| reader == KubeconfigRecipient::Adapter)
                && user.token.is_none()
            {
                user.token = Some(String::from_utf8_lossy(&read(path)?).trim().to_owned().into());
            }
            or(&mut user.client_certificate_data, inline(&mut user.client_certificate)?);
            if let Some(key) = inline(&mut user.client_key)? {
                user.client_key_data.get_or_insert_with(|| key.into());
            }
            if let Some(caller) = &self.caller {
                caller.apply(user);
            }
        }
        // JSON is YAML.
        serde_json::to_string(&kubeconfig).map_err(|_| not_portable("it cannot be serialized"))
    }
}
