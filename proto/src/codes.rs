//! Methods of the enums in `codes.proto`. Responses carry such a code as a string: the name of its
//! value without the prefix of its enum.

use crate::v1::{ErrorReason, ProblemCode, WarningCode};

include!(concat!(env!("OUT_DIR"), "/codes.rs"));

macro_rules! carried_as_string {
    ($enum:ident, $prefix:literal) => {
        impl $enum {
            /// Returns the code as responses have it.
            pub fn as_str(self) -> &'static str {
                &self.as_str_name()[$prefix.len()..]
            }

            /// Returns `None` for a code that this release does not know.
            pub fn parse(code: &str) -> Option<Self> {
                Self::from_str_name(&[$prefix, code].concat())
            }
        }
    };
}

carried_as_string!(ErrorReason, "ERROR_REASON_");
carried_as_string!(ProblemCode, "PROBLEM_CODE_");
carried_as_string!(WarningCode, "WARNING_CODE_");

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn code_is_the_name_without_its_prefix() {
        assert_eq!(ProblemCode::DesignNameMissing.as_str(), "DESIGN_NAME_MISSING");
        assert_eq!(ErrorReason::parse("TOO_BUSY"), Some(ErrorReason::TooBusy));
        assert_eq!(WarningCode::parse("TOO_BUSY"), None);
    }

    #[test]
    fn status_and_hint_come_from_the_comment() {
        assert_eq!(ErrorReason::StoreUnreadable.status_code(), Code::DataLoss);
        assert_eq!(ErrorReason::RunConflict.status_code(), Code::Aborted);
        assert_eq!(ProblemCode::DuplicateKey.hint(), "Remove one of the two entries.");
    }
}
