//! Nouns and advice that follow the current [`Wording`](super::Wording), for use in `format!`.

use std::fmt;

use super::{by_client, by_input};

/// A word for a design, and the word for manifests.
#[derive(Clone, Copy, Debug)]
pub struct Noun(&'static str, &'static str);

impl fmt::Display for Noun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(by_input(self.0, self.1))
    }
}

/// All that is deployed under one name.
pub const DESIGN: Noun = Noun("design", "deployment");
/// What the user has written.
pub const INPUT: Noun = Noun("design", "input");
/// One part of the input.
pub const COMPONENT: Noun = Noun("component", "object");
/// One part of the input, with its article.
pub const A_COMPONENT: Noun = Noun("a component", "an object");

/// Words that name an option.
#[derive(Clone, Copy, Debug)]
pub struct OptionPhrase {
    /// With the field of the request.
    pub for_api: &'static str,
    /// With the flag.
    pub for_command: &'static str,
}

impl fmt::Display for OptionPhrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(by_client(self.for_api, self.for_command))
    }
}

macro_rules! options {
    ($($name:ident = $for_api:literal, $for_command:literal;)*) => {
        $(
            #[doc = concat!("\"", $for_api, "\" or \"", $for_command, "\".")]
            pub const $name: OptionPhrase =
                OptionPhrase { for_api: $for_api, for_command: $for_command };
        )*

        /// All phrases, so that the command can test that it has their flags.
        pub const OPTIONS: &[OptionPhrase] = &[$($name),*];
    };
}

options! {
    CLUSTERS = "`clusters`", "--context";
    DEFAULT_NAMESPACE = "`default_namespace`", "--namespace";
    DELETE_DATA = "`delete_data`", "--delete-data";
    PRUNE_AT_MOST = "`prune_at_most`", "--prune-at-most";
    PRUNE_DELETE = "PRUNE_DELETE", "--prune";
    RECREATE_IMMUTABLE = "recreate_immutable", "--recreate-immutable";
    REMOVE_DEPENDENCIES = "`remove_dependencies`", "--remove-dependencies";
    TAKE_OVER_MANAGERS = "take_over_managers", "--take-over-managers";

    SET_ADAPTER_ALLOW = "start the executor with --adapter-allow", "add --adapter-allow";
    SET_ALLOW_PRUNE_ALL = "set `allow_prune_all`", "use --prune with --allow-prune-all";
    SET_CREATE_NAMESPACES = "set create_namespaces", "add --create-namespace";
    SET_DEFAULT_NAMESPACE = "set `default_namespace`", "add --namespace";
    SET_DEFAULT_REGISTRANT = "start the planner with `--default-registrant kubernetes`",
        "add --default-registrant kubernetes";
    SET_DELETE_FOREIGN = "set delete_foreign", "add --delete-foreign";
    SET_EXISTING_ADOPT = "set `existing` to EXISTING_ADOPT", "add --existing adopt";
    SET_EXISTING_TAKE_OVER = "set `existing` to EXISTING_TAKE_OVER", "add --take-ownership";
    SET_FLEET = "send the fleet in `fleet`", "add --fleet, or deploy the project";
    SET_FORCE_CONFLICTS = "set force_conflicts", "add --force-conflicts";
    SET_HOOKS_NEVER = "set `hooks` to HOOKS_NEVER", "add --no-hooks";
    SET_INSTANCE = "set `instance`", "add --instance";
    SET_LEAVE_FLEET = "set `leave_fleet`", "add --leave-fleet";
    SET_NAME = "set `name` in the request (`--name` on the command line)",
        "put one after the subcommand, as in `switchyard deploy shop --filename web.yaml`";
    SET_NAMESPACE_OF_FILTER = "name the deployment's namespace",
        "name the deployment's namespace with --namespace";
    SET_PRUNE_DELETE = "set `prune` to PRUNE_DELETE", "add --prune";
    SET_REMOVE_DEPENDENCIES = "set remove_dependencies", "add --remove-dependencies";
    SET_UPGRADE_DEPENDENCIES = "set upgrade_dependencies", "add --upgrade-dependencies";
    SET_WITHOUT_REVISIONS = "set `without_revisions`", "add --history-max 0";
    SET_WITHOUT_WAITING = "set `without_waiting`", "add --wait=false";

    USE_A_CHART = "run `helm template` on its folder and use the output instead",
        "use --chart FOLDER instead";
    USE_A_FLEET = "send it in `fleet` instead", "give it to --fleet instead";
    USE_A_KUBECONFIG = "leave it out", "give it to --kubeconfig instead";
    USE_A_PROJECT = "only the switchyard command reads projects", "give it to --project instead";
    USE_A_KUSTOMIZATION = "run `kustomize build` on its folder and use the output instead",
        "use --kustomize FOLDER or -k FOLDER instead";
    USE_A_TEMPLATE = "render the chart with `helm template` first",
        "name the chart with --chart";
    USE_VALUES = "pass them to `helm template` and use the output instead",
        "use --chart CHART --values FILE instead";

    WITHOUT_DEPENDENCIES = "unless include_dependencies is set", "without --include-dependencies";
    WITHOUT_ONLY = "unless `only` is set", "without --only";
    WITHOUT_ROLL_BACK = "unless on_failure is ON_FAILURE_ROLL_BACK",
        "unless --on-failure is roll-back";
}
