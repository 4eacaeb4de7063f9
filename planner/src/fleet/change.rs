//! Applies the patches and images of a variant to the components of its design, and finds those
//! that change nothing.

use std::collections::{HashMap, HashSet};

use switchyard_proto::v1;

use super::{
    MAX_PROBLEMS,
    image::{self, Reference},
    merge::{MergeSlip, PatchError},
    patch::{Patch, PatchObject},
    problem,
};
use crate::{
    budget::{Budget, Spent},
    document::{At, Node},
    manifest,
    problem::{Problem, Problems, quoted},
};

/// A patch or an image override.
pub(super) struct OverrideChange {
    pub(super) what: What,
    /// Its path in its file, and its position.
    pub(super) field: String,
    pub(super) at: At,
    /// Memory that it may add to an object.
    pub(super) bytes: usize,
}

pub(super) enum What {
    Patch(Box<Patch>),
    Image(v1::Image),
}

/// What becomes of an object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Kept,
    Dropped,
}

/// A change, and what it has met so far.
struct Tried<'f> {
    change: &'f OverrideChange,
    has_hit: bool,
    /// What to do if it hits nothing.
    advice: Option<String>,
}

/// The changes of one plan, in their order.
#[derive(Default)]
pub(crate) struct Changes<'f> {
    all: Vec<Tried<'f>>,
    /// Positions in `all`, by the name of their target; `None` for those that may hit any name.
    by_name: HashMap<Option<&'f str>, Vec<usize>>,
    reported: HashSet<(At, String)>,
}

impl<'f> Changes<'f> {
    pub(super) fn new(changes: impl Iterator<Item = &'f OverrideChange>) -> Self {
        let mut new = Self::default();
        for change in changes {
            let name = match &change.what {
                What::Patch(patch) => patch.target.name.as_deref(),
                What::Image(_) => None,
            };
            new.by_name.entry(name).or_default().push(new.all.len());
            new.all.push(Tried { change, has_hit: false, advice: None });
        }
        new
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Applies those that hit an object. One that is dropped gets them too, so that a change for
    /// all clusters still hits something.
    pub(crate) fn apply(
        &mut self,
        mut object: PatchObject<'_, '_>,
        problems: &mut Problems,
        budget: &Budget,
    ) -> Result<Fate, Spent> {
        let of_name = |name| self.by_name.get(&name).into_iter().flatten().copied();
        let mut positions: Vec<_> = of_name(Some(object.name)).chain(of_name(None)).collect();
        positions.sort_unstable();
        let mut fate = Fate::Kept;
        for position in positions {
            budget.check()?;
            let tried = &mut self.all[position];
            let change = tried.change;
            match &change.what {
                What::Image(image) => {
                    budget.spend(change.bytes * tried.replace(image, &mut object))?
                }
                What::Patch(patch) if patch.target.hits(&object) => {
                    tried.has_hit = true;
                    budget.spend(change.bytes)?;
                    if patch.drops() {
                        fate = Fate::Dropped;
                    }
                    self.report(change, patch, patch.apply(&mut object), problems);
                }
                What::Patch(patch) => tried.missed(patch, &object),
            }
        }
        Ok(fate)
    }

    fn report(
        &mut self,
        change: &OverrideChange,
        patch: &Patch,
        result: Result<Vec<MergeSlip>, PatchError>,
        problems: &mut Problems,
    ) {
        let mistakes = match result {
            Ok(slips) => slips
                .into_iter()
                .filter_map(|slip| slip.mistake(patch.target.name.is_none()))
                .collect(),
            Err(mistake) => vec![mistake],
        };
        for PatchError { at, message } in mistakes.into_iter().take(MAX_PROBLEMS) {
            // Another object may have shown the same mistake.
            if self.reported.insert((at, message.clone())) {
                problems.push(problem(change.path("merge"), at, message));
            }
        }
    }

    /// Reports the changes that have hit nothing.
    pub(crate) fn finish(self, problems: &mut Problems) {
        // A file that cannot be read may have their objects.
        if !problems.is_empty() {
            return;
        }
        for Tried { change, advice, .. } in self.all.into_iter().filter(|tried| !tried.has_hit) {
            let (field, message) = match &change.what {
                What::Patch(patch) => {
                    let correction = if change.field.is_empty() {
                        "correct the kind and the name that it is for"
                    } else {
                        "correct its `target`, which is KIND/NAME or a kind"
                    };
                    let advice = advice.as_deref().unwrap_or(correction);
                    let message = format!(
                        "the patch for {} hits no object; {advice}",
                        patch.target.describe()
                    );
                    (change.path("target"), message)
                }
                What::Image(image) => {
                    let advice = advice
                        .as_deref()
                        .unwrap_or("write its name as the manifests have it, without the tag");
                    let message =
                        format!("no container has the image {}; {advice}", quoted(&image.name));
                    (change.field.clone(), message)
                }
            };
            problems.push(Problem { hits_nothing: true, ..problem(field, change.at, message) });
        }
    }
}

impl OverrideChange {
    fn path(&self, key: &str) -> String {
        if self.field.is_empty() { key.to_owned() } else { format!("{}.{key}", self.field) }
    }
}

impl Tried<'_> {
    /// Returns the number of images that it has replaced.
    fn replace(&mut self, by: &v1::Image, object: &mut PatchObject<'_, '_>) -> usize {
        let mut count = 0;
        // Its containers are examples and defaults in a schema.
        if &*object.component.kind == "CustomResourceDefinition" {
            return count;
        }
        image::for_each(&mut object.component.configuration, &mut |container, node| {
            let old = node.as_str().unwrap_or_default();
            let name = Reference::parse(old).name;
            if let Some(new) = image::replaced(old, by) {
                *node = Node::string(node.at, new);
                count += 1;
            } else if name.rsplit('/').next() == by.name.rsplit('/').next() {
                self.advice = Some(format!("did you mean {}?", quoted(name)));
            } else if container == by.name {
                self.advice = Some(image::instead_of_container(name, by));
            } else if self.advice.is_none()
                && switchyard_service::spelling::edits_within(name, &by.name, 1) == Some(1)
            {
                self.advice = Some(format!("did you mean {}?", quoted(name)));
            }
        });
        self.has_hit |= count > 0;
        count
    }

    fn missed(&mut self, patch: &Patch, object: &PatchObject<'_, '_>) {
        let target = &patch.target;
        if target.labels.is_some() {
            self.advice.get_or_insert_with(|| {
                "compare its `labelSelector` with the labels of the objects".into()
            });
        } else if target.name.is_some() && target.is_of_kind(object) {
            let has_namespace = manifest::namespace(object.component).is_some();
            let why = if has_namespace {
                ""
            } else {
                " Its manifest has no namespace, so it gets the default one"
            };
            self.advice = Some(format!("did you mean {}?{why}", object.describe()));
        } else if target.name.is_some() || target.kind.as_deref() == Some(object.name) {
            self.advice.get_or_insert_with(|| {
                format!("write KIND/NAME; did you mean {}?", object.describe())
            });
        }
    }
}
