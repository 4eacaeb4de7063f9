//! A trace as a short tree.
//!
//! Our own calls, steps and writes are shown one by one; adjacent reads share a line. Spans of API
//! servers and etcd are only counted, except below one write, which serves as an example.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    screen::{Paint, Screen},
    wait::rounded,
};
use switchyard_tests::sandbox::{Span, Trace};

const CLUSTER: &str = "k8s.cluster.name";
const STATUS: &str = "http.response.status_code";

/// Reports whether a span is a request of ours to an API server.
fn is_request(span: &Span) -> bool {
    // The span of a failed step has the cluster's name too.
    is_ours(span)
        && span.attribute(CLUSTER).is_some()
        && verb(span).bytes().all(|byte| byte.is_ascii_uppercase())
}

/// Returns the name of a span; of a request only method and resource, since the step above it names
/// the object.
fn short_name(span: &Span) -> &str {
    if !is_request(span) {
        return &span.name;
    }
    span.name.match_indices(' ').nth(1).map_or(&span.name, |(end, _)| &span.name[..end])
}

/// Reports whether a span is a write that the executor sent.
pub(crate) fn is_write(span: &Span) -> bool {
    is_request(span) && !is_read(span)
}

/// Reports whether a span is a call of the executor to an adapter.
pub(crate) fn is_adapter_call(span: &Span) -> bool {
    is_ours(span) && span.name.starts_with("meshes.")
}

/// Reports whether a write created an object.
pub(crate) fn created_object(write: &Span) -> bool {
    write.attribute(STATUS) == Some("201")
}

fn is_read(span: &Span) -> bool {
    is_ours(span) && matches!(verb(span), "GET" | "WATCH")
}

fn verb(span: &Span) -> &str {
    span.name.split_once(' ').map_or(&span.name, |(verb, _)| verb)
}

fn is_ours(span: &Span) -> bool {
    span.service.starts_with("switchyard-")
}

/// Returns the trace as text.
pub(crate) fn draw(trace: &Trace, screen: &Screen) -> String {
    let mut below: BTreeMap<&str, Vec<&Span>> = BTreeMap::new();
    for span in &trace.spans {
        below.entry(span.parent.as_deref().unwrap_or_default()).or_default().push(span);
    }
    // The example is the first write that created an object, since creating goes down to etcd. It
    // must be below a step, because the run also writes Leases, which belong to no component.
    let of_step = |span: &&Span| {
        let parent = trace.spans.iter().find(|other| Some(&other.id) == span.parent.as_ref());
        parent.is_some_and(|parent| parent.name.starts_with("step "))
    };
    let examples =
        trace.spans.iter().filter(|span| is_write(span) && created_object(span)).filter(of_step);
    let example = examples.min_by_key(|span| span.start);
    let mut tree =
        Tree { below, example: example.map(|span| span.id.as_str()), screen, lines: Vec::new() };
    // A root of an API server is a span whose parent has not arrived, such as that of a watch.
    let roots: Vec<&Span> = trace.roots().filter(|span| is_ours(span)).collect();
    for root in roots {
        tree.span(root, "", "", false);
    }
    tree.lines.concat()
}

struct Tree<'a> {
    below: BTreeMap<&'a str, Vec<&'a Span>>,
    example: Option<&'a str>,
    screen: &'a Screen,
    lines: Vec<String>,
}

