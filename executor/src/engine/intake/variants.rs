//! Checks what a plan says of clusters that differ: the variants of its steps, and the versions in
//! its header.

use std::collections::{HashMap, HashSet};

use switchyard_proto::{MAX_APP_VERSION, v1};

use super::{Error, bounds, invalid, named};
use crate::plan::{ClusterIx, Clusters, DeployedVersion, Step, Variants, Work};

/// The further variants of the step that has arrived last.
#[derive(Default)]
pub(super) struct Further {
    works: Vec<Work>,
    /// The clusters of all its variants so far. Empty if that step has no variants.
    clusters: HashSet<ClusterIx>,
}

impl Further {
    /// Begins the variants of a step with its first.
    pub(super) fn after(first: &Work) -> Self {
        Self { works: Vec::new(), clusters: first.clusters().iter().copied().collect() }
    }

    /// Reports whether a message is a further variant of `last`.
    pub(super) fn continues(&self, last: Option<&Step>, message: &v1::PlanStep) -> bool {
        !self.clusters.is_empty()
            && message.variant.is_some()
            && last.is_some_and(|last| last.id == message.id)
    }

    pub(super) fn add(&mut self, step: &Step, work: Work, field: &str) -> Result<(), Error> {
        let is_alike = match (step.first(), &work) {
            (Work::Direct(_), Work::Direct(_)) | (Work::Hook(_), Work::Hook(_)) => true,
            (Work::Adapter(first), Work::Adapter(other)) => {
                (first.address, first.protocol) == (other.address, other.protocol)
            }
            _ => false,
        };
        if !is_alike {
            return invalid(
                format!("{field}.route"),
                "all variants of a step must be direct, or hooks, or of one adapter",
            );
        }
        if !work.clusters().iter().all(|&at| self.clusters.insert(at)) {
            return invalid(
                format!("{field}.route"),
                "two variants of the step name the same cluster",
            );
        }
        self.works.push(work);
        Ok(())
    }

    pub(super) fn last(&self) -> Option<&Work> {
        self.works.last()
    }

    /// Gives the variants to their step, once no more can come.
    pub(super) fn finish(self, step: Option<&mut Step>) {
        if let Some(step) = step
            && !self.works.is_empty()
        {
            let mut works = std::mem::take(&mut step.variants).into_works();
            works.extend(self.works);
            step.variants = Variants::new(works);
        }
    }
}

/// Returns the version of each cluster. `positions` are those of the header's clusters.
pub(super) fn versions(
    header: &v1::PlanHeader,
    positions: &HashMap<String, ClusterIx>,
) -> Result<Clusters<DeployedVersion>, Error> {
    let version = |design: Option<&v1::DesignRef>, app_version: &str| DeployedVersion {
        of_design: design.map(|design| design.version.clone()).unwrap_or_default(),
        of_application: app_version.to_owned(),
    };
    let common = version(
        header.design.as_ref(),
        header.options.as_ref().map_or("", |options| &options.app_version),
    );
    let mut versions: Clusters<_> = vec![common; header.clusters.len()].into();
    if !header.versions.is_empty() && !header.clusters_differ {
        return invalid("header.versions", "needs `clusters_differ`");
    }
    let id = |design: &Option<v1::DesignRef>| {
        design.as_ref().map(|design| design.id.clone()).unwrap_or_default()
    };
    let mut seen = HashSet::new();
    for (ix, v1::ClusterVersion { clusters, design, app_version }) in
        header.versions.iter().enumerate()
    {
        let field = format!("header.versions[{ix}]");
        bounds::check_design(design.as_ref(), &field)?;
        if app_version.len() > MAX_APP_VERSION {
            return invalid(
                format!("{field}.app_version"),
                format!("must have at most {MAX_APP_VERSION} bytes"),
            );
        }
        if id(design) != id(&header.design) {
            return invalid(format!("{field}.design.id"), "must be the id in `header.design`");
        }
        for at in named(positions, clusters, &field)? {
            if !seen.insert(at) {
                return invalid(
                    format!("{field}.clusters"),
                    "names a cluster that has a version already",
                );
            }
            versions[at] = version(design.as_ref(), app_version);
        }
    }
    Ok(versions)
}

