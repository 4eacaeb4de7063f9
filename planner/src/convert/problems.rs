//! Converts problems of a design to the contract's types.

use switchyard_proto::v1::{self, Position, ProblemCode};

use crate::document::Place;
use crate::files::Origins;
use crate::plan::{BadAddress, Refusal};
use crate::problem::{Problem, Subject, quoted};
use crate::route::Unusable;

/// Returns the problems of a refusal in document order, then invalid addresses of registrants, and
/// last the number of problems that are not listed.
pub fn problems(refusal: Refusal) -> Box<dyn Iterator<Item = v1::Problem> + Send> {
    problems_in(refusal, Origins::default())
}

/// Does the same as [`problems`], and names the files.
pub(crate) fn problems_in(
    refusal: Refusal,
    origins: Origins,
) -> Box<dyn Iterator<Item = v1::Problem> + Send> {
    let (problems, left_out, addresses) = match refusal {
        Refusal::Design { problems, left_out, addresses } => (problems, left_out, addresses),
        Refusal::Addresses(addresses) => (Vec::new(), 0, addresses),
        Refusal::Spent(_) => (Vec::new(), 0, Vec::new()),
    };
    let more = (left_out > 0).then(|| v1::Problem {
        code: name(ProblemCode::MoreProblems),
        message: format!("{left_out} more problems are not listed"),
        hint: "Fix the listed problems, then plan again.".into(),
        ..v1::Problem::default()
    });
    Box::new(
        problems
            .into_iter()
            .map(move |planner_problem| problem(planner_problem, &origins))
            .chain(addresses.into_iter().map(address))
            .chain(more),
    )
}

/// Converts one problem.
fn problem(problem: Problem, origins: &Origins) -> v1::Problem {
    let (code, hint) = problem.code_and_hint();
    let hits_nothing = problem.hits_nothing();
    let Problem { component, field, at, place, earlier, message, .. } = problem;
    let (component_id, component) =
        component.map(|Subject { id, name }| (id, name)).unwrap_or_default();
    let places = place
        .map(|place| (at, place))
        .into_iter()
        .chain(earlier.and_then(|earlier| Some((earlier.at, earlier.place?))));
    let places: Vec<_> = places.collect();
    v1::Problem {
        code: code.into(),
        hits_nothing,
        component_id,
        component,
        field,
        files: places
            .iter()
            .map(|(at, _)| origins.name(*at))
            .filter(|name| !name.is_empty())
            .map(String::from)
            .collect(),
        at: places.into_iter().map(|(_, place)| position(place)).collect(),
        message,
        hint: hint.into(),
    }
}

fn address(address: BadAddress) -> v1::Problem {
    v1::Problem {
        code: name(ProblemCode::RegistrantAddressInvalid),
        message: sentence(&address),
        field: address.model,
        hint: "Correct the registrant's host and port in the registry.".into(),
        ..v1::Problem::default()
    }
}

/// Returns the code as it appears in responses.
fn name(code: ProblemCode) -> String {
    code.as_str_name().trim_start_matches("PROBLEM_CODE_").into()
}

/// Converts a line and column.
pub(super) fn position(Place { line, column }: Place) -> Position {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    Position { line: count(line), column: count(column) }
}

/// Returns the message for an invalid address, with what to do.
pub(crate) fn sentence(BadAddress { model, unusable }: &BadAddress) -> String {
    let Unusable { registrant, address, why } = unusable;
    format!(
        "registrant {} of model {} has an invalid address, {}: {why}; correct it in the registry",
        quoted(registrant),
        quoted(model),
        quoted(address)
    )
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::WarningCode;

    use super::*;
    use crate::plan::Code;
    use crate::problem::Kind;

    #[test]
    fn every_code_is_in_the_contract() {
        let of_problems = (1..).map_while(|value| ProblemCode::try_from(value).ok()).map(name);
        let mut kinds: Vec<_> = Kind::ALL.iter().map(|kind| kind.as_str().to_owned()).collect();
        kinds.extend(
            [
                ProblemCode::RegistrantAddressInvalid,
                ProblemCode::MoreProblems,
                ProblemCode::UnknownKey,
                ProblemCode::DesignNameMissing,
                ProblemCode::AnnotationInvalid,
                ProblemCode::FleetInvalid,
                ProblemCode::PatchInvalid,
                ProblemCode::ValueMasked,
                ProblemCode::ValueEncrypted,
            ]
            .map(name),
        );
        assert_eq!(sorted(kinds), sorted(of_problems.collect()));
        let of_warnings = (1..).map_while(|value| WarningCode::try_from(value).ok());
        let of_warnings = of_warnings
            .map(|code| code.as_str_name().trim_start_matches("WARNING_CODE_").to_owned());
        let codes = Code::ALL
            .iter()
            .map(|code| code.as_str())
            .chain(["OUTER_ID", "UNKNOWN_KEY", "HOOK_LEFT_OUT", "MODEL_CHOSEN"])
            .map(String::from);
        assert_eq!(sorted(codes.collect()), sorted(of_warnings.collect()));
    }

    fn sorted(mut names: Vec<String>) -> Vec<String> {
        names.sort_unstable();
        names
    }
}
