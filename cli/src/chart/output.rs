//! Reads the output of `helm template`. Pure.

use memchr::memmem;
use switchyard_planner::document::{self, Limits, Node, Text};
use switchyard_proto::v1::File;

const SOURCE: &str = "---\n# Source: ";

/// Returns one file for each template, so that problems name it. There is always a file, since none would ask to remove everything.
pub(crate) fn files(output: &str) -> Vec<File> {
    let starts = memmem::find_iter(output.as_bytes(), SOURCE).filter(|&at| at > 0 && output[..at].ends_with('\n'));
    let bounds: Vec<_> = [0].into_iter().chain(starts).chain([output.len()]).collect();
    let mut sources: Vec<(&str, String)> = Vec::new();
    for part in bounds.windows(2).map(|ends| &output[ends[0]..ends[1]]) {
        let source = part.strip_prefix(SOURCE).and_then(|rest| rest.lines().next()).unwrap_or("chart");
        match sources.iter_mut().find(|(known, _)| *known == source) {
            Some((_, text)) => text.push_str(part),
            None => sources.push((source, part.to_owned())),
        }
    }
    let file = |(source, text): (&str, String)| {
        let keep = is_in_crds(source);
        File { name: if keep { source.into() } else { format!("{source} (rendered)") }, content: text.into(), keep }
    };
    sources.into_iter().map(file).collect()
}

/// Reports whether a path such as `shop/charts/db/crds/a.yaml` is in the `crds` folder of a chart or subchart.
fn is_in_crds(source: &str) -> bool {
    source.split('/').skip(1).step_by(2).find(|folder| *folder != "charts") == Some("crds")
}

/// Returns what the CRDs in `crds` folders add to `.Capabilities.APIVersions`: `GROUP/VERSION` and `GROUP/VERSION/KIND`.
pub(super) fn defined_apis(files: &[File]) -> Vec<String> {
    let mut apis = Vec::new();
    for crd in files.iter().filter(|file| file.keep).flat_map(documents) {
        let text =
            |node: &Node<'_>, keys: &[&str]| node.get(keys).and_then(Node::as_str).unwrap_or_default().to_owned();
        for version in crd.get(&["spec", "versions"]).and_then(Node::as_list).unwrap_or_default() {
            let api = format!("{}/{}", text(&crd, &["spec", "group"]), text(version, &["name"]));
            apis.extend([format!("{api}/{}", text(&crd, &["spec", "names", "kind"])), api]);
        }
    }
    apis.sort_unstable();
    apis.dedup();
    apis
}

/// Adds the files that `other` has beyond `files`, if they have an object of one of `apis`.
pub(super) fn add_users_of(apis: &[String], files: &mut Vec<File>, other: Vec<File>) {
    let is_user = |object: &Node<'_>| {
        object.get(&["apiVersion"]).and_then(Node::as_str).is_some_and(|version| apis.iter().any(|api| api == version))
    };
    for file in other {
        if files.iter().all(|known| known.name != file.name) && documents(&file).iter().any(is_user) {
            files.push(file);
        }
    }
}

fn documents(file: &File) -> Vec<Node<'_>> {
    let parts = str::from_utf8(&file.content).unwrap_or_default().split("\n---");
    parts.filter_map(|part| document::read(Text::new(part), &Limits::default()).0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_grouped_by_their_template_and_none_is_lost() {
        let part = |source: &str, text: &str| format!("{SOURCE}{source}\n{text}\n");
        let quoted = "a: |\n  ---\n# Source: x";
        let parts = [("a/templates/crds/x", quoted), ("a/charts/crds/crds/y", "b: 1"), ("a/templates/crds/x", "c: 1")];
        let parts = parts.map(|(source, text)| part(source, text));

        let found = files(&parts.concat());

        let found: Vec<_> =
            found.iter().map(|file| (&*file.name, str::from_utf8(&file.content).unwrap(), file.keep)).collect();
        let first = parts[0].clone() + &parts[2];
        assert_eq!(
            found,
            [("a/templates/crds/x (rendered)", &*first, false), ("a/charts/crds/crds/y", &*parts[1], true)]
        );
        assert_eq!(files("").len(), 1);
    }
}
