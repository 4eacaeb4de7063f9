//! Merges the lists of a patch: which items are the same, and in which order they end up.

use std::collections::{HashMap, HashSet};

use super::{
    DIRECTIVE, MergeSlip, Merging, PatchError, SET_ORDER, SchemaPosition, deletes, mistake,
};
use crate::{
    document::{Node, Value},
    fleet::image::Reference,
    graph::Slips,
    problem::quoted,
};

/// Number of new containers, and of earlier ones, that are compared with each other.
const MOST_CONTAINERS: usize = 20;

/// What makes an item of a patch the same as one of the object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Matched {
    /// The list is replaced.
    Never,
    ByKey(&'static str),
    ByValue,
}

/// The positions of the items of a list, by their identities.
struct Index {
    matched: Matched,
    positions: HashMap<String, Vec<usize>>,
}

impl Matched {
    fn at(place: SchemaPosition<'_>, list: &[Node<'_>]) -> Self {
        match place.schema {
            Some(schema) if schema.has_strategy("merge") => {
                schema.merge_key().map_or(Self::ByValue, Self::ByKey)
            }
            Some(_) => Self::Never,
            None => {
                let as_in_pods = Self::by_name_of(place);
                // A custom resource may have a list of this name with other items.
                if list.iter().all(|item| as_in_pods.identity(item).is_some()) {
                    as_in_pods
                } else {
                    Self::Never
                }
            }
        }
    }

    /// Recognises the lists of a pod or a Service in a custom resource, for which kubectl has no
    /// such patches.
    fn by_name_of(SchemaPosition { parent, name, .. }: SchemaPosition<'_>) -> Self {
        Self::ByKey(match (parent, name) {
            (_, "containers" | "initContainers" | "env" | "volumes")
            | ("spec", "imagePullSecrets")
            | ("", "webhooks") => "name",
            (_, "volumeMounts") => "mountPath",
            ("containers" | "initContainers", "ports") => "containerPort",
            ("spec", "ports") => "port",
            _ => return Self::Never,
        })
    }

    fn identity<'n>(self, item: &'n Node<'_>) -> Option<&'n str> {
        match self {
            Self::Never => None,
            Self::ByKey(key) => item.get(&[key])?.as_scalar(),
            Self::ByValue => item.as_scalar(),
        }
    }
}

impl Index {
    fn new(matched: Matched, list: &[Node<'_>]) -> Self {
        let mut index = Self { matched, positions: HashMap::new() };
        list.iter().enumerate().for_each(|(position, item)| index.add(item, position));
        index
    }

    fn add(&mut self, item: &Node<'_>, position: usize) {
        if let Some(identity) = self.matched.identity(item) {
            self.positions.entry(identity.into()).or_default().push(position);
        }
    }

    /// Returns the position of the item that one of a patch stands for. Those that are deleted are
    /// null.
    fn find(&self, item: &Node<'_>, list: &[Node<'_>]) -> Option<usize> {
        // A port can be listed for each of three protocols. kubectl would turn the first into
        // another protocol, and so close it.
        let same = self.positions.get(self.matched.identity(item)?)?.iter().copied().take(3);
        let mut same = same.filter(|&position| !list[position].is_null());
        let wanted = protocol(item).unwrap_or("TCP");
        let exact =
            same.clone().find(|&position| protocol(&list[position]).unwrap_or("TCP") == wanted);
        if protocol(item).is_some() { exact } else { exact.or(same.next()) }
    }
}

