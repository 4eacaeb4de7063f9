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
    let (plans, strategy) = plans(input, true, output.is_json(), screen).await?;
    if let Some(strategy) = strategy {
        check_stages(&strategy, &plans, screen)?;
    }
    for Plan { header, .. } in plans {
        if output.is_json() {
            screen.result(&json::line("header", &header));
            continue;
        }
        let mut line = render::valid(&header);
        if input.fleet.is_some() {
            line += &render::remark(&format!(" on {}", header.clusters.join(", ")));
        }
        screen.result(&line);
    }
    Ok(Exit::Done)
}

/// Fails if a rollout would be refused for lack of a test hook, and warns of clusters that would get nothing.
fn check_stages(strategy: &v1::Strategy, plans: &[Plan], screen: &Screen) -> Result<(), Error> {
    if !strategy.without_stage.is_empty() {
        screen.note(&render::caution(&in_no_stage(&strategy.without_stage, 0)));
    }
    let is_test = |step: &v1::PlanStep| step.hook_events.iter().any(|event| event == hooks::Event::Test.name());
    let without_tests = plans.iter().filter(|plan| !plan.steps.iter().any(is_test));
    let untested: HashSet<_> = without_tests.flat_map(|plan| &plan.header.clusters).collect();
    for stage in strategy.stages.iter().filter(|stage| stage.run_tests) {
        if let Some(cluster) = stage.clusters.iter().find(|cluster| untested.contains(cluster)) {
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
    let (plans, strategy) = plans(input, false, format == PlanFormat::Json, screen).await?;
    match (format, strategy) {
        (PlanFormat::Mermaid | PlanFormat::Dot, _) if plans.len() > 1 => {
            let why = "a picture shows one plan, and the fleet has several; choose a cluster with --context";
            return Err(Error::Usage(why.into()));
        }
        (PlanFormat::Text, Some(strategy)) => screen.result(&render::rollout::strategy(&strategy)),
        (PlanFormat::Json, Some(strategy)) => screen.result(&json::line("strategy", &strategy)),
        (PlanFormat::Mermaid | PlanFormat::Dot, _) | (_, None) => {}
    }
    for plan in plans {
        show(plan, input, format, screen);
    }
    Ok(Exit::Done)
}

/// Returns the plans of the input, and the stages of its fleet if they are known.
async fn plans(
    input: &Input,
    check_schemas: bool,
    is_json: bool,
    screen: &Screen,
) -> Result<(Vec<Plan>, Option<v1::Strategy>), Error> {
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
    let plans = Deployment { source, fleet, request }.plan_without_clusters(&planner, is_json, screen).await?;
    Ok((plans, strategy))
}

fn show(Plan { header, mut steps, .. }: Plan, input: &Input, format: PlanFormat, screen: &Screen) {
    match format {
        PlanFormat::Text => {
            if input.contexts.is_empty() && input.fleet.is_none() {
                replace_placeholder(&mut steps);
            }
            screen.result(&render::plan(&header, &steps));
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
