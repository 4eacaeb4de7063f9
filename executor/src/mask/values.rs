//! Collects secret values: everything in a Secret; elsewhere, values under sensitive keys, values
//! of environment variables and settings with sensitive names, and credentials in URLs.

use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use itertools::Itertools as _;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use switchyard_proto::userinfo;

/// Minimum length, in bytes, of lines that are also masked individually.
const LINE: usize = 12;

const SENSITIVE: [&str; 13] = [
    "password",
    "passwd",
    "passphrase",
    "pwd",
    "secret",
    "token",
    "apikey",
    "accesskey",
    "privatekey",
    "signingkey",
    "credential",
    "kubeconfig",
    "authorization",
];

/// Ends of the keys of a Secret that say whom it is for, such as `username` or `DB_HOST`.
const IDENTIFYING: [&str; 7] = ["name", "namespace", "user", "login", "host", "database", "db"];
/// All fields of a reference to a Secret, and of a projected token.
const OF_REFERENCE: [&str; 10] = [
    "name",
    "secretName",
    "namespace",
    "key",
    "optional",
    "items",
    "defaultMode",
    "path",
    "audience",
    "expirationSeconds",
];
/// Ends of keys whose value is the name of a Secret, as in `inject-ca-from-secret`.
const OF_SECRET_NAME: [&str; 4] = ["fromsecret", "casecret", "tlssecret", "pullsecret"];
/// The fields of a Secret, beside its metadata, that contain no secret value.
const PUBLIC_IN_SECRET: [&str; 4] = ["apiVersion", "kind", "type", "immutable"];
const STANDARD_METADATA: [&str; 15] = [
    "name",
    "generateName",
    "namespace",
    "labels",
    "annotations",
    "ownerReferences",
    "finalizers",
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "managedFields",
    "selfLink",
];
/// Numbers with up to this many digits are ports, counts and durations.
const SMALL_NUMBER: usize = 5;
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Accepts base64 that was written by hand, with or without padding.
const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, LENIENT);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT);

/// Secret values collected so far.
#[derive(Default)]
pub(super) struct SecretValues(Vec<Vec<u8>>);

