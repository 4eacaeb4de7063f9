//! The page of the codes in `codes.proto`.

use switchyard_cli::reference::with_flags;

use super::markdown::{code, table, text};
use crate::manual::failure_table::{split, values};

const INTRODUCTION: &str = "\
# Failures, problems and warnings

Look up the code that a message has in brackets, such as `[CONFLICT]`. The API has the same codes \
                            as strings. New ones may be added.

The descriptions serve the API too. If you deploy manifests, read *deployment* for *design*, and \
                            *object* for *component*.

";

pub(super) fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    page += "## Failure reasons\n\nWhy an object was not applied or deleted. The advice names the \
             command's flags; [RunOptions](api.md#runoptions) has the option of the API for each. \
             *Retry* says whether the same input may succeed later. For a few reasons that \
             depends on the cause, so a program should use `Failure.retryable`.\n\n";
    let failure = |(name, comment): (String, String)| {
        let (meaning, word, advice) = split(&comment, &["Retryable", "Final"]);
        let retry = if word == "Final" { "no" } else { "yes" };
        [code(&name), text(&with_flags(meaning)), retry.to_owned(), text(&with_flags(advice))]
    };
    let rows = values("FailureReason", "FAILURE_REASON_").into_iter().map(failure);
    page += &table(["reason", "what it means", "retry", "what to do"], rows);

    for (title, introduction, name, prefix) in [
        (
            "Reasons to keep an object",
            "Why an object was not deleted.",
            "KeepReason",
            "KEEP_REASON_",
        ),
        (
            "Problems",
            "Mistakes in the input. Nothing is deployed while there is one.",
            "ProblemCode",
            "PROBLEM_CODE_",
        ),
        (
            "Warnings",
            "What was changed or noticed in the input, without refusing it.",
            "WarningCode",
            "WARNING_CODE_",
        ),
    ] {
        // A problem comes with its own hint, which depends on the input.
        let rows = values(name, prefix).into_iter().map(|(name, comment)| {
            let meaning = comment.split(" Hint: ").next().unwrap();
            [code(&name), text(&with_flags(meaning))]
        });
        page +=
            &format!("## {title}\n\n{introduction}\n\n{}", table(["code", "what it means"], rows));
    }

    page += "## Refusals\n\nWhy a service does not serve a call: the `reason` of the \
             `google.rpc.ErrorInfo` in its status. A client should *retry*, *report* the problem \
             to somebody who can fix it, or *give up*, because the client itself has to \
             change.\n\n";
    let refusal = |(name, comment): (String, String)| {
        let (status, rest) = comment.split_once(": ").unwrap();
        let (meaning, word, advice) = split(rest, &["Retry", "Report", "Give up"]);
        [
            code(&name),
            text(status),
            text(meaning),
            format!("*{}*: {}", word.to_lowercase(), text(advice)),
        ]
    };
    let rows = values("ErrorReason", "ERROR_REASON_").into_iter().map(refusal);
    page + &table(["reason", "status", "what it means", "what to do"], rows)
}
