//! Chooses the name of an object.

use switchyard_service::dns_name::{is_label, is_subdomain};

use crate::problem::quoted;

/// Name chosen for an object, and whether it needs a warning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Chosen<'a> {
    /// The only valid name.
    Plain(&'a str),
    /// `displayName`, and a different `metadata.name` that is valid too and is not used.
    Over(&'a str, &'a str),
    /// A name that is not valid in Kubernetes, chosen because the component has no valid name. The
    /// API server decides whether to accept it.
    Doubtful(&'a str),
}

impl<'a> Chosen<'a> {
    /// Returns the name.
    pub(crate) fn name(self) -> &'a str {
        match self {
            Self::Plain(name) | Self::Over(name, _) | Self::Doubtful(name) => name,
        }
    }
}

/// Rule for the names of objects of a kind. Its text describes a valid name for a person.
#[derive(derive_more::Display)]
pub(crate) enum Rule {
    /// A DNS-1123 subdomain, for most kinds.
    #[display("lower-case letters, digits, `-` and `.`")]
    Subdomain,
    /// A DNS-1123 subdomain with a maximum length in bytes, for Job and CronJob, because other
    /// objects are named after them.
    #[display("at most {_0} lower-case letters, digits, `-` and `.`")]
    Short(usize),
    /// A DNS-1123 label, for Namespace and StatefulSet.
    #[display("at most 63 lower-case letters, digits and `-`")]
    Label,
    /// A DNS-1035 label, which starts with a letter, for Service.
    #[display("at most 63 lower-case letters, digits and `-`, with a letter first")]
    LetterFirst,
    /// Any segment of a URL path, such as `system:node`, for RBAC and a few other kinds.
    #[display("any characters except `/`, `%` and spaces")]
    PathSegment,
    /// Exactly this name, with a description of its parts: `plural.group` for a
    /// CustomResourceDefinition, `version.group` for an APIService.
    #[display("{} ({_1})", quoted(_0))]
    Exactly(String, &'static str),
}

impl Rule {
    /// Returns the rule for a kind, as in API servers from 1.27 to 1.37. `inside` reads strings
    /// from the object's spec.
    pub(crate) fn of(group: &str, kind: &str, inside: impl Fn(&[&str]) -> Option<String>) -> Self {
        match (group, kind) {
            ("rbac.authorization.k8s.io", _)
            | ("certificates.k8s.io", "CertificateSigningRequest" | "ClusterTrustBundle")
            | ("networking.k8s.io", "IPAddress") => Self::PathSegment,
            ("", "Service") => Self::LetterFirst,
            ("", "Namespace") | ("apps", "StatefulSet") => Self::Label,
            ("batch", "Job") => Self::Short(63),
            // The Jobs of a CronJob have names that are eleven bytes longer.
            ("batch", "CronJob") => Self::Short(52),
            ("apiextensions.k8s.io", "CustomResourceDefinition") => Self::qualified(
                inside(&["names", "plural"]),
                inside(&["group"]),
                "its plural and its group",
            ),
            ("apiregistration.k8s.io", "APIService") => Self::qualified(
                inside(&["version"]),
                inside(&["group"]),
                "its version and its group",
            ),
            _ => Self::Subdomain,
        }
    }

    /// Returns the rule that a name must be `first.group`, or the usual rule if a part is missing.
    fn qualified(first: Option<String>, group: Option<String>, what: &'static str) -> Self {
        match (first, group) {
            (Some(first), Some(group)) => Self::Exactly(format!("{first}.{group}"), what),
            _ => Self::Subdomain,
        }
    }

