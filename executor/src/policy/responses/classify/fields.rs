//! Fields that do not fit the schema of their kind. Server-side apply reports them with status 500,
//! and only in its message.

use itertools::Itertools as _;

use crate::policy::responses::failure::FailureCause;

/// The API server's words for a field that the schema does not have.
pub(crate) const UNKNOWN: &str = "field not declared in schema";

/// Returns the fields that a message names, or none if the message is about something else. `text`
/// is masked already.
///
/// The message is `failed to create typed patch object (OBJECT): .PATH:
/// WHAT`, or has `errors:` and one line per field.
pub(super) fn causes(text: &str) -> Vec<FailureCause> {
    let rest = text
        .strip_prefix("failed to create typed patch object (")
        .and_then(|rest| rest.split_once("): "));
    let Some((_, rest)) = rest else { return Vec::new() };

    let causes: Option<Vec<_>> =
        rest.strip_prefix("errors:\n").unwrap_or(rest).lines().map(parse_cause).collect();
    let mut causes = causes.unwrap_or_default();
    // The server's order differs from request to request.
    causes.sort_by(|one, other| one.field.cmp(&other.field));
    causes
}

/// Reads a line of the form `.PATH: WHAT`.
fn parse_cause(line: &str) -> Option<FailureCause> {
    let line = line.trim_start().strip_prefix('.')?;
    // The name of an unknown field may itself contain the separator.
    let unknown =
        line.strip_suffix(UNKNOWN).and_then(|field| Some((field.strip_suffix(": ")?, UNKNOWN)));
    let (field, message) = unknown.or_else(|| line.split_once(": "))?;
    Some(FailureCause {
        field: field.to_owned(),
        reason: "FieldValueInvalid".into(),
        message: without_go_syntax(message),
    })
}

/// Rewrites a message that ends with the value as Go prints it, such as `expected string, got
/// &value.valueUnstructured{Value:8080}`.
fn without_go_syntax(message: &str) -> String {
    let Some((expected, found)) = message.split_once(", got &") else { return message.into() };
    let value = found.trim_start_matches("value.valueUnstructured{Value:").trim_start_matches('{');
    if value.starts_with("map[") {
        format!("{expected}, got a map")
    } else if value.starts_with("[]interface") || value.starts_with('[') {
        format!("{expected}, got a list")
    } else if expected == "expected string" {
        format!("{expected}, got {} without quotes", value.trim_end_matches('}'))
    } else {
        format!("{expected}, got {}", value.trim_end_matches('}'))
    }
}

/// Returns the message for an object with these fields. `what` names the object.
pub(super) fn sentence(what: &str, causes: &[FailureCause]) -> String {
    let mut problems =
        causes.iter().map(|FailureCause { field, message, .. }| match message.as_str() {
            UNKNOWN => format!("unknown field {field}"),
            _ => format!("{field}: {message}"),
        });
    let has_unknown = causes.iter().any(|cause| cause.message == UNKNOWN);
    let hint = if has_unknown {
        "; check spelling, indentation and apiVersion, or remove the field"
    } else {
        ""
    };
    format!("{what} is invalid: {}{hint}", problems.join("; "))
}

#[cfg(test)]
mod tests {
    use crate::policy::responses::classify::tests::judge;

    /// Returns the message and the fields of the failure for a server's text about fields.
    fn failure(text: &str) -> (String, Vec<String>) {
        let message = format!(
            "failed to create typed patch object (shop/web; apps/v1, Kind=Deployment): {text}"
        );
        let failure =
            judge(500, &serde_json::json!({"kind": "Status", "message": message}).to_string())
                .failure()
                .clone();
        (failure.message.text, failure.causes.into_iter().map(|cause| cause.field).collect())
    }

    #[test]
    fn unknown_field_is_named_with_its_path() {
        for path in ["rules", "spec.containers[name=\"m\"].imagePolicy", "spec.a: b"] {
            let wanted = format!(
                "Deployment shop/web on cluster east is invalid: unknown field {path}; check \
                 spelling, indentation and apiVersion, or remove the field"
            );
            assert_eq!(
                failure(&format!(".{path}: field not declared in schema")),
                (wanted, vec![path.to_owned()])
            );
        }
    }

    #[test]
    fn every_field_is_named_in_one_order() {
        let (message, fields) = failure(
            "errors:\n  .spec.x: field not declared in schema\n  \
             .spec.replicas: expected numeric, got string",
        );
        assert!(
            message.contains(
                "is invalid: spec.replicas: expected numeric, got string; unknown field spec.x;"
            ),
            "{message}"
        );
        assert_eq!(fields, ["spec.replicas", "spec.x"]);
    }

    #[test]
    fn value_is_not_shown_as_go_prints_it() {
        for (said, wanted) in [
            ("string, got &value.valueUnstructured{Value:8080}", "string, got 8080 without quotes"),
            ("list, got &{map[name:m]}", "list, got a map"),
            ("map, got &{[a b]}", "map, got a list"),
            ("list, got &{web}", "list, got web"),
        ] {
            let (message, _) = failure(&format!(".spec.a: expected {said}"));
            assert!(message.ends_with(&format!("spec.a: expected {wanted}")), "{message}");
        }
    }

    #[test]
    fn message_of_another_form_is_quoted_whole() {
        let text = "errors:\n  .spec.x: field not declared in schema\n  something new";
        let (message, fields) = failure(text);
        assert!(message.ends_with(text) && fields.is_empty(), "{message}");
    }
}
