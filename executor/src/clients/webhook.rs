//! The webhooks of `--webhooks`: which events each wants, and the signed request for one. No text
//! here quotes a URL, which is a secret.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{Request, StatusCode, Uri, header};
use ring::hmac;
use serde::{Deserialize, Deserializer};
use switchyard_proto::v1;
use switchyard_service::text::{design_name, is_unsafe};
use tokio::time::timeout;
use wildmatch::WildMatch;

use super::endpoint::{Credentials, Endpoint, read_items};
use crate::mask::{Secrets, sources};

/// Time limit for the response to one event.
pub(crate) const LIMIT: Duration = Duration::from_secs(10);
/// Least size of a secret, in bytes, as Standard Webhooks has it.
const LEAST_SECRET: usize = 24;
const MAX_NAME: usize = 63;
const KEYS: &str = "`name` and `url`, and may have `secret`, `events`, `deployments`, `callers`, \
                    `flags`, `textOnly`, `tokenFile`, `ca` and `headers`";

/// An item of the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct WebhookSettings {
    name: String,
    url: String,
    #[serde(default, deserialize_with = "present")]
    secret: Option<String>,
    #[serde(default, deserialize_with = "present")]
    events: Option<Vec<String>>,
    #[serde(default, deserialize_with = "present")]
    deployments: Option<Vec<String>>,
    #[serde(default, deserialize_with = "present")]
    callers: Option<Vec<String>>,
    #[serde(default)]
    flags: String,
    #[serde(default)]
    text_only: bool,
    token_file: Option<PathBuf>,
    ca: Option<PathBuf>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

/// Reads a key without a value as an empty one, which is refused. A template leaves that of a
/// variable that is not set, and as a missing key it would turn off the signature, or send one team
/// the events of all.
fn present<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    value: D,
) -> Result<Option<T>, D::Error> {
    Ok(Some(Option::deserialize(value)?.unwrap_or_default()))
}

pub(crate) struct Webhook {
    pub(crate) name: String,
    pub(crate) url: Uri,
    /// What is added to the commands in an event.
    pub(crate) flags: String,
    /// Whether the body has no field but `text`.
    pub(crate) is_text_only: bool,
    events: Vec<WildMatch>,
    deployments: Vec<WildMatch>,
    callers: Vec<WildMatch>,
    key: Option<hmac::Key>,
    endpoint: Endpoint,
}

/// Reads the file. `types` are those that events can have. The error says what is wrong, and quotes
/// none of the file's values.
pub(crate) fn read(file: &Path, types: &[&str]) -> Result<Vec<Webhook>, String> {
    let mut webhooks = Vec::<Webhook>::new();
    for (settings, number) in read_items(file, KEYS)?.into_iter().zip(1..) {
        let webhook =
            Webhook::new(settings, file, types).map_err(|why| format!("item {number}: {why}"))?;
        if webhooks.iter().any(|earlier| earlier.name == webhook.name) {
            return Err(format!(
                "item {number}: an earlier item has the same `name`; choose another"
            ));
        }
        webhooks.push(webhook);
    }
    if webhooks.is_empty() {
        return Err(format!("it names no webhook; it must be a list whose items have {KEYS}"));
    }
    Ok(webhooks)
}

impl Webhook {
    fn new(settings: WebhookSettings, file: &Path, types: &[&str]) -> Result<Self, String> {
        let WebhookSettings {
            name,
            url,
            secret,
            events,
            deployments,
            callers,
            flags,
            text_only,
            token_file,
            ca,
            headers,
        } = settings;
        // The name is logged, so it must not be able to hold a URL.
        let is_plain =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if !is_plain || !(1..=MAX_NAME).contains(&name.len()) {
            return Err(format!(
                "`name` must have 1 to {MAX_NAME} letters, digits, `-`, `_` and `.`"
            ));
        }
        let events = patterns("events", events)?;
        if !events.iter().all(|pattern| types.iter().any(|name| pattern.matches(name))) {
            return Err(format!(
                "an item of `events` matches no type; the types are {}",
                types.join(", ")
            ));
        }
        if flags.contains(is_unsafe) {
            return Err(
                "`flags` must be one line, such as --executor https://switchyard.example".into()
            );
        }
        let url = checked_url(url.trim())?;
        Ok(Self {
            name,
            flags,
            is_text_only: text_only,
            events,
            deployments: patterns("deployments", deployments)?,
            callers: patterns("callers", callers)?,
            key: secret.as_deref().map(key).transpose()?,
            endpoint: Endpoint::new(url.clone(), Credentials { token_file, ca, headers }, file)?,
            url,
        })
    }

