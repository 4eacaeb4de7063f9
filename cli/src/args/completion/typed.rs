//! The flags of an unfinished command line that say where names are looked for. The line cannot be
//! parsed as usual, since it may lack values or have half a flag.

use std::{env, path::PathBuf};

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Typed {
    pub(super) kubeconfig: Option<PathBuf>,
    pub(super) contexts: Vec<String>,
    pub(super) namespace: Option<String>,
    pub(super) project: Option<PathBuf>,
    pub(super) has_environment: bool,
    /// The value of `--executor`.
    pub(super) server: Option<String>,
    pub(super) token_file: Option<PathBuf>,
    pub(super) tls_ca: Option<PathBuf>,
    pub(super) tls_cert: Option<PathBuf>,
    pub(super) tls_key: Option<PathBuf>,
}

impl Typed {
    pub(super) fn of(words: impl Iterator<Item = String>) -> Self {
        let words: Vec<_> = words.collect();
        let mut typed = Self::default();

        for (position, word) in words.iter().enumerate() {
            let next = words.get(position + 1).map_or("", String::as_str);
            let (flag, value) = word.split_once('=').unwrap_or((word, next));
            if value.is_empty() {
                continue;
            }

            match flag {
                "--kubeconfig" => typed.kubeconfig = Some(path(value)),
                "--context" | "--kube-context" => {
                    typed.contexts.extend(value.split(',').map(String::from));
                }
                "--namespace" | "-n" => typed.namespace = Some(value.into()),
                "--project" => typed.project = Some(path(value)),
                "--environment" | "-e" => typed.has_environment = true,
                "--executor" => typed.server = Some(value.into()),
                "--token-file" => typed.token_file = Some(path(value)),
                "--tls-ca" => typed.tls_ca = Some(path(value)),
                "--tls-cert" => typed.tls_cert = Some(path(value)),
                "--tls-key" => typed.tls_key = Some(path(value)),
                _ => {}
            }
        }
        typed
    }
}

/// A shell passes the words without expanding them.
fn path(word: &str) -> PathBuf {
    match word.strip_prefix("~/").zip(env::home_dir()) {
        Some((rest, home)) => home.join(rest),
        None => word.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_read_in_both_spellings_although_the_last_has_no_value() {
        let line = "switchyard status --context=east,west --kubeconfig other -e prod -n ";

        let typed = Typed::of(line.split(' ').map(String::from));

        let wanted = Typed {
            kubeconfig: Some("other".into()),
            contexts: vec!["east".into(), "west".into()],
            has_environment: true,
            ..Typed::default()
        };
        assert_eq!(typed, wanted);
    }
}
