//! Recognizes values that SOPS has encrypted. Deployed as they are, they would overwrite the real
//! values in a cluster.

use std::sync::LazyLock;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use memchr::memmem::Finder;

/// The beginning of every value that SOPS has encrypted.
pub const CIPHERTEXT: &str = "ENC[AES256_GCM,data:";

/// Annotation of an object that is meant to carry ciphertext, since the application decrypts it.
pub const ALLOW_CIPHERTEXT: &str = "switchyard.dev/allow-ciphertext";

/// The beginning of a ciphertext as it is, and in base64 at each of its three offsets.
static SPELLINGS: LazyLock<[Finder<'static>; 4]> = LazyLock::new(|| {
    let encoded = |offset: usize| {
        let text = STANDARD.encode(format!("{}{CIPHERTEXT}", " ".repeat(offset)));
        // The first and the last group depend on what stands beside it.
        text[4..text.len() - 4].to_owned()
    };

    [CIPHERTEXT.to_owned(), encoded(0), encoded(1), encoded(2)]
        .map(|spelling| Finder::new(&spelling).into_owned())
});

/// Reports whether a text has ciphertext anywhere, also within base64.
pub fn has_ciphertext(text: &[u8]) -> bool {
    text.len() >= CIPHERTEXT.len() && SPELLINGS.iter().any(|spelling| spelling.find(text).is_some())
}

/// Reports whether an object is meant to reach its cluster encrypted. `annotation` is its value of
/// [`ALLOW_CIPHERTEXT`].
pub fn is_intended(kind: &str, has_sops_section: bool, annotation: Option<&str>) -> bool {
    // The schema in a CRD may have an example.
    let is_plain_crd = kind == "CustomResourceDefinition" && !has_sops_section;
    is_plain_crd || kind == "SopsSecret" || annotation == Some("true")
}
