//! The order of a plan as the source of a picture: Mermaid and Graphviz DOT.

use std::collections::{BTreeMap, HashMap};

use itertools::Itertools as _;
use switchyard_proto::v1::PlanStep;

use super::style::is_unsafe;
use crate::view::names::Label;

const LEGEND: &str = "An arrow leads to what comes later. Solid: it depends on the other. Dashed: \
                      it only runs after it.";

/// Returns the steps and their order as a Mermaid flowchart.
pub(crate) fn mermaid(steps: &[PlanStep]) -> String {
    let mut text = format!("flowchart LR\n  %% {LEGEND}\n");
    for (ix, step) in steps.iter().enumerate() {
        text += &format!("  n{ix}[\"{}\"]\n", label(step, mermaid_text, "<br>"));
    }
    for Edge { from, to, is_declared } in edges(steps) {
        text += &format!("  n{from} {} n{to}\n", if is_declared { "-->" } else { "-.->" });
    }
    text
}

/// Returns the steps and their order as a graph in the DOT language of Graphviz.
pub(crate) fn dot(steps: &[PlanStep]) -> String {
    let mut text = format!("digraph plan {{\n  // {LEGEND}\n  rankdir=LR;\n");
    text += "  node [shape=box, style=rounded, fontname=\"Helvetica\"];\n";
    for (ix, step) in steps.iter().enumerate() {
        text += &format!("  n{ix} [label=\"{}\"];\n", label(step, dot_text, "\\n"));
    }
    for Edge { from, to, is_declared } in edges(steps) {
        text +=
            &format!("  n{from} -> n{to}{};\n", if is_declared { "" } else { " [style=dashed]" });
    }
    text + "}\n"
}

/// The order of two steps, by their positions in the plan. `from` is the earlier one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Edge {
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// Whether the later step depends on the earlier one, and does not only run after it.
    pub(crate) is_declared: bool,
}

/// Returns the edges of a plan, one for each pair of steps, sorted by the later step and then the
/// earlier.
pub(crate) fn edges(steps: &[PlanStep]) -> Vec<Edge> {
    let mut earlier = HashMap::new();
    let mut edges = Vec::new();
    for (to, step) in steps.iter().enumerate() {
        let mut before = BTreeMap::new();
        for (ids, is_declared) in [(&step.runs_after, false), (&step.depends_on, true)] {
            before.extend(
                ids.iter().filter_map(|id| earlier.get(id)).map(|&from| (from, is_declared)),
            );
        }
        edges.extend(before.into_iter().map(|(from, is_declared)| Edge { from, to, is_declared }));
        earlier.insert(&step.id, to);
    }
    edges
}

/// Spells out the characters that control a terminal or change the direction of text, except those
/// in `kept`.
pub(crate) fn visible(text: &str, kept: &[char]) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        let is_direction_mark = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}');
        if (is_unsafe(c) || is_direction_mark) && !kept.contains(&c) {
            shown.extend(c.escape_default());
        } else {
            shown.push(c);
        }
    }
    shown
}

fn label(step: &PlanStep, escape: fn(&str) -> String, line_break: &str) -> String {
    let label = Label::of_step(step);
    let lines = [label.kind.clone(), label.path()];
    let mut lines =
        lines.iter().filter(|line| !line.is_empty()).map(|line| escape(&visible(line, &[])));
    lines.join(line_break)
}

/// Mermaid finds HTML, Markdown, formulas, icons and its own keywords even in a quoted label. So
/// everything becomes an entity, except letters, digits and the punctuation within a name. Markdown
/// would make a link of `www.`.
fn mermaid_text(text: &str) -> String {
    let mut escaped = String::new();
    for (at, c) in text.char_indices() {
        let before = &text[..at];
        let after = &text[at + c.len_utf8()..];
        let is_within =
            before.ends_with(char::is_alphanumeric) && after.starts_with(char::is_alphanumeric);
        if c.is_alphanumeric()
            || (is_within && matches!(c, '-' | '.' | '/') && !before.ends_with("www"))
        {
            escaped.push(c);
        } else {
            escaped += &format!("#{};", u32::from(c));
        }
        // Formulas, line breaks and icons are found after entities are decoded. A zero-width space
        // breaks them up.
        if ["$$", "\\n", ":fa-"].iter().any(|marker| text[at..].starts_with(marker)) {
            escaped += "#8203;";
        }
    }
    escaped
}

/// Graphviz expands backslash sequences and HTML entities in a quoted label.
fn dot_text(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('&', "&amp;")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use switchyard_proto::v1::{DirectRoute, ObjectIdentity, plan_step::Route};

    use super::*;

    fn step(id: &str, kind: &str, namespace: &str, name: &str) -> PlanStep {
        let kind = kind.into();
        let namespace = namespace.into();
        let name = name.into();
        PlanStep {
            id: id.into(),
            object: Some(ObjectIdentity { api_version: "v1".into(), kind, namespace, name }),
            route: Some(Route::Direct(DirectRoute {
                clusters: Vec::new(),
                manifest: "hunter2".into(),
            })),
            ..Default::default()
        }
    }

    #[test]
    fn pictures_name_objects_and_tell_declared_from_undeclared_order() {
        let steps = [
            step("a", "Namespace", "", "shop"),
            PlanStep { runs_after: vec!["a".into()], ..step("b", "Secret", "shop", "web-1.0") },
            PlanStep {
                id: "c".into(),
                depends_on: vec!["b".into(), "unknown".into()],
                runs_after: vec!["b".into()],
                ..Default::default()
            },
        ];
        assert_eq!(
            mermaid(&steps).lines().skip(2).map(str::trim).collect::<Vec<_>>(),
            [
                r#"n0["Namespace<br>shop"]"#,
                r#"n1["Secret<br>shop/web-1.0"]"#,
                r#"n2["c"]"#,
                "n0 -.-> n1",
                "n1 --> n2"
            ]
        );
        assert_eq!(
            dot(&steps).lines().skip(4).map(str::trim).collect::<Vec<_>>(),
            [
                r#"n0 [label="Namespace\nshop"];"#,
                r#"n1 [label="Secret\nshop/web-1.0"];"#,
                r#"n2 [label="c"];"#,
                "n0 -> n1 [style=dashed];",
                "n1 -> n2;",
                "}"
            ]
        );
    }

    #[test]
    fn markup_stays_text() {
        let steps = [step("a", "", "", "\"]<b>&lt;\\N\n\u{1b}")];
        assert!(
            mermaid(&steps).contains(
                r##"n0["#34;#93;#60;b#62;#38;lt#59;#92;N#92;#8203;n#92;u#123;1b#125;"]"##
            )
        );
        assert!(dot(&steps).contains(r#"n0 [label="\"]<b>&amp;lt;\\N\\n\\u{1b}"];"#));
        assert_eq!(mermaid_text("$$ fa:fa-car"), "#36;#8203;#36;#32;fa#58;#8203;fa-car");
    }

    proptest! {
        #[test]
        fn no_name_leaves_its_label(name in r#"([ -~]|\PC|[\x00-\x1f"\\]){1,30}"#) {
            let steps = [step("a", "", "", &name)];
            let mermaid = mermaid(&steps);
            let dot = dot(&steps);
            prop_assert_eq!((mermaid.lines().count(), dot.lines().count()), (3, 6));
            prop_assert_eq!(mermaid.matches('"').count(), 2);
            prop_assert!(!mermaid.contains(['<', '`', '&', '$', '*']));
            prop_assert_eq!(dot.replace("\\\\", "").replace("\\\"", "").matches('"').count(), 4);
        }
    }
}
