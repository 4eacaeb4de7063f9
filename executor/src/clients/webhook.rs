//! The webhooks of `--webhooks`: which events each wants, and the signed request for one. No text
//! here quotes a URL, which is a secret.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Limited};
use itertools::Itertools as _;
use percent_encoding::percent_decode_str;
use reqwest::Body;
use ring::hmac;
use serde::{Deserialize, Deserializer};
use switchyard_proto::v1;
use switchyard_service::{
    cluster::throttle,
    http_url,
    status::capped,
    text::{design_name, is_unsafe},
};
use tokio::time::timeout;
use wildmatch::WildMatch;

use super::{
    endpoint::{self, Credentials, Endpoint},
    handshake, server_list,
};
use crate::mask::Secrets;

/// Time limit for the response to one event. Standard Webhooks recommends 15 to 30 seconds.
pub(crate) const LIMIT: Duration = Duration::from_secs(20);
/// Limits for the body of a response that refuses an event, and for the part of it that is shown.
const BODY_LIMIT: Duration = Duration::from_secs(2);
const MAX_BODY: usize = 8 << 10;
const MAX_REASON: usize = 200;
/// Least length of a part of the URL that is masked by itself. A shorter one is no secret.
const LEAST_PART: usize = 4;
/// Least size of a secret, in bytes, as Standard Webhooks has it.
const LEAST_SECRET: usize = 24;
const MAX_NAME: usize = 63;
const KEYS: &str = "`name` and `url`, and may have `secret`, `previousSecret`, `events`, \
                    `deployments`, `callers`, `flags`, `textOnly`, `tokenFile`, `ca` and `headers`";

/// An item of the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct WebhookSettings {
    name: String,
    url: String,
    #[serde(default, deserialize_with = "present")]
    secret: Option<String>,
    #[serde(default, deserialize_with = "present")]
    previous_secret: Option<String>,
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
    /// The URL as it is written. The store knows a receiver by a digest of this form.
    pub(crate) url: Uri,
    /// What is added to the commands in an event.
    pub(crate) flags: String,
    /// Whether the body has no field but `text`.
    pub(crate) is_text_only: bool,
    events: Vec<WildMatch>,
    deployments: Vec<WildMatch>,
    callers: Vec<WildMatch>,
    /// Each event gets a signature with each, so that a receiver can change its secret at any time.
    keys: Vec<hmac::Key>,
    /// The URL, its parts and the secrets, which a response may repeat.
    private_texts: Vec<String>,
    endpoint: Endpoint,
}

/// An attempt that the receiver has not accepted.
pub(crate) struct FailedAttempt {
    /// `None` if there was no response.
    pub(crate) status: Option<StatusCode>,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) why: String,
}

