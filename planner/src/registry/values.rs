//! Values of charts: read as helm reads a values file, and kept as JSON.
//!
//! They may hold secrets, so no message quotes them.

use std::sync::Arc;

use switchyard_proto::MAX_CHART_VALUES;

use super::{Error, form::Model};
use crate::{
    budget::Budget,
    document::{self, Limits, Node, Stream, Text, Value},
};

/// Adds the values in a registry file to its `models`. `root` is the parsed form of `text`.
pub(super) fn add_to_charts(
    text: &str,
    root: &Node<'_>,
    models: &mut [Model],
    limits: &Limits,
) -> Result<(), Error> {
    if of_models(root).all(|values| values.is_none()) {
        return Ok(());
    }

    // The file is read again, because `enabled: no` is a text in the registry's own fields, and
    // false to helm.
    let budget = Budget::unlimited();
    let root = as_helm(text, limits, &budget).map_err(|error| Error::new("models", error))?;

    for (index, (values, model)) in root.iter().flat_map(of_models).zip(models).enumerate() {
        let (Some(values), Some(chart)) = (values, &mut model.chart) else { continue };
        let json = match &values.value {
            Value::String(text) => of_text(text, &budget),
            _ => json(values, &budget),
        };
        chart.values =
            json.map_err(|error| Error::new(format!("models[{index}].chart.values"), error))?;
    }

    Ok(())
}

/// Returns the values of each model of a registry file.
fn of_models<'n, 't>(root: &'n Node<'t>) -> impl Iterator<Item = Option<&'n Node<'t>>> {
    let models = root.get(&["models"]).and_then(Node::as_list).unwrap_or_default();
    models.iter().map(|model| model.get(&["chart", "values"]).filter(|values| !values.is_null()))
}

/// A mistake in the values of a chart. The message follows the name of their field.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ValuesError {
    #[error("cannot be read as YAML or JSON ({0}); check the syntax, and that no key is repeated")]
    Syntax(document::Place),
    #[error("must be one document, not {0}; merge them")]
    Documents(usize),
    #[error("must be a map with the content of a values file, not {0}")]
    NotAMap(&'static str),
    #[error(
        "the values have {0} bytes; the limit is {MAX_CHART_VALUES}, because helm records them in \
         one object"
    )]
    TooLarge(usize),
    #[error(transparent)]
    Budget(#[from] crate::budget::Spent),
}

/// Converts values in YAML or JSON. The result is empty if the text has no content.
pub(crate) fn of_text(text: &str, budget: &Budget) -> Result<Arc<str>, ValuesError> {
    if text.len() > MAX_CHART_VALUES {
        return Err(ValuesError::TooLarge(text.len()));
    }
    match as_helm(text, &Limits::default(), budget)? {
        Some(node) => json(&node, budget),
        None => Ok(Arc::default()),
    }
}

/// Reads one document with the YAML rules of helm, which are those of kubectl.
fn as_helm<'t>(
    text: &'t str,
    limits: &Limits,
    budget: &Budget,
) -> Result<Option<Node<'t>>, ValuesError> {
    let mut stream = Stream::default();
    stream.read_all(text, limits, budget)?;

    if let Some(problem) = stream.problems.kept().first() {
        let place = Text::new(text).places().find(problem.at);
        return Err(ValuesError::Syntax(place));
    }
    if stream.documents.len() > 1 {
        return Err(ValuesError::Documents(stream.documents.len()));
    }

    Ok(stream.documents.pop())
}

fn json(node: &Node<'_>, budget: &Budget) -> Result<Arc<str>, ValuesError> {
    let Some(map) = node.as_map() else {
        return Err(ValuesError::NotAMap(node.value.type_name()));
    };

    let json = document::entries_to_json(map.iter(), budget)?;
    if json.len() > MAX_CHART_VALUES {
        Err(ValuesError::TooLarge(json.len()))
    } else {
        Ok(json.into())
    }
}
