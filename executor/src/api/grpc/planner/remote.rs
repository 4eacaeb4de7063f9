//! The connection to the planner of `--planner`.

use std::{path::PathBuf, sync::Arc};

use http::Uri;
use parking_lot::Mutex;
use switchyard_service::{dial, file, status::chain};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity};

/// The files of `--planner-ca`, `--planner-cert` and `--planner-key`.
#[derive(Default)]
pub(crate) struct TlsFiles {
    pub(crate) ca: Option<PathBuf>,
    pub(crate) cert: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
}

/// What these files held, in that order.
type TlsTexts = [Option<String>; 3];

/// A planner in another process. It is not contacted before the first Deploy.
pub(crate) struct RemotePlanner {
    pub(super) url: Uri,
    /// False if a token would leave this machine in plaintext.
    pub(super) may_get_tokens: bool,
    files: TlsFiles,
    /// The channel that all calls share, with the texts that it was made from.
    shared: Mutex<Option<(TlsTexts, Channel)>>,
}

/// Reason why there is no channel to the planner.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChannelError {
    #[error("the executor cannot read the file of {flag}: {error}")]
    File { flag: &'static str, error: std::io::Error },
    #[error("the executor's TLS settings for --planner cannot be used: {}", chain(.0))]
    Tls(#[from] tonic::transport::Error),
    #[error(transparent)]
    Panic(#[from] tokio::task::JoinError),
}

impl RemotePlanner {
    pub(crate) fn new(address: &str, files: TlsFiles) -> Result<Self, dial::Error> {
        let url = dial::url(address, files.has_any())?;
        let for_tokens = dial::targets_for_token(&url).map(|(target, _)| target);
        Ok(Self {
            may_get_tokens: for_tokens.is_some(),
            url: for_tokens.unwrap_or(url),
            files,
            shared: Mutex::default(),
        })
    }

    /// Returns why the TLS files cannot be used at the moment, if they cannot.
    pub(crate) fn trouble(&self) -> Option<ChannelError> {
        self.current_channel().err()
    }

    /// Returns the channel, which connects when it is used. The files are read for each call, so
    /// that renewed certificates need no restart.
    pub(super) async fn channel(self: &Arc<Self>) -> Result<Channel, ChannelError> {
        if !self.files.has_any() {
            return self.current_channel();
        }

        let planner = Arc::clone(self);
        let reading = tokio::task::spawn_blocking(move || planner.current_channel());
        reading.await?
    }

    fn current_channel(&self) -> Result<Channel, ChannelError> {
        let texts = self.files.read()?;
        let mut shared = self.shared.lock();
        if let Some((made_from, channel)) = &*shared
            && *made_from == texts
        {
            return Ok(channel.clone());
        }

        let mut endpoint = dial::endpoint(self.url.clone());
        if self.url.scheme_str() == Some("https") {
            endpoint = endpoint.tls_config(tls_config(&texts))?;
        }
        let channel = endpoint.connect_lazy();
        *shared = Some((texts, channel.clone()));
        Ok(channel)
    }
}

impl TlsFiles {
    fn has_any(&self) -> bool {
        self.ca.is_some() || self.cert.is_some()
    }

    fn read(&self) -> Result<TlsTexts, ChannelError> {
        let read = |flag: &'static str, path: &Option<PathBuf>| {
            let text = path.as_deref().map(file::lossy_text).transpose();
            text.map_err(|error| ChannelError::File { flag, error })
        };
        Ok([
            read("--planner-ca", &self.ca)?,
            read("--planner-cert", &self.cert)?,
            read("--planner-key", &self.key)?,
        ])
    }
}

fn tls_config([ca, cert, key]: &TlsTexts) -> ClientTlsConfig {
    let config = match ca {
        Some(ca) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca)),
        None => ClientTlsConfig::new().with_native_roots(),
    };
    match cert.as_ref().zip(key.as_ref()) {
        Some((cert, key)) => config.identity(Identity::from_pem(cert, key)),
        None => config,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_go_over_tls_or_to_a_loopback_address() {
        for (address, url, may_get_tokens) in [
            ("planner.example:7001", "https://planner.example:7001/", true),
            ("localhost:7001", "http://127.0.0.1:7001/", true),
            ("http://planner.example:7001", "http://planner.example:7001/", false),
        ] {
            let planner = RemotePlanner::new(address, TlsFiles::default()).unwrap();
            assert_eq!((&*planner.url.to_string(), planner.may_get_tokens), (url, may_get_tokens));
        }
    }
}
