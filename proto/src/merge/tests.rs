use std::collections::{BTreeMap, BTreeSet};

use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

fn header(cluster: &str) -> PlanHeader {
    PlanHeader {
        operation: v1::Operation::Deploy.into(),
        clusters: vec![cluster.into()],
        ..Default::default()
    }
}

fn step(cluster: &str, id: &str, manifest: &str) -> PlanStep {
    let route = v1::DirectRoute { clusters: vec![cluster.into()], manifest: manifest.into() };
    PlanStep { id: id.into(), route: Some(Route::Direct(route)), ..Default::default() }
}

fn merged(
    plans: Vec<(PlanHeader, Vec<PlanStep>)>,
) -> Result<(PlanHeader, Vec<PlanStep>), Conflict> {
    let mut merge =
        Merge::new(plans.iter().flat_map(|(header, _)| header.clusters.clone()).collect());
    for (header, steps) in plans {
        merge.add(header, steps)?;
    }
    merge.finish()
}

fn route(step: &PlanStep) -> &v1::DirectRoute {
    let Some(Route::Direct(route)) = &step.route else { panic!("{step:?}") };
    route
}

/// Draws the steps of a cluster: each with its number, its content, and the steps before it that it
/// depends on and runs after.
fn drawn() -> impl Strategy<Value = Vec<(u8, u8, u8, u8)>> {
    let step = (0..6_u8, 0..2_u8, prop_oneof![3 => Just(0), 1 => any::<u8>()], any::<u8>());
    prop::collection::vec(step, 1..7)
}

fn plan_of(cluster: &str, drawn: &[(u8, u8, u8, u8)]) -> Vec<PlanStep> {
    let mut steps = Vec::<PlanStep>::new();
    for &(number, content, declared, inferred) in drawn {
        let id = format!("s{number}");
        if steps.iter().all(|known| known.id != id) {
            let chosen =
                |bits: u8| steps.iter().zip(0..).filter(move |(_, bit)| bits >> bit & 1 == 1);
            let ids = |bits| chosen(bits).map(|(step, _)| step.id.clone()).collect();
            let own = step(cluster, &id, &content.to_string());
            steps.push(PlanStep {
                depends_on: ids(declared),
                runs_after: ids(inferred & !declared),
                ..own
            });
        }
    }
    steps
}

/// Reports whether edges lead from one step back to another.
fn leads(edges: &BTreeSet<(&String, &String)>, from: &String, to: &String) -> bool {
    let mut reached = BTreeSet::from([from]);
    for _ in 0..edges.len() {
        let next: Vec<_> =
            edges.iter().filter(|edge| reached.contains(edge.0)).map(|edge| edge.1).collect();
        reached.extend(next);
    }
    reached.contains(to)
}

proptest! {
    #![
        proptest_config(
            ProptestConfig {
                cases: 2_000,
                rng_seed: RngSeed::Fixed(1),
                failure_persistence: None,
                ..ProptestConfig::default()
            }
        )
    ]

    #[test]
    fn each_cluster_keeps_its_steps_and_only_an_inferred_edge_on_a_cycle_is_lost(
        drawn in prop::collection::vec(drawn(), 1..4)
    ) {
        let names: Vec<_> = (0..drawn.len()).map(|number| format!("c{number}")).collect();
        let plans: Vec<_> = names
            .iter()
            .zip(&drawn)
            .map(|(name, drawn)| (header(name), plan_of(name, drawn)))
            .collect();
        let given = || plans.iter().flat_map(|(_, steps)| steps);
        let declared: BTreeSet<_> =
            given().flat_map(|step| step.depends_on.iter().map(|id| (&step.id, id))).collect();
        let inferred: BTreeSet<_> =
            given().flat_map(|step| step.runs_after.iter().map(|id| (&step.id, id))).collect();
        let has_cycle = declared.iter().any(|(later, earlier)| leads(&declared, earlier, later));

        let (header, steps) = match merged(plans.clone()) {
            Ok(plan) => plan,
            Err(conflict) => {
                prop_assert!(has_cycle && matches!(conflict, Conflict::Cycle(_)), "{conflict}");
                return Ok(());
            }
        };

        prop_assert!(!has_cycle);
        let mut firsts = BTreeMap::<&String, &PlanStep>::new();
        for (position, step) in steps.iter().enumerate() {
            prop_assert!(
                step.depends_on
                    .iter()
                    .chain(&step.runs_after)
                    .all(|id| firsts[id].wave < step.wave)
            );
            let first = *firsts.entry(&step.id).or_insert(step);
            prop_assert!(first == step || steps[position - 1].id == step.id);
        }
        prop_assert_eq!(header.step_count as usize, firsts.len());
        for (later, earlier) in &declared {
            prop_assert!(firsts[later].depends_on.contains(earlier));
        }
        let all = &declared | &inferred;
        let lost = inferred
            .difference(&declared)
            .filter(|(later, earlier)| !firsts[later].runs_after.contains(earlier));
        let lost: Vec<_> = lost.collect();
        prop_assert!(lost.iter().all(|(later, earlier)| leads(&all, earlier, later)));
        prop_assert_eq!(header.warnings.len(), lost.len());

        let content = |step: &PlanStep, depends_on: &[String]| {
            (
                step.id.clone(),
                route(step).manifest.clone(),
                BTreeSet::from_iter(depends_on.to_vec()),
            )
        };
        let of_merged = |step: &PlanStep| {
            content(step, step.variant.as_ref().map_or(&step.depends_on, |own| &own.depends_on))
        };
        let mut designs = BTreeSet::new();
        for (name, (_, own)) in names.iter().zip(&plans) {
            let wanted: BTreeSet<_> =
                own.iter().map(|step| content(step, &step.depends_on)).collect();
            let found: Vec<_> = steps
                .iter()
                .filter(|step| route(step).clusters.contains(name))
                .map(of_merged)
                .collect();
            prop_assert_eq!(found.len(), wanted.len());
            prop_assert_eq!(&BTreeSet::from_iter(found), &wanted);
            designs.insert(wanted);
        }
        prop_assert_eq!(header.clusters_differ, designs.len() > 1);
        prop_assert_eq!(steps.len(), designs.iter().flatten().collect::<BTreeSet<_>>().len());
    }
}

