//! What the plan of a run comes from, and all that depends on it before and after the run.

use switchyard_planner::{chart::refuse_masked_values, convert::narrow_design};
use switchyard_proto::v1::{
    FleetInput, Logs, Operation, Outcome, PlanHeader, PlanRequest, Problem, Prune, StoredPlan,
};
use switchyard_service::digest::Digest;

use super::{chart::Rendered, problems::show_findings, request::PlannerRequest};
use crate::{
    client::plan::{self, Plan, Refusal, search_of},
    error::{Error, Exit, Result},
    output::{Format, Screen},
    view::{names::target_name, run::Run},
};

pub(crate) enum Origin<'a> {
    Files(PlannerRequest<'a>),
    /// A request without files, to which every object of the deployment is a left-over.
    Name(PlannerRequest<'a>),
    Chart(PlannerRequest<'a>, Box<Rendered<'a>>),
    /// An earlier run or revisions, and the header of its plan.
    Stored(StoredPlan, PlanHeader),
}

impl Origin<'_> {
    /// Makes the run record the fields that it changes.
    pub(crate) fn record_diff(&mut self) {
        match self {
            Self::Files(request) | Self::Name(request) | Self::Chart(request, _) => {
                request.message.options.get_or_insert_default().report_diff = true;
            }
            Self::Stored(stored, _) => stored.report_diff = Some(true),
        }
    }

    pub(crate) fn set_logs(&mut self, logs: Logs) {
        match self {
            // The default needs no option, and so the plan keeps the id that it has in
            // `switchyard plan`.
            Self::Files(_) | Self::Name(_) | Self::Chart(..) if logs == Logs::AsAnnotated => {}
            Self::Files(request) | Self::Name(request) | Self::Chart(request, _) => {
                request.message.options.get_or_insert_default().set_logs(logs);
            }
            Self::Stored(stored, _) => stored.set_logs(logs),
        }
    }

    pub(crate) fn set_fleet(&mut self, fleet: Option<FleetInput>) {
        if let Self::Files(request) | Self::Name(request) | Self::Chart(request, _) = self {
            request.message.fleet = fleet;
        }
    }

    /// Returns the problems that the planner finds, without showing them. With `clusters`, it looks
    /// only at those.
    pub(crate) async fn problems(&self, clusters: Option<Vec<String>>) -> Vec<Problem> {
        let (Self::Files(request) | Self::Name(request) | Self::Chart(request, _)) = self else {
            return Vec::new();
        };
        let mut message = request.message.clone();
        if let Some(mut clusters) = clusters {
            clusters.retain(|cluster| message.clusters.contains(cluster));
            narrow_design(message.design.get_or_insert_default(), &clusters);
            message.clusters = clusters;
        }

        match plan::plan(request.planner, message).await {
            Err(Refusal::Problems(problems)) => problems,
            Ok(_) | Err(Refusal::Status(_)) => Vec::new(),
        }
    }

    /// Returns a request without objects, to which all that the deployment has is a left-over.
    pub(crate) fn request_for_a_search(&self) -> Option<PlanRequest> {
        let (Self::Files(request) | Self::Name(request) | Self::Chart(request, _)) = self else {
            return None;
        };
        Some(search_of(&request.message))
    }

    /// Makes the run only report its left-overs. Reports whether it would have deleted them.
    pub(crate) fn withhold_prune(&mut self) -> bool {
        let (Self::Files(request) | Self::Chart(request, _)) = self else { return false };
        let options = request.message.options.get_or_insert_default();
        let prunes = options.prune() == Prune::Delete;
        if prunes {
            plan::only_report_left_overs(options);
        }
        prunes
    }

    /// Returns the first plan, and shows what the planner has found.
    pub(crate) async fn plan(
        &mut self,
        dry_run: bool,
        is_json: bool,
        screen: &Screen,
    ) -> Result<Plan> {
        match self {
            Self::Files(request) | Self::Name(request) | Self::Chart(request, _) => {
                request.message.dry_run = dry_run;
                let planned = plan::plan(request.planner, request.message.clone()).await;
                let plan = show_findings(planned, &request.message, is_json, screen)?;
                if let Some(setting) = request.namespace_setting {
                    check_namespace(&plan, setting, plan::default_namespace(&request.message))?;
                }

                if plan.header.operation() == Operation::Deploy && !plan.allows_mask {
                    for chart in request.sources.iter().filter_map(|source| source.chart.as_ref()) {
                        refuse_masked_values(&chart.values).map_err(Error::usage)?;
                    }
                }
                Ok(Plan { sources: request.sources.clone(), ..plan })
            }
            Self::Stored(stored, header) => {
                Ok(Plan::stored(StoredPlan { dry_run, ..stored.clone() }, header.clone()))
            }
        }
    }

    /// Returns the plan for the run that follows a preview, whose findings have been shown.
    pub(crate) async fn plan_again(&mut self) -> Result<Plan> {
        match self {
            Self::Files(request) | Self::Name(request) | Self::Chart(request, _) => {
                let message =
                    PlanRequest { dry_run: false, ..std::mem::take(&mut request.message) };
                let plan = plan::plan(request.planner, message).await?;
                Ok(Plan { sources: request.sources.clone(), ..plan })
            }
            Self::Stored(stored, header) => Ok(Plan::stored(stored.clone(), header.clone())),
        }
    }

    /// Returns the digest of a chart with its values. Returns `None` for other sources, and if the
    /// digest cannot be computed.
    pub(crate) async fn digest_of_chart(&self) -> Option<Digest> {
        let Self::Chart(_, rendered) = self else { return None };
        rendered.chart.helm().digest().await
    }

    /// Reports whether a release of Helm is taken over, which needs an approval even if no object
    /// changes.
    pub(crate) fn takes_over(&self) -> bool {
        matches!(self, Self::Chart(_, rendered) if rendered.takes_over())
    }

    /// Does what has to come before the run.
    pub(crate) fn before_run(&self) -> Result<()> {
        if let Self::Chart(_, rendered) = self { rendered.before() } else { Ok(()) }
    }

    /// Returns the exit code of a dry run.
    pub(crate) fn after_dry_run(&self, run: &Run<'_>, screen: &Screen) -> Exit {
        if let Some(why) = run.needs_approval_to_adopt() {
            screen.say(&why);
            return run.exit(false).max(Exit::Failed);
        }
        match (self, run.exit(false)) {
            (Self::Name(_), Exit::Done) => note_if_absent(run, screen),
            (_, exit) => exit,
        }
    }

    /// Does what comes after the run, and returns the exit code. `exit` is the one that the events
    /// of the run give.
    pub(crate) async fn after_run(
        &self,
        run: &Run<'_>,
        plan: &Plan,
        exit: Exit,
        format: Format,
        screen: &Screen,
    ) -> Exit {
        let header = &plan.header;
        match self {
            Self::Stored(..) => {
                note_left_overs(run, screen);
                exit
            }
            _ if exit != Exit::Done => exit,
            _ if header.operation() == Operation::Test => self.tested(run, header, screen),
            Self::Name(_) => note_if_absent(run, screen),
            Self::Chart(_, rendered) if header.operation() == Operation::Deploy => {
                rendered.after(run, plan, format).await
            }
            Self::Files(_) | Self::Chart(..) => exit,
        }
    }

    /// Fails a test run that has found no test. It would otherwise succeed even with a wrong name
    /// or namespace.
    fn tested(&self, run: &Run<'_>, header: &PlanHeader, screen: &Screen) -> Exit {
        let mut untested = header.clusters.clone();
        if matches!(self, Self::Name(_)) {
            untested.retain(|cluster| run.results().all(|result| target_name(result) != cluster));
        } else if run.results().next().is_some() {
            // Files may place their tests on only some of the clusters.
            untested.clear();
        }
        if untested.is_empty() {
            return Exit::Done;
        }

        let advice = "check the name and --namespace, or give the manifests with -f";
        screen.say(&format!("no test hook was found on {}; {advice}", untested.join(", ")));
        Exit::Failed
    }
}

