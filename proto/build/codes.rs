//! Generates methods for the enums of `codes.proto` from the comments of their values, so that a
//! new code is declared only there.

use std::error::Error;

use heck::ToUpperCamelCase as _;
use protox::prost_reflect::{DescriptorPool, EnumValueDescriptor};

/// Returns the Rust code of the methods.
pub(crate) fn generate(pool: &DescriptorPool) -> Result<String, Box<dyn Error>> {
    let status = |comment: &str| {
        let (status, _) = comment.split_once([':', ','])?;
        Some(format!("tonic::Code::{}", status.to_upper_camel_case()))
    };
    let hint = |comment: &str| comment.split_once(" Hint: ").map(|(_, hint)| format!("{hint:?}"));

    let status_arms = match_arms(pool, "ErrorReason", "begin with a status code", status)?;
    let hint_arms = match_arms(pool, "ProblemCode", "end with `Hint:` and what to do", hint)?;
    Ok(format!(
        r#"
        impl crate::v1::ErrorReason {{
            /// Returns the status code of a refusal with this reason.
            pub fn status_code(self) -> tonic::Code {{
                match self {{ Self::Unspecified => tonic::Code::Unknown, {status_arms} }}
            }}
        }}

        impl crate::v1::ProblemCode {{
            /// Returns general advice on how to fix a problem with this code.
            pub fn hint(self) -> &'static str {{
                match self {{ Self::Unspecified => "", {hint_arms} }}
            }}
        }}
        "#
    ))
}

/// Returns a match arm for each value of an enum but UNSPECIFIED. `expression` makes the arm's
/// result from the value's comment, and returns `None` if the comment does not follow the `rule`.
fn match_arms(
    pool: &DescriptorPool,
    enum_name: &str,
    rule: &str,
    expression: impl Fn(&str) -> Option<String>,
) -> Result<String, Box<dyn Error>> {
    let descriptor = pool.get_enum_by_name(&format!("switchyard.v1.{enum_name}"));
    let descriptor = descriptor.ok_or(format!("the protos have no enum {enum_name}"))?;

    let mut arms = String::new();
    for value in descriptor.values().skip(1) {
        let name = value.name();
        let result = expression(&comment(&value))
            .ok_or(format!("codes.proto: the comment of {name} must {rule}"))?;
        let variant = name.to_upper_camel_case().replacen(enum_name, "Self::", 1);
        arms += &format!("{variant} => {result},\n");
    }
    Ok(arms)
}

/// Returns the comment before an enum value, in one line.
fn comment(value: &EnumValueDescriptor) -> String {
    let file = value.parent_file();
    let source = &file.file_descriptor_proto().source_code_info;
    let mut locations = source.iter().flat_map(|source| &source.location);
    let location = locations.find(|location| location.path == value.path());

    let lines = location.map_or("", |location| location.leading_comments());
    lines.split_whitespace().collect::<Vec<_>>().join(" ")
}
