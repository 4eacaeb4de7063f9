//! Starts the console and reads its pages.

use std::collections::BTreeMap;

use anyhow::ensure;

use super::{
    user::{RunningCommand, User},
    wait::wait_for,
};
use crate::console::{Reply, Visitor, url_in};

/// Starts the user's console for all contexts, and returns it with its URL.
pub async fn start(user: &User, flags: &str) -> (RunningCommand, String) {
    let line = format!("switchyard console --all-contexts --listen 127.0.0.1:0 {flags}");
    let mut console = user.start(&line).await;
    let url = url_in(&console.until("Ctrl-C ends it").await).unwrap();
    (console, url)
}

/// Does the same, and signs in.
pub async fn visit(user: &User, flags: &str) -> (RunningCommand, Visitor) {
    let (console, url) = start(user, flags).await;
    (console, Visitor::sign_in(&url).await.unwrap())
}

/// Asks for a page until its text has `wanted`.
pub async fn page_with(visitor: &Visitor, path: &str, wanted: &str) -> Reply {
    wait_for(async || {
        let reply = visitor.get(path).await.unwrap();
        ensure!(reply.text().contains(wanted), "no `{wanted}` in {}", reply.text());
        Ok(reply)
    })
    .await
}

/// Returns the first link of a page that has `part`.
#[track_caller]
pub fn link(page: &Reply, part: &str) -> String {
    let found = page.links().into_iter().find(|link| link.contains(part));
    let link = found.unwrap_or_else(|| panic!("no link has `{part}` in {}", page.body));
    link.split('#').next().unwrap().to_owned()
}

/// Returns the digest that the form of a rollout's page would send.
#[track_caller]
pub fn digest_on(page: &Reply) -> &str {
    let (_, rest) = page.body.split_once(r#"name="digest" value=""#).expect(&page.body);
    rest.split('"').next().unwrap()
}

/// Returns every page that can be reached from the first, each once it has all its data.
pub async fn all_pages(visitor: &Visitor) -> BTreeMap<String, Reply> {
    let mut pages = BTreeMap::new();
    let mut paths = vec!["/".to_owned()];
    while let Some(path) = paths.pop() {
        if pages.contains_key(&path) {
            continue;
        }

        let page = wait_for(async || {
            let page = visitor.get(&path).await.unwrap();
            let text = page.text();
            let is_loading = text.contains("not answered yet") || text.contains("What runs on");
            ensure!(!is_loading, "{path} is still loading");
            Ok(page)
        })
        .await;

        let links = page.links().into_iter().filter(|link| link.starts_with('/'));
        paths.extend(links.map(|link| link.split('#').next().unwrap().to_owned()));
        pages.insert(path, page);
    }
    pages
}