impl SecretValues {
    pub(super) fn into_inner(self) -> Vec<Vec<u8>> {
        self.0
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&[u8]) -> bool) {
        self.0.retain(|value| is_kept(value));
    }

    /// Adds the secret values of an object.
    pub(super) fn object(&mut self, object: &Value) {
        if object["kind"] == "Secret" {
            self.everything(&object["data"]);
            self.everything(&object["stringData"]);
        }
        if is_core_secret(object) {
            self.misplaced(object);
        }
        self.sensitive(object);
        if let Some(earlier) = last_applied(object) {
            self.object(&earlier);
        }
    }

    /// Adds the values of a Secret that are secret in other objects too. A user name such as
    /// `postgres` is not: it is also an image, a label and the name of a Service.
    pub(super) fn of_secret(&mut self, secret: &Value) {
        for ((key, value), decoded) in entries(secret) {
            let is_name =
                decoded.iter().all(|byte| byte.is_ascii_lowercase() || b"-_.".contains(byte));
            let identifies =
                !is_sensitive(key) && IDENTIFYING.iter().any(|end| plain(key).ends_with(end));
            if !(identifies && is_name && !decoded.is_empty()) {
                self.everything(value);
            }
        }

        self.misplaced(secret);
        self.sensitive(&secret["metadata"]);
        if let Some(earlier) = last_applied(secret) {
            self.of_secret(&earlier);
        }
    }

    /// Adds the values of a Secret that are not in `data` or `stringData`, but were meant to be.
    fn misplaced(&mut self, secret: &Value) {
        for (key, value) in secret.as_object().into_iter().flatten() {
            match (key.as_str(), value) {
                ("data" | "stringData", Value::Object(_)) => {}
                ("metadata", Value::Object(metadata)) => metadata
                    .iter()
                    .filter(|(inner, _)| is_private_in_secret(key, Some(inner)))
                    .for_each(|(_, value)| self.everything(value)),
                _ if is_private_in_secret(key, None) => self.everything(value),
                _ => {}
            }
        }
    }

    /// Adds the credentials in a kubeconfig.
    pub(super) fn kubeconfig(&mut self, kubeconfig: &Value) {
        let users = kubeconfig["users"].as_array();
        let fields =
            users.into_iter().flatten().filter_map(|user| user["user"].as_object()).flatten();

        // The impersonated user is not secret, and a refusal must be able to name that user.
        fields
            .filter(|(key, _)| !matches!(key.as_str(), "as" | "as-groups"))
            .for_each(|(_, value)| self.everything(value));
        self.sensitive(kubeconfig);
    }

    /// Adds the credentials in a URL: the user information, and the values of the query, which may
    /// be a signature.
    pub(super) fn url(&mut self, url: &str) {
        if let Some(userinfo) = userinfo(url) {
            self.value(userinfo);
            if let Some(password) = password(userinfo) {
                self.value(password);
            }
        }
        self.query(url);
    }

    fn query(&mut self, url: &str) {
        let query = url.split_once("://").and_then(|(_, rest)| rest.split_once('?'));
        let query =
            query.map(|(_, query)| query.split('#').next().unwrap_or_default()).unwrap_or_default();
        for (_, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            self.value(value);
        }
    }

    /// Adds a secret value, and its parts that may be quoted on their own.
    pub(super) fn value(&mut self, value: &str) {
        self.parts(value);

        let packed: String = value.split_ascii_whitespace().collect();
        let decoded = STANDARD.decode(&packed).or_else(|_| URL_SAFE.decode(&packed));
        if let Ok(decoded) = decoded {
            match std::str::from_utf8(&decoded) {
                Ok(text) => self.parts(text),
                Err(_) => self.0.push(decoded),
            }
        }
    }

    fn parts(&mut self, value: &str) {
        self.add(value);
        self.add(value.trim());

        for line in value.lines().map(str::trim) {
            if line.len() >= LINE {
                self.add(line);
            }
            // A settings file in a Secret: its values may be quoted without their names.
            let setting = line.split_once('=').or_else(|| line.split_once(": "));
            if let Some((_, value)) = setting.filter(|(key, _)| is_sensitive(key)) {
                self.add(value.trim().trim_matches(['"', '\'']));
            }
        }

        if let Some(password) = userinfo(value).and_then(password) {
            self.add(password);
            self.0.push(percent_decode_str(password).collect());
        }
        if value.contains('%') {
            self.0.push(percent_decode_str(value).collect());
        }
        if value.trim_start().starts_with('{')
            && let Ok(inner) = serde_json::from_str::<Value>(value)
        {
            self.sensitive(&inner);
        }
    }

    fn add(&mut self, text: &str) {
        self.0.push(text.as_bytes().to_vec());
    }

    /// Adds the values under sensitive names, at any depth.
    fn sensitive(&mut self, value: &Value) {
        match value {
            Value::Object(map) => {
                let env_name = map.get("name").and_then(Value::as_str);
                for (key, value) in map {
                    let name = if key == "value" { env_name.unwrap_or(key) } else { key };
                    if is_sensitive(name) && !is_reference(name, value) {
                        self.everything(value);
                    } else if let ("auth", Value::String(text)) = (key.as_str(), value) {
                        // Docker's configuration stores user and password here.
                        self.value(text);
                    } else {
                        self.sensitive(value);
                    }
                }
            }
            Value::Array(items) => {
                let texts =
                    items.windows(2).filter_map(|pair| pair[0].as_str().zip(pair[1].as_str()));
                texts
                    .filter_map(|(flag, value)| secret_argument(flag, value))
                    .for_each(|value| self.value(value));
                for item in items {
                    self.sensitive(item);
                }
            }
            Value::String(text) => {
                let urls = text.split_ascii_whitespace().filter(|word| word.contains('@'));
                let passwords =
                    urls.chain([text.as_str()]).filter_map(|url| password(userinfo(url)?));
                passwords
                    .chain(text.lines().filter_map(secret_setting))
                    .for_each(|value| self.value(value));
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Adds everything below `value`.
    pub(super) fn everything(&mut self, value: &Value) {
        each_text(value, &mut |text| self.value(text));
    }
}

/// Calls `visit` with each text below `value`, and with each spelling of each number.
pub(super) fn each_text(value: &Value, visit: &mut impl FnMut(&str)) {
    match value {
        Value::Object(map) => map.values().for_each(|value| each_text(value, visit)),
        Value::Array(items) => items.iter().for_each(|item| each_text(item, visit)),
        Value::String(text) => visit(text),
        Value::Number(number) => number_spellings(number).iter().for_each(|text| visit(text)),
        Value::Null | Value::Bool(_) => {}
    }
}

/// Returns the entries of a Secret, each with its decoded content.
pub(super) fn entries(secret: &Value) -> impl Iterator<Item = ((&String, &Value), Vec<u8>)> {
    let of = |field: &str| secret[field].as_object().into_iter().flatten();
    let text = |value: &Value| value.as_str().unwrap_or_default().as_bytes().to_vec();

    let encoded =
        of("data").map(move |entry| (entry, STANDARD.decode(text(entry.1)).unwrap_or_default()));
    encoded.chain(of("stringData").map(move |entry| (entry, text(entry.1))))
}

/// Reports whether an object is a Secret of Kubernetes, and not a custom resource of that name.
pub(crate) fn is_core_secret(object: &Value) -> bool {
    object["kind"] == "Secret"
        && object["apiVersion"].as_str().is_none_or(|version| version == "v1")
}

/// Reports whether a field of a Secret is masked, given the first two keys of its path.
pub(crate) fn is_private_in_secret(key: &str, inner: Option<&str>) -> bool {
    match key {
        "metadata" => inner.is_some_and(|inner| !STANDARD_METADATA.contains(&inner)),
        _ => !PUBLIC_IN_SECRET.contains(&key),
    }
}

/// Reports whether a text is a boolean or a small number.
pub(super) fn is_trivial(text: &str) -> bool {
    let is_number = text.len() <= SMALL_NUMBER && text.bytes().all(|byte| byte.is_ascii_digit());
    let booleans = ["true", "false", "yes", "no", "on", "off"];
    is_number || booleans.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// Reports whether the name of a variable marks its value as secret, as `DB_PASSWORD` does.
pub fn is_secret_variable(name: &str, value: &str) -> bool {
    names_a_secret(name) && !is_trivial(value) && !is_reference(name, &value.into())
}

/// Returns the forms in which a number can come out of a template: as it was written, and as Go
/// prints it once it is a `float64`, in JSON and with `%v`, `%g`, `%f` and `%.0f`.
pub fn number_spellings(number: &serde_json::Number) -> Vec<String> {
    let mut spellings = vec![number.to_string()];
    let Some(float) = number.as_f64() else { return spellings };
    spellings.push(float.to_string());
    if number.is_f64() {
        spellings.push(format!("{float:.6}"));
    }

    if let Some((digits, exponent)) = format!("{float:e}").split_once('e')
        && let Ok(exponent) = exponent.parse::<i32>()
        && !(-4..6).contains(&exponent)
    {
        spellings.extend([format!("{digits}e{exponent:+03}"), format!("{digits}e{exponent:+}")]);
        if exponent > 0 {
            spellings.push(format!("{float:.0}"));
        }
    }
    spellings.into_iter().unique().collect()
}

fn password(userinfo: &str) -> Option<&str> {
    let (_, password) = userinfo.split_once(':')?;
    (!password.is_empty()).then_some(password)
}

/// Returns the object as client-side kubectl last applied it, which may have earlier values.
fn last_applied(object: &Value) -> Option<Value> {
    serde_json::from_str(object["metadata"]["annotations"][LAST_APPLIED].as_str()?).ok()
}

/// Returns the value of a line such as `password = hunter2` or `--token=abc`. A key that only
/// mentions a secret, such as `token_lifetime`, does not count, and neither does a placeholder or a
/// path.
fn secret_setting(line: &str) -> Option<&str> {
    let (key, value) = line.split_once(['=', ':'])?;
    if_secret(key, value)
}

/// Returns the second of two arguments such as `--token` and `abc`.
fn secret_argument<'a>(flag: &str, value: &'a str) -> Option<&'a str> {
    let takes_value = flag.starts_with('-') && !flag.contains('=') && !value.starts_with('-');
    if takes_value { if_secret(flag, value) } else { None }
}

fn if_secret<'a>(key: &str, value: &'a str) -> Option<&'a str> {
    let value = value.trim().trim_end_matches([',', ';']).trim_matches(['"', '\'']);
    let is_literal =
        value.len() >= 6 && !value.starts_with(['$', '{', '<', '/', '[']) && !value.contains(' ');
    (is_literal && key.len() <= 100 && names_a_secret(key)).then_some(value)
}

