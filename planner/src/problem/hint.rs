//! The advice that comes with a problem. It is the hint of its code in `codes.proto`, unless the
//! user needs other words.

use switchyard_service::wording::{by_client, by_input};

use super::{Problem, ProblemCode};

impl Problem {
    /// Returns advice on how to fix the problem.
    pub(crate) fn hint(&self) -> &'static str {
        let is_dependency =
            matches!(self.code, ProblemCode::UnknownDependency | ProblemCode::InvalidDependency);
        if is_dependency && self.field.contains("kubernetes.io/depends-on") {
            return "Each entry of the annotation names one object among the manifests.";
        }

        by_input(None, for_manifests(self.code))
            .or(by_client(None, for_command(self.code)))
            .unwrap_or(self.code.hint())
    }
}

fn for_manifests(code: ProblemCode) -> Option<&'static str> {
    Some(match code {
        ProblemCode::LimitExceeded => {
            "Shorten or split the input. YAML aliases count with everything they add."
        }
        ProblemCode::NotADesign => "Give Kubernetes objects, and nothing else.",
        ProblemCode::NameMissing => "Set `metadata.name`.",
        ProblemCode::KindMissing => "Set `kind`, such as `Deployment`.",
        ProblemCode::ApiVersionMissing => "Set `apiVersion`, such as `v1` or `apps/v1`.",
        ProblemCode::ListKind => {
            "Put the objects under `items`, or each into a document of its own."
        }
        ProblemCode::SelectionInvalid => {
            "Select each object as KIND/NAME, or by a name that no other object has."
        }
        _ => return None,
    })
}

fn for_command(code: ProblemCode) -> Option<&'static str> {
    Some(match code {
        ProblemCode::NoRegistrant => {
            "Correct the model's name, add the model to the registry, or add \
             --default-registrant kubernetes to apply unlisted models directly."
        }
        ProblemCode::ValueMasked => {
            "Put in the real value. `get` and `render` print it with --show-secrets."
        }
        ProblemCode::ValueEncrypted => {
            "Give the encrypted file itself to -f or --values, with its `sops` section, so that \
             it is decrypted."
        }
        _ => return None,
    })
}
