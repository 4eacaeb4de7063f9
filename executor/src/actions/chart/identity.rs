//! Identity of a chart, read from its URL without the version, so that a release is still
//! recognized after an upgrade.
//!
//! A release is found again by its chart's repository and name. Both are read from the URL, so they
//! are known before the chart is fetched, and stay the same for the next version:
//! `https://h/download/app-1.2.3/app-1.2.3.tgz` and `https://h/download/app-1.3.0/app-1.3.0.tgz`
//! are one chart.

use percent_encoding::percent_decode_str;
use uuid::Uuid;

/// Label on releases that identifies the chart they were installed from.
pub(super) const LABEL: &str = "switchyard.chart";

/// A chart without its version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChartIdentity {
    /// Without credentials and query.
    repository: String,
    /// As in the URL. Nearly always also the chart's own name.
    pub(super) name: String,
}

impl ChartIdentity {
    pub(super) fn of(url: &str) -> Self {
        let url = switchyard_proto::without_userinfo(url);
        let (scheme, rest) = url.split_once("://").unwrap_or(("", &url));
        let place = rest.split(['?', '#']).next().unwrap_or_default();
        let (host, path) = place.split_once('/').unwrap_or((place, ""));
        let (folder, last) = path.rsplit_once('/').unwrap_or(("", path));
        let (name, version) = match scheme {
            "oci" => (last.split([':', '@']).next().unwrap_or_default(), None),
            _ => file(last),
        };
        let repository = match version {
            Some(version) => folder.replace(version.trim_start_matches('v'), ""),
            None => folder.to_owned(),
        };
        Self { repository: format!("{scheme}://{host}/{repository}"), name: name.to_owned() }
    }

    /// Returns the label that identifies a release of this chart.
    pub(super) fn label(&self) -> String {
        let text = format!("{}/{}", self.repository, self.name);
        format!("{LABEL}={}", Uuid::new_v5(&Uuid::NAMESPACE_URL, text.as_bytes()))
    }
}

/// Returns name and version from the file name of an archive, such as `app-1.2.3.tgz`.
fn file(file: &str) -> (&str, Option<&str>) {
    let stem = [".tgz", ".tar.gz"].iter().find_map(|end| file.strip_suffix(end)).unwrap_or(file);
    let dash =
        stem.match_indices('-').map(|(at, _)| at).find(|at| begins_as_version(&stem[at + 1..]));
    dash.map_or((stem, None), |at| (&stem[..at], Some(&stem[at + 1..])))
}

/// Reports whether a text begins with two numbers and a dot between them, after an optional `v`.
fn begins_as_version(text: &str) -> bool {
    let text = text.strip_prefix('v').unwrap_or(text);
    let after = text.trim_start_matches(|c: char| c.is_ascii_digit());
    after.len() < text.len()
        && after
            .strip_prefix('.')
            .is_some_and(|next| next.starts_with(|c: char| c.is_ascii_digit()))
}

/// Reports whether the URL names a file. Helm names the archive after the last part of the decoded
/// path. If that part were empty or `..`, helm would write the archive outside of its folder.
pub(super) fn names_a_file(url: &str) -> bool {
    let (_, rest) = url.split_once("://").unwrap_or_default();
    let place = rest.split(['?', '#']).next().unwrap_or_default();
    let Some((_, path)) = place.split_once('/') else { return false };
    let path = percent_decode_str(path).decode_utf8_lossy();
    let last = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    !matches!(last, "" | "." | "..")
}

/// Reads a chart's version as helm does: a `v` may come before it, minor and patch may be left out,
/// and numbers may have leading zeros.
pub(super) fn version(text: &str) -> Option<semver::Version> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (core, rest) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let missing = 2_usize.checked_sub(core.matches('.').count())?;
    let numbers = core.split('.').map(|number| Some(number.parse::<u64>().ok()?.to_string()));
    let core = numbers.collect::<Option<Vec<_>>>()?.join(".");
    semver::Version::parse(&format!("{core}{}{rest}", ".0".repeat(missing))).ok()
}

