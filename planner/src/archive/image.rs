//! Finds the layers of an image in a tar file.
//!
//! Meshery writes the format of `docker save`, in which `manifest.json` names the files of the
//! layers. Registry clients write the OCI image layout, in which `index.json` leads to them by
//! digest.

use itertools::Itertools as _;

use super::{Error, Files, MAX_DEPTH, base_name};
use crate::{
    document::{self, Limits, Node, Text},
    problem::quoted,
};

/// Registries accept manifests of up to 4 MiB.
const LIMITS: Limits = Limits::for_bytes(4 << 20);
const SEVERAL: Error = Error::Image("contains several images");

/// A layer: an archive, or a single file.
pub(super) struct Layer<'a> {
    /// The title that it was pushed with, or else its path.
    pub(super) name: String,
    pub(super) content: &'a [u8],
}

/// Returns the layers from the lowest to the highest, or `None` if the files are not an image.
pub(super) fn layers<'a>(files: &Files<'a>) -> Result<Option<Vec<Layer<'a>>>, Error> {
    let layouts = files.keys().filter(|name| base_name(name) == "oci-layout");
    match layouts.at_most_one() {
        Ok(Some(marker)) => oci(files, marker.trim_end_matches("oci-layout")).map(Some),
        Err(_) => Err(SEVERAL),
        Ok(None) => docker(files),
    }
}

fn docker<'a>(files: &Files<'a>) -> Result<Option<Vec<Layer<'a>>>, Error> {
    // A Kubernetes manifest may have this name too.
    let Ok(manifest) = json(files, "manifest.json") else { return Ok(None) };
    let images = manifest.as_list().unwrap_or_default();
    let Some(paths) = images.first().and_then(|image| image.get(&["Layers"])?.as_list()) else {
        return Ok(None);
    };
    if images.len() > 1 {
        return Err(SEVERAL);
    }
    let layers = paths.iter().map(|path| {
        let path = path.as_str().unwrap_or_default();
        Ok(Layer { name: path.into(), content: file(files, path)? })
    });
    layers.collect::<Result<Vec<_>, Error>>().map(Some)
}

fn oci<'a>(files: &Files<'a>, folder: &str) -> Result<Vec<Layer<'a>>, Error> {
    let blob = |descriptor: &Node<'_>| {
        let digest = descriptor.str_at(&["digest"]).unwrap_or_default();
        format!("blobs/{}", digest.replacen(':', "/", 1))
    };
    let mut path = String::from("index.json");
    // An index may lead to another index.
    for _ in 0..MAX_DEPTH {
        let node = json(files, &format!("{folder}{path}"))?;
        if let Some(descriptors) = node.get(&["layers"]).and_then(Node::as_list) {
            let layers = descriptors.iter().map(|descriptor| {
                let path = blob(descriptor);
                let content = file(files, &format!("{folder}{path}"))?;
                let title = descriptor.str_at(&["annotations", "org.opencontainers.image.title"]);
                Ok(Layer { name: title.map_or(path, str::to_owned), content })
            });
            return layers.collect();
        }
        let mut paths =
            node.get(&["manifests"]).and_then(Node::as_list).unwrap_or_default().iter().map(blob);
        path = paths.next().ok_or(Error::Empty)?;
        // An image is listed once for each of its tags.
        if paths.any(|other| other != path) {
            return Err(SEVERAL);
        }
    }
    Err(Error::TooDeep)
}

fn file<'a>(files: &Files<'a>, path: &str) -> Result<&'a [u8], Error> {
    files
        .get(path)
        .copied()
        .flatten()
        .ok_or_else(|| Error::Damaged(format!("{} is missing", quoted(path))))
}

fn json<'a>(files: &Files<'a>, path: &str) -> Result<Node<'a>, Error> {
    let text = std::str::from_utf8(file(files, path)?).ok();
    let node = text.and_then(|text| document::read(Text::new(text), &LIMITS).0);
    node.ok_or_else(|| Error::Damaged(format!("{} is not valid JSON", quoted(path))))
}
