//! Decides what the rendering of a chart depends on, beside the chart's files and values. Pure.

use serde::Deserialize;
use serde_json::Value;
use switchyard_service::helm::read_yaml;

use super::{
    snapshot::Snapshot,
    template::{self, Use, Uses},
    values::Argument,
    yaml,
};

/// With equal files, values, names and helm, a chart renders the same unless one of these differs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Dependence {
    /// Whether the release is installed or upgraded.
    pub(super) on_install: bool,
    pub(super) on_version: bool,
    pub(super) on_apis: bool,
    /// Whether a template has the whole context in hand, and so may print the revision without
    /// naming it.
    pub(super) may_hide_revision: bool,
}

/// What the files of a chart and its subcharts use.
#[derive(Default)]
pub(super) struct ChartUses {
    /// Those of the templates, and with `tpl` those of the chart's own values.
    of_templates: Uses,
    /// Those of the other files, if `tpl` renders them.
    of_files: Uses,
}

#[derive(Deserialize)]
struct ChartRequirements {
    #[serde(default, rename = "kubeVersion")]
    kube_version: Option<Value>,
}

impl ChartUses {
    pub(super) fn of(snapshot: &Snapshot) -> Self {
        let mut uses = Self::default();
        for (path, content) in snapshot.files() {
            if within_its_chart(path).starts_with("templates/") {
                uses.of_templates.extend(of_text(content));
            } else if path == "Chart.yaml" && requires_a_version(content) {
                uses.of_templates.insert(Use::KubeVersion);
            }
        }
        if !uses.of_templates.contains(&Use::Tpl) || uses.of_templates.contains(&Use::Varying) {
            return uses;
        }

        for (path, content) in snapshot.files() {
            match within_its_chart(path) {
                "Chart.yaml" | "requirements.yaml" | "values.yaml" => {
                    uses.of_templates.extend(of_yaml(content))
                }
                name if name.starts_with("templates/") => {}
                _ => uses.of_files.extend(of_text(content)),
            }
        }
        uses
    }

    /// Reports whether the chart may be repeatable, and may read any file in its folder.
    pub(super) fn needs_all_files(&self) -> bool {
        let has = |used| self.of_templates.contains(&used);
        !has(Use::Varying) && (has(Use::Files) || has(Use::Context) || has(Use::Tpl))
    }

    /// Reports whether the chart uses neither the version nor the APIs of a cluster, whatever its
    /// values are.
    pub(super) fn ignores_capabilities(&self) -> bool {
        let telling = [Use::Varying, Use::Tpl, Use::Context, Use::KubeVersion, Use::Apis];
        !telling.iter().any(|used| self.of_templates.contains(used))
    }

    /// Returns `None` if two renderings with these values may differ in any case.
    pub(super) fn dependence<'a>(
        &self,
        values: impl Iterator<Item = &'a Argument>,
    ) -> Option<Dependence> {
        let mut uses = self.of_templates.clone();
        if uses.contains(&Use::Tpl) && !uses.contains(&Use::Varying) {
            uses.extend(values.flat_map(of_argument));
            if uses.contains(&Use::Files) || uses.contains(&Use::Context) {
                uses.extend(&self.of_files);
            }
        }

        let has = |used| uses.contains(&used);
        if has(Use::Varying) || (has(Use::Tpl) && has(Use::ComputedAsValue)) {
            return None;
        }

        let has_context = has(Use::Context);
        Some(Dependence {
            on_install: has_context || has(Use::Install),
            on_version: has_context || has(Use::KubeVersion),
            on_apis: has_context || has(Use::Apis),
            may_hide_revision: has_context,
        })
    }
}

/// Returns `values.yaml` for `charts/db/charts/common/values.yaml`.
fn within_its_chart(mut path: &str) -> &str {
    while let Some((_, rest)) = path.strip_prefix("charts/").and_then(|rest| rest.split_once('/')) {
        path = rest;
    }
    path
}