fn names_a_secret(key: &str) -> bool {
    let key = plain(key);
    !key.ends_with("existingsecret") && SENSITIVE.iter().any(|word| key.ends_with(word))
}

/// Reports whether a value under a sensitive name only describes the secret: where it is, how long
/// it lasts, or a setting such as `password_min_length: 8`.
fn is_reference(name: &str, value: &Value) -> bool {
    let name = plain(name);
    match value {
        Value::String(text) if is_trivial(text) && !names_a_secret(&name) => true,
        Value::Number(number) if is_trivial(&number.to_string()) && !names_a_secret(&name) => true,
        Value::Object(map) => {
            ["name", "secretName", "path"].iter().any(|key| map.contains_key(*key))
                && map.keys().all(|key| OF_REFERENCE.contains(&key.as_str()))
                && map.get("key").and_then(Value::as_str).is_none_or(is_word)
        }
        Value::String(text) => {
            name.ends_with("existingsecret")
                || (OF_SECRET_NAME.iter().any(|end| name.ends_with(end)) && is_object_name(text))
                || text.starts_with('/') && (name.ends_with("file") || name.ends_with("path"))
        }
        _ => name.ends_with("seconds"),
    }
}

/// Reports whether a text has the form `NAME` or `NAMESPACE/NAME`.
fn is_object_name(text: &str) -> bool {
    let is_name = |part: &str| {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
        !part.is_empty() && part.bytes().all(is_allowed)
    };
    text.splitn(2, '/').all(is_name)
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphabetic() || b"-_.".contains(&byte))
}

fn plain(key: &str) -> String {
    key.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

/// Reports whether a value with this name is secret.
fn is_sensitive(key: &str) -> bool {
    let plain = plain(key);
    // `secretName`, `secretKeyRef` and `imagePullSecrets` name objects and do not hold their
    // values.
    let names_an_object =
        ["name", "ref", "secrets", "names", "refs"].iter().any(|end| plain.ends_with(end));
    !names_an_object && SENSITIVE.iter().any(|word| plain.contains(word))
}
