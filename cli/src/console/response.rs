//! Turns pages into responses.

use std::time::Duration;

use askama::Template;
use http::{
    HeaderMap, HeaderValue, StatusCode,
    header::{CONTENT_TYPE, ETAG, IF_NONE_MATCH, LOCATION, SET_COOKIE},
};
use sha2::{Digest as _, Sha256};
use switchyard_service::http1::{self, Response};

use super::problem::Problem;
use crate::output::html::{address::Address, page::Page};

const STYLE: &str = concat!(
    include_str!("../../templates/report.css"),
    include_str!("../../templates/console/style.css")
);
const SCRIPT: &str = include_str!("../../templates/console/script.js");
const ICON: &str = include_str!("../../templates/console/icon.svg");

/// The headers of every response. With them, markup that reached a page could neither run nor load
/// anything, and no other site can frame a page or read a response.
const GUARDS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src \
         'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
];

/// The header with the age of a page's oldest data, in milliseconds.
const AGE: &str = "switchyard-age";

/// What stands around every page.
pub(super) struct Frame<'a> {
    /// The first segment of the page's path.
    pub(super) section: &'a str,
    pub(super) age: Duration,
    pub(super) is_read_only: bool,
}

#[derive(Template)]
#[template(path = "console/frame.html")]
struct Document<'a> {
    frame: &'a Frame<'a>,
    page: &'a Page,
}

#[derive(Template)]
#[template(path = "console/problem.html")]
struct ProblemPage<'a> {
    problem: &'a Problem,
}

impl Frame<'_> {
    /// Returns the response with a page, or with why there is none. `asked` has the headers of the
    /// request.
    pub(super) fn around(&self, page: Result<Page, Problem>, asked: &HeaderMap) -> Response {
        let responded = match page {
            Ok(page) => self.unless_known(&page, asked),
            Err(problem) => Page::new(problem.heading(), &ProblemPage { problem: &problem })
                .and_then(|page| self.document(&page, problem.status())),
        };

        let mut response = responded.unwrap_or_else(|error| {
            http1::plain(StatusCode::INTERNAL_SERVER_ERROR, &Problem::from(error).text())
        });
        let age = u64::try_from(self.age.as_millis()).unwrap_or(u64::MAX);
        response.headers_mut().insert(AGE, age.into());
        response
    }

    /// Leaves the body out if the browser has this page already.
    fn unless_known(&self, page: &Page, asked: &HeaderMap) -> Result<Response, askama::Error> {
        let digest = Sha256::new().chain_update(&page.title).chain_update(&page.body).finalize();
        let tag = header(&format!("\"{digest:x}\""));

        let mut response = if asked.get(IF_NONE_MATCH) == Some(&tag) {
            empty(StatusCode::NOT_MODIFIED)
        } else {
            self.document(page, StatusCode::OK)?
        };
        response.headers_mut().insert(ETAG, tag);
        Ok(response)
    }

    fn document(&self, page: &Page, status: StatusCode) -> Result<Response, askama::Error> {
        let html = Document { frame: self, page }.render()?;
        let mut response = with_type(Response::new(html.into()), "text/html; charset=utf-8");
        *response.status_mut() = status;
        Ok(response)
    }
}

pub(super) fn asset(name: &str) -> Response {
    let (content, content_type) = match name {
        "style.css" => (STYLE, "text/css; charset=utf-8"),
        "script.js" => (SCRIPT, "text/javascript; charset=utf-8"),
        "icon.svg" => (ICON, "image/svg+xml"),
        _ => return http1::plain(StatusCode::NOT_FOUND, "The console has no such file."),
    };
    with_type(Response::new(content.into()), content_type)
}

pub(super) fn redirect(to: &Address, cookie: Option<String>) -> Response {
    let mut response = empty(StatusCode::SEE_OTHER);
    response.headers_mut().insert(LOCATION, header(&to.to_string()));
    response.headers_mut().extend(cookie.map(|cookie| (SET_COOKIE, header(&cookie))));
    response
}

/// Adds the headers that every response needs.
pub(super) fn guarded(mut response: Response) -> Response {
    for (name, value) in GUARDS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn empty(status: StatusCode) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

fn with_type(mut response: Response, content_type: &'static str) -> Response {
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn header(text: &str) -> HeaderValue {
    HeaderValue::try_from(text).expect("addresses, digests and cookies are visible ASCII")
}
