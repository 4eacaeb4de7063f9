//! The data that a request permits its run to delete.

use std::collections::BTreeSet;

use super::kind::CRD;

/// Maximum number of objects that a request may name.
const MOST_NAMED: usize = 1000;
/// The kinds with data, each with its short name in kubectl.
const KINDS: [(&str, &str); 3] =
    [("PersistentVolumeClaim", "pvc"), ("PersistentVolume", "pv"), (CRD, "crd")];

/// The default permits nothing.
#[derive(Debug, Default)]
pub(crate) struct DataPermission {
    all_volumes: bool,
    /// Each as `Kind/name`.
    pub(crate) named: BTreeSet<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("must be at most {MOST_NAMED} names")]
    TooMany,
    #[error(
        "must be KIND/NAME, where KIND is pvc, pv or crd, as in `pvc/data`; for a workload, name \
         its PVCs"
    )]
    Malformed,
}

impl DataPermission {
    pub(crate) fn parse(all_volumes: bool, named: &[String]) -> Result<Self, Error> {
        if named.len() > MOST_NAMED {
            return Err(Error::TooMany);
        }

        let named = named.iter().map(|text| normalized(text)).collect::<Option<_>>();
        Ok(Self { all_volumes, named: named.ok_or(Error::Malformed)? })
    }

    /// Reports whether the data of an object may be deleted. A CRD has to be named, because the
    /// objects of its kind can belong to anybody.
    pub(crate) fn covers(&self, kind: &str, name: &str) -> bool {
        (self.all_volumes && kind != CRD) || self.named.contains(&format!("{kind}/{name}"))
    }
}

/// Accepts the spellings of kubectl: any case, the plural and the short name.
fn normalized(text: &str) -> Option<String> {
    let (kind, name) = text.split_once('/')?;
    if name.is_empty() || name.len() > 253 || name.contains('/') {
        return None;
    }

    let kind = kind.to_ascii_lowercase();
    let singular = kind.strip_suffix('s').unwrap_or(&kind);
    let (kind, _) = KINDS
        .iter()
        .find(|(full, short)| full.eq_ignore_ascii_case(singular) || *short == singular)?;
    Some(format!("{kind}/{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PVC: &str = "PersistentVolumeClaim";

    fn named(text: &str) -> Result<DataPermission, Error> {
        DataPermission::parse(false, &[text.into()])
    }

    #[test]
    fn name_permits_only_that_loss() {
        for text in ["pvc/data", "PersistentVolumeClaim/data", "persistentvolumeclaims/data"] {
            let permission = named(text).unwrap();
            assert!(permission.covers(PVC, "data"), "{text}");
            assert!(!permission.covers(PVC, "other"));
            assert!(!permission.covers("PersistentVolume", "data"));
        }
    }

    #[test]
    fn crd_has_to_be_named() {
        let all = DataPermission::parse(true, &[]).unwrap();
        assert!(all.covers(PVC, "data") && !all.covers(CRD, "a.example.com"));
        assert!(named("crd/a.example.com").unwrap().covers(CRD, "a.example.com"));
    }

    #[test]
    fn anything_else_is_refused() {
        for text in ["", "false", "pvc/", "data", "StatefulSet/db", "pvc/shop/data"] {
            assert_eq!(named(text).unwrap_err(), Error::Malformed, "{text}");
        }
        let many = vec!["pvc/a".to_owned(); MOST_NAMED + 1];
        assert_eq!(DataPermission::parse(false, &many).unwrap_err(), Error::TooMany);
    }
}
