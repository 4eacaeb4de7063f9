//! Reads what helm has rendered. Pure.

use std::collections::{BTreeSet, HashMap};

use memchr::memmem;
use serde_json::Value;
use switchyard_proto::v1::{File, ObjectIdentity};
use switchyard_service::{
    digest::{self, Digest},
    helm::release::SOURCE,
};

use super::yaml;

/// A kind that a CRD defines, in one version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Api {
    /// Such as `cert-manager.io/v1`.
    pub api_version: String,
    /// Such as `Certificate`.
    pub kind: String,
}

/// Splits the output of `helm template` into the files of the `crds` folders, which come first, and
/// the rest. `contents` are the contents of those files. They are needed to find where a file ends,
/// since a file that `helm template` has generated has comments that look like the start of a
/// template.
pub(super) fn split_crds<'a>(output: &'a str, contents: &[String]) -> (Vec<File>, &'a str) {
    let mut crds = Vec::new();
    let mut rest = output;
    while let Some((source, body)) =
        rest.strip_prefix(SOURCE).and_then(|part| part.split_once('\n'))
        && is_in_crds(source)
    {
        let whole = contents.iter().filter(|content| is_whole_file(content, body));
        let length = whole.map(|content| content.len() + 1).max();
        let length = length.or_else(|| starts(body).next()).unwrap_or(body.len());

        let content = body[..length].to_owned().into();
        crds.push(File {
            name: source.into(),
            content,
            keep: true,
            rendered: true,
            ..File::default()
        });
        rest = &body[length..];
    }
    (crds, rest)
}

/// Reports whether `body` begins with `content`, followed by the next file or by nothing.
fn is_whole_file(content: &str, body: &str) -> bool {
    let behind = body.strip_prefix(content).and_then(|behind| behind.strip_prefix('\n'));
    behind.is_some_and(|behind| behind.starts_with(SOURCE) || behind.trim().is_empty())
}

/// Returns the positions at which the output of a template begins.
fn starts(output: &str) -> impl Iterator<Item = usize> {
    memmem::find_iter(output.as_bytes(), SOURCE).filter(|&at| output[..at].ends_with('\n'))
}

/// Returns one file for each template, so that problems name the template. There is always at least
/// one file, since a request without files would ask to remove everything.
pub(super) fn templates(output: &str) -> Vec<File> {
    let bounds: Vec<_> = [0].into_iter().chain(starts(output)).chain([output.len()]).collect();
    let mut sources: Vec<(&str, String)> = Vec::new();
    let mut positions = HashMap::new();
    for part in bounds.windows(2).map(|ends| &output[ends[0]..ends[1]]) {
        let source =
            part.strip_prefix(SOURCE).and_then(|rest| rest.lines().next()).unwrap_or("chart");
        match *positions.entry(source).or_insert(sources.len()) {
            position if position < sources.len() => sources[position].1.push_str(part),
            _ => sources.push((source, part.to_owned())),
        }
    }

    sources
        .into_iter()
        .map(|(source, text)| File {
            name: format!("{source} (rendered)"),
            content: text.into(),
            rendered: true,
            ..File::default()
        })
        .collect()
}

/// Returns the digest of the objects in the files. The order of the objects does not count, and
/// neither do the comments and quotes in a small object.
pub(super) fn digest(files: &[File]) -> Digest {
    // Parsing the CRDs among a chart's templates would take a tenth of an unchanged deployment.
    const LARGEST_PARSED: usize = 16 * 1024;

    let mut objects = BTreeSet::new();
    for part in files.iter().flat_map(|file| yaml::parts(&file.content)) {
        let start: usize =
            part.split_inclusive('\n').take_while(|line| is_filler(line)).map(str::len).sum();
        let text = part[start..].trim();
        let parsed = if text.len() <= LARGEST_PARSED { yaml::json(part) } else { None };
        if !text.is_empty() {
            objects.insert(parsed.unwrap_or_else(|| text.to_owned()));
        }
    }
    digest::of(objects)
}

fn is_filler(line: &str) -> bool {
    line.trim().is_empty() || line.starts_with('#') || line.trim_end() == "---"
}

/// Reports whether a path such as `shop/charts/db/crds/a.yaml` is in the `crds` folder of a chart
/// or subchart.
pub(super) fn is_in_crds(source: &str) -> bool {
    source.split('/').skip(1).step_by(2).find(|folder| *folder != "charts") == Some("crds")
}

