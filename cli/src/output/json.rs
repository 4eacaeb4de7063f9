//! Messages of the API as lines of JSON, in protobuf's own mapping.

pub(crate) mod project;

use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::json;
use switchyard_proto::{FILE_DESCRIPTOR_SET, v1};
use tonic_types::StatusExt as _;

use super::style::is_unsafe;
use crate::{
    error::{Error, violations},
    view::reversal::Reversal,
};

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(FILE_DESCRIPTOR_SET).expect("the build has checked the descriptors")
});

/// A message, and its name in the package `switchyard.v1`.
pub(crate) trait NamedMessage: Message + Sized {
    const NAME: &str;
}

macro_rules! named {
    ($($message:ident),*) => {
        $(impl NamedMessage for v1::$message {
            const NAME: &str = stringify!($message);
        })*
    };
}
named!(
    ExecuteResponse,
    GetRolloutResponse,
    GetStatusResponse,
    ListDeploymentsResponse,
    ListModelsResponse,
    PlanHeader,
    PlanStep,
    Problem,
    RolloutInfo,
    RunInfo,
    Strategy,
    WatchRolloutResponse
);

/// Returns `{"key": message}`.
pub(crate) fn line(key: &str, message: &impl NamedMessage) -> String {
    format!("{{\"{key}\":{}}}", object(message))
}

pub(crate) fn object<T: NamedMessage>(message: &T) -> String {
    let descriptor = POOL
        .get_message_by_name(&format!("switchyard.v1.{}", T::NAME))
        .expect("it is a message of ours");
    let dynamic = DynamicMessage::decode(descriptor, &*message.encode_to_vec())
        .expect("both are of the same build");

    // The mapping refuses times that are out of range.
    let json = serde_json::to_string(&dynamic)
        .unwrap_or_else(|error| json!({"error": error.to_string()}).to_string());
    safe(&json)
}

/// Returns `{"error": …}` for a command that ends without its result.
pub(crate) fn error(error: &Error) -> String {
    let mut fields = json!({"exitCode": error.exit() as u8, "message": error.to_string()});
    if let Error::Refused(status) | Error::Lost { status, .. } = error {
        let violations = violations(status)
            .into_iter()
            .map(|violation| json!({"subject": violation.subject, "description": violation.why}));
        fields["violations"] = violations.collect();
        if let Some(info) = status.get_details_error_info() {
            fields["reason"] = info.reason.into();
            fields["metadata"] = json!(info.metadata);
        }
    }
    value(&json!({"error": fields}))
}

/// Returns what an abort does, for each group of clusters.
pub(super) fn reversals(groups: &[(Reversal, Vec<String>)]) -> String {
    let groups = groups.iter().map(|(Reversal { reverted, deleted, kept }, clusters)| {
        json!({"clusters": clusters, "revert": reverted, "delete": deleted, "keepIfBound": kept})
    });
    value(&json!({"abort": Vec::from_iter(groups)}))
}

/// Returns a value as one line that is safe on a terminal.
pub(super) fn value(value: &serde_json::Value) -> String {
    safe(&value.to_string())
}

pub(crate) fn safe(json: &str) -> String {
    // JSON allows some characters in strings that a terminal would obey.
    let mut safe = String::with_capacity(json.len());
    for c in json.chars() {
        if is_unsafe(c) { safe += &format!("\\u{:04x}", u32::from(c)) } else { safe.push(c) }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_safe_on_a_terminal_and_keeps_the_text() {
        let message = "a\n\u{9b}\u{202e}";
        let line =
            line("problem", &v1::Problem { message: message.into(), ..v1::Problem::default() });
        assert!(line.is_ascii(), "{line}");
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(&line).unwrap()["problem"]["message"],
            message
        );
    }
}
