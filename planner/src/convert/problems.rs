//! Converts problems of a design to the contract's types.

use switchyard_proto::v1::{self, Position, ProblemCode};

use crate::{
    document::Place,
    files::Origins,
    plan::{BadAddress, Refusal},
    problem::{Problem, Subject, quoted},
    route::Unusable,
};

/// Returns the problems of a refusal in document order, then invalid addresses of registrants, and
/// last the number of problems that are not listed. `origins` names their files.
pub(crate) fn problems(
    refusal: Refusal,
    origins: Origins,
) -> Box<dyn Iterator<Item = v1::Problem> + Send> {
    let (problems, left_out, addresses) = match refusal {
        Refusal::Design { problems, left_out, addresses } => (problems, left_out, addresses),
        Refusal::Addresses(addresses) => (Vec::new(), 0, addresses),
        Refusal::Spent(_) => (Vec::new(), 0, Vec::new()),
    };
    let more = (left_out > 0).then(|| v1::Problem {
        message: format!("{left_out} more problems are not listed"),
        ..with_code(ProblemCode::MoreProblems)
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
    let hint = problem.hint();
    let Problem { code, component, field, at, place, earlier, message, hits_nothing } = problem;
    let (component_id, component) =
        component.map(|Subject { id, name }| (id, name)).unwrap_or_default();
    let places = place
        .map(|place| (at, place))
        .into_iter()
        .chain(earlier.and_then(|earlier| Some((earlier.at, earlier.place?))));
    let places: Vec<_> = places.collect();
    v1::Problem {
        code: code.as_str().into(),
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
        message: message.text,
        named_options: message.options,
        hint: hint.into(),
    }
}

fn address(address: BadAddress) -> v1::Problem {
    v1::Problem {
        message: sentence(&address),
        field: address.model,
        ..with_code(ProblemCode::RegistrantAddressInvalid)
    }
}

fn with_code(code: ProblemCode) -> v1::Problem {
    v1::Problem { code: code.as_str().into(), hint: code.hint().into(), ..Default::default() }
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
