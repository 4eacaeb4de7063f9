//! The addresses of the console's pages. All are relative, and what a cluster has supplied is only
//! ever an encoded part of one, so no such text can become a link to elsewhere.

use std::{collections::BTreeMap, fmt};

use itertools::Itertools as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');

/// A page and its view: the filters, and which part of each long list is shown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Address {
    pub(crate) path: Vec<String>,
    query: BTreeMap<String, String>,
}

impl Address {
    pub(crate) fn parse(path: &str, query: &str) -> Self {
        let segments = path.split('/').filter(|segment| !segment.is_empty());
        let decoded = segments.map(|segment| percent_decode_str(segment).decode_utf8_lossy());
        let pairs = form_urlencoded::parse(query.as_bytes()).into_owned();

        Self {
            path: decoded.map(String::from).collect(),
            query: pairs.filter(|(_, value)| !value.is_empty()).collect(),
        }
    }

    pub(crate) fn of(path: &[&str]) -> Self {
        Self { path: path.iter().map(|&segment| segment.into()).collect(), query: BTreeMap::new() }
    }

    pub(crate) fn of_run(id: &str) -> Self {
        Self::of(&["runs", id])
    }

    pub(crate) fn of_rollout(id: &str) -> Self {
        Self::of(&["rollouts", id])
    }

    pub(crate) fn of_deployment(id: &str, namespace: &str) -> Self {
        Self::of(&["deployment"]).with("id", id).with("namespace", namespace)
    }

    /// Returns the address of the same page in its first view.
    pub(crate) fn page(&self) -> Self {
        Self { path: self.path.clone(), query: BTreeMap::new() }
    }

    /// Returns the value of a parameter; empty if there is none.
    pub(crate) fn get(&self, parameter: &str) -> &str {
        self.query.get(parameter).map_or("", String::as_str)
    }

    /// Returns the address with another value of a parameter. An empty value removes it.
    pub(crate) fn with(&self, parameter: &str, value: &str) -> Self {
        let mut address = self.clone();
        if value.is_empty() {
            address.query.remove(parameter);
        } else {
            address.query.insert(parameter.into(), value.into());
        }
        address
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // An empty first segment would make the next one the name of a host.
        let segments = self.path.iter().filter(|segment| !segment.is_empty());
        let mut encoded = segments.map(|segment| utf8_percent_encode(segment, IN_PATH));
        write!(f, "/{}", encoded.join("/"))?;

        if !self.query.is_empty() {
            let mut query = form_urlencoded::Serializer::new(String::new());
            write!(f, "?{}", query.extend_pairs(&self.query).finish())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_text_stays_a_part_of_a_relative_address(text in r#"([ -~]|\PC|[/\\"<?#&]){1,20}"#) {
            let address = Address::of(&[&text, &text]).with("q", &text);

            let written = address.to_string();

            prop_assert!(written.starts_with('/') && !written.starts_with("//"));
            prop_assert!(!written.contains(['\\', '"', '<', '#', ':', ' ']));
            let (path, query) = written.split_once('?').unwrap();
            prop_assert_eq!(Address::parse(path, query), address);
        }
    }
}
