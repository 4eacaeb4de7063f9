//! Generates the pages of `docs/reference` that follow the code, and checks that they are current.
//! `SWITCHYARD_UPDATE=1` writes them.

mod api;
mod commands;
pub(super) mod contract;
mod failures;
pub(super) mod flags;
mod markdown;
mod project;

use std::{env, fs};

use clap::CommandFactory as _;
use switchyard_service::instruments::{self, Metric};
use switchyard_tests::harness::repository::{self, root};

use self::markdown::{code, table, text};

fn assert_current(name: &str, page: &str) {
    let notice = "<!-- Generated from the code by `SWITCHYARD_UPDATE=1 cargo test --workspace \
                  --test it manual::reference`. -->";
    let page = format!("{}\n\n{notice}\n", page.trim_end());
    assert_file_is(&format!("docs/reference/{name}.md"), &page);
}

fn assert_file_is(name: &str, content: &str) {
    let path = root().join(name);
    if fs::read_to_string(&path).unwrap_or_default() != content {
        assert!(
            env::var_os("SWITCHYARD_UPDATE").is_some(),
            "{name} is out of date: run with SWITCHYARD_UPDATE=1"
        );
        fs::write(path, content).unwrap();
    }
}

#[test]
fn options_of_projects_are_current() {
    let page = "docs/reference/project-file.md";
    assert_file_is(page, &project::with_current_keys(&repository::read(page)));

    let schema = "docs/schemas/project.json";
    assert_file_is(schema, &project::with_current_switches(&repository::read(schema)));
}

#[test]
fn commands_are_current() {
    assert_current("commands", &commands::page());
}

#[test]
fn api_is_current() {
    assert_current("api", &api::page());
}

#[test]
fn failures_are_current() {
    assert_current("failures", &failures::page());
}

#[test]
fn flags_of_the_services_are_current() {
    let mut page = "# Flags of the services\n\nA flag takes precedence over its variable. \
                    [Running the services](../services/running.md) explains how they work \
                    together, and has their default addresses.\n\n"
        .to_owned();
    let programs = [
        ("switchyard-planner", switchyard_planner::Flags::command()),
        ("switchyard-executor", switchyard_executor::Flags::command()),
    ];
    let row = |flag: &clap::Arg| [flags::name(flag), flags::meaning(flag)];
    let is_shared = |flag: &clap::Arg| {
        programs
            .iter()
            .all(|(_, program)| program.get_arguments().any(|other| row(other) == row(flag)))
    };
    let shared = flags::shown(&programs[0].1).filter(|flag| is_shared(flag));
    page += &format!("## Both\n\n{}", table(["flag", "meaning"], shared.map(row)));
    for (name, program) in &programs {
        let own = flags::shown(program).filter(|flag| !is_shared(flag));
        page += &format!("## {name}\n\n{}", table(["flag", "meaning"], own.map(row)));
    }
    assert_current("servers", &page);
}

#[test]
fn metrics_are_current() {
    let mut page = "# Metrics\n\nWith `--metrics-listen`, a service offers these metrics to \
                    Prometheus at `/metrics`. Most have no series before their first \
                    event.\n\nThe only names in labels are the contexts of the executor's own \
                    kubeconfig, in `k8s_cluster_name`. All clusters whose kubeconfig comes with a \
                    request have the value `(of a request)`.\n\n"
        .to_owned();
    let row = |metric: &Metric| {
        let labels: Vec<String> = metric.labels.split_whitespace().map(code).collect();
        let kind = format!("{:?}", metric.kind).to_lowercase();
        [code(&metric.exported_name()), kind, labels.join(", "), text(metric.description)]
    };
    for (title, metrics) in [
        ("Both services", instruments::OF_BOTH),
        ("The executor", instruments::OF_THE_EXECUTOR),
        ("An executor with a store", instruments::OF_THE_STORE),
    ] {
        page += &format!(
            "## {title}\n\n{}",
            table(["metric", "type", "labels", "meaning"], metrics.iter().map(row))
        );
    }
    assert_current("metrics", &page);
}
