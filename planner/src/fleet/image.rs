//! Replaces the name, the tag or the digest of an image, as `images` does in a kustomization.

use switchyard_proto::v1::Image;

use crate::{
    document::{Map, Node, Value},
    problem::{quoted, shortened},
};

/// The parts of an image, each empty if it has none.
pub(super) struct Reference<'t> {
    pub(super) name: &'t str,
    tag: &'t str,
    digest: &'t str,
}

impl<'t> Reference<'t> {
    pub(super) fn parse(text: &'t str) -> Self {
        let (rest, digest) = text.split_once('@').unwrap_or((text, ""));
        // A colon before a slash is that of the registry's port.
        let (name, tag) =
            rest.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((rest, ""));
        Self { name, tag, digest }
    }
}

/// A mistake in the replacement of an image.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum ImageError {
    #[error("{} has an empty tag or digest", quoted(.0))]
    EmptyTag(String),
    #[error(
        "the image to replace has no name; write the name that the manifests have, without its tag"
    )]
    NoName,
    #[error(
        "the image {} gets no new name, tag or digest; give it one, as in web:1.4.2",
        quoted(.0)
    )]
    NoChange(String),
    #[error(
        "{} is not the name of an image without its tag, such as registry.example/web",
        quoted(.0)
    )]
    Name(String),
    #[error("{} is not a tag, which has at most 128 letters, digits and `_.-`", quoted(.0))]
    Tag(String),
    #[error("{} is not a digest, which is `sha256:` and a hash", quoted(.0))]
    Digest(String),
}

/// Reads `NAME:TAG`, `NAME@DIGEST` or `NAME=IMAGE`, as `kustomize edit set image` does.
pub fn parse_image(text: &str) -> Result<Image, ImageError> {
    let (name, new) = match text.split_once('=') {
        Some((name, new)) => (name, Reference::parse(new)),
        None => {
            let whole = Reference::parse(text);
            (whole.name, Reference { name: "", ..whole })
        }
    };
    // An unset variable must not leave the old tag in place.
    if text.ends_with([':', '@']) || text.contains(":@") {
        return Err(ImageError::EmptyTag(text.to_owned()));
    }
    let new_name = if new.name == "*" { "" } else { new.name };
    let image = Image {
        name: name.into(),
        new_name: new_name.into(),
        new_tag: new.tag.into(),
        digest: new.digest.into(),
    };
    check(&image).map(|()| image)
}

/// Returns an error that says why an override would do nothing, or would make an invalid image.
pub(super) fn check(Image { name, new_name, new_tag, digest }: &Image) -> Result<(), ImageError> {
    let is_of = |text: &str, others: &str| {
        text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
    };
    if name.is_empty() {
        Err(ImageError::NoName)
    } else if new_name.is_empty() && new_tag.is_empty() && digest.is_empty() {
        Err(ImageError::NoChange(name.clone()))
    } else if Reference::parse(new_name).name != new_name || !is_of(new_name, "_.-/:[]") {
        Err(ImageError::Name(new_name.clone()))
    } else if !is_of(new_tag, "_.-") || new_tag.len() > 128 {
        Err(ImageError::Tag(new_tag.clone()))
    } else if !is_of(digest, ":") || (!digest.is_empty() && !digest.contains(':')) {
        Err(ImageError::Digest(digest.clone()))
    } else {
        Ok(())
    }
}

/// Returns what an override makes of an image; `None` if it is about another one.
pub(super) fn replaced(image: &str, by: &Image) -> Option<String> {
    let old = Reference::parse(image);
    let without_digest = image.split('@').next().unwrap_or_default();
    if ![old.name, without_digest, image].contains(&by.name.as_str()) {
        return None;
    }
    let mut text = if by.new_name.is_empty() { old.name } else { &by.new_name }.to_owned();
    // An old digest beside a new tag would still pull the old image.
    let keeps_version = by.new_tag.is_empty() && by.digest.is_empty();
    let version = if keeps_version { [old.tag, old.digest] } else { [&*by.new_tag, &*by.digest] };
    for (separator, part) in
        [':', '@'].into_iter().zip(version).filter(|(_, part)| !part.is_empty())
    {
        text.push(separator);
        text.push_str(part);
    }
    Some(text)
}

/// Returns the advice for an override that names a container, as `kubectl set image` does, where
/// the name of that container's image is needed.
pub(super) fn instead_of_container(image_name: &str, by: &Image) -> String {
    let for_image = Image { name: image_name.into(), ..by.clone() };
    let new_image = replaced(image_name, &for_image).unwrap_or_default();
    let form = if Reference::parse(&new_image).name == image_name {
        new_image
    } else {
        format!("{image_name}={new_image}")
    };
    format!(
        "that is the name of a container, so name its image instead, as in {}",
        shortened(&form)
    )
}

/// Calls `visit` for the images of all containers and volumes in an object, at any depth, with the
/// name of the container or volume.
pub(super) fn for_each<'t>(object: &mut Map<'t>, visit: &mut impl FnMut(&str, &mut Node<'t>)) {
    for entry in &mut object.0 {
        let keys: &[&str] = match &*entry.key {
            "containers" | "initContainers" => &["image"],
            "volumes" => &["image", "reference"],
            _ => &[],
        };
        match &mut entry.node.value {
            Value::Map(map) => for_each(map, visit),
            Value::List(items) => items.iter_mut().for_each(|item| in_item(item, keys, visit)),
            _ => {}
        }
    }
}

/// `keys` lead from the item of a list to its image; none if it has no image of its own.
fn in_item<'t>(item: &mut Node<'t>, keys: &[&str], visit: &mut impl FnMut(&str, &mut Node<'t>)) {
    let Value::Map(map) = &mut item.value else { return };
    for_each(map, visit);
    if keys.is_empty() {
        return;
    }

    let name = map.str_at(&["name"]).unwrap_or_default().to_owned();
    let image = keys.iter().try_fold(item, |node, key| node.as_map_mut()?.get_mut(key));
    if let Some(image) = image.filter(|image| image.as_str().is_some()) {
        visit(&name, image);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_forms_replace_what_they_name() {
        for (text, image, wanted) in [
            ("web:2", "web:1@sha256:a", Some("web:2")),
            ("web=*:2", "web", Some("web:2")),
            ("web=mirror:5000/web", "web:1@sha256:a", Some("mirror:5000/web:1@sha256:a")),
            ("host:5000/web@sha256:b", "host:5000/web:1", Some("host:5000/web@sha256:b")),
            ("web:1=other:2@sha256:b", "web:1", Some("other:2@sha256:b")),
            ("web:1=other:2", "web:10", None),
            ("web:2", "shop/web:1", None),
            ("host:2", "host:5000/web", None),
        ] {
            assert_eq!(replaced(image, &parse_image(text).unwrap()).as_deref(), wanted, "{text}");
        }
    }

    #[test]
    fn what_an_unset_variable_leaves_is_refused() {
        for text in [
            "",
            "web",
            "web=",
            "web:",
            "web=mirror/web:",
            "web:2@",
            "web:@sha256:a",
            "=web:2",
            ":2",
            "web:a b",
        ] {
            assert!(parse_image(text).is_err(), "{text}");
        }
    }
}
