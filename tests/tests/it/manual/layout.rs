//! The pages of the manual make a whole site.

use std::fs;

use switchyard_tests::harness::repository::{read, root};

/// Returns the paths of the pages in these folders of `docs`, from the root of the repository.
pub(super) fn pages_in(folders: &[&str]) -> Vec<String> {
    let entries =
        folders.iter().flat_map(|folder| fs::read_dir(root().join("docs").join(folder)).unwrap());
    let paths = entries
        .map(|entry| entry.unwrap().path().strip_prefix(root()).unwrap().display().to_string());
    paths.filter(|path| path.ends_with(".md")).collect()
}

fn all_pages() -> Vec<String> {
    let folders = fs::read_dir(root().join("docs"))
        .unwrap()
        .map(Result::unwrap)
        .filter(|entry| entry.path().is_dir());
    let folders: Vec<String> =
        folders.map(|entry| entry.file_name().into_string().unwrap()).collect();
    pages_in(&folders.iter().map(String::as_str).chain([""]).collect::<Vec<_>>())
}

#[test]
fn site_has_every_page_and_no_link_leaves_it() {
    let contents = read("docs/SUMMARY.md");
    let site = root().join("docs").canonicalize().unwrap();
    for page in all_pages().iter().filter(|page| *page != "docs/SUMMARY.md") {
        assert!(
            contents.contains(&format!("]({})", &page["docs/".len()..])),
            "docs/SUMMARY.md lacks {page}"
        );
        let text = read(page);
        let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        for link in links.filter(|link| !link.is_empty() && !link.contains(':')) {
            let target = root().join(page).with_file_name(link).canonicalize();
            // mdBook writes a README as index.html, and does not correct links to it.
            assert!(
                target.is_ok_and(|path| path.starts_with(&site)) && !link.ends_with("README.md"),
                "{page}: {link}"
            );
        }
    }
}