#[test]
fn hooks_of_one_cluster_make_no_variants_of_the_objects_after_them() {
    let web = |cluster| step(cluster, "web", "same");
    let after_hook = PlanStep { depends_on: vec!["pre-install:job".into()], ..web("east") };
    let east = vec![step("east", "pre-install:job", "job"), after_hook];

    let (_, steps) =
        merged(vec![(header("east"), east), (header("west"), vec![web("west")])]).unwrap();

    assert_eq!(steps.iter().map(|step| route(step).clusters.len()).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(steps[1].depends_on, ["pre-install:job"]);
}

#[test]
fn versions_are_named_by_cluster_and_warnings_once() {
    let plan = |cluster: &str, version: &str| {
        let options = Some(v1::RunOptions { app_version: version.into(), ..Default::default() });
        let warnings = vec![v1::Warning {
            message: "same".into(),
            file: cluster.into(),
            ..Default::default()
        }];
        (PlanHeader { options, warnings, ..header(cluster) }, vec![step(cluster, "a", "same")])
    };

    let (equal, _) = merged(vec![plan("a", "1"), plan("b", "1")]).unwrap();
    let (mixed, _) = merged(vec![plan("a", "1"), plan("b", "2"), plan("c", "1")]).unwrap();

    assert_eq!((equal.clusters_differ, equal.versions.len(), equal.warnings.len()), (false, 0, 1));
    let versions: Vec<_> =
        mixed.versions.iter().map(|each| (each.clusters.join(","), &*each.app_version)).collect();
    assert_eq!(versions, [("a,c".into(), "1"), ("b".into(), "2")]);
    assert!(mixed.clusters_differ && mixed.options.unwrap().app_version.is_empty());
}

#[test]
fn what_a_run_has_only_once_must_be_equal() {
    let east = || (header("east"), vec![step("east", "a", "same")]);
    let refusal =
        |header, step| merged(vec![east(), (header, vec![step])]).unwrap_err().to_string();
    let west = || step("west", "a", "same");
    let design = Some(v1::DesignRef { id: "other".into(), ..Default::default() });
    let options = Some(v1::RunOptions { default_namespace: "other".into(), ..Default::default() });
    let adapter =
        Route::Adapter(v1::AdapterRoute { clusters: vec!["west".into()], ..Default::default() });
    for (text, what) in [
        (refusal(PlanHeader { design, ..header("west") }, west()), "the id of the design"),
        (refusal(PlanHeader { options, ..header("west") }, west()), "the default namespace"),
        (
            refusal(header("west"), PlanStep { route: Some(adapter), ..west() }),
            "the adapter or the chart of component a",
        ),
    ] {
        assert!(
            text.starts_with(&format!("{what} differs between clusters east and west;")),
            "{text}"
        );
    }
}
