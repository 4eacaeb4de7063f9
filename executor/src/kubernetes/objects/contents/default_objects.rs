//! Objects that controllers create in every namespace. They may be deleted with their namespace.

use std::{collections::BTreeSet, str::FromStr};

/// An object by resource, group and name, in any namespace: `configmaps/kube-root-ca.crt`,
/// `widgets.example.com/default`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    resource: String,
    group: String,
    name: String,
}

/// Error for a text that is not a valid [`Place`].
#[derive(Debug, thiserror::Error)]
#[error("`{0}` is not RESOURCE/NAME or RESOURCE.GROUP/NAME, such as `configmaps/kube-root-ca.crt`")]
pub(crate) struct NotAPlace(String);

impl FromStr for Place {
    type Err = NotAPlace;

    fn from_str(text: &str) -> Result<Self, NotAPlace> {
        let (resource, name) = text.split_once('/').ok_or_else(|| NotAPlace(text.into()))?;
        let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
        if resource.is_empty() || name.is_empty() || name.contains('/') {
            return Err(NotAPlace(text.into()));
        }
        Ok(Self { resource: resource.into(), group: group.into(), name: name.into() })
    }
}

/// The set of these objects, as configured.
pub(crate) struct DefaultObjects(BTreeSet<Place>);

impl DefaultObjects {
    /// Reports whether the object is in the set.
    pub(crate) fn includes(&self, resource: &str, group: &str, name: &str) -> bool {
        self.0
            .iter()
            .any(|place| place.name == name && place.resource == resource && place.group == group)
    }
}

impl FromIterator<Place> for DefaultObjects {
    fn from_iter<T: IntoIterator<Item = Place>>(places: T) -> Self {
        Self(places.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_has_a_resource_and_a_name() {
        let default_objects: DefaultObjects =
            ["configmaps/kube-root-ca.crt", "widgets.a.example/w"]
                .map(|text| text.parse().unwrap())
                .into_iter()
                .collect();
        assert!(default_objects.includes("configmaps", "", "kube-root-ca.crt"));
        assert!(!default_objects.includes("secrets", "", "kube-root-ca.crt"));
        assert!(default_objects.includes("widgets", "a.example", "w"));
        assert!(!default_objects.includes("widgets", "b.example", "w"));
        for text in ["", "configmaps", "configmaps/", "/name", "a/b/c"] {
            assert!(text.parse::<Place>().is_err(), "{text}");
        }
    }
}
