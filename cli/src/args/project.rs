//! The flags that name a project, and a part of it.

use std::path::{Path, PathBuf};

use super::{FlagError, Input, given_flags, help, pair};

/// The project that a command without other input takes.
pub(crate) const PROJECT_FILE: &str = "switchyard.yaml";

/// The flags that the project file replaces, each with its key there. The flags for charts are not
/// listed.
const IN_THE_FILE: [(&str, &str); 6] = [
    ("namespace", "namespace"),
    ("patch", "patches"),
    ("image", "images"),
    ("placement", "select"),
    ("app-version", "appVersion"),
    ("fleet", "environments"),
];
const NOT_FOR_A_PROJECT: [&str; 6] =
    ["filename", "kustomize", "instance", "all", "all-contexts", "selector"];
/// The flags for charts that hold for all charts of a project.
const FOR_ALL_CHARTS: [&str; 6] =
    ["helm", "from-helm", "reset-values", "offline", "kube-version", "api-versions"];

#[derive(Clone, Debug, Default, clap::Args)]
#[group(id = "project-flags")]
pub(crate) struct ProjectArgs {
    /// File that lists deployments and environments [default: switchyard.yaml, if there is no other
    /// input]
    #[arg(long = "project", id = "project", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Environment of the project; required if it has several
    #[arg(short, long, value_name = "NAME")]
    pub(crate) environment: Option<String>,
    /// Value of one of its variables; can be repeated
    #[arg(long = "var", value_name = "NAME=VALUE", value_parser = pair)]
    pub(crate) vars: Vec<(String, String)>,
    /// Maximum number of its deployments that are in progress at once [default: 32]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    concurrency: Option<u16>,
}

/// The project from which a command for one deployment takes its namespace and its clusters.
#[derive(Debug, clap::Args)]
#[group(id = "project-flags")]
pub(crate) struct ProjectPlace {
    /// File of the project that has the deployment [default: switchyard.yaml, with -e]
    #[arg(long = "project", id = "project", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Environment of the project, which gives the namespace and the clusters
    #[arg(short, long, value_name = "NAME")]
    environment: Option<String>,
    /// Value of one of its variables; can be repeated
    #[arg(long = "var", value_name = "NAME=VALUE", value_parser = pair)]
    vars: Vec<(String, String)>,
}

impl From<&ProjectPlace> for ProjectArgs {
    fn from(ProjectPlace { file, environment, vars }: &ProjectPlace) -> Self {
        Self {
            file: file.clone(),
            environment: environment.clone(),
            vars: vars.clone(),
            concurrency: None,
        }
    }
}

impl ProjectArgs {
    pub(crate) fn file(&self) -> &Path {
        self.file.as_deref().unwrap_or(Path::new(PROJECT_FILE))
    }

    /// An executor takes 64 runs at once, and the default leaves room for other callers.
    pub(crate) fn concurrency(&self) -> usize {
        self.concurrency.unwrap_or(32).into()
    }

    pub(crate) fn is_given(&self) -> bool {
        self.file.is_some()
            || self.environment.is_some()
            || !self.vars.is_empty()
            || self.concurrency.is_some()
    }
}

impl Input {
    pub(super) fn names_nothing(&self) -> bool {
        self.is_empty() && !self.has_name()
    }
}

/// Refuses a flag that a project would ignore.
pub(super) fn check_flags(matches: &clap::ArgMatches) -> Result<(), FlagError> {
    for argument in given_flags(matches).1 {
        let flag = argument.get_long().unwrap_or_default();
        let is_for_charts =
            matches!(help::group_of(&argument), Some(help::CHARTS | help::DOWNLOADS));
        if let Some((_, key)) = IN_THE_FILE.iter().find(|(listed, _)| *listed == flag) {
            return Err(FlagError::InProjectFile { flag: flag.to_owned(), key });
        }
        if NOT_FOR_A_PROJECT.contains(&flag) || (is_for_charts && !FOR_ALL_CHARTS.contains(&flag)) {
            return Err(FlagError::NotForProject { flag: flag.to_owned() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, FromArgMatches as _};

    use crate::args::{Args, check_flags};

    fn check(line: &str) -> Result<(), String> {
        let matches = Args::command().get_matches_from(format!("switchyard {line}").split(' '));
        check_flags(&Args::from_arg_matches(&matches).unwrap().command, &matches)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn flags_that_a_project_would_ignore_are_refused() {
        for line in [
            "deploy shop -e prod --from-helm --wait",
            "diff --var a=b --only x --context east",
            "status -e prod",
        ] {
            assert_eq!(check(line), Ok(()), "{line}");
        }
        for (line, flag) in [
            ("deploy -e prod -f a.yaml", "--filename"),
            ("deploy -e prod --set a=b", "--set"),
            ("undeploy --project p.yaml -n shop", "--namespace"),
            ("diff --all -e prod", "--all"),
            ("render --var a=b --chart c", "--chart"),
            ("status -e prod --all-contexts", "--all-contexts"),
        ] {
            assert!(check(line).unwrap_err().starts_with(flag), "{line}");
        }
    }
}
