//! The flags of `console`.

use std::{net::SocketAddr, path::PathBuf};

use super::{Credentials, ExecutorArgs, Webhooks};

#[derive(Debug, clap::Args)]
#[command(mut_arg("proxy_url", |flag| flag.requires("url").conflicts_with("token_file")))]
pub(crate) struct ConsoleArgs {
    #[command(flatten)]
    pub(crate) flags: ConsoleFlags,
    /// Address to listen on [default: 127.0.0.1:7003, or any port if that is in use]
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) listen: Option<SocketAddr>,
    /// Print the URL, and open no browser
    #[arg(long)]
    pub(crate) no_browser: bool,
    /// Contexts of the kubeconfig, one for each cluster [default: the current context; with
    /// --executor, all of its own]
    #[arg(long = "context", alias = "kube-context", value_name = "NAME", value_delimiter = ',')]
    pub(crate) contexts: Vec<String>,
    /// All contexts of the kubeconfig
    #[arg(long, conflicts_with_all = ["contexts", "fleet"])]
    pub(crate) all_contexts: bool,
    /// File with the clusters of a fleet, in place of --context
    #[arg(long, value_name = "FILE", conflicts_with = "contexts")]
    pub(crate) fleet: Option<PathBuf>,
    /// Only deployments in this namespace [default: all that you may read]
    #[arg(short, long, value_name = "NAME")]
    pub(crate) namespace: Option<String>,
    #[command(flatten)]
    pub(crate) executor: ExecutorArgs,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    #[command(flatten)]
    pub(crate) webhooks: Webhooks,
}

/// The flags that `serve` has for its console too.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ConsoleFlags {
    /// Offer to approve, pause, resume and abort rollouts; without it, the console only reads
    #[arg(long)]
    pub(crate) allow_actions: bool,
    /// Link runs to their traces in this Jaeger; for example http://localhost:16686
    #[arg(long, value_name = "URL", value_parser = base_url)]
    pub(crate) jaeger: Option<String>,
    /// URL of an authenticating proxy, for a team; each user's bearer token is passed to the
    /// executor, which needs --auth-cluster
    #[arg(long, value_name = "URL", value_parser = origin)]
    pub(crate) proxy_url: Option<String>,
}

/// Returns the origin of a URL as a browser writes it, and its path without a slash at the end.
fn split(text: &str) -> Result<(String, String), &'static str> {
    const NO_URL: &str = "give a URL that begins with http:// or https://, without a password";
    let url = switchyard_service::http_url::parse(text).map_err(|_| NO_URL)?;
    if url.query().is_some() {
        return Err(NO_URL);
    }

    Ok((url.origin().ascii_serialization(), url.path().trim_end_matches('/').to_owned()))
}

fn base_url(text: &str) -> Result<String, &'static str> {
    split(text).map(|(origin, path)| origin + &path)
}

fn origin(text: &str) -> Result<String, &'static str> {
    match split(text)? {
        (origin, path) if path.is_empty() => Ok(origin),
        _ => Err("the console needs a host name of its own; give the URL without a path"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_written_as_a_browser_sends_them() {
        assert_eq!(origin("https://Console.Example:443/").unwrap(), "https://console.example");
        assert_eq!(base_url("http://localhost:16686/ui/").unwrap(), "http://localhost:16686/ui");

        assert!(origin("https://tools.example/console").is_err());
        for text in ["localhost:16686", "javascript://x", "http://me:word@jaeger", ""] {
            assert!(base_url(text).is_err(), "{text}");
        }
    }
}
