//! Builds the statuses of refused requests, with their details.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use itertools::Itertools as _;
use switchyard_service::{
    message,
    message::UserMessage,
    status::{self, ErrorReason, Refusal, refusal as refused},
};

use crate::{
    budget::{Budget, Spent},
    convert::{Largest, Mistake, Unfit, sentence},
    files::Origins,
    plan::{self, BadAddress},
    problem::{Problem, quoted, shortened},
    registry,
};

/// Refuses a request that cannot be planned.
pub(super) fn unfit(unfit: Unfit) -> Refusal {
    match unfit {
        Unfit::TooLarge { bytes, limit } => {
            let text = format!(
                "the input has {bytes} bytes; the limit is {limit}. Split the input, or raise \
                 --max-message-bytes"
            );
            refused(ErrorReason::MessageTooLarge, text)
                .quota("max-message-bytes", format!("{limit} bytes"))
        }
        Unfit::Design(problem) => design(&[*problem], 0, &[], &Origins::default()),
        Unfit::Mistakes(mistakes) => {
            let text = match mistakes.as_slice() {
                [Mistake { field, message }] => {
                    format!("invalid request: {field}: {}", message.text)
                }
                several => format!("invalid request: {} fields are wrong", several.len()),
            };
            mistakes.into_iter().fold(
                refused(ErrorReason::RequestInvalid, text),
                |refusal, Mistake { field, message }| refusal.violation(field, message),
            )
        }
    }
}

/// Refuses a request whose registry is inconsistent.
pub(super) fn registry(registry::Error { field, message }: registry::Error) -> Refusal {
    unfit(Unfit::Mistakes(vec![Mistake {
        field: format!("registry.{field}"),
        message: message.into(),
    }]))
}

/// Refuses a design that cannot be planned.
pub(super) fn refusal(refusal: &plan::Refusal, origins: &Origins, budget: &Budget) -> Refusal {
    match refusal {
        plan::Refusal::Design { problems, left_out, addresses } => {
            design(problems, *left_out, addresses, origins)
        }
        plan::Refusal::Spent(why) => spent(*why, budget),
        plan::Refusal::Addresses(addresses) => {
            let text = match addresses.as_slice() {
                [only] => sentence(only),
                several => format!("{} registrants have invalid addresses", several.len()),
            };
            tracing::info!(
                addresses = addresses.len(),
                "design refused: invalid addresses of registrants"
            );
            preconditions(refused(ErrorReason::RegistrantAddressInvalid, text), addresses)
        }
    }
}

/// Refuses bytes that are not a `PlanRequest`: malformed, with text that is not UTF-8, or with
/// structured data nested too deep.
pub(super) fn undecodable(error: prost::DecodeError) -> Refusal {
    let text = format!(
        "the request cannot be decoded: {error}. Text must be UTF-8. Structured data can be at \
         most 30 levels deep; send a deeper design as text, in `design.document`"
    );
    refused(ErrorReason::RequestInvalid, text).violation("design", "cannot be decoded")
}

/// Refuses a request whose memory budget is spent.
pub(super) fn spent(spent: Spent, budget: &Budget) -> Refusal {
    match spent {
        Spent::Request => {
            let limit = budget.limit() / 1_000_000;
            let text = format!(
                "planning this request needs more than {limit} MB of memory, the limit for a \
                 request of its size; split the input, select fewer clusters, or use fewer YAML \
                 aliases and references"
            );
            refused(ErrorReason::RequestTooCostly, text)
                .quota("memory of one request", format!("{limit} MB"))
        }
        Spent::Others => too_busy(),
        // Nobody reads this: the caller has gone, or has received the status of the time limit.
        Spent::Stopped => refused(ErrorReason::RequestTooCostly, "planning was stopped"),
    }
}

/// Refuses a request because the planner is at capacity.
pub(super) fn too_busy() -> Refusal {
    tracing::info!("request refused: the planner is at capacity");
    status::too_busy("max-held-bytes", "the planner is busy with other requests; retry in a moment")
}

