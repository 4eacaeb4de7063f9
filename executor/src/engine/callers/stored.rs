//! A run's caller as the store keeps it for a takeover: in front of the run's secrets, encrypted
//! and erased with them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use switchyard_service::auth::Identity;

/// Encloses the caller. JSON does not contain it and no protobuf message begins with it, so an
/// executor that knows nothing of callers cannot read the secrets, and does not continue the run
/// with its own rights.
const DELIMITER: u8 = 0;

/// A stored format, so fields may only be added.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredCaller {
    pub(crate) identity: Identity,
    pub(crate) impersonated: bool,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("its caller cannot be read")]
pub(crate) struct Damaged;

impl StoredCaller {
    pub(crate) fn before(&self, secrets: &[u8]) -> Bytes {
        let json = serde_json::to_vec(self).expect("all keys are strings");
        [&[DELIMITER][..], &json[..], &[DELIMITER][..], secrets].concat().into()
    }

    /// Returns the caller, if the run has one, and the secrets.
    pub(crate) fn split(stored: &[u8]) -> Result<(Option<Self>, &[u8]), Damaged> {
        let Some(rest) = stored.strip_prefix(&[DELIMITER]) else { return Ok((None, stored)) };
        let end = rest.iter().position(|byte| *byte == DELIMITER).ok_or(Damaged)?;
        Ok((Some(serde_json::from_slice(&rest[..end]).map_err(|_| Damaged)?), &rest[end + 1..]))
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn caller_is_read_again_and_stops_a_reader_that_knows_none() {
        for secrets in [&b""[..], b"\x0a\x00"] {
            let identity = Identity::new("a\0\"b".into(), vec!["team".into()]);
            let caller = StoredCaller { identity, impersonated: true };
            let stored = caller.before(secrets);
            assert_eq!(StoredCaller::split(&stored), Ok((Some(caller), secrets)));
            assert_eq!(StoredCaller::split(secrets), Ok((None, secrets)));
            assert!(<()>::decode(secrets).is_ok() && <()>::decode(&stored[..]).is_err());
            assert!(StoredCaller::split(&stored[..9]).is_err());
        }
    }
}
