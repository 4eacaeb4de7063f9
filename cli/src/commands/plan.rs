//! `validate` and `plan`, which contact no cluster.

use std::{collections::HashSet, path::Path};

use switchyard_proto::{
    hooks,
    v1::{self, PlanRequest},
};

use crate::{
    args::{Input, Offline, Output, PlanFormat, connect},
    client::{connect::Executor, plan::Plan},
    deployment::{Deployment, PLACEHOLDER, given, patches},
    error::{Error, Exit, Result},
    input::{
        deployment_source::DeploymentSource,
        fleet::Fleet,
        sops::{Sops, WithoutKey},
    },
    output::{Screen, json, picture, text},
    view::rollout::in_no_stage,
};

/// What a plan without clusters is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PlanPurpose {
    Validate,
    Plan,
    Render,
}

impl PlanPurpose {
    pub(super) fn without_key(self) -> WithoutKey {
        match self {
            Self::Validate | Self::Plan => WithoutKey::UsePlaceholders,
            Self::Render => WithoutKey::Fail,
        }
    }
}

pub(super) async fn validate(
    input: &Input,
    offline: &Offline,
    output: Output,
    screen: &Screen,
) -> Result<Exit> {
    let (plan, strategy) =
        planned(input, offline, PlanPurpose::Validate, output.is_json(), screen).await?;
    if let Some(strategy) = strategy {
        check_stages(&strategy, &plan, screen)?;
    }
    if output.is_json() {
        screen.result(&json::line("header", &plan.header));
    } else if input.fleet.is_some() {
        screen.result(&text::valid_on_clusters(&plan.header, &plan.steps));
    } else {
        screen.result(&text::valid(&plan.header, &plan.steps));
    }
    Ok(Exit::Done)
}

/// Fails if a rollout would be refused for lack of a test hook, and warns of clusters that would
/// get nothing.
pub(super) fn check_stages(strategy: &v1::Strategy, plan: &Plan, screen: &Screen) -> Result<()> {
    if !strategy.without_stage.is_empty() {
        screen.warn(&in_no_stage(&strategy.without_stage, 0));
    }
    let is_test = |step: &&v1::PlanStep| {
        step.hook_events.iter().any(|event| event == hooks::Event::Test.name())
    };
    let mut tested = HashSet::new();
    for step in plan.steps.iter().filter(is_test) {
        if let Some(v1::plan_step::Route::Direct(route)) = &step.route {
            tested.extend(&route.clusters);
        }
    }
    for stage in strategy.stages.iter().filter(|stage| stage.run_tests) {
        if let Some(cluster) = stage.clusters.iter().find(|cluster| !tested.contains(cluster)) {
            return Err(Error::Usage(format!(
                "stage {} has `runTests`, but no test hook would run on cluster {cluster}; add a \
                 hook with `helm.sh/hook: test`, or remove `runTests`",
                stage.name
            )));
        }
    }
    Ok(())
}

pub(super) async fn plan(
    input: &Input,
    offline: &Offline,
    format: PlanFormat,
    screen: &Screen,
) -> Result<Exit> {
    let (plan, strategy) =
        planned(input, offline, PlanPurpose::Plan, format == PlanFormat::Json, screen).await?;
    if let Some(strategy) = strategy {
        show_stages(strategy, format, screen);
    }
    show(plan, input, format, screen);
    Ok(Exit::Done)
}

pub(super) fn show_stages(mut strategy: v1::Strategy, format: PlanFormat, screen: &Screen) {
    // `atOnce` and `maxFailures` depend on the number of clusters, and it is not known how many a
    // pattern matches.
    let mut has_patterns = false;
    for stage in strategy
        .stages
        .iter_mut()
        .filter(|stage| stage.clusters.iter().any(|name| name.contains('*')))
    {
        has_patterns = true;
        stage.at_once = 0;
        stage.max_failures = 0;
    }
    let advice = "name the clusters with --context";
    match format {
        PlanFormat::Text => {
            screen.result(&text::rollout::strategy(&strategy));
            if has_patterns {
                screen.say(&format!(
                    "for a stage with a pattern, `atOnce` and `maxFailures` are not shown; \
                     {advice}"
                ));
            }
        }
        // A program could pass such stages on, and would roll out without those limits.
        PlanFormat::Json if has_patterns => {
            screen.say(&format!("the stages are left out, since one has a pattern; {advice}"))
        }
        PlanFormat::Json => screen.result(&json::line("strategy", &strategy)),
        PlanFormat::Mermaid | PlanFormat::Dot => {}
    }
}

/// Returns the plan of the input, and the stages of its fleet.
pub(super) async fn planned(
    input: &Input,
    offline: &Offline,
    purpose: PlanPurpose,
    is_json: bool,
    screen: &Screen,
) -> Result<(Plan, Option<v1::Strategy>)> {
    let kubeconfig = offline.kubeconfig.as_deref();
    let mut sops = Sops::new(purpose.without_key(), screen);
    let source = match given::chart(input, &mut sops).await? {
        Some(chart) => DeploymentSource::Chart(chart),
        None if offline.describes_cluster() => {
            return Err(Error::Usage("--kube-version and --api-versions need --chart".into()));
        }
        None => given::files(input, &mut sops).await?,
    };
    let planner = connect::planner(input).await?;
    let fleet = given::fleet(input).await?;
    let clusters = match &fleet {
        _ if !input.contexts.is_empty() => input.contexts.clone(),
        Some(fleet) => fleet.names(),
        None => vec![PLACEHOLDER.into()],
    };
    let strategy = fleet.as_ref().and_then(|fleet| fleet.strategy(&clusters));
    let namespace = match &input.namespace {
        Some(namespace) => namespace.clone(),
        // The target of a patch may name the namespace that `deploy` takes from the context.
        None if fleet.is_some() || !input.patches.is_empty() || purpose == PlanPurpose::Render => {
            namespace_of_context(input, fleet.as_ref(), kubeconfig).await.unwrap_or_default()
        }
        None => String::new(),
    };
    let check_schemas = purpose == PlanPurpose::Validate;
    let mut request = PlanRequest { check_schemas, ..input.request(clusters, namespace) };
    patches::add(&mut request, input, &mut sops).await?;
    let plan = Deployment { source, fleet, request, sops }
        .plan_without_clusters(&planner, offline, is_json, screen)
        .await?;
    Ok((plan, strategy))
}

/// Returns the default namespace of a deployment; `None` if the kubeconfig does not tell. No
/// cluster is contacted.
async fn namespace_of_context(
    input: &Input,
    fleet: Option<&Fleet>,
    kubeconfig: Option<&Path>,
) -> Option<String> {
    let executor = Executor::connecting(kubeconfig).await.ok()?;
    let contexts = match fleet {
        Some(fleet) if input.contexts.is_empty() => {
            given::contexts_of(fleet, &executor).await.ok()?
        }
        _ => input.contexts.clone(),
    };
    executor.destination(&contexts, None).ok().map(|(_, namespace)| namespace)
}

fn show(
    Plan { header, mut steps, variants, .. }: Plan,
    input: &Input,
    format: PlanFormat,
    screen: &Screen,
) {
    match format {
        PlanFormat::Text => {
            if input.contexts.is_empty() && input.fleet.is_none() {
                replace_placeholder(&mut steps);
            }
            screen.result(&text::plan_with_variants(&header, &steps, &variants));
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
