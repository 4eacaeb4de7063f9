//! Turns YAML text into objects in the fields of Istio's kinds where Meshery does. Their schemas
//! allow any object there, so Meshery's editor offers a text box.

use crate::{
    budget::{Budget, Spent},
    design::identity::group,
    document::{At, Limits, Map, Node, Path, Stream, Value},
};

/// Replaces each such text in a configuration by its object. Returns the paths and positions of the
/// texts that are not one YAML map.
pub(crate) fn to_objects(
    configuration: &mut Map<'_>,
    api_version: &str,
    kind: &str,
    budget: &Budget,
) -> Result<Vec<(Path, At)>, Spent> {
    // A component for an adapter needs no apiVersion.
    let is_of_istio = api_version.is_empty() || group(api_version).ends_with(".istio.io");
    if !is_of_istio {
        return Ok(Vec::new());
    }
    let Some(spec) = configuration.get_mut("spec") else { return Ok(Vec::new()) };

    let mut fields = Vec::new();
    if kind == "WasmPlugin" {
        let path = Path::root().keys(&["spec", "pluginConfig"]);
        fields.extend(field_of(spec, "pluginConfig").map(|node| (path, node)));
    } else if kind == "EnvoyFilter"
        && let Some(Node { value: Value::List(patches), .. }) = field_of(spec, "configPatches")
    {
        for (index, patch) in patches.iter_mut().enumerate() {
            let list = Path::root().keys(&["spec", "configPatches"]);
            let path = list.index(index).keys(&["patch", "value"]);
            let value = field_of(patch, "patch").and_then(|patch| field_of(patch, "value"));
            fields.extend(value.map(|node| (path, node)));
        }
    }

    let mut unreadable = Vec::new();
    for (path, node) in fields {
        let Some(text) = node.as_str() else { continue };
        match read_map(text, node.at, budget)? {
            Some(map) => *node = map,
            None => unreadable.push((path, node.at)),
        }
    }
    Ok(unreadable)
}

fn field_of<'n, 't>(node: &'n mut Node<'t>, key: &str) -> Option<&'n mut Node<'t>> {
    node.as_map_mut()?.get_mut(key)
}

/// Reads a text by the rules of Go's YAML library, which Meshery and kubectl share. All values get
/// the position of the text.
fn read_map(text: &str, at: At, budget: &Budget) -> Result<Option<Node<'static>>, Spent> {
    let mut stream = Stream::default();
    stream.read_all(text, &Limits::default(), budget)?;

    match &stream.documents[..] {
        _ if !stream.problems.is_empty() => Ok(None),
        [] => Ok(Some(Node::map(at, Map::default()))),
        [document] if document.as_map().is_some() => {
            budget.spend(document.value.bytes())?;
            Ok(Some(document.owned(&|_| at)))
        }
        _ => Ok(None),
    }
}
