//! The ownership metadata on every object, by which the object is found and recognised later.

use std::borrow::Cow;

use crate::document::{At, Map, Node};

/// Label with the id of the object's design.
pub(super) const DESIGN_ID: &str = "design.meshery.io/id";
/// Annotation with the design's version.
pub(super) const DESIGN_VERSION: &str = "design.meshery.io/version";
/// Annotation with the component's id.
pub(super) const COMPONENT_ID: &str = "component.meshery.io/id";

/// The ownership metadata of a design.
pub(crate) struct Marks {
    /// The design's id.
    pub design: String,
    /// The design's version.
    pub version: String,
}

impl Marks {
    /// Adds the ownership label and annotations to an object's metadata, replacing existing values.
    pub(crate) fn put<'a>(&'a self, metadata: &mut Map<'a>, component: Cow<'a, str>) {
        metadata.map_mut("labels").set(DESIGN_ID, Node::string(At::START, self.design.as_str()));

        let annotations = metadata.map_mut("annotations");
        annotations.set(DESIGN_VERSION, Node::string(At::START, self.version.as_str()));
        annotations.set(COMPONENT_ID, Node::string(At::START, component));
    }
}
