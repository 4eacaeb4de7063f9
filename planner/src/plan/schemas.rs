//! Reports where the objects of a design do not match their schemas.

use std::collections::HashSet;

use switchyard_service::removed_apis;

use super::{
    WarningCode, Warnings,
    draft::Draft,
    findings::{Rules, Severity},
};
use crate::{
    budget::{Budget, Spent},
    design::Component,
    document::{At, Text, form},
    manifest::schema::{Place, SchemaFinding, Schemas},
    problem::{ProblemCode, Problems},
    route::Route,
};

/// Checks the objects that the executor applies itself. Components of adapters are not checked,
/// because only the adapter knows what it makes of them.
pub(super) fn check(
    drafts: &[Draft<'_, '_>],
    text: Option<Text<'_>>,
    rules: Rules<'_>,
    problems: &mut Problems,
    warnings: &mut Warnings,
    budget: &Budget,
) -> Result<(), Spent> {
    let mut schemas = Schemas::default();
    for Draft { component, .. } in drafts {
        if (&*component.api_version, &*component.kind)
            == ("apiextensions.k8s.io/v1", "CustomResourceDefinition")
        {
            schemas.add(&component.configuration);
        }
    }

    // Fields that other checks have reported are skipped, because those checks have better advice.
    let of_problems = problems.kept().iter().filter_map(|problem| {
        Some((problem.component.as_ref()?.id.clone(), problem.field.clone()))
    });
    let reported: HashSet<_> = of_problems.collect();

    let has_schema =
        |draft: &&Draft<'_, '_>| draft.route == Route::Direct && !draft.component.kind.is_empty();
    for draft in drafts.iter().filter(has_schema) {
        let component = &draft.component;
        budget.check()?;
        for SchemaFinding { code, place, message } in
            schemas.check(&component.configuration, &component.api_version, &component.kind)
        {
            let severity = severity(draft, &place);
            let id = component.id.to_string();
            let locate = |location| (component.path(location), component.at(location));
            let (field, at) = match place {
                Place::ApiVersion => locate(component.api_version.location),
                Place::Kind => locate(component.kind.location),
                Place::Field(path, at) => (component.path_in_configuration(&path), at),
            };
            let field = String::from(field);
            let at = component.at_value(at);
            if reported.contains(&(id, field.clone())) {
                continue;
            }

            let at = match text {
                Some(text) if code == ProblemCode::UnknownKey => start_of_key(text, &field, at),
                _ => at,
            };
            let finding = component.problem_at(code, field, at, message);
            rules.report(severity, finding, problems, warnings);
        }
    }

    Ok(())
}

fn severity(draft: &Draft<'_, '_>, place: &Place) -> Severity {
    let Component { api_version, kind, .. } = &draft.component;
    let is_unserved = matches!(place, Place::ApiVersion | Place::Kind);
    if is_unserved && removed_apis::is_in_a_supported_release(api_version, kind) {
        Severity::Doubt
    } else if is_unserved || draft.is_hook() {
        // A chart may choose another version when it sees a cluster, and the executor leaves the
        // unknown fields out of its hooks.
        Severity::MistakeUnlessRendered
    } else {
        Severity::Rejected(WarningCode::ValueSuspicious)
    }
}

/// Returns the position of the last key of `field`, whose value is at `value`.
fn start_of_key(text: Text<'_>, field: &str, value: At) -> At {
    let key = field.rsplit('.').next().unwrap_or(field);
    let before = text.as_str().get(..value.offset()).unwrap_or_default();
    At::new(value.offset() - form::distance_of_key(before, key))
}
