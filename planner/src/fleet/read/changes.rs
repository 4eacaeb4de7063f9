//! Reads patches and images: those of an override, and those of a request.

use std::sync::Arc;

use switchyard_proto::v1;

use super::{FleetField, FleetReader, MAX_BYTES, MAX_TEXT};
use crate::{
    budget::Budget,
    document::{At, Node, Path, Value},
    fleet::{
        Common, Invalid,
        change::{OverrideChange, What},
        image,
        merge::PatchError,
        patch::{Patch, PatchTarget},
        problem,
    },
    problem::{quoted, shortened},
};

const MAX_FILES: usize = 1_000;

impl Common {
    /// Reads the patches and images of a request. If the budget is spent, the result is
    /// meaningless.
    pub(crate) fn read(
        files: &[v1::File],
        images: &[v1::Image],
        budget: &Budget,
    ) -> Result<Arc<Self>, Invalid> {
        let mut common = Self::default();
        // Positions of the images, which are in no file.
        let of_request = FleetReader::new("", &[], At::PATCHES, budget);
        let refuse =
            |field: String, why| of_request.fleet.invalid(vec![problem(field, At::PATCHES, why)]);
        if files.len() > MAX_FILES
            || files.iter().map(|file| file.content.len()).sum::<usize>() > MAX_BYTES
        {
            let why = format!(
                "there are too many patches; the limits are {MAX_FILES} files, and {MAX_BYTES} \
                 bytes together"
            );
            return Err(refuse("patches".into(), why));
        }
        common.files.push(of_request.fleet.file.clone());
        let mut start = At::PATCHES.offset() + 1;
        for file in files {
            let name =
                if file.name.len() > MAX_TEXT { shortened(&file.name) } else { file.name.clone() };
            let mut reader = FleetReader::new(&name, &file.content, At::new(start), budget);
            common.changes.extend(reader.patch_file());
            reader.fleet.check(reader.problems)?;
            start += reader.fleet.file.text.len() + 1;
            common.files.push(reader.fleet.file);
        }
        for (position, image) in images.iter().enumerate() {
            let field = format!("images[{position}]");
            image::check(image).map_err(|why| refuse(field.clone(), why.to_string()))?;
            common.changes.push(of_image(image.clone(), field, At::PATCHES));
        }
        Ok(Arc::new(common))
    }
}

fn of_image(image: v1::Image, field: String, at: At) -> OverrideChange {
    OverrideChange {
        bytes: prost::Message::encoded_len(&image),
        what: What::Image(image),
        field,
        at,
    }
}

