//! `validate` and `plan`, which contact no cluster.

use std::collections::HashSet;

use switchyard_proto::{
    hooks,
    v1::{self, PlanRequest},
};

use crate::{
    args::{Input, Output, PlanFormat},
    connect,
    deployment::{ChartSource, Deployment, PLACEHOLDER, Source, fleet::Fleet},
    error::{Error, Exit},
    model::rollout::in_no_stage,
    picture,
    plan::Plan,
    render::{self, Screen, json},
};

pub(super) async fn validate(input: &Input, output: Output, screen: &Screen) -> Result<Exit, Error> {
    let (plan, strategy) = planned(input, true, output.is_json(), screen).await?;
    if let Some(strategy) = strategy {
        check_stages(&strategy, &plan, screen)?;
    }
    if output.is_json() {
        screen.result(&json::line("header", &plan.header));
    } else if input.fleet.is_some() {
        screen.result(&render::valid_on_clusters(&plan.header));
    } else {
        screen.result(&render::valid(&plan.header));
    }
    Ok(Exit::Done)
}

/// Fails if a rollout would be refused for lack of a test hook, and warns of clusters that would get nothing.
fn check_stages(strategy: &v1::Strategy, plan: &Plan, screen: &Screen) -> Result<(), Error> {
    if !strategy.without_stage.is_empty() {
        screen.note(&render::caution(&in_no_stage(&strategy.without_stage, 0)));
    }
    let is_test = |step: &&v1::PlanStep| step.hook_events.iter().any(|event| event == hooks::Event::Test.name());
    let mut tested = HashSet::new();
    for step in plan.steps.iter().filter(is_test) {
        if let Some(v1::plan_step::Route::Direct(route)) = &step.route {
            tested.extend(&route.clusters);
        }
    }
    for stage in strategy.stages.iter().filter(|stage| stage.run_tests) {
        if let Some(cluster) = stage.clusters.iter().find(|cluster| !tested.contains(cluster)) {
            return Err(Error::Usage(format!(
                "stage {} has `runTests`, but no test hook would run on cluster {cluster}; add a hook with `helm.sh/hook: test`, \
                 or remove `runTests`",
                stage.name
            )));
        }
    }
    Ok(())
}

pub(super) async fn plan(input: &Input, format: PlanFormat, screen: &Screen) -> Result<Exit, Error> {
    let (plan, strategy) = planned(input, false, format == PlanFormat::Json, screen).await?;
    match (format, strategy) {
        (PlanFormat::Text, Some(strategy)) => screen.result(&render::rollout::strategy(&strategy)),
        (PlanFormat::Json, Some(strategy)) => screen.result(&json::line("strategy", &strategy)),
        (PlanFormat::Mermaid | PlanFormat::Dot, _) | (_, None) => {}
    }
    show(plan, input, format, screen);
    Ok(Exit::Done)
}

/// Returns the plan of the input, and the stages of its fleet if they are known.
async fn planned(
    input: &Input,
    check_schemas: bool,
    is_json: bool,
    screen: &Screen,
) -> Result<(Plan, Option<v1::Strategy>), Error> {
    let source = match ChartSource::named(input)? {
        Some(chart) => Source::Chart(chart),
        None => Source::files(input).await?,
    };
    let planner = connect::planner(input).await?;
    let fleet = Fleet::read(input, &planner, is_json, screen).await?;
    let clusters = match &fleet {
        _ if !input.contexts.is_empty() => input.contexts.clone(),
        Some(fleet) => fleet.names(),
        None => vec![PLACEHOLDER.into()],
    };
    // A stage may take a percentage of the clusters, and without a kubeconfig it is not known how many a pattern matches.
    let has_pattern = clusters.iter().any(|name| name.contains('*'));
    let strategy = if has_pattern { None } else { fleet.as_ref().and_then(|fleet| fleet.strategy(&clusters)) };
    let request = PlanRequest { check_schemas, ..input.request(clusters, input.namespace.clone().unwrap_or_default()) };
    let plan = Deployment { source, fleet, request }.plan_without_clusters(&planner, is_json, screen).await?;
    Ok((plan, strategy))
}

fn show(Plan { header, mut steps, variants, .. }: Plan, input: &Input, format: PlanFormat, screen: &Screen) {
    match format {
        PlanFormat::Text => {
            if input.contexts.is_empty() && input.fleet.is_none() {
                replace_placeholder(&mut steps);
            }
            screen.result(&render::plan_with_variants(&header, &steps, &variants));
        }
        PlanFormat::Mermaid => screen.result(&picture::mermaid(&steps)),
        PlanFormat::Dot => screen.result(&picture::dot(&steps)),
        PlanFormat::Json => {
            screen.result(&json::line("header", &header));
            for step in &steps {
                screen.result(&json::line("step", step));
            }
        }
    }
}

fn replace_placeholder(steps: &mut [v1::PlanStep]) {
    for step in steps {
        if let Some(v1::plan_step::Route::Direct(route)) = &mut step.route {
            route.clusters = vec!["every cluster".into()];
        }
    }
}