    pub(crate) fn wants(&self, event_type: &str, rollout: &v1::RolloutInfo) -> bool {
        let has = |patterns: &[WildMatch], text: &str| {
            patterns.iter().any(|pattern| pattern.matches(text))
        };
        has(&self.events, event_type)
            && has(&self.deployments, design_name(rollout.design.as_ref()))
            && has(&self.callers, &rollout.caller)
    }

    /// Sends one event. The error says why the receiver has not accepted it.
    pub(crate) async fn post(&self, id: &str, body: String) -> Result<(), String> {
        let request = self.request(id, body, SystemTime::now());
        // The body of the response is not read, since it may repeat the URL.
        match timeout(LIMIT, self.endpoint.send(request)).await {
            Ok(Ok(response)) => judge(response.status()),
            Ok(Err(error)) => {
                // An error of TLS names the host, which is the secret part of some URLs.
                let cause = Secrets::of_values(self.url.host()).render(&sources::innermost(&error));
                Err(format!("there was no response: {cause}"))
            }
            Err(_) => Err(format!("there was no response within {LIMIT:?}")),
        }
    }

    /// The headers are those of Standard Webhooks. The time is that of the attempt, since receivers
    /// refuse an old one as a replay.
    fn request(&self, id: &str, body: String, now: SystemTime) -> Request<Bytes> {
        let seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let mut request = Request::post(self.url.clone())
            .header(header::CONTENT_TYPE, "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds);
        if let Some(key) = &self.key {
            let signature = hmac::sign(key, format!("{id}.{seconds}.{body}").as_bytes());
            request = request
                .header("webhook-signature", format!("v1,{}", BASE64_STANDARD.encode(signature)));
        }
        request.body(body.into()).expect("an id has only hexadecimal digits")
    }
}

fn judge(status: StatusCode) -> Result<(), String> {
    if status.is_success() {
        Ok(())
    } else if status.is_redirection() {
        Err(format!(
            "the response was {status}; redirects are not followed, so put the new address into \
             `url`"
        ))
    } else {
        Err(format!("the response was {status}"))
    }
}

/// Without the key, everything matches.
fn patterns(key: &str, given: Option<Vec<String>>) -> Result<Vec<WildMatch>, String> {
    let texts = given.unwrap_or_else(|| vec!["*".into()]);
    if texts.is_empty() || texts.iter().any(String::is_empty) {
        return Err(format!("`{key}` is empty, or has an empty item; leave it out to get all"));
    }
    Ok(texts.iter().map(|text| WildMatch::new(text)).collect())
}

fn checked_url(url: &str) -> Result<Uri, &'static str> {
    const FORM: &str = "`url` must be a whole URL that begins with http:// or https://";
    let parsed: Uri = url.parse().map_err(|_| FORM)?;
    let authority = parsed.authority().ok_or(FORM)?;
    if authority.as_str().contains('@') {
        return Err("`url` must have no user or password; send them in `headers`, as \
                    `Authorization: Basic …`");
    }
    // The client would go to the default port if this one is no number.
    let has_bad_port = authority.port().is_none() && authority.as_str() != authority.host();
    if !matches!(parsed.scheme_str(), Some("http" | "https"))
        || authority.host().is_empty()
        || has_bad_port
    {
        return Err(FORM);
    }
    Ok(parsed)
}

