//! The advice that comes with a problem. It is usually the hint of its code in `codes.proto`.

use super::{Problem, ProblemCode};

impl Problem {
    /// Returns advice on how to fix the problem.
    pub(crate) fn hint(&self) -> &'static str {
        let is_dependency =
            matches!(self.code, ProblemCode::UnknownDependency | ProblemCode::InvalidDependency);
        if is_dependency && self.field.contains("kubernetes.io/depends-on") {
            return "Each entry of the annotation names one object among the manifests.";
        }

        self.code.hint()
    }
}