/// A mistake in an item of the file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WebhookSettingError {
    #[error("`name` must have 1 to {MAX_NAME} letters, digits, `-`, `_` and `.`")]
    Name,
    #[error("an earlier item has the same `name`; choose another")]
    RepeatedName,
    #[error("`url` {0}")]
    Url(http_url::Error),
    #[error(
        "`url` must have no user or password; send them in `headers`, as `Authorization: Basic …`"
    )]
    CredentialsInUrl,
    #[error("an item of `events` matches no type; the types are {types}")]
    UnknownEvent { types: String },
    #[error("`{0}` is empty, or has an empty item; leave it out to get all")]
    EmptyFilter(&'static str),
    #[error("`flags` must be one line, such as --executor https://switchyard.example")]
    Flags,
    #[error("`previousSecret` needs `secret`, which has the new one")]
    OnlyPreviousSecret,
    #[error(
        "`{0}` must be at least {LEAST_SECRET} bytes in base64, as `openssl rand -base64 32` prints"
    )]
    ShortSecret(&'static str),
    #[error(transparent)]
    Endpoint(#[from] endpoint::Error),
}

impl From<http_url::Error> for WebhookSettingError {
    fn from(error: http_url::Error) -> Self {
        match error {
            http_url::Error::Credentials => Self::CredentialsInUrl,
            http_url::Error::Malformed | http_url::Error::Port => Self::Url(error),
        }
    }
}

/// Reads the file. `types` are those that events can have.
pub(crate) fn read(
    file: &Path,
    types: &[&str],
) -> Result<Vec<Webhook>, server_list::Error<WebhookSettingError>> {
    let mut webhooks = Vec::<Webhook>::new();
    server_list::read(file, KEYS, |settings| {
        let webhook = Webhook::new(settings, file, types)?;
        if webhooks.iter().any(|earlier| earlier.name == webhook.name) {
            return Err(WebhookSettingError::RepeatedName);
        }
        webhooks.push(webhook);
        Ok(())
    })?;

    if webhooks.is_empty() {
        let cause = "it names no webhook".to_owned();
        return Err(server_list::Error::Malformed { cause, keys: KEYS });
    }
    Ok(webhooks)
}

impl Webhook {
    fn new(
        settings: WebhookSettings,
        file: &Path,
        types: &[&str],
    ) -> Result<Self, WebhookSettingError> {
        let WebhookSettings {
            name,
            url,
            secret,
            previous_secret,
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
            return Err(WebhookSettingError::Name);
        }
        let events = patterns("events", events)?;
        if !events.iter().all(|pattern| types.iter().any(|name| pattern.matches(name))) {
            return Err(WebhookSettingError::UnknownEvent { types: types.join(", ") });
        }
        if flags.contains(is_unsafe) {
            return Err(WebhookSettingError::Flags);
        }
        if secret.is_none() && previous_secret.is_some() {
            return Err(WebhookSettingError::OnlyPreviousSecret);
        }

        let address = http_url::parse(url.trim())?;
        let url: Uri = url.trim().parse().map_err(|_| http_url::Error::Malformed)?;
        let mut keys = Vec::new();
        // The receiver gets the normalized URL, and may repeat that form.
        let normalized = address.as_str().parse().map_err(|_| http_url::Error::Malformed)?;
        let mut private_texts = [parts_of(&url), parts_of(&normalized)].concat();
        for (setting, secret) in [("secret", secret), ("previousSecret", previous_secret)] {
            let Some(secret) = secret else { continue };
            let encoded = secret.trim().strip_prefix("whsec_").unwrap_or(secret.trim());
            keys.push(key(setting, encoded)?);
            private_texts.push(encoded.to_owned());
        }

        Ok(Self {
            name,
            flags,
            is_text_only: text_only,
            events,
            deployments: patterns("deployments", deployments)?,
            callers: patterns("callers", callers)?,
            keys,
            private_texts,
            endpoint: Endpoint::new(&address, Credentials { token_file, ca, headers }, file)?,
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

    /// Sends one event. Only a 2xx status accepts it.
    pub(crate) async fn post(&self, id: &str, body: String) -> Result<(), FailedAttempt> {
        let request = self.request(id, body, SystemTime::now());
        let why = match timeout(LIMIT, self.endpoint.send(request)).await {
            Ok(Ok(response)) if response.status().is_success() => return Ok(()),
            Ok(Ok(response)) => return Err(self.explain(response).await),
            Ok(Err(error)) => {
                // An error may name the host, which is the secret part of some URLs.
                let cause = handshake::explain(&error, "--webhooks").unwrap_or_else(|| {
                    self.endpoint.cause(&error, &Secrets::of_values(self.url.host()))
                });
                format!("there was no response: {cause}")
            }
            Err(_) => format!("there was no response within {LIMIT:?}"),
        };
        Err(FailedAttempt { status: None, retry_after: None, why })
    }

    async fn explain(&self, response: Response<Body>) -> FailedAttempt {
        let (head, body) = response.into_parts();
        let status = head.status;
        let mut why = format!("the response was {status}");
        if status.is_redirection() {
            // Its body has the new URL, which is as secret as the old one.
            why += "; redirects are not followed, so put the new address into `url`";
        } else if let Ok(Ok(body)) =
            timeout(BODY_LIMIT, Limited::new(body, MAX_BODY).collect()).await
            && let Some(reason) = self.reason_in(&body.to_bytes())
        {
            why += &format!(": {reason}");
        }

        let retry_after = retry_after(&head.headers, SystemTime::now());
        FailedAttempt { status: Some(status), retry_after, why }
    }

    /// Returns the beginning of a body as one line; `None` if it is empty, a web page or no text.
    fn reason_in(&self, body: &[u8]) -> Option<String> {
        let text = str::from_utf8(body).ok()?.trim();
        if text.is_empty() || text.starts_with('<') {
            return None;
        }

        let secrets = Secrets::of_values(self.private_texts.iter().map(String::as_str));
        let masked = secrets.and(self.endpoint.secrets()).mask(text).replace(is_unsafe, " ");
        Some(capped(&masked.split_whitespace().join(" "), MAX_REASON))
    }

    /// The headers are those of Standard Webhooks. The time is that of the attempt, since receivers
    /// refuse an old one as a replay.
    fn request(&self, id: &str, body: String, now: SystemTime) -> Request<Bytes> {
        let seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let mut request = Request::post(self.url.clone())
            .header(header::CONTENT_TYPE, "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds);
        if !self.keys.is_empty() {
            let signed = format!("{id}.{seconds}.{body}");
            let mut signatures = self.keys.iter().map(|key| {
                format!("v1,{}", BASE64_STANDARD.encode(hmac::sign(key, signed.as_bytes())))
            });
            request = request.header("webhook-signature", signatures.join(" "));
        }
        request.body(body.into()).expect("an id has only hexadecimal digits")
    }
}

/// Reads `Retry-After`, which has seconds or a date. A date is compared with that of the response,
/// since the receiver's clock may differ.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let date = |name| httpdate::parse_http_date(headers.get(name)?.to_str().ok()?).ok();
    throttle::retry_after(headers).or_else(|| {
        date(header::RETRY_AFTER)?.duration_since(date(header::DATE).unwrap_or(now)).ok()
    })
}

/// Returns a URL and each part of it that may be its secret, also decoded.
fn parts_of(url: &Uri) -> Vec<String> {
    let host = url.host().unwrap_or_default();
    let path = url.path_and_query().map_or("", |path| path.as_str());
    let pieces = path.split(['/', '?', '&', '=', ':']).chain(host.split('.').take(1));
    let parts = [host, path, url.path()].into_iter().chain(pieces);
    let spellings = parts
        .filter(|part| part.len() >= LEAST_PART)
        .flat_map(|part| [part.to_owned(), percent_decode_str(part).decode_utf8_lossy().into()]);
    spellings.chain([url.to_string()]).collect()
}

/// Without the key, everything matches.
fn patterns(
    key: &'static str,
    given: Option<Vec<String>>,
) -> Result<Vec<WildMatch>, WebhookSettingError> {
    let texts = given.unwrap_or_else(|| vec!["*".into()]);
    if texts.is_empty() || texts.iter().any(String::is_empty) {
        return Err(WebhookSettingError::EmptyFilter(key));
    }
    Ok(texts.iter().map(|text| WildMatch::new(text)).collect())
}

fn key(setting: &'static str, encoded: &str) -> Result<hmac::Key, WebhookSettingError> {
    match BASE64_STANDARD.decode(encoded) {
        Ok(bytes) if bytes.len() >= LEAST_SECRET => Ok(hmac::Key::new(hmac::HMAC_SHA256, &bytes)),
        _ => Err(WebhookSettingError::ShortSecret(setting)),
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
            .map_err(|error| error.to_string())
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
            (with("token: planted").map(drop), "line 1 has the unknown key `token`"),
            (with("secret: planted0").map(drop), "at least 24 bytes"),
            (with("secret: null").map(drop), "at least 24 bytes"),
            (with("previousSecret: planted0").map(drop), "needs `secret`"),
            (with("events: [paused]").map(drop), "the types are rollout.paused, rollout.failed"),
            (with("callers: null").map(drop), "`callers` is empty"),
            (with("deployments: []").map(drop), "`deployments` is empty"),
            (with("flags: \"a\\nb\"").map(drop), "one line"),
        ] {
            let error = result.unwrap_err();
            assert!(error.contains(wanted) && !error.contains("planted"), "{error}");
        }
    }

    #[test]
    fn event_has_a_signature_for_the_secret_and_for_the_previous_one() {
        let [new, old] = [[7; 32], [8; 32]].map(|bytes| BASE64_STANDARD.encode(bytes));
        let signature = |keys: String| {
            let request = with(&keys).unwrap().request("0a", "{}".into(), SystemTime::UNIX_EPOCH);
            request.headers()["webhook-signature"].to_str().unwrap().to_owned()
        };
        assert_eq!(
            signature(format!("secret: '{new}', previousSecret: 'whsec_{old}'")),
            [&new, &old].map(|secret| signature(format!("secret: '{secret}'"))).join(" ")
        );
    }

    #[test]
    fn reason_of_a_receiver_is_one_short_line_without_the_url_and_the_secrets() {
        let secret = BASE64_STANDARD.encode("planted, and long enough to sign");
        let file = format!(
            "[{{name: chat, url: 'http://planted-host.test/T0/planted%2Bpath?key=planted-key', \
             secret: 'whsec_{secret}', headers: {{Authorization: Bearer planted-token}}}}]"
        );
        let webhook = read(&file).unwrap().remove(0);
        let reason = |body: &str| webhook.reason_in(body.as_bytes());

        assert_eq!(reason("invalid_payload\n").unwrap(), "invalid_payload");
        assert_eq!([reason(" "), reason("<html>")], [None, None]);
        for body in [
            &webhook.url.to_string(),
            r#"{"path": "\/T0\/planted+path", "key": "planted-key"}"#,
            "no route to planted-host for planted-token",
            &format!("wanted {secret}"),
            &"a\n\u{1b}[2J\u{202e}".repeat(500),
        ] {
            let shown = reason(body).unwrap();
            assert!(!shown.contains("planted") && !shown.contains(&secret), "{shown}");
            assert!(!shown.contains(is_unsafe) && shown.len() < MAX_REASON + 4, "{shown}");
        }
    }

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        let seconds = |value: &str| {
            let headers = HeaderMap::from_iter([
                (header::RETRY_AFTER, value.parse().unwrap()),
                (header::DATE, "Sun, 06 Nov 1994 08:49:00 GMT".parse().unwrap()),
            ]);
            retry_after(&headers, SystemTime::now()).map(|pause| pause.as_secs())
        };
        assert_eq!(seconds("60"), Some(60));
        assert_eq!(seconds("Sun, 06 Nov 1994 08:49:37 GMT"), Some(37));
        assert_eq!([seconds("Sun, 06 Nov 1994 08:00:00 GMT"), seconds("soon")], [None, None]);
    }
}