impl FleetReader<'_> {
    /// Reads a file whose documents are patches or lists of them.
    fn patch_file(&mut self) -> Vec<OverrideChange> {
        let documents = self.documents_of_file();
        let mut patches = Vec::new();
        for document in documents.iter().filter(|document| !document.is_null()) {
            let whole = (document, Path::root());
            patches.extend(if document.as_list().is_some() {
                self.items(Some(whole), usize::MAX)
            } else {
                vec![whole]
            });
        }
        // A file that was cut short must not take its patches back in silence.
        if patches.is_empty() && self.problems.is_empty() {
            self.problems.push(problem(
                "",
                self.fleet.file.start,
                "the file has no patch; add one, or leave the file out",
            ));
        }
        patches.iter().filter_map(|patch| self.patch(patch)).collect()
    }

    pub(super) fn patch(&mut self, whole: &FleetField<'_>) -> Option<OverrideChange> {
        if whole.0.has(&["op"]) {
            return self.refuse(
                whole,
                "a JSON patch is not supported; write the fields to set in `merge`, beside a \
                 `target`",
            );
        }
        let is_manifest = whole.0.has(&["kind"]);
        let known = self.problems.len();
        let [target, labels, merge] = if is_manifest {
            [None, None, Some(whole.clone())]
        } else {
            self.fields(whole, ["target", "labelSelector", "merge"])?
        };
        // Without one of the two, the patch would hit more objects than it was written for.
        self.refuse_empty_values(whole, &["target", "labelSelector"]);
        if self.problems.len() > known {
            return None;
        }
        let incomplete = "a patch needs `merge`, and `target` or `labelSelector`, as in {target: \
                          Deployment/web, merge: {spec: {replicas: 6}}}; or it is a part of a \
                          manifest, with `kind` and `metadata.name`";
        let (merge, path) = merge.or_else(|| self.refuse(whole, incomplete))?;
        let at = target.as_ref().or(labels.as_ref()).map_or(merge.at, |field| field.0.at);
        let merge = merge
            .as_str()
            .map_or_else(|| Some(merge.clone()), |text| self.document(text, merge.at))?;
        let mut target = match &target {
            Some(field) => self.target(field)?,
            None if labels.is_some() => PatchTarget::default(),
            None => PatchTarget::of_head(&merge).or_else(|| self.refuse(whole, incomplete))?,
        };
        if let Some(field) = &labels {
            self.selector(field)?;
            target.labels = field.0.as_str().map(str::to_owned);
        }
        let bytes = merge.value.bytes();
        let Value::Map(merge) = merge.value else {
            return self.wrong(&(&merge, path), "a map of the fields to set");
        };
        match Patch::new(target, merge) {
            Ok(patch) => Some(OverrideChange {
                what: What::Patch(Box::new(patch)),
                field: whole.1.to_string(),
                at,
                bytes,
            }),
            Err(PatchError { at, message }) => {
                self.refuse(&(&Node::new(at, Value::Null), path), message)
            }
        }
    }

    fn target(&mut self, field: &FleetField<'_>) -> Option<PatchTarget> {
        let forms = "KIND, KIND/NAME or KIND/NAMESPACE/NAME; labels go into `labelSelector`";
        if field.0.as_map().is_some() {
            return self.wrong(field, forms);
        }
        let text = self.text(field, MAX_TEXT)?;
        PatchTarget::parse(text)
            .or_else(|| self.refuse(field, format!("{} is no object; write {forms}", quoted(text))))
    }

    /// Reads a list as in a kustomization, or a map from names to images.
    pub(super) fn images(&mut self, images: Option<FleetField<'_>>) -> Vec<OverrideChange> {
        let Some((map, path)) =
            images.as_ref().and_then(|(node, path)| Some((node.as_map()?, path)))
        else {
            return self
                .items(images, usize::MAX)
                .iter()
                .filter_map(|item| self.image(item))
                .collect();
        };
        let short = map.iter().filter_map(|entry| {
            let field = (&entry.node, path.clone().key(&entry.key));
            let image =
                image::parse_image(&format!("{}={}", entry.key, self.text(&field, MAX_TEXT)?));
            self.checked_image(&field, image)
        });
        short.collect()
    }

    fn image(&mut self, whole: &FleetField<'_>) -> Option<OverrideChange> {
        const KEYS: [&str; 4] = ["name", "newName", "newTag", "digest"];
        let known = self.problems.len();
        let fields = self.fields(whole, KEYS)?;
        self.refuse_empty_values(whole, &KEYS);
        let [name, new_name, new_tag, digest] = fields.map(|field| match field {
            // A number is refused, because the tag 1.10 would become 1.1.
            Some(field) => self.text(&field, MAX_TEXT).map(str::to_owned),
            None => Some(String::new()),
        });
        if self.problems.len() > known {
            return None;
        }
        let image =
            v1::Image { name: name?, new_name: new_name?, new_tag: new_tag?, digest: digest? };
        self.checked_image(whole, image::check(&image).map(|()| image))
    }

    fn checked_image(
        &mut self,
        field: &FleetField<'_>,
        image: Result<v1::Image, image::ImageError>,
    ) -> Option<OverrideChange> {
        let image = self.accept(field, image)?;
        Some(of_image(image, field.1.to_string(), field.0.at))
    }
}
