//! What the programs call a deployment, how they shorten lists, and which characters they never
//! show.

use std::fmt::Display;

use itertools::Itertools as _;
use switchyard_proto::v1;

/// Lists at most `most` names and counts the others, as in `a, b and 3 more`.
pub fn some_of(names: impl IntoIterator<Item: Display>, most: usize) -> String {
    let mut names = names.into_iter().fuse();
    let first = names.by_ref().take(most).join(", ");
    and_more(first, names.count())
}

/// Appends the number of omitted items to a list.
pub fn and_more(list: String, more: usize) -> String {
    if more == 0 { list } else { format!("{list} and {more} more") }
}

/// Returns the name of a design, or its id if it has no name.
pub fn design_name(design: Option<&v1::DesignRef>) -> &str {
    design.map_or("", |design| name_or_id(&design.name, &design.id))
}

/// Returns the name of a deployment, such as `shop (staging)`.
pub fn deployment_name(design: Option<&v1::DesignRef>, instance: &str) -> String {
    with_instance(design_name(design), instance)
}

/// The same for a deployment that a cluster has recorded.
pub fn recorded_name(deployment: &v1::Deployment) -> String {
    with_instance(name_or_id(&deployment.name, &deployment.design_id), &deployment.instance)
}

/// Returns the name and the version of what a rollout deploys.
pub fn subject(info: &v1::RolloutInfo) -> String {
    let name = deployment_name(info.design.as_ref(), &info.instance);
    let version = info.design.as_ref().map_or("", |design| &design.version);
    format!("{name} {version}").trim_end().to_owned()
}

fn name_or_id<'a>(name: &'a str, id: &'a str) -> &'a str {
    if name.is_empty() { id } else { name }
}

fn with_instance(name: &str, instance: &str) -> String {
    if instance.is_empty() { name.to_owned() } else { format!("{name} ({instance})") }
}

/// Reports whether a terminal would obey the character instead of showing it, or reorder the text
/// around it.
pub fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_beyond_the_limit_are_counted() {
        for (names, listed) in [
            (&[][..], ""),
            (&["a"], "a"),
            (&["a", "b"], "a, b"),
            (&["a", "b", "c"], "a, b and 1 more"),
            (&["a", "b", "c", "d"], "a, b and 2 more"),
        ] {
            assert_eq!(some_of(names, 2), listed);
        }
    }
}