/// Returns what the CRDs in some files define.
pub(super) fn defined_apis<'a>(files: impl Iterator<Item = &'a [u8]>) -> BTreeSet<Api> {
    let mut apis = BTreeSet::new();
    for crd in files
        .flat_map(yaml::parts)
        .filter_map(yaml::value)
        .filter(|object| object["kind"] == "CustomResourceDefinition")
    {
        let spec = &crd["spec"];
        for version in spec["versions"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|version| version["served"] != false)
        {
            apis.insert(Api {
                api_version: format!("{}/{}", text_of(&spec["group"]), text_of(&version["name"])),
                kind: text_of(&spec["names"]["kind"]),
            });
        }
    }
    apis
}

fn text_of(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// Returns the objects in some documents, without hooks.
pub(super) fn objects<'a>(
    documents: impl Iterator<Item = &'a str>,
    default_namespace: &str,
) -> impl Iterator<Item = ObjectIdentity> {
    let objects = documents.filter_map(yaml::value).flat_map(|mut document| {
        match document.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) if text_of(&document["kind"]).ends_with("List") => items,
            _ => vec![document],
        }
    });

    objects.filter_map(move |object| {
        let metadata = &object["metadata"];
        let namespace = metadata["namespace"].as_str().filter(|name| !name.is_empty());
        let identity = ObjectIdentity {
            api_version: object["apiVersion"].as_str()?.to_owned(),
            kind: object["kind"].as_str()?.to_owned(),
            namespace: namespace.unwrap_or(default_namespace).to_owned(),
            name: metadata["name"].as_str()?.to_owned(),
        };
        metadata["annotations"]["helm.sh/hook"].is_null().then_some(identity)
    })
}

impl Api {
    /// Returns its two entries in `.Capabilities.APIVersions`.
    pub(super) fn names(&self) -> [String; 2] {
        [self.api_version.clone(), format!("{}/{}", self.api_version, self.kind)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(source: &str, text: &str) -> String {
        format!("{SOURCE}{source}\n{text}\n")
    }

    fn contents(files: &[File]) -> Vec<(&str, &str)> {
        files.iter().map(|file| (&*file.name, str::from_utf8(&file.content).unwrap())).collect()
    }

    #[test]
    fn documents_are_grouped_by_their_template_and_none_is_lost() {
        let quoted = "a: |\n  ---\n  # Source: x";
        let parts = [
            ("a/templates/crds/x", quoted),
            ("a/templates/y", "b: 1"),
            ("a/templates/crds/x", "c: 1"),
        ];
        let parts = parts.map(|(source, text)| part(source, text));

        let found = templates(&parts.concat());

        let first = parts[0].clone() + &parts[2];
        assert_eq!(
            contents(&found),
            [("a/templates/crds/x (rendered)", &*first), ("a/templates/y (rendered)", &*parts[1])]
        );
        assert!(found.iter().all(|file| !file.keep));
        assert_eq!(templates("").len(), 1);
    }

    #[test]
    fn file_in_crds_ends_where_its_content_does_whatever_comments_it_has() {
        let exported = part("a/templates/x", "a: 1") + &part("a/templates/x", "b: 1");
        let template = part("a/templates/x", "c: 1");
        let output =
            part("a/charts/crds/crds/y", "d: 1") + &part("a/crds/x", &exported) + &template;

        let (crds, rest) = split_crds(&output, &[String::new(), exported.clone()]);

        assert_eq!(
            contents(&crds),
            [("a/charts/crds/crds/y", "d: 1\n"), ("a/crds/x", &*format!("{exported}\n"))]
        );
        assert!(crds.iter().all(|file| file.keep));
        assert_eq!(rest, template);
    }

    #[test]
    fn digest_changes_with_a_value_and_not_with_its_spelling() {
        let of = |parts: &[&str]| {
            digest(&templates(&parts.iter().map(|text| part("t", text)).collect::<String>()))
        };
        assert_eq!(of(&["a: b", "c: 1"]), of(&["# note", "c: 1", "a: \"b\" # note"]));
        assert_ne!(of(&["a: b"]), of(&["a: c"]));
        assert_ne!(of(&["a: b\na: c"]), of(&["a: b\na: d"]));
        let large = format!("a: {}", "b".repeat(20_000));
        assert_eq!(of(&[&large]), of(&[&format!("# note\n\n{large}\n\n")]));
        assert_ne!(of(&[&large]), of(&[&format!("{large}c")]));
    }
}
