//! Reads the files, folders and standard input that `-f` names.

use std::{
    collections::HashSet,
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use switchyard_proto::{presentable, v1::File};
use walkdir::{DirEntry, WalkDir};

use super::{
    download::{self, TlsOptions},
    error::ReadError,
};
use crate::limits::MAX_BYTES;

/// Extensions of the files that are read in a folder, as by kubectl.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// Returns the files in the order of the arguments, those of a folder by name, and each file once.
pub(crate) fn read(paths: &[PathBuf]) -> Result<Vec<File>, ReadError> {
    let mut files = Vec::new();
    let mut seen = HashSet::new();
    let mut room = MAX_BYTES;
    for path in paths.iter().map(|path| expand(path)).collect::<Result<Vec<_>, _>>()?.concat() {
        // A pipe of the shell has no canonical path.
        if !seen.insert(fs::canonicalize(&path).unwrap_or_else(|_| path.clone())) {
            continue;
        }
        let mut content = Vec::new();
        let limit = room as u64 + 1;
        let (name, read) = if is_stdin(&path) {
            ("<stdin>".into(), io::stdin().take(limit).read_to_end(&mut content))
        } else {
            let read = fs::File::open(&path).and_then(|file| {
                content.reserve_exact(file.metadata()?.len().min(limit) as usize);
                file.take(limit).read_to_end(&mut content)
            });
            (path.display().to_string(), read)
        };
        read.map_err(|source| ReadError::Unreadable { path, source })?;
        let too_large = || ReadError::TooLarge { file: name.clone() };
        room = room.checked_sub(content.len()).ok_or_else(too_large)?;
        files.push(File { name, content: content.into(), ..File::default() });
    }
    Ok(files)
}

fn is_stdin(path: &Path) -> bool {
    path == Path::new("-")
}

/// Returns the content of one file, or of standard input.
pub(crate) fn content(path: &Path) -> Result<Vec<u8>, ReadError> {
    if path.is_dir() {
        return Err(ReadError::Unreadable {
            path: path.to_owned(),
            source: io::ErrorKind::IsADirectory.into(),
        });
    }
    Ok(read(&[path.to_owned()])?.into_iter().flat_map(|file| file.content).collect())
}

/// Reads a file that is named by a flag of its own, or downloads it.
pub(crate) async fn file_or_url(path: &Path, tls: &TlsOptions) -> Result<File, ReadError> {
    let Some(url) = download::url_in(path) else { return one_file(path).await };
    Ok(File {
        name: presentable(url),
        content: download::get(url, None, tls).await?,
        ..File::default()
    })
}

/// Reads a file that is named by a flag of its own.
pub(crate) async fn one_file(path: &Path) -> Result<File, ReadError> {
    if let Some(url) = download::url_in(path) {
        return Err(ReadError::UrlForFile { url: presentable(url) });
    }
    let owned = path.to_owned();
    let content = tokio::task::spawn_blocking(move || content(&owned))
        .await
        .map_err(|error| ReadError::System(error.into()))??;
    Ok(File { name: path.display().to_string(), content: content.into(), ..File::default() })
}

fn expand(path: &Path) -> Result<Vec<PathBuf>, ReadError> {
    if is_stdin(path) || !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let is_hidden = |entry: &DirEntry| entry.depth() > 0 && has_hidden_name(entry.path());
    let mut found = Vec::new();
    // A file that is skipped would be pruned, so links are followed and every error counts.
    for entry in WalkDir::new(path)
        .follow_links(true)
        .sort_by_file_name()
        .into_iter()
        .filter_entry(|entry| !is_hidden(entry))
    {
        let entry = match entry {
            Ok(entry) => entry,
            // The link is followed before the filter sees it.
            Err(error) if error.depth() > 0 && error.path().is_some_and(has_hidden_name) => {
                continue;
            }
            Err(error) => {
                let path = error.path().unwrap_or(path).to_owned();
                let source = error
                    .into_io_error()
                    .unwrap_or_else(|| io::Error::other("the link forms a loop"));
                return Err(ReadError::Unreadable { path, source });
            }
        };
        let extension = entry.path().extension().unwrap_or_default();
        if entry.file_type().is_file()
            && EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known))
        {
            found.push(entry.into_path());
        }
    }
    if found.is_empty() {
        return Err(ReadError::EmptyFolder(path.to_owned()));
    }
    Ok(found)
}

/// Such as `.git`, the lock files of editors, and the `..data` of a mounted ConfigMap.
fn has_hidden_name(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn folder_is_read_recursively_by_name_and_each_file_once() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        for name in ["in/b.YAML", "in/a/z.json", "in/.git/x.yaml", "in/README.md", "out/c.yml"] {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), name).unwrap();
        }
        symlink(root.join("out"), root.join("in/linked")).unwrap();
        symlink("editor@host", root.join("in/.#b.yaml")).unwrap();

        let files = read(&[root.join("in"), root.join("in/b.YAML")]).unwrap();

        let contents: Vec<_> =
            files.iter().map(|file| String::from_utf8_lossy(&file.content)).collect();
        assert_eq!(contents, ["in/a/z.json", "in/b.YAML", "out/c.yml"]);
    }

    #[test]
    fn broken_link_and_empty_folder_are_errors() {
        let root = tempfile::tempdir().unwrap();
        let error = || read(&[root.path().to_owned()]).unwrap_err().to_string();
        assert!(error().contains("has no .yaml"), "{}", error());
        fs::write(root.path().join("a.yaml"), "").unwrap();
        symlink("nowhere", root.path().join("b.yaml")).unwrap();
        assert!(error().contains("b.yaml: No such file"), "{}", error());
    }
}