fn key(secret: &str) -> Result<hmac::Key, String> {
    let secret = secret.trim();
    match BASE64_STANDARD.decode(secret.strip_prefix("whsec_").unwrap_or(secret)) {
        Ok(bytes) if bytes.len() >= LEAST_SECRET => Ok(hmac::Key::new(hmac::HMAC_SHA256, &bytes)),
        _ => Err(format!(
            "`secret` must be at least {LEAST_SECRET} bytes in base64, as `openssl rand -base64 \
             32` prints"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Webhook>, String> {
        switchyard_service::program::install_crypto();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        super::read(file.path(), &["rollout.paused", "rollout.failed"])
    }

    fn with(keys: &str) -> Result<Webhook, String> {
        Ok(read(&format!("[{{name: chat, url: 'http://h.test/planted?key=planted', {keys}}}]"))?
            .remove(0))
    }

    /// The signature was computed by the Python library of Standard Webhooks.
    #[test]
    fn signature_is_that_of_standard_webhooks() {
        let secret = BASE64_STANDARD.encode([7; 32]);
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        for secret in [format!("whsec_{secret}"), secret] {
            let request = with(&format!("secret: '{secret}'")).unwrap().request(
                "0a1b",
                r#"{"text":"é"}"#.into(),
                time,
            );
            assert_eq!(
                request.headers()["webhook-signature"],
                "v1,/HHaLaoCO+gFwTgJTwYZZW5I9mn9BTsCw6npeVLeFD0="
            );
            assert_eq!(request.headers()["webhook-timestamp"], "1800000000");
        }
        assert!(
            !with("")
                .unwrap()
                .request("0a1b", String::new(), time)
                .headers()
                .contains_key("webhook-signature")
        );
    }

    #[test]
    fn event_has_to_match_all_filters() {
        let rollout = |name: &str, caller: &str| v1::RolloutInfo {
            design: Some(v1::DesignRef { name: name.into(), ..Default::default() }),
            caller: caller.into(),
            ..Default::default()
        };
        let of_team =
            with("events: [rollout.paused], deployments: [cart, 'shop-*'], callers: ['team-a:*']")
                .unwrap();
        assert!(of_team.wants("rollout.paused", &rollout("shop-eu", "team-a:ci")));
        assert!(!of_team.wants("rollout.failed", &rollout("shop-eu", "team-a:ci")));
        assert!(!of_team.wants("rollout.paused", &rollout("shop", "team-a:ci")));
        assert!(!of_team.wants("rollout.paused", &rollout("cart", "team-b:ci")));
        assert!(!of_team.wants("rollout.paused", &rollout("cart", "")));
        assert!(with("").unwrap().wants("rollout.failed", &rollout("", "")));
    }

    #[test]
    fn mistake_in_the_file_is_named_without_its_values() {
        for (result, wanted) in [
            (read("").map(drop), "names no webhook"),
            (read("http://h.test/planted").map(drop), "must be a list"),
            (read("[{url: 'http://h.test/planted'}]").map(drop), "have `name` and `url`"),
            (read("[{name: 'http://h.test/planted', url: chat}]").map(drop), "item 1: `name`"),
            (read("[{name: a, url: 'h.test/planted'}]").map(drop), "http:// or https://"),
            (read("[{name: a, url: 'http://h.test:planted/'}]").map(drop), "http:// or https://"),
            (read("[{name: a, url: 'http://u:planted@h.test'}]").map(drop), "no user or password"),
            (
                read("[{name: a, url: 'http://h.test'}, {name: a, url: 'http://i.test'}]")
                    .map(drop),
                "item 2: an earlier",
            ),
            (with("token: planted").map(drop), "line 1, column"),
            (with("secret: planted0").map(drop), "at least 24 bytes"),
            (with("secret: null").map(drop), "at least 24 bytes"),
            (with("events: [paused]").map(drop), "the types are rollout.paused, rollout.failed"),
            (with("callers: null").map(drop), "`callers` is empty"),
            (with("deployments: []").map(drop), "`deployments` is empty"),
            (with("flags: \"a\\nb\"").map(drop), "one line"),
        ] {
            let error = result.unwrap_err();
            assert!(error.contains(wanted) && !error.contains("planted"), "{error}");
        }
    }
}
