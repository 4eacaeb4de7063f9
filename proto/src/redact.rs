//! Removes kubeconfigs, designs, manifests and credentials from URLs, steps and `Debug` output.

use std::fmt;

use itertools::Itertools as _;

use crate::{
    meshes::{ProcessOamRequest, ProvisionRequest},
    v1::{
        AdapterRoute, Chart, ChartInput, ClusterAccess, ClusterValues, Design, DirectRoute,
        EncodedPart, ExecuteRequest, File, GetRevisionResponse, LastRevision, LookupResult, Patch,
        PlanSource, PlanStep, ReleaseRevision, RenderedChart, cluster_access, design,
        execute_request::Part, plan_step::Route,
    },
};

/// Returns the part of a URL that may contain credentials, without the `@` after it.
pub fn userinfo(url: &str) -> Option<&str> {
    let authority = url.split_once("://")?.1.split(['/', '?', '#']).next()?;
    Some(authority.rsplit_once('@')?.0)
}

/// Returns a URL without credentials.
pub fn without_userinfo(url: &str) -> String {
    match userinfo(url) {
        Some(userinfo) => url.replacen(&format!("{userinfo}@"), "", 1),
        None => url.to_owned(),
    }
}

/// Returns a URL that is safe to log: without credentials, and without the values in its query,
/// which may include a signature.
pub fn presentable(url: &str) -> String {
    let url = without_userinfo(url);
    let Some((place, query)) = url.split_once('?') else { return url };
    let (query, fragment) = query.split_once('#').unwrap_or((query, ""));
    let mut names = query.split('&').map(|pair| match pair.split_once('=') {
        Some((name, _)) => format!("{name}=[redacted]"),
        None => "[redacted]".to_owned(),
    });
    let separator = if fragment.is_empty() { "" } else { "#" };
    format!("{place}?{}{separator}{fragment}", names.join("&"))
}

/// Returns a text, such as the message of another program, with each URL in it [`presentable`].
pub fn with_presentable_urls(text: &str) -> String {
    let hide = |word: &str| {
        if word.contains("://") {
            presentable(word.trim_end()) + &word[word.trim_end().len()..]
        } else {
            word.to_owned()
        }
    };
    text.split_inclusive(char::is_whitespace).map(hide).collect()
}

impl PlanStep {
    /// Returns the step without its manifest, its declaration and the secrets of its chart.
    pub fn without_content(mut self) -> Self {
        match &mut self.route {
            Some(Route::Direct(direct)) => direct.manifest = String::new(),
            Some(Route::Adapter(adapter)) => adapter.declaration = String::new(),
            None => {}
        }
        if let Some(chart) = &mut self.chart {
            chart.url = presentable(&chart.url);
            chart.values = String::new();
        }
        self
    }
}

/// Implements `Debug` with the listed fields and no others. Of a field after `size of`, it shows
/// only the number of bytes.
macro_rules! debug_with_fields {
    ($message:ident: $($field:ident),+ $(; size of $content:ident)?) => {
        impl fmt::Debug for $message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($message))
                    $(.field(stringify!($field), &self.$field))+
                    $(.field(stringify!($content), &format_args!("{} bytes", self.$content.len())))?
                    .finish()
            }
        }
    };
}

debug_with_fields!(AdapterRoute: host, port, clusters, protocol);
debug_with_fields!(ChartInput: from_helm; size of archive);
debug_with_fields!(ClusterAccess: name, source);
debug_with_fields!(ClusterValues: clusters);
debug_with_fields!(Design: source);
debug_with_fields!(DirectRoute: clusters; size of manifest);
debug_with_fields!(File: name; size of content);
debug_with_fields!(GetRevisionResponse: source);
debug_with_fields!(LastRevision: error, is_in_place);
debug_with_fields!(LookupResult: lookup, error; size of json);
debug_with_fields!(Patch: target);
debug_with_fields!(PlanSource: clusters, chart);
debug_with_fields!(ProcessOamRequest: delete_op);
debug_with_fields!(ProvisionRequest: delete_op);
debug_with_fields!(ReleaseRevision: number, chart_name, chart_version);
debug_with_fields!(RenderedChart: name, version);