/// Fails if there are namespaced objects and none is in the namespace that the user has named. They
/// would otherwise be deployed where the user does not expect them.
fn check_namespace(plan: &Plan, setting: &str, named: &str) -> Result<()> {
    let namespaces =
        plan.steps.iter().filter_map(|step| Some(step.object.as_ref()?.namespace.as_str()));
    let namespaces: Vec<_> = namespaces.filter(|namespace| !namespace.is_empty()).collect();
    match namespaces.first() {
        Some(other) if !namespaces.contains(&named) => Err(Error::Usage(format!(
            "{setting} is {named}, but the kustomization puts its objects into {other}; leave out \
             {setting}, or change `namespace` in the kustomization"
        ))),
        _ => Ok(()),
    }
}

/// Says that a rollback has not restored the earlier state in full.
fn note_left_overs(run: &Run<'_>, screen: &Screen) {
    let only_reported = run
        .left_overs
        .iter()
        .filter(|left| left.outcome() == Outcome::Unspecified && left.kept.is_none());
    match only_reported.count() {
        0 => {}
        1 => screen.say("1 object that other runs have added stays; --prune deletes it"),
        count => screen.note(&format!(
            "{count} objects that other runs have added stay; --prune deletes them"
        )),
    }
}

/// Tells the user if an undeploy without files has succeeded because there was nothing, which a
/// misspelled name causes too.
fn note_if_absent(run: &Run<'_>, screen: &Screen) -> Exit {
    if run.left_overs.is_empty() && run.results().next().is_none() {
        screen.say("nothing is deployed under this name; `switchyard list` shows what is");
    }
    Exit::Done
}
