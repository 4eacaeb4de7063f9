//! `render`: prints the objects of a plan.

use switchyard_executor::embedded::Masker;
use switchyard_proto::mask::MASK;
use tokio_util::sync::CancellationToken;

use super::plan::{PlanPurpose, planned};
use crate::{
    args::{ObjectOutput, Render, connect},
    client::{connect::Executor, plan::Plan},
    deployment::{Calls, Deployment, given, patches},
    error::{Error, Exit, Result},
    input::{
        deployment_source::DeploymentSource,
        sops::{Sops, WithoutKey},
    },
    interrupt::interruptible,
    output::{Screen, objects, text},
};

pub(super) async fn run(flags: &Render, screen: &Screen, stop: &CancellationToken) -> Result<Exit> {
    let Render { input, without_cluster, output, .. } = flags;
    let is_offline = flags.offline || without_cluster.describes_cluster();
    let plan = if is_offline || given::chart_reference(input)?.is_none() {
        let purpose = PlanPurpose::Render;
        interruptible(stop, planned(input, without_cluster, purpose, output.is_json(), screen))
            .await?
            .0
    } else {
        let starting = Executor::reading(
            None,
            flags.without_cluster.kubeconfig.as_deref(),
            flags.lock_namespace.as_deref(),
        );
        let executor = interruptible(stop, starting).await?;
        let ended = interruptible(stop, of_chart(flags, &executor, screen, stop)).await;
        executor.finish(ended).await?
    };
    print(&plan, *output, screen);
    Ok(Exit::Done)
}

/// Plans a chart as `deploy` does.
async fn of_chart(
    flags: &Render,
    executor: &Executor,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Plan> {
    let input = &flags.input;
    let is_json = flags.output.is_json();
    let offline = "--offline renders it without a cluster";
    if !input.has_name() {
        return Err(Error::Usage(format!(
            "name the deployment, which the chart sees as its release; {offline}"
        )));
    }
    let mut sops = Sops::new(WithoutKey::Fail, screen);
    let source = match given::chart(input, &mut sops).await? {
        Some(mut chart) => {
            chart.helm.clone_from(&flags.without_cluster.helm);
            DeploymentSource::Chart(chart)
        }
        None => given::files(input, &mut sops).await?,
    };
    let planner = connect::planner(input).await?;
    let fleet = given::fleet(input).await?;
    let named = match &fleet {
        Some(fleet) if input.contexts.is_empty() => given::contexts_of(fleet, executor).await?,
        _ => input.contexts.clone(),
    };
    let destination = executor.destination(&named, input.namespace.as_ref());
    let (clusters, namespace) =
        destination.map_err(|error| Error::Usage(format!("{error}; {offline}")))?;
    let mut request = input.request(clusters, namespace);
    patches::add(&mut request, input, &mut sops).await?;
    let calls = Calls { planner: &planner, executor, is_json, screen, stop };
    Deployment { source, fleet, request, sops }
        .origin(calls)
        .await?
        .plan(false, is_json, screen)
        .await
}

pub(super) fn print(plan: &Plan, output: ObjectOutput, screen: &Screen) {
    let all = plan.objects();
    let masker = (!output.show_secrets)
        .then(|| Masker::new(all.iter().map(|(_, object)| object), plan.sources.iter()));
    let mut outputs = Vec::new();
    for (clusters, object) in &all {
        let masked = masker.as_ref().map(|masker| masker.object(object));
        let are_all = clusters.len() == plan.header.clusters.len();
        outputs.push(objects::for_clusters(
            masked.as_ref().unwrap_or(object),
            clusters,
            are_all,
            output.is_json(),
        ));
    }
    print_content(&outputs, output, screen);
}

/// Prints manifests or values, which somebody may deploy again.
pub(super) fn print_content(outputs: &[String], flags: ObjectOutput, screen: &Screen) {
    if flags.show_secrets {
        screen.show_secrets();
    } else {
        warn_of_masks(outputs, screen);
    }
    for output in outputs {
        screen.result(output);
    }
}

/// Says that some output has masks, if it has. It looks like input, and may well go into a file.
fn warn_of_masks(outputs: &[String], screen: &Screen) {
    if outputs.iter().any(|output| output.contains(MASK)) {
        screen.note_once(text::caution(&format!(
            "secret values are printed as {MASK}, so this output cannot be deployed; \
             --show-secrets prints them"
        )));
    }
}
