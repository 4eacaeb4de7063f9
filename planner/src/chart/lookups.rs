//! The results of `lookup` that one rendering has, and the calls that it makes.

use std::collections::{BTreeSet, HashMap};

use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use switchyard_proto::{
    MAX_LOOKUPS,
    v1::{ChartLookup, LookupResult},
};

use super::discovery::RESOURCE_PREFIX;

/// Longest argument of a call, in bytes. No object has a longer name.
const LONGEST: usize = 1024;

pub(super) struct Lookups {
    results: HashMap<ChartLookup, LookupResult>,
    of_chart: Mutex<BTreeSet<ChartLookup>>,
    /// The calls without a result. They are answered as if the object did not exist.
    open: Mutex<BTreeSet<ChartLookup>>,
}

impl Lookups {
    pub(super) fn new(results: &[LookupResult]) -> Self {
        let results =
            results.iter().filter_map(|result| Some((result.lookup.clone()?, result.clone())));
        Self { results: results.collect(), of_chart: Mutex::default(), open: Mutex::default() }
    }

    /// Answers a call of the chart.
    pub(super) fn call(&self, lookup: ChartLookup) -> LookupResult {
        let mut of_chart = self.of_chart.lock();
        if of_chart.len() >= MAX_LOOKUPS && !of_chart.contains(&lookup) {
            let error = format!("a chart can make at most {MAX_LOOKUPS} different lookups");
            return LookupResult { error, ..LookupResult::default() };
        }

        of_chart.insert(lookup.clone());
        self.read(lookup)
    }

    /// Returns an object that the chart itself has not asked for.
    pub(super) fn read(&self, lookup: ChartLookup) -> LookupResult {
        if let Some(result) = self.results.get(&lookup) {
            return result.clone();
        }

        let ChartLookup { api_version, kind, namespace, name } = &lookup;
        let may_exist =
            [api_version, kind, namespace, name].iter().all(|text| text.len() <= LONGEST);
        let mut open = self.open.lock();
        if may_exist && open.len() < MAX_LOOKUPS {
            open.insert(lookup);
        }
        LookupResult::default()
    }

    pub(super) fn of_chart(&self) -> Vec<ChartLookup> {
        self.of_chart.lock().iter().cloned().collect()
    }

    pub(super) fn open(&self) -> Vec<ChartLookup> {
        self.open.lock().iter().cloned().collect()
    }
}

/// Returns the call for which helm requests a path; `None` if the path names no resource.
pub(super) fn of_path(path: &str) -> Option<ChartLookup> {
    let parts: Vec<_> =
        path.split('/').map(|part| percent_decode_str(part).decode_utf8_lossy()).collect();
    let parts: Vec<&str> = parts.iter().map(AsRef::as_ref).collect();

    let (api_version, rest) = match &parts[..] {
        ["", "api", version, rest @ ..] => ((*version).to_owned(), rest),
        ["", "apis", group, version, rest @ ..] => (format!("{group}/{version}"), rest),
        _ => return None,
    };
    let (namespace, resource, name) = match *rest {
        ["namespaces", namespace, resource, name] => (namespace, resource, name),
        ["namespaces", namespace, resource] => (namespace, resource, ""),
        [resource, name] => ("", resource, name),
        [resource] => ("", resource, ""),
        _ => return None,
    };

    let kind = resource.strip_prefix(RESOURCE_PREFIX)?.to_owned();
    Some(ChartLookup { api_version, kind, namespace: namespace.into(), name: name.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_has_the_arguments_of_the_call() {
        for (path, wanted) in [
            ("/api/v1/namespaces/shop/kind-Secret/a%3Ab", r#""v1" "Secret" "shop" "a:b""#),
            ("/api/v1/kind-Namespace/shop", r#""v1" "Namespace" "" "shop""#),
            (
                "/apis/apps/v1/namespaces/shop/kind-Deployment",
                r#""apps/v1" "Deployment" "shop" """#,
            ),
            ("/apis/a.example/v1/kind-Widget", r#""a.example/v1" "Widget" "" """#),
        ] {
            assert_eq!(of_path(path).unwrap().to_string(), format!("lookup {wanted}"));
        }
        for path in ["/apis/apps/v1", "/openapi/v3", "/api/v1/namespaces/shop/secrets/a"] {
            assert_eq!(of_path(path), None, "{path}");
        }
    }

    #[test]
    fn call_beyond_the_limit_fails_instead_of_finding_nothing() {
        let lookups = Lookups::new(&[]);
        let named = |number: usize| ChartLookup { name: number.to_string(), ..Default::default() };

        assert!((0..MAX_LOOKUPS).all(|number| lookups.call(named(number)).is_empty()));

        assert!(lookups.call(named(0)).is_empty());
        assert!(lookups.call(named(MAX_LOOKUPS)).error.contains("at most"));
        assert_eq!(lookups.open().len(), MAX_LOOKUPS);
    }
}
