//! Commands to try while everything is up.

use std::{env, path::Path};

use serde_json::json;

use super::{
    design,
    screen::{Paint, Screen},
    world::World,
};

/// Path in the repository of a request for the demo's two clusters.
const REQUEST: &str = "tests/examples/shop-request.json";

/// Prints commands to copy. `run_id` is the run shown before; with `goes_down`, the design is
/// undeployed at the end.
pub(crate) fn show(
    world: &World,
    run_id: &str,
    console_url: &str,
    goes_down: bool,
    screen: &mut Screen,
) -> anyhow::Result<()> {
    let planner = world.planner.address();
    let executor = world.executor.address();
    let write = |name: &str, operation: &str, dry_run: bool| {
        let request = json!({
            "design": {"document": design::TEXT},
            "operation": operation,
            "dry_run": dry_run,
            "clusters": world.cluster_names(),
        });
        world.folder.write(name, &format!("{request:#}\n"))
    };
    let pipe = |request: &Path| {
        format!(
            "grpcurl -plaintext -d @ {planner} switchyard.v1.PlannerService/Plan < {} \\\n  | \
             grpcurl -plaintext -d @ {executor} switchyard.v1.ExecutorService/Execute",
            typed(request),
        )
    };

    let and_then = if goes_down {
        ", which undeploys the design first; a second Ctrl-C ends at once"
    } else {
        ""
    };
    screen.heading("The console shows the clusters and the run in a browser")?;
    screen.line("")?;
    copy(screen, console_url)?;

    screen.heading(&format!(
        "Everything stays up until Ctrl-C{and_then}. Commands to try in another terminal:"
    ))?;
    screen.line("")?;
    comment(screen, "only if you have no grpcurl: build it with Go (the same works for kubectl)")?;
    copy(screen, r#"alias "$(cargo run -q -p switchyard-tests --bin sandbox-tools grpcurl)""#)?;
    comment(
        screen,
        "deploy by hand: pipe the plan into Execute (edit the request and see what changes)",
    )?;
    let request = if world.is_own() {
        write("request.json", "OPERATION_DEPLOY", false)?
    } else {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize()?.join(REQUEST)
    };
    copy(screen, &pipe(&request))?;
    comment(screen, "dry run of the undeploy")?;
    copy(screen, &pipe(&write("dry-run.json", "OPERATION_UNDEPLOY", true)?))?;
    comment(screen, "list all runs, and replay the events of the run above")?;
    copy(screen, &format!("grpcurl -plaintext {executor} switchyard.v1.ExecutorService/ListRuns"))?;
    let run = json!({ "run_id": run_id });
    copy(
        screen,
        &format!("grpcurl -plaintext -d '{run}' {executor} switchyard.v1.ExecutorService/WatchRun"),
    )?;
    comment(screen, "describe the API; no proto file is needed")?;
    copy(screen, &format!("grpcurl -plaintext {planner} describe switchyard.v1.PlanRequest"))?;
    comment(screen, "list the objects on the clusters")?;
    for name in world.cluster_names() {
        let kubectl =
            format!("kubectl --kubeconfig {} --context {}", typed(&world.kubeconfig), quoted(name));
        copy(
            screen,
            &format!(
                "{kubectl} -n shop get configmap,secret,service,deployment,pod,networkpolicy,offer"
            ),
        )?;
    }
    if !goes_down {
        comment(
            screen,
            "undeploy; removes only what the demo created (--undeploy does this at the end)",
        )?;
        copy(screen, &pipe(&write("undeploy.json", "OPERATION_UNDEPLOY", false)?))?;
    }
    Ok(())
}

fn comment(screen: &mut Screen, text: &str) -> std::io::Result<()> {
    screen.line(format!("  {}", screen.paint(Paint::Faint, format!("# {text}"))))
}

fn copy(screen: &mut Screen, text: &str) -> std::io::Result<()> {
    text.lines().try_for_each(|line| screen.line(format!("  {line}")))
}

/// Returns a path as a shell word, relative if it is below the current folder.
fn typed(path: &Path) -> String {
    let here = env::current_dir().ok();
    let short = here
        .and_then(|here| path.strip_prefix(here).ok())
        .filter(|path| !path.as_os_str().is_empty());
    quoted(&short.unwrap_or(path).to_string_lossy())
}

fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:@%+=".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_when_a_shell_would_split_them() {
        assert_eq!(quoted("kind-east"), "kind-east");
        assert_eq!(quoted("it's here"), r"'it'\''s here'");
    }
}