#[cfg(test)]
mod tests {
    use switchyard_proto::{merge::clusters_of, v1::plan_step::Route};

    use super::*;
    use crate::engine::intake::{
        Accepted,
        tests::{assert_invalid, intake, plan_with, step},
    };

    fn variant(cluster: &str, depends_on: &[&str]) -> v1::PlanStep {
        let mut variant =
            v1::PlanStep { variant: Some(v1::StepVariant::default()), ..step("b", depends_on) };
        *clusters_of(&mut variant).unwrap() = vec![cluster.into()];
        variant
    }

    /// Takes a plan with the step `a`, and these messages of one more step.
    fn taken(
        variants: Vec<v1::PlanStep>,
        change: impl FnOnce(&mut v1::PlanHeader),
    ) -> Result<Accepted, Error> {
        let parts = plan_with([vec![step("a", &[])], variants].concat(), |header| {
            header.clusters = vec!["east".into(), "west".into()];
            header.step_count = 2;
            header.clusters_differ = true;
            change(header);
        });
        let mut intake = intake();
        parts.into_iter().find_map(|part| intake.take(Some(part)).transpose()).unwrap()
    }

    #[test]
    fn variants_are_one_step_on_all_of_their_clusters() {
        let plan = taken(vec![variant("west", &["a"]), variant("east", &[])], |_| ()).unwrap().plan;

        let step = plan.steps.last().unwrap();
        assert_eq!((plan.steps.len(), step.clusters()), (2, &[ClusterIx(0), ClusterIx(1)][..]));
        assert_eq!([0, 1].map(|at| step.variant_on(ClusterIx(at))), [Some(1), Some(0)]);
    }

    #[test]
    fn variants_that_contradict_each_other_are_refused() {
        let after_east = |other| taken(vec![variant("east", &[]), other], |_| ());
        let adapter = v1::AdapterRoute {
            host: "mesh".into(),
            port: 1,
            clusters: vec!["west".into()],
            declaration: "{}".into(),
            ..Default::default()
        };
        assert_invalid(after_east(variant("east", &[])), "steps[1].route");
        assert_invalid(
            after_east(v1::PlanStep {
                route: Some(Route::Adapter(adapter)),
                ..variant("west", &[])
            }),
            "steps[1].route",
        );
        assert_invalid(after_east(variant("west", &["a"])), "steps[1]");
        assert_invalid(after_east(v1::PlanStep { variant: None, ..variant("west", &[]) }), "step");
        assert_invalid(
            taken(vec![variant("east", &[])], |header| header.clusters_differ = false),
            "steps[1].variant",
        );
        let with_chart = v1::PlanStep { chart: Some(v1::Chart::default()), ..variant("west", &[]) };
        let refused = taken(vec![variant("east", &[]), with_chart], |header| {
            header.include_dependencies = true
        });
        assert_invalid(refused, "steps[1].chart");
    }

    #[test]
    fn each_cluster_has_one_version_of_the_same_design() {
        let of_west = || v1::ClusterVersion {
            clusters: vec!["west".into()],
            design: None,
            app_version: "2".into(),
        };
        let with = |versions| taken(vec![step("b", &[])], |header| header.versions = versions);
        let plan = with(vec![of_west()]).unwrap().plan;
        assert_eq!(
            plan.versions.iter().map(|version| &version.of_application).collect::<Vec<_>>(),
            ["", "2"]
        );
        assert_invalid(with(vec![of_west(), of_west()]), "header.versions[1].clusters");
        let design = Some(v1::DesignRef { id: "other".into(), ..Default::default() });
        assert_invalid(
            with(vec![v1::ClusterVersion { design, ..of_west() }]),
            "header.versions[0].design.id",
        );
    }
}