    fn allows(&self, name: &str) -> bool {
        match self {
            Self::Subdomain => is_subdomain(name),
            Self::Short(most) => name.len() <= *most && is_subdomain(name),
            Self::Label => is_label(name),
            Self::LetterFirst => {
                is_label(name) && name.starts_with(|c: char| c.is_ascii_lowercase())
            }
            Self::PathSegment => {
                !matches!(name, "" | "." | "..") && !name.contains(['/', '%', ' '])
            }
            Self::Exactly(expected, _) => name == expected,
        }
    }
}

/// Chooses between `displayName` and `configuration.metadata.name`. Returns `None` if both are
/// empty.
pub(crate) fn choose<'a>(display: &'a str, configured: &'a str, rule: &Rule) -> Option<Chosen<'a>> {
    Some(match (rule.allows(display), rule.allows(configured)) {
        (true, true) if display != configured => Chosen::Over(display, configured),
        (true, _) => Chosen::Plain(display),
        (false, true) => Chosen::Plain(configured),
        (false, false) if !display.is_empty() => Chosen::Doubtful(display),
        (false, false) if !configured.is_empty() => Chosen::Doubtful(configured),
        (false, false) => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_display_name_wins_when_it_can_be_a_name() {
        assert_eq!(choose("web", "", &Rule::Subdomain), Some(Chosen::Plain("web")));
        assert_eq!(choose("web", "web", &Rule::Subdomain), Some(Chosen::Plain("web")));
        assert_eq!(choose("web", "other", &Rule::Subdomain), Some(Chosen::Over("web", "other")));
        assert_eq!(choose("web", "Not One", &Rule::Subdomain), Some(Chosen::Plain("web")));
        assert_eq!(choose("My Web", "web", &Rule::Subdomain), Some(Chosen::Plain("web")));
        assert_eq!(choose("", "web", &Rule::Subdomain), Some(Chosen::Plain("web")));
        assert_eq!(choose("My Web", "Not One", &Rule::Subdomain), Some(Chosen::Doubtful("My Web")));
        assert_eq!(choose("My Web", "", &Rule::Subdomain), Some(Chosen::Doubtful("My Web")));
        assert_eq!(choose("", "Not One", &Rule::Subdomain), Some(Chosen::Doubtful("Not One")));
        assert_eq!(choose("", "", &Rule::Subdomain), None);
    }

    #[test]
    fn rbac_takes_names_with_colons() {
        assert_eq!(
            choose("system:node", "", &Rule::PathSegment),
            Some(Chosen::Plain("system:node"))
        );
        assert_eq!(
            choose("system:node", "", &Rule::Subdomain),
            Some(Chosen::Doubtful("system:node"))
        );
    }

    #[test]
    fn a_kind_has_its_own_rule() {
        let rule = |group, kind, first: Option<&str>| {
            let inside = |keys: &[&str]| if keys == ["group"] { Some("ex.io") } else { first };
            Rule::of(group, kind, |keys| inside(keys).map(str::to_owned))
        };
        let chosen = |display, configured, rule: Rule| {
            choose(display, configured, &rule).map(Chosen::name).map(str::to_owned)
        };
        assert_eq!(
            chosen("my.service", "my-service", rule("", "Service", None)).as_deref(),
            Some("my-service")
        );
        assert_eq!(chosen("1st", "first", rule("", "Service", None)).as_deref(), Some("first"));
        assert_eq!(
            chosen("team.a", "team-a", rule("", "Namespace", None)).as_deref(),
            Some("team-a")
        );
        assert_eq!(
            chosen("my.service", "other", rule("serving.knative.dev", "Service", None)).as_deref(),
            Some("my.service")
        );
        let crd = rule("apiextensions.k8s.io", "CustomResourceDefinition", Some("widgets"));
        assert_eq!(chosen("widget", "widgets.ex.io", crd).as_deref(), Some("widgets.ex.io"));
        let service = rule("apiregistration.k8s.io", "APIService", Some("v1"));
        assert_eq!(chosen("metrics", "v1.ex.io", service).as_deref(), Some("v1.ex.io"));
        assert_eq!(chosen("my.db", "db", rule("apps", "StatefulSet", None)).as_deref(), Some("db"));
        let long = "a".repeat(53);
        assert_eq!(
            chosen(&long, "short", rule("batch", "CronJob", None)).as_deref(),
            Some("short")
        );
        assert_eq!(chosen(&long, "short", rule("batch", "Job", None)).as_deref(), Some(&*long));
        assert_eq!(
            chosen("a:b", "c", rule("certificates.k8s.io", "CertificateSigningRequest", None))
                .as_deref(),
            Some("a:b")
        );
    }
}