/// Returns the version in `listed`, a chart's name and version as helm shows them, if it is the
/// chart `name`. `handler-2-0.2.0` could be a pre-release of version 2 of `handler`, but is far
/// more likely of `handler-2`; the name of its `release` is another sign.
pub(super) fn version_in<'a>(listed: &'a str, release: &str, name: &str) -> Option<&'a str> {
    let after = |name: &str| {
        listed.strip_prefix(name)?.strip_prefix('-').filter(|suffix| version(suffix).is_some())
    };
    let is_of_other = |suffix: &str| {
        (!begins_as_version(suffix) && file(suffix).1.is_some())
            || (release.len() > name.len() && after(release).is_some())
    };
    after(name).filter(|suffix| !is_of_other(suffix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_one_chart_are_one_chart() {
        for (one, other, name) in [
            ("https://h/app-1.2.3.tgz", "https://user:pw@h/app-v2.0.0-rc.1.tgz?signature=x", "app"),
            (
                "https://h/download/app-1.2.3/app-1.2.3.tgz",
                "https://h/download/app-1.3.0/app-1.3.0.tgz",
                "app",
            ),
            (
                "https://h/download/v1.2.3/my-app-2-1.2.3.tgz",
                "https://h/download/v1.3.0/my-app-2-1.3.0.tgz",
                "my-app-2",
            ),
            ("https://h/v1.2.3/app-v1.2.3.tgz", "https://h/v1.3.0/app-v1.3.0.tgz", "app"),
            ("oci://h:5000/charts/app", "oci://user:pw@h:5000/charts/app:1.2.3", "app"),
            ("oci://h/charts/app:1.2.3", "oci://h/charts/app@sha256:00", "app"),
            ("https://h/app.tgz", "https://h/app.tgz#x", "app"),
        ] {
            let one = ChartIdentity::of(one);
            let other = ChartIdentity::of(other);
            assert_eq!(one, other);
            assert_eq!((one.name.as_str(), one.label()), (name, other.label()));
        }
    }

    #[test]
    fn charts_of_other_repositories_and_names_are_others() {
        let urls = [
            "https://h/app-1.2.3.tgz",
            "https://i/app-1.2.3.tgz",
            "https://h/charts/app-1.2.3.tgz",
            "https://h/app-crds-1.2.3.tgz",
            "oci://h/app",
            "oci://h/charts/app",
        ];
        let mut labels: Vec<_> = urls.iter().map(|url| ChartIdentity::of(url).label()).collect();
        labels.sort();
        labels.dedup();
        assert_eq!(labels.len(), urls.len());
    }

    #[test]
    fn a_listed_chart_is_split_into_name_and_version() {
        for (listed, release, name, wanted) in [
            ("app-2025.01.5", "app", "app", Some("2025.01.5")),
            ("app-1.0.0-1.2", "mine", "app", Some("1.0.0-1.2")),
            ("app-2", "app", "app", Some("2")),
            ("app-2-0.2.0", "app-2", "app-2", Some("0.2.0")),
            ("app-2-0.2.0", "mine", "app", None),
            ("app-v2-crds-0.2.0", "mine", "app", None),
            ("app-1.2-0.2.0", "app-1.2", "app", None),
        ] {
            assert_eq!(version_in(listed, release, name), wanted, "{listed}");
        }
        assert!(
            version("2025.01.5") < version("2025.02") && version("2025.02") < version("2025.10.0")
        );
    }

    #[test]
    fn url_without_a_file_is_known() {
        for url in [
            "https://h",
            "https://h/",
            "https://h//",
            "https://h/?a=b",
            "https://h/a/..",
            "https://h/a/%2e%2e/",
            "https://h/a%2F..",
            "https://h/.",
            "oci://h",
        ] {
            assert!(!names_a_file(url), "{url}");
        }
        for url in ["https://h/a.tgz", "https://h/a/", "https://h/a/b?c=/", "oci://h/a:1"] {
            assert!(names_a_file(url), "{url}");
        }
    }
}