impl Merging {
    pub(super) fn list(
        &mut self,
        list: &mut Vec<Node<'_>>,
        patch: &[Node<'static>],
        order: Option<&[Node<'static>]>,
        place: SchemaPosition<'_>,
    ) -> Result<(), PatchError> {
        let name = place.name;
        let matched = Matched::at(place, list);
        let (directives, items): (Vec<_>, Vec<_>) =
            patch.iter().partition(|item| item.has(&[DIRECTIVE]));
        let mut index = Index::new(matched, list);
        let mut is_replaced = matched == Matched::Never || patch.is_empty();
        for directive in directives {
            let is_alone = directive.as_map().is_some_and(|map| map.0.len() == 1);
            match directive.str_at(&[DIRECTIVE]) {
                Some("replace") if is_alone => is_replaced = true,
                _ if deletes(directive) => self.delete(list, &index, directive, name)?,
                // kubectl would drop this item, and all of the object's.
                _ => {
                    let forms =
                        "`delete` beside the key of an item, or `replace` in an item of its own";
                    return mistake(
                        directive.at,
                        format!("in a list, `{DIRECTIVE}` is only for {forms}"),
                    );
                }
            }
        }
        if is_replaced || list.is_empty() {
            list.clear();
            for item in items {
                self.value(
                    list.push_mut(Node::new(item.at, Value::Null)),
                    item,
                    None,
                    place.item(),
                )?;
            }
            return Ok(());
        }
        let known = list.len();
        let mut named = Vec::new();
        for item in items {
            needs_identity(matched, item, name)?;
            let position = index.find(item, list).unwrap_or(list.len());
            if position == list.len() {
                list.push(Node::new(item.at, Value::Null));
                index.add(item, position);
            }
            self.value(&mut list[position], item, None, place.item())?;
            named.push(position);
        }
        if ["containers", "initContainers"].contains(&name) {
            self.warnings
                .extend(container_warning(list, known, &named, place).map(MergeSlip::Container));
        }
        let ordered: Vec<_> =
            order.into_iter().flatten().filter_map(|item| index.find(item, list)).collect();
        arrange(list, known, ordered.into_iter().chain(named));
        Ok(())
    }

    /// Sets the items to null that `item` stands for.
    fn delete(
        &mut self,
        list: &mut [Node<'_>],
        index: &Index,
        item: &Node<'_>,
        name: &str,
    ) -> Result<(), PatchError> {
        if !matches!(index.matched, Matched::ByKey(_)) {
            let advice = "write the items that it shall have";
            return mistake(
                item.at,
                format!(
                    "the items of {} have no key by which to delete one; {advice}",
                    quoted(name)
                ),
            );
        }
        needs_identity(index.matched, item, name)?;
        let Some(first) = index.find(item, list) else {
            let message =
                format!("{} has no such item to delete; correct or remove this one", quoted(name));
            self.warnings.push(MergeSlip::NothingDeleted(PatchError { at: item.at, message }));
            return Ok(());
        };
        let deleted = protocol(&list[first]).map(str::to_owned);
        // A variable may be listed twice.
        for &position in index
            .matched
            .identity(item)
            .and_then(|identity| index.positions.get(identity))
            .into_iter()
            .flatten()
        {
            if protocol(&list[position]) == deleted.as_deref() {
                list[position].value = Value::Null;
            }
        }
        Ok(())
    }
}

fn protocol<'n>(item: &'n Node<'_>) -> Option<&'n str> {
    item.str_at(&["protocol"])
}

fn needs_identity(matched: Matched, item: &Node<'_>, name: &str) -> Result<(), PatchError> {
    match matched {
        _ if matched.identity(item).is_some() => Ok(()),
        Matched::ByKey(key) => mistake(
            item.at,
            format!("each item of `{name}` needs its `{key}`, by which it is merged"),
        ),
        Matched::ByValue | Matched::Never => {
            mistake(item.at, format!("each item of `{name}` must be a string"))
        }
    }
}

/// Puts the items that a patch has `named` into its order, and removes those that are null. The
/// list had the first `known` items before. Each of these that is not named goes before the next
/// named one that it was before, so new items come as early as they can.
fn arrange(list: &mut Vec<Node<'_>>, known: usize, named: impl Iterator<Item = usize>) {
    let mut seen = HashSet::new();
    let named: Vec<_> = named.filter(|position| seen.insert(*position)).collect();
    let mut others = (0..known).filter(|position| !seen.contains(position)).peekable();
    let mut positions = Vec::with_capacity(list.len());
    for position in named {
        if position < known {
            positions.extend(std::iter::from_fn(|| others.next_if(|other| *other < position)));
        }
        positions.push(position);
    }
    positions.extend(others);
    let mut items: Vec<_> = list.drain(..).map(Some).collect();
    list.extend(
        positions
            .into_iter()
            .filter_map(|position| items[position].take())
            .filter(|item| !item.is_null()),
    );
}

/// Applies `$setElementOrder` to a list that the patch does not change otherwise.
pub(super) fn reorder(
    list: &mut Vec<Node<'_>>,
    order: &[Node<'_>],
    place: SchemaPosition<'_>,
) -> Result<(), PatchError> {
    let matched = Matched::at(place, list);
    if let (Matched::Never, Some(first)) = (matched, order.first()) {
        return mistake(
            first.at,
            format!("`{SET_ORDER}` is only for a list that is merged; write the list itself"),
        );
    }
    let index = Index::new(matched, list);
    let named: Vec<_> = order.iter().filter_map(|item| index.find(item, list)).collect();
    let known = list.len();
    arrange(list, known, named.into_iter());
    Ok(())
}

pub(super) fn delete_values(list: &mut Vec<Node<'_>>, values: &[Node<'_>]) {
    let values: HashSet<_> =
        values.iter().filter_map(|value| Matched::ByValue.identity(value)).collect();
    list.retain(|item| Matched::ByValue.identity(item).is_none_or(|value| !values.contains(value)));
}

/// Finds a new container, one after the first `known`, that was most likely meant to be one of
/// those.
fn container_warning(
    list: &[Node<'_>],
    known: usize,
    named: &[usize],
    place: SchemaPosition<'_>,
) -> Option<PatchError> {
    fn text<'n>(container: &'n Node<'_>, key: &str) -> &'n str {
        container.str_at(&[key]).unwrap_or_default()
    }
    let is_untouched = |position: &usize| !named.contains(position) && !list[*position].is_null();
    let others: Vec<_> = (0..known.min(MOST_CONTAINERS))
        .filter(is_untouched)
        .map(|position| &list[position])
        .collect();
    let names: Vec<_> = others.iter().map(|other| text(other, "name")).collect();
    list[known..].iter().take(MOST_CONTAINERS).find_map(|new| {
        let name = text(new, "name");
        let image = Reference::parse(text(new, "image")).name;
        let has_same_image = |other: &&&Node<'_>| {
            !image.is_empty() && Reference::parse(text(other, "image")).name == image
        };
        let by_image = || others.iter().find(has_same_image).map(|other| text(other, "name"));
        let has_own_command = ["command", "args"].into_iter().any(|key| new.has(&[key]));
        let why = match Slips::new(names.clone()).find(name).or_else(by_image) {
            Some(meant) if image.is_empty() => format!("did you mean {}?", quoted(meant)),
            Some(meant) if !has_own_command => {
                format!(
                    "did you mean {}? If not, list that one in the patch too, with only its name",
                    quoted(meant)
                )
            }
            // The operator of a custom resource may fill the image in.
            None if image.is_empty() && place.schema.is_some() => {
                "correct the name, or give it an `image`".into()
            }
            _ => return None,
        };
        let message = format!(
            "the patch adds the container {}, which the object does not have; {why}",
            quoted(name)
        );
        Some(PatchError { at: new.at, message })
    })
}
