//! Shows the problems and warnings of the planner, with the lines of the files that they are about.

use switchyard_proto::v1::{self, PlanRequest};

use crate::{
    args,
    client::{
        messages::with_flags,
        plan::{Plan, Refusal},
    },
    error::{Error, Result},
    output::{
        Screen,
        problems::{masked, originals, show_problems},
        text::{self, Excerpts},
    },
    view::names,
};

/// Shows what the planner has found in a request, and returns the plan if there is one.
pub(super) fn show_findings(
    planned: Result<Plan, Refusal>,
    request: &PlanRequest,
    is_json: bool,
    screen: &Screen,
) -> Result<Plan> {
    let has_findings = !matches!(&planned, Ok(plan) if plan.header.warnings.is_empty());
    let files = &if has_findings { files_of(request, screen) } else { Vec::new() };
    let plan = match planned {
        Ok(plan) => plan,
        Err(Refusal::Status(status)) => return Err(Error::Refused(status)),
        Err(Refusal::Problems(problems)) => {
            return Err(show_problems(&problems, files, is_json, screen));
        }
    };

    let excerpts = Excerpts::of(files);
    for warning in &plan.header.warnings {
        let warning = &with_flags(warning.clone());
        let warning = v1::Warning {
            message: screen.masked(&warning.message),
            ..screen.source_map().original_warning(warning)
        };
        screen.note_once(text::warning(&warning, &excerpts));
    }

    let mut components = plan.steps.iter().filter_map(|step| step.component.as_ref());
    if request.registry == Some(args::all_direct())
        && components.any(|component| component.model != names::DIRECT)
    {
        screen.say(
            "without --registry, every model is applied directly, with no adapter and no chart",
        );
    }
    Ok(plan)
}

/// Returns the files whose lines may be shown.
fn files_of(request: &PlanRequest, screen: &Screen) -> Vec<v1::File> {
    let mut files = match request.design.as_ref().and_then(|design| design.source.as_ref()) {
        Some(v1::design::Source::Files(files)) => files.files.clone(),
        Some(v1::design::Source::FilesByCluster(files)) => {
            files.groups.iter().flat_map(|group| group.files.clone()).collect()
        }
        _ => Vec::new(),
    };
    if let Some(v1::fleet_input::Source::File(file)) =
        request.fleet.as_ref().and_then(|fleet| fleet.source.as_ref())
    {
        files.push(file.clone());
    }
    files.extend_from_slice(&request.patches);

    [masked(files, screen), originals(screen)].concat()
}