/// A span or several reads, shown as one line.
enum Entry<'a> {
    One(&'a Span),
    Reads(Vec<&'a Span>),
}

impl<'a> Tree<'a> {
    fn span(&mut self, span: &'a Span, indent: &str, branch: &str, whole: bool) {
        let whole = whole || Some(span.id.as_str()) == self.example;
        let hidden = if is_request(span) && !whole { self.hidden(&[span]) } else { String::new() };
        let text = self.text(span) + &self.screen.paint(Paint::Faint, &hidden);
        self.line(&rounded(span.duration()), indent, branch, &text);
        if !hidden.is_empty() {
            return;
        }
        let indent = match branch {
            "" => indent.to_owned(),
            "└ " => format!("{indent}  "),
            _ => format!("{indent}│ "),
        };
        let entries = entries(self.below.get(span.id.as_str()).map_or(&[], Vec::as_slice));
        let last = entries.len().saturating_sub(1);
        for (index, entry) in entries.into_iter().enumerate() {
            let branch = if index == last { "└ " } else { "├ " };
            match entry {
                Entry::One(span) => self.span(span, &indent, branch, whole),
                Entry::Reads(reads) => self.reads(&reads, &indent, branch),
            }
        }
    }

    fn reads(&mut self, reads: &[&'a Span], indent: &str, branch: &str) {
        let verb = reads.first().map_or("", |span| verb(span));
        let names: BTreeSet<&str> =
            reads.iter().map(|span| short_name(span)[verb.len()..].trim_start()).collect();
        let clusters: BTreeSet<&str> =
            reads.iter().filter_map(|span| span.attribute(CLUSTER)).collect();
        let names = Vec::from_iter(names).join(", ");
        let clusters = Vec::from_iter(clusters).join(", ");
        let start = reads.iter().map(|span| span.start).min().unwrap_or_default();
        let end = reads.iter().map(|span| span.end).max().unwrap_or_default();
        let took = rounded(std::time::Duration::from_nanos(end.saturating_sub(start)));
        let text = format!("{} × {verb} {names} on {clusters}{}", reads.len(), self.hidden(reads));
        let text = self.screen.paint(Paint::Faint, text);
        self.line(&took, indent, branch, &text);
    }

    fn line(&mut self, took: &str, indent: &str, branch: &str, text: &str) {
        let took = self.screen.paint(Paint::Faint, format!("{took:>7}"));
        self.lines.push(format!("{took}  {indent}{branch}{text}\n"));
    }

    fn text(&self, span: &Span) -> String {
        let name = match span.name.rsplit_once('/') {
            // A method with its package and service.
            Some((service, method)) if service.starts_with("switchyard.") => method,
            _ => short_name(span),
        };
        let paint = if is_ours(span) { Paint::Strong } else { Paint::Plain };
        let mut text = self.screen.paint(paint, name);
        let is_call = span.attribute("rpc.method").is_some();
        if !is_ours(span) || is_call {
            text += &self.screen.paint(Paint::Faint, format!(" ({})", span.service));
        }
        if let Some(cluster) =
            span.attribute(CLUSTER).filter(|cluster| !name.contains(&format!(" on {cluster}")))
        {
            text += &format!(" on {cluster}");
        }
        if let Some(status) = span.attribute(STATUS).filter(|_| is_ours(span)) {
            text += &format!(" → {status}");
        }
        if let Some(outcome) = span.attribute("switchyard.outcome") {
            text += &format!(": {}", outcome.trim_start_matches("VERDICT_").to_lowercase());
        }
        match &span.error {
            Some(error) if error.is_empty() => text + &self.screen.paint(Paint::Bad, " !"),
            Some(error) => text + &self.screen.paint(Paint::Bad, format!(" ! {error}")),
            None => text,
        }
    }

    /// Returns the number of spans below these and their services, or an empty string if there are
    /// none.
    fn hidden(&self, spans: &[&'a Span]) -> String {
        let mut todo: Vec<&str> = spans.iter().map(|span| span.id.as_str()).collect();
        let mut count = 0;
        let mut services = BTreeSet::new();
        while let Some(id) = todo.pop() {
            for span in self.below.get(id).into_iter().flatten() {
                count += 1;
                services.insert(span.service.as_str());
                todo.push(&span.id);
            }
        }
        match count {
            0 => String::new(),
            _ => format!("  + {count} of {}", Vec::from_iter(services).join(" and ")),
        }
    }
}

/// Groups successive reads with the same verb that succeeded.
fn entries<'a>(spans: &[&'a Span]) -> Vec<Entry<'a>> {
    let mut entries: Vec<Entry<'a>> = Vec::new();
    for &span in spans {
        match entries.last_mut() {
            Some(Entry::Reads(reads))
                if is_read(span)
                    && span.error.is_none()
                    && reads.iter().all(|read| verb(read) == verb(span)) =>
            {
                reads.push(span);
            }
            _ if is_read(span) && span.error.is_none() => entries.push(Entry::Reads(vec![span])),
            _ => entries.push(Entry::One(span)),
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(
        id: &str,
        parent: &str,
        service: &str,
        name: &str,
        attributes: &[(&str, &str)],
    ) -> Span {
        Span {
            trace_id: "t".into(),
            id: id.into(),
            parent: Some(parent.into()),
            service: service.into(),
            name: name.into(),
            start: 0,
            end: 2_000_000,
            kinds: BTreeMap::new(),
            attributes: attributes
                .iter()
                .map(|(key, value)| ((*key).into(), (*value).into()))
                .collect(),
            error: None,
            links: Vec::new(),
            events: Vec::new(),
        }
    }

    #[test]
    fn what_servers_did_is_counted_except_for_one_example() {
        let ours = "switchyard-executor";
        let east = ("k8s.cluster.name", "east");
        let west = ("k8s.cluster.name", "west");
        let spans = vec![
            span(
                "x",
                "away",
                ours,
                "switchyard.v1.ExecutorService/Execute",
                &[("rpc.method", "Execute")],
            ),
            span("l", "x", ours, "PATCH leases", &[west, (STATUS, "201")]),
            span("al", "l", "apiserver", "PATCH", &[]),
            span("r1", "x", ours, "GET /version on east", &[east]),
            span("r2", "x", ours, "GET /api", &[west]),
            span("a0", "r1", "apiserver", "GET", &[]),
            span("s", "x", ours, "step db", &[]),
            span("w1", "s", ours, "WATCH secrets", &[east]),
            span("p1", "s", ours, "PATCH secrets shop/db on east", &[east, (STATUS, "201")]),
            span("a1", "p1", "apiserver", "PATCH", &[]),
            span("e1", "a1", "etcd", "txn", &[]),
            span("p2", "s", ours, "PATCH secrets", &[west, (STATUS, "201")]),
            span("a2", "p2", "apiserver", "PATCH", &[]),
            span("e2", "a2", "etcd", "txn", &[]),
        ];
        let expected = " 2.0 ms  Execute (switchyard-executor)\n 2.0 ms  ├ PATCH leases on west → \
                        201  + 1 of apiserver\n 2.0 ms  ├ 2 × GET /api, /version on east, west  + \
                        1 of apiserver\n 2.0 ms  └ step db\n 2.0 ms    ├ 1 × WATCH secrets on \
                        east\n 2.0 ms    ├ PATCH secrets on east → 201\n 2.0 ms    │ └ PATCH \
                        (apiserver)\n 2.0 ms    │   └ txn (etcd)\n 2.0 ms    └ PATCH secrets on \
                        west → 201  + 2 of apiserver and etcd\n";
        assert_eq!(draw(&Trace { spans }, &Screen::plain()), expected);
    }
}