impl fmt::Debug for Chart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Chart")
            .field("url", &presentable(&self.url))
            .field("version", &self.version)
            .field("namespace", &self.namespace)
            .field("values", &format_args!("{} bytes", self.values.len()))
            .finish()
    }
}

impl fmt::Debug for cluster_access::Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kubeconfig(_) => f.write_str("Kubeconfig([redacted])"),
            Self::Context(context) => f.debug_tuple("Context").field(context).finish(),
        }
    }
}

impl fmt::Debug for design::Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Document(text) => write!(f, "Document({} bytes)", text.len()),
            Self::Structured(_) => f.write_str("Structured(..)"),
            Self::Files(files) => files.fmt(f),
            Self::FilesByCluster(files) => files.fmt(f),
            Self::Chart(chart) => chart.fmt(f),
        }
    }
}

impl fmt::Debug for EncodedPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncodedPart")
            .field("kind", &self.kind())
            .field("bytes", &format_args!("{} bytes", self.bytes.len()))
            .finish()
    }
}

impl fmt::Debug for ExecuteRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Manifests may contain Secret data, so only the kind of the part is shown.
        let part = match &self.part {
            None => "none",
            Some(Part::Header(_)) => "header",
            Some(Part::Step(_)) => "step",
            Some(Part::Trailer(_)) => "trailer",
            Some(Part::Cluster(_)) => "cluster",
            Some(Part::Cancel(_)) => "cancel",
            Some(Part::Encoded(_)) => "encoded",
            Some(Part::Start(_)) => "start",
            Some(Part::Expect(_)) => "expect",
            Some(Part::Stored(_)) => "stored",
            Some(Part::Source(_)) => "source",
            Some(Part::Approval(_)) => "approval",
            Some(Part::FollowUp(_)) => "follow_up",
        };
        f.debug_struct("ExecuteRequest").field("part", &part).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_says_nothing_of_the_content() {
        const CANARY: &str = "canary-7f1";
        let shown = [
            format!(
                "{:?}",
                ClusterAccess {
                    name: "c".into(),
                    source: Some(cluster_access::Source::Kubeconfig(CANARY.into()))
                }
            ),
            format!("{:?}", Design { source: Some(design::Source::Document(CANARY.into())) }),
            format!("{:?}", Chart { url: format!("https://u:{CANARY}@h/x"), ..Default::default() }),
            format!("{:?}", Chart { values: CANARY.into(), ..Default::default() }),
            format!("{:?}", DirectRoute { manifest: CANARY.into(), ..Default::default() }),
            format!("{:?}", AdapterRoute { declaration: CANARY.into(), ..Default::default() }),
            format!(
                "{:?}",
                ProcessOamRequest { kube_configs: vec![CANARY.into()], ..Default::default() }
            ),
            format!(
                "{:?}",
                ProvisionRequest { kube_configs: vec![CANARY.into()], ..Default::default() }
            ),
        ];
        for text in shown {
            assert!(!text.contains(CANARY), "{text}");
        }
        let file = File { name: "a.yaml".into(), content: CANARY.into(), ..Default::default() };
        assert_eq!(format!("{file:?}"), r#"File { name: "a.yaml", content: 10 bytes }"#);
    }

    #[test]
    fn url_is_shown_without_credentials_and_otherwise_whole() {
        for (url, shown) in [
            ("https://user:p%40ss@host:5000/a/b.tgz?c=d@e", "https://host:5000/a/b.tgz?c=d@e"),
            ("oci://token@host/a", "oci://host/a"),
            ("oci://host/a@sha256:0", "oci://host/a@sha256:0"),
            ("no url", "no url"),
        ] {
            assert_eq!(without_userinfo(url), shown);
        }
    }

    #[test]
    fn url_is_presented_without_the_values_of_its_query() {
        for (url, shown) in [
            (
                "https://u:p@host/a.tgz?X-Amz-Signature=5f&v=1#x",
                "https://host/a.tgz?X-Amz-Signature=[redacted]&v=[redacted]#x",
            ),
            ("https://host/a.tgz?5f1c", "https://host/a.tgz?[redacted]"),
            ("oci://host/a", "oci://host/a"),
        ] {
            assert_eq!(presentable(url), shown);
        }
    }
}
