//! Links between the pages of the repository.

use std::{
    fs,
    path::{Path, PathBuf},
};

use switchyard_tests::harness::repository::root;

/// All links between pages work, those to a heading too.
#[test]
fn links_of_all_pages_lead_somewhere() {
    let pages = pages(root());
    assert!(pages.len() > 20, "only {} pages were found", pages.len());
    for page in pages {
        let text = fs::read_to_string(&page).unwrap();
        let links =
            text.split("](").skip(1).filter_map(|rest| rest.split_once(')').map(|(link, _)| link));
        for link in links.filter(|link| !link.starts_with("http") && !link.starts_with("mailto:")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target =
                if file.is_empty() { page.clone() } else { page.parent().unwrap().join(file) };
            assert!(target.exists(), "{} leads to {link}", page.display());
            let is_there = || {
                anchors(&fs::read_to_string(&target).unwrap())
                    .iter()
                    .any(|anchor| anchor == heading)
            };
            assert!(heading.is_empty() || is_there(), "{} leads to {link}", page.display());
        }
    }
}

/// Returns all pages below a folder that are part of the repository.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && !name.starts_with('.') && name != "target" && name != "node_modules" {
            found.extend(pages(&path));
        } else if name.ends_with(".md") {
            found.push(path);
        }
    }
    found
}

/// Returns the anchors of a page's headings, as GitHub makes them.
fn anchors(text: &str) -> Vec<String> {
    let mut is_code = false;
    let headings = text.lines().filter(|line| {
        is_code ^= line.starts_with("```");
        !is_code && line.starts_with('#')
    });
    let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
    let anchor = |heading: &str| {
        heading.trim_start_matches('#').trim().to_lowercase().chars().filter(is_kept).collect()
    };
    headings
        .map(|heading| {
            let anchor: String = anchor(heading);
            anchor.replace(' ', "-")
        })
        .collect()
}
