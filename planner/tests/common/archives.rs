//! Builders for archives, and for text as Windows saves it.
#![allow(dead_code, reason = "each test binary uses a part of this module")]

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;

pub(crate) fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, name, *content).unwrap();
    }
    builder.into_inner().unwrap()
}

pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Returns an image as Meshery exports it: the format of `docker save`, with one compressed layer.
pub(crate) fn exported(files: &[(&str, &[u8])]) -> Vec<u8> {
    let manifest =
        json!([{"Config": "sha256:c0", "RepoTags": ["shop:latest"], "Layers": ["1a.tar.gz"]}])
            .to_string();
    tar(&[
        ("sha256:c0", b"{}"),
        ("1a.tar.gz", &gzip(&tar(files))),
        ("manifest.json", manifest.as_bytes()),
    ])
}

/// Returns an OCI image layout in `folder`, with layers by title.
pub(crate) fn layout(folder: &str, layers: &[(&str, &[u8])]) -> Vec<u8> {
    let mut files = Vec::new();
    let mut descriptors = Vec::new();
    for (index, (title, content)) in layers.iter().enumerate() {
        // Descending, so that the order of the names is not that of the layers.
        let digest = 99 - index;
        files.push((format!("{folder}blobs/sha256/{digest}"), content.to_vec()));
        let annotations = json!({"org.opencontainers.image.title": title});
        descriptors.push(json!({"digest": format!("sha256:{digest}"), "annotations": annotations}));
    }
    for (name, content) in [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        ("index.json", json!({"manifests": [{"digest": "sha256:aa"}, {"digest": "sha256:aa"}]})),
        ("blobs/sha256/aa", json!({"layers": descriptors})),
    ] {
        files.push((format!("{folder}{name}"), content.to_string().into_bytes()));
    }
    tar(&files
        .iter()
        .map(|(name, content)| (name.as_str(), content.as_slice()))
        .collect::<Vec<_>>())
}

/// Returns a text in UTF-8 without a byte order mark, and with one in UTF-8 and in UTF-16 of both
/// byte orders.
pub(crate) fn encodings(text: &str) -> Vec<Vec<u8>> {
    let marked = format!("\u{feff}{text}");
    let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();
    vec![text.into(), marked.clone().into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
}