/// helm refuses a chart for a cluster whose version `Chart.yaml` excludes.
fn requires_a_version(chart_file: &[u8]) -> bool {
    read_yaml::<ChartRequirements>(&String::from_utf8_lossy(chart_file))
        .is_none_or(|requirements| requirements.kube_version.is_some())
}

fn of_text(content: &[u8]) -> Uses {
    template::uses(&String::from_utf8_lossy(content))
}

fn of_argument(argument: &Argument) -> Uses {
    let mut uses =
        if argument.is_yaml() { of_yaml(argument.content()) } else { of_text(argument.content()) };
    // The key of a setting is a string too, in which helm removes backslashes.
    uses.extend(template::uses(&argument.text().replace('\\', "")));
    uses
}

/// Returns the uses of all strings. They are parsed first, since an escape can stand for a brace.
fn of_yaml(content: &[u8]) -> Uses {
    let Ok(text) = str::from_utf8(content) else { return [Use::Varying].into() };
    // helm decodes a binary value to a string.
    let may_have_binary = ["!binary", ":binary>", "%TAG"].iter().any(|tag| text.contains(tag));
    let documents: Option<Vec<_>> =
        if may_have_binary { None } else { yaml::parts(content).map(yaml::value).collect() };
    let Some(mut values) = documents else { return [Use::Varying].into() };

    let mut uses = Uses::new();
    while let Some(value) = values.pop() {
        match value {
            Value::String(text) => uses.extend(template::uses(&text)),
            Value::Array(items) => values.extend(items),
            Value::Object(fields) => {
                values.extend(fields.into_iter().flat_map(|(key, field)| [key.into(), field]))
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
    uses
}

#[cfg(test)]
mod tests {
    use super::*;

    const TPL: (&str, &str) = ("charts/db/templates/_text.tpl", "{{ tpl .Values.text . }}");
    const READS: (&str, &str) = ("templates/a", r#"{{ .Files.Get "a" }}"#);

    fn dependence(files: &[(&str, &str)], values: &'static str) -> Option<Dependence> {
        let values = Argument::values("values.yaml", values.into());
        ChartUses::of(&Snapshot::of(files)).dependence([&values].into_iter())
    }

    #[test]
    fn values_and_files_count_only_if_tpl_can_get_them() {
        let now = "text: '{{ now }}'";
        let nothing = Some(Dependence::default());

        assert_eq!(dependence(&[READS, ("values.yaml", now), ("a", now)], now), nothing);
        assert_eq!(dependence(&[TPL, ("README.md", now)], "# {{ now }}\n---\n"), nothing);

        assert_eq!(dependence(&[TPL], now), None);
        assert_eq!(dependence(&[TPL, ("charts/db/values.yaml", now)], ""), None);
        assert_eq!(dependence(&[TPL, READS, ("a", now)], ""), None);
        assert_eq!(dependence(&[TPL, ("a", now)], "text: '{{ tpl (.Files.Get `a`) . }}'"), None);
    }

    #[test]
    fn yaml_cannot_hide_a_template_from_the_search() {
        for values in [
            r#"text: "\x7b\u007b now }}""#,
            "text: \"{\\\n  { now }}\"",
            "text: !!binary e3sgbm93IH19",
            "a: 1\n---\ntext: {'{{ now }}': 1}",
            "text: [",
        ] {
            assert_eq!(dependence(&[TPL], values), None, "{values}");
        }
    }

    #[test]
    fn cluster_counts_if_a_value_or_the_chart_file_asks_for_it() {
        let on_version = Some(Dependence { on_version: true, ..Dependence::default() });

        assert_eq!(dependence(&[TPL], "text: '{{ .Capabilities.KubeVersion }}'"), on_version);
        assert_eq!(dependence(&[("Chart.yaml", "kubeVersion: '>=1.30'")], ""), on_version);
    }
}
