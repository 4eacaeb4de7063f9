//! A component that fails on purpose, and the check of what it causes.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use k8s_openapi::api::{
    admissionregistration::v1::{ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding},
    core::v1::ConfigMap,
};
use kube::{Api, Client, api::PostParams};
use serde_json::{Value, json};
use switchyard_proto::v1::{self, Outcome as Ending, Verdict, plan_step::Route};

use super::{
    design::Component,
    run::verdict_word,
    screen::{Paint, Screen},
    wait::wait,
    world::World,
};
use switchyard_tests::client::{Outcome, PlanParts};

/// Name of another object that the policy refuses, used to find out when the policy is in force.
const PROBE: &str = "switchyard-demo-probe";
/// Limit for the policy to come into force, which takes about a second.
const IN_FORCE: Duration = Duration::from_secs(120);

/// A component that will fail.
#[derive(Debug)]
pub(crate) struct Failing {
    name: String,
    how: How,
}

#[derive(Debug)]
enum How {
    /// A policy on the last cluster refuses the object. The design stays unchanged.
    Policy,
    /// The object gets an invalid label, because no policies are installed on the user's own
    /// clusters.
    Spoilt,
}

impl Failing {
    /// Makes the component fail in the next run, and prints how.
    pub(crate) async fn prepare(
        component: Component,
        world: &World,
        screen: &mut Screen,
    ) -> anyhow::Result<Self> {
        let name = component.display_name.clone();
        let how = match world.ground.last_cluster() {
            Some(cluster) => {
                let client = cluster.client().await?;
                let text = format!("installing a policy on {}", cluster.name());
                wait(screen, &text, refuse(client, &component)).await??;
                let text = format!(
                    "To show a failure, a policy on {} refuses {} {name}; the other clusters \
                     accept it.",
                    cluster.name(),
                    component.kind()
                );
                screen.line(format!("\n  {}", screen.paint(Paint::Wary, text)))?;
                How::Policy
            }
            None => {
                let text = format!("To show a failure, {name} gets an invalid label.");
                screen.line(format!("\n  {}", screen.paint(Paint::Wary, text)))?;
                How::Spoilt
            }
        };
        Ok(Self { name, how })
    }

    /// Puts the invalid label into the plan, unless a policy makes the component fail.
    pub(crate) fn spoil(&self, mut plan: PlanParts) -> anyhow::Result<PlanParts> {
        let Self { name, how: How::Spoilt } = self else { return Ok(plan) };
        let is_it = |step: &&mut v1::PlanStep| {
            step.component.as_ref().is_some_and(|component| component.name == *name)
        };
        let step = plan
            .steps
            .iter_mut()
            .find(is_it)
            .with_context(|| format!("the plan has no step for {name}"))?;
        let Some(Route::Direct(direct)) = &mut step.route else {
            bail!("{name} is not applied directly")
        };
        let mut manifest: Value = serde_json::from_str(&direct.manifest)?;
        manifest["metadata"]["labels"]["switchyard-demo"] = "no label may hold spaces".into();
        direct.manifest = manifest.to_string();
        Ok(plan.resealed())
    }
}

/// Installs a policy that refuses one component, and waits until it is in force.
async fn refuse(client: Client, component: &Component) -> anyhow::Result<()> {
    let kind = component.kind();
    let name = &component.display_name;
    let policy: ValidatingAdmissionPolicy = serde_json::from_value(json!({
        "metadata": { "name": "switchyard-demo" },
        "spec": {
            "failurePolicy": "Fail",
            "matchConstraints": { "resourceRules": [{
                "apiGroups": ["*"],
                "apiVersions": ["*"],
                "resources": ["*"],
                "operations": ["CREATE", "UPDATE"],
            }]},
            "validations": [{
                "expression": format!(
                    "object.metadata.name != '{PROBE}' && !(object.kind == '{kind}' && \
                     object.metadata.name == '{name}')"
                ),
                "message": format!("the demo wants {name} to fail here"),
            }],
        },
    }))?;
    let binding: ValidatingAdmissionPolicyBinding = serde_json::from_value(json!({
        "metadata": { "name": "switchyard-demo" },
        "spec": { "policyName": "switchyard-demo", "validationActions": ["Deny"] },
    }))?;
    let context = "failed to install the policy that makes a component fail";
    Api::all(client.clone()).create(&PostParams::default(), &policy).await.context(context)?;
    Api::all(client.clone()).create(&PostParams::default(), &binding).await.context(context)?;

    let mut probe = ConfigMap::default();
    probe.metadata.name = Some(PROBE.to_owned());
    let maps: Api<ConfigMap> = Api::default_namespaced(client);
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    let deadline = Instant::now() + IN_FORCE;
    while maps.create(&dry_run, &probe).await.is_ok() {
        if Instant::now() >= deadline {
            bail!("the policy that makes {name} fail was not in force after {IN_FORCE:?}");
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Checks whether the run ended as expected. Returns a sentence for the user in both cases.
pub(crate) fn check(
    plan: &PlanParts,
    outcome: &Outcome,
    failing: Option<&Failing>,
) -> Result<String, String> {
    let expected = match failing {
        Some(_) => Verdict::Partial,
        None => Verdict::Succeeded,
    };
    if outcome.verdict() != expected {
        let expected = verdict_word(expected);
        let actual = verdict_word(outcome.verdict());
        return Err(format!("unexpected verdict: {actual} instead of {expected}"));
    }
    let Some(Failing { name, .. }) = failing else {
        return Ok("as expected, every component is on every cluster".to_owned());
    };
    let ending =
        |name: &str| outcome.result(name).map_or(Ending::Unspecified, |result| result.outcome());
    if ending(name) != Ending::Failed {
        return Err(format!("{name} should have failed"));
    }
    if let Some(other) =
        dependents(plan, name).into_iter().find(|dependent| ending(dependent) != Ending::Withheld)
    {
        return Err(format!("{other} depends on {name} and should have been withheld"));
    }
    let ended = |how: Ending| {
        let names: Vec<&str> = plan
            .names()
            .into_iter()
            .filter(|&other| other != name && ending(other) == how)
            .collect();
        names.join(", ")
    };
    let with_it = match ended(Ending::Failed).as_str() {
        "" => String::new(),
        // Undeclared dependents, such as objects in a namespace that failed.
        others => format!(", and so did {others}, which needed it"),
    };
    let withheld = match ended(Ending::Withheld).as_str() {
        "" => "nothing was withheld, because no component declares a dependency on it".to_owned(),
        names => format!("{names} withheld on every cluster"),
    };
    Ok(format!("as expected, {name} failed{with_it}; {withheld}; the rest is on every cluster"))
}

/// Returns the names of the components that depend on one, directly or not.
fn dependents<'a>(plan: &'a PlanParts, name: &str) -> BTreeSet<&'a str> {
    let mut ids: BTreeSet<&str> =
        plan.step(name).map(|step| step.id.as_str()).into_iter().collect();
    let mut names = BTreeSet::new();
    // Dependencies come first in a plan, so one pass is enough.
    for step in &plan.steps {
        if step.depends_on.iter().any(|id| ids.contains(id.as_str())) {
            ids.insert(&step.id);
            names.extend(plan.name(&step.id));
        }
    }
    names
}