/// Refuses a request whose planning took too long.
pub(super) fn too_long(limit: Duration) -> Refusal {
    let limit = limit.as_secs_f64();
    let text = format!(
        "planning took longer than {limit} s and was stopped; split the input, or raise \
         --max-planning-time"
    );
    refused(ErrorReason::RequestTooCostly, text).quota("max-planning-time", format!("{limit} s"))
}

/// Refuses a plan with a part that is larger than a message may be, because no client could receive
/// it.
pub(super) fn large_part(Largest { bytes, name }: &Largest, limit: usize) -> Refusal {
    let text = format!(
        "one part of the plan, {}, has {bytes} bytes, and a message can have at most {limit}; \
         make it smaller, or raise --max-message-bytes here and in every program that reads the \
         plan",
        quoted(name)
    );
    refused(ErrorReason::MessageTooLarge, text).quota("max-message-bytes", format!("{limit} bytes"))
}

fn design(
    problems: &[Problem],
    left_out: usize,
    addresses: &[BadAddress],
    origins: &Origins,
) -> Refusal {
    let counts = BTreeMap::from_iter(problems.iter().map(|problem| problem.code).counts());
    let count = problems.len() + left_out;
    tracing::info!(
        problems = count,
        kinds = ?counts.iter().map(|(code, count)| (code.as_str(), count)).collect::<BTreeMap<_, _>>(),
        "design refused",
    );
    let text = match problems {
        [only] => message!("the input has a problem: {}", origins.describe(only)),
        _ => {
            let kinds =
                counts.iter().map(|(code, count)| format!("{count} {}", code.as_str())).join(", ");
            let more = if left_out > 0 {
                format!(", and {left_out} more that are not listed")
            } else {
                String::new()
            };
            format!("the input has {count} problems: {kinds}{more}").into()
        }
    };
    let refusal = refused(ErrorReason::DesignInvalid, text).metadata("problems", count.to_string());
    let refusal = violations(problems, origins)
        .into_iter()
        .fold(refusal, |refusal, (field, kind, description)| {
            refusal.violation_because(field, kind, description)
        });
    preconditions(refusal, addresses)
}

/// Up to this number of problems, each has a violation of its own, see [`violations`].
const EACH: usize = 20;

/// Returns one violation per problem, in document order. A status travels in headers, of which
/// clients accept 8 KiB, so when there are many problems, those with the same message (forty
/// components of an unregistered model) share a violation.
fn violations<'p>(
    problems: &'p [Problem],
    origins: &Origins,
) -> Vec<(&'p str, &'static str, UserMessage)> {
    let alike = problems.len() > EACH;
    let mut groups: Vec<(&Problem, Vec<&Problem>)> = Vec::new();
    let mut first: HashMap<&str, usize> = HashMap::new();
    for problem in problems {
        let known = if alike { first.get(problem.message.text.as_str()).copied() } else { None };
        match known.filter(|&index| groups[index].0.code == problem.code) {
            Some(index) => groups[index].1.push(problem),
            None => {
                first.insert(&problem.message, groups.len());
                groups.push((problem, Vec::new()));
            }
        }
    }
    groups
        .into_iter()
        .map(|(problem, others)| {
            (problem.field.as_str(), problem.code.as_str(), described(problem, &others, origins))
        })
        .collect()
}

fn described(problem: &Problem, others: &[&Problem], origins: &Origins) -> UserMessage {
    const NAMED: usize = 12;
    let problem = origins.describe(problem);
    if others.is_empty() {
        return problem;
    }
    let name = |other: &&Problem| match (origins.name(other.at), other.place) {
        ("", _) | (_, None) => other.field.clone(),
        (file, Some(place)) => format!("{}:{}", shortened(file), place.line),
    };
    let named = others.iter().take(NAMED).map(name).join(", ");
    let more = if others.len() > NAMED { ", …" } else { "" };
    problem.map(|text| format!("{text}; the same holds for {} more: {named}{more}", others.len()))
}

fn preconditions(refusal: Refusal, addresses: &[BadAddress]) -> Refusal {
    addresses.iter().fold(refusal, |refusal, address| {
        let subject =
            format!("model {}, registrant {}", address.model, address.unusable.registrant);
        refusal.precondition(
            ErrorReason::RegistrantAddressInvalid.as_str(),
            subject,
            sentence(address),
        )
    })
}
