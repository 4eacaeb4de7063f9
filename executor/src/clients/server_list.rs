//! Reads the files of `--webhooks` and `--prometheus-config`, which are lists of servers.

use std::{io, path::Path};

use serde::de::DeserializeOwned;
use switchyard_service::file;

/// A mistake in the file. The messages quote none of its values, which may be secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error<ItemError> {
    #[error("it cannot be read: {0}")]
    Unreadable(io::Error),
    #[error("{cause}; it must be a list whose items have {keys}")]
    Malformed { cause: String, keys: &'static str },
    #[error("item {number}: {error}")]
    Item { number: usize, error: ItemError },
}

/// Passes each item of a file to `add`. `keys` describes the keys of an item, for errors.
pub(super) fn read<Item: DeserializeOwned, ItemError>(
    path: &Path,
    keys: &'static str,
    mut add: impl FnMut(Item) -> Result<(), ItemError>,
) -> Result<(), Error<ItemError>> {
    let text = file::text(path).map_err(Error::Unreadable)?;
    let lists: Vec<Vec<Item>> =
        file::documents(&text, serde_saphyr::Options::default()).map_err(|error| {
            let cause = unknown_key(&error, &text).unwrap_or_else(|| file::unparsed(&error));
            Error::Malformed { cause, keys }
        })?;

    for (item, number) in lists.into_iter().flatten().zip(1..) {
        add(item).map_err(|error| Error::Item { number, error })?;
    }
    Ok(())
}

/// Names the key that an error is about. Within `{}`, YAML takes what follows a comma in a secret
/// for a key, so only a short word before a colon is named.
fn unknown_key(error: &serde_saphyr::Error, text: &str) -> Option<String> {
    const LONGEST_KEY: usize = 24;
    let serde_saphyr::Error::SerdeUnknownField { field, location, .. } = error.without_snippet()
    else {
        return None;
    };

    let is_word = field.chars().all(|letter| letter.is_ascii_alphabetic() || "_-".contains(letter));
    if !is_word || field.len() > LONGEST_KEY || !text.contains(&format!("{field}:")) {
        return None;
    }
    Some(format!("line {} has the unknown key `{field}`", location.line()))
}
