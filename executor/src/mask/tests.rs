use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE, BASE64_URL_SAFE_NO_PAD},
};
use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proptest::prelude::*;
use serde_json::json;
use switchyard_proto::v1::{PlanSource, RenderedChart};

use super::*;

fn mask(manifest: &Value, text: &str) -> String {
    Secrets::of_value(manifest).mask(text)
}

fn secret(value: &str) -> Value {
    json!({"kind": "Secret", "stringData": {"key": value}})
}

/// Returns `value` with each character escaped by `escape`.
fn escaped(value: &str, escape: impl Fn(char) -> Option<String>) -> String {
    value.chars().map(|c| escape(c).unwrap_or_else(|| c.to_string())).collect()
}

fn json_string(value: &str) -> String {
    let text = Value::from(value).to_string();
    text[1..text.len() - 1].to_owned()
}

/// Escapes as Go's encoding/json does, including HTML's special characters and two line separators.
fn go_json(value: &str) -> String {
    let special = |c: char| {
        matches!(c, '<' | '>' | '&' | '\u{2028}' | '\u{2029}')
            .then(|| format!("\\u{:04x}", c as u32))
    };
    escaped(&json_string(value), special)
}

/// Escapes as Go's %q does.
fn go_quoted(value: &str) -> String {
    escaped(value, |c| match c {
        '"' | '\\' => Some(format!("\\{c}")),
        '\n' => Some("\\n".into()),
        '\t' => Some("\\t".into()),
        '\u{7}' => Some("\\a".into()),
        c if c.is_ascii_control() => Some(format!("\\x{:02x}", c as u32)),
        c if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') => {
            Some(format!("\\u{:04x}", c as u32))
        }
        _ => None,
    })
}

fn wrapped(text: &str, width: usize) -> String {
    let lines: Vec<_> =
        text.as_bytes().chunks(width).map(|line| String::from_utf8_lossy(line)).collect();
    lines.join("\n      ")
}

/// Returns `value` in every known notation, each with its name.
fn spellings(value: &str) -> Vec<(&'static str, String)> {
    let ascii = |c: char| {
        (!c.is_ascii()).then(|| {
            c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect()
        })
    };
    let every = |c: char| {
        Some(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04X}")).collect())
    };
    let yaml = |c: char| match c {
        '"' | '\\' => Some(format!("\\{c}")),
        '\n' => Some("\\n".into()),
        c if (c as u32) < 0x100 && !c.is_ascii_graphic() && c != ' ' => {
            Some(format!("\\x{:02x}", c as u32))
        }
        _ => None,
    };
    let shell = |c: char| {
        (!c.is_ascii_alphanumeric() && c.is_ascii() && !c.is_control()).then(|| format!("\\{c}"))
    };
    let ansi = |c: char| match c {
        '\'' | '\\' => Some(format!("\\{c}")),
        c if c.is_ascii_control() => Some(format!("\\{:03o}", c as u32)),
        _ => None,
    };
    let html = |c: char| match c {
        '&' => Some("&amp;".into()),
        '<' => Some("&lt;".into()),
        '"' => Some("&#34;".into()),
        '\'' => Some("&#x27;".into()),
        _ => None,
    };
    let mut all = vec![
        ("plain", value.to_owned()),
        ("JSON", json_string(value)),
        ("JSON in ASCII", escaped(&json_string(value), ascii)),
        ("JSON, all escaped", escaped(value, every)),
        ("JSON of Go", go_json(value)),
        ("JSON in JSON", json_string(&json_string(value))),
        ("JSON of Go in %q", go_quoted(&go_json(value))),
        ("JSON in JSON in JSON", json_string(&json_string(&go_json(value)))),
        ("%q", go_quoted(value)),
        ("YAML", escaped(value, yaml)),
        ("YAML in single quotes", value.replace('\'', "''")),
        ("CSV", value.replace('"', "\"\"")),
        ("shell", escaped(value, shell)),
        ("shell in single quotes", value.replace('\'', "'\\''")),
        ("shell, ANSI-C", escaped(value, ansi)),
        ("URL", utf8_percent_encode(value, NON_ALPHANUMERIC).to_string()),
        ("form", utf8_percent_encode(value, NON_ALPHANUMERIC).to_string().replace("%20", "+")),
        ("HTML", escaped(value, html)),
        ("hex", hex::encode(value)),
        ("base64", BASE64_STANDARD.encode(value)),
        ("base64 without padding", BASE64_STANDARD_NO_PAD.encode(value)),
        ("base64 for URLs", BASE64_URL_SAFE.encode(value)),
        ("base64 for URLs without padding", BASE64_URL_SAFE_NO_PAD.encode(value)),
        ("base64 in lines", wrapped(&BASE64_STANDARD.encode(value), 16)),
        ("base64 of JSON", BASE64_STANDARD.encode(go_json(value))),
        ("base64 in JSON", go_json(&BASE64_STANDARD.encode(value)).replace('=', "\\u003d")),
    ];
    for (name, before) in
        [("base64, offset 0", "abc"), ("base64, offset 1", "a"), ("base64, offset 2", "ab")]
    {
        all.push((name, BASE64_STANDARD.encode(format!("{before} {value} and more"))));
    }
    all
}

/// Realistic secrets: too long to be a word, and with every character that may be escaped.
fn value() -> impl Strategy<Value = String> {
    let character = prop_oneof![
        6 => proptest::char::range('!', '~'),
        1 => proptest::sample::select(
            vec![
                '&',
                '<',
                '>',
                '"',
                '\'',
                '\\',
                '%',
                '+',
                ' ',
                '/',
                '=',
                '\u{2028}',
                'ü',
                '\u{85}',
                '€',
                '🔑',
                '\u{7f}',
                '\t',
            ]
        ),
    ];
    let value = proptest::collection::vec(character, 10..40)
        .prop_map(|characters| characters.into_iter().collect::<String>());
    value
        .prop_map(|value| value.trim().to_owned())
        .prop_filter("long enough", |value| value.chars().count() >= 10)
}

/// Removes quotes: one next to a value may be taken for a part of its notation, and is then masked
/// too.
fn bare(text: &str) -> String {
    text.replace(['"', '\''], "")
}

/// Reports whether a part of a secret can be read in a text.
fn leaks(masked: &str, spelled: &str) -> bool {
    let parts: Vec<char> = spelled.chars().collect();
    parts.windows(8.min(parts.len())).any(|part| masked.contains(&part.iter().collect::<String>()))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::exhaustive::cases(32, 128)))]

    #[test]
    fn value_is_masked_in_every_spelling(value in value(), given_encoded in any::<bool>()) {
        let manifest = if given_encoded {
            json!({"kind": "Secret", "data": {"key": BASE64_STANDARD.encode(&value)}})
        } else {
            secret(&value)
        };
        let secrets = Secrets::of_value(&manifest);
        for (name, spelled) in spellings(&value) {
            for (before, behind) in
                [("Invalid value: \"", "\": must be"), ("(", ")"), ("is ", " here")]
            {
                let masked = secrets.mask(&format!("{before}{spelled}{behind}"));
                prop_assert!(masked.contains(MASK), "{name}: {masked}");
                let is_whole = !name.starts_with("base64, offset");
                let wanted = format!("{before}{MASK}{behind}");
                prop_assert!(
                    !is_whole || bare(&masked) == bare(&wanted),
                    "{name}: {spelled} -> {masked}",
                );
                prop_assert!(
                    !leaks(&masked, &BASE64_STANDARD.encode(&value)) && !leaks(&masked, &value),
                    "{name}: {masked}",
                );
            }
        }
    }

    #[test]
    fn what_is_cut_is_masked_before(value in value(), filler in 1_200usize..2_100) {
        let text = Unmasked::from(format!("{} {value}{}", "¤".repeat(filler), "¤".repeat(4_000)));
        let rendered = Secrets::of_value(&secret(&value)).render(&text);
        prop_assert!(rendered.len() <= MAX_TEXT + '…'.len_utf8());
        // Only the filler is left, and what the cut left of a mask.
        let rest = rendered.replace(MASK, "").replace(['¤', ' ', '…'], "");
        prop_assert!(MASK.starts_with(&rest), "{rest}");
    }

    #[test]
    fn any_text_comes_through_where_nothing_is_secret(text in "\\PC{0,200}", value in value()) {
        prop_assert_eq!(Secrets::default().mask(&text), text.clone());
        // Only the value is masked, whatever the text contains.
        if !text.contains(&value[..value.floor_char_boundary(8)]) {
            prop_assert_eq!(Secrets::of_value(&secret(&value)).mask(&text), text);
        }
    }
}

/// Output of Go 1.26 for these values, from encoding/json (once and twice), %q, %+q, %x, net/url
/// and html.
#[test]
fn what_go_writes_is_masked() {
    let first = "pa\"ss\\wo'rd\u{2028}ü\u{85} €🔑x";
    for (value, spelled) in [
        ("a&b<canary>7f1", r#"a\u0026b\u003ccanary\u003e7f1"#),
        ("a&b<canary>7f1", r#"\"a\\u0026b\\u003ccanary\\u003e7f1\""#),
        ("a&b<canary>7f1", "6126623c63616e6172793e376631"),
        ("a&b<canary>7f1", "a&b%3Ccanary%3E7f1"),
        ("a&b<canary>7f1", "a&amp;b&lt;canary&gt;7f1"),
        (first, "pa\\\"ss\\\\wo'rd\\u2028ü\u{85} €🔑x"),
        (first, "\\\"pa\\\\\\\"ss\\\\\\\\wo'rd\\\\u2028ü\u{85} €🔑x\\\""),
        (first, r#"pa\"ss\\wo'rd\u2028ü\u0085 €🔑x"#),
        (first, r#"pa\"ss\\wo'rd\u2028\u00fc\u0085 \u20ac\U0001f511x"#),
        (first, "pa%22ss%5Cwo%27rd%E2%80%A8%C3%BC%C2%85+%E2%82%AC%F0%9F%94%91x"),
        (first, "pa%22ss%5Cwo%27rd%E2%80%A8%C3%BC%C2%85%20%E2%82%AC%F0%9F%94%91x"),
        (first, "pa&#34;ss\\wo&#39;rd\u{2028}ü\u{85} €🔑x"),
        ("line one\nline\ttwo\0\u{7f}end", "line one\\nline\\ttwo\\x00\\x7fend"),
        ("line one\nline\ttwo\0\u{7f}end", "line one\\nline\\ttwo\\u0000\u{7f}end"),
    ] {
        let masked = mask(&secret(value), &format!("it said {spelled}."));
        let rest = masked.strip_prefix("it said ").and_then(|rest| rest.strip_suffix('.')).unwrap();
        assert_eq!(rest.trim_matches(['\\', '"']), MASK, "{spelled}");
    }
}

#[test]
fn unmasked_text_is_not_printed() {
    for text in [Unmasked::from("canary-7f1"), Unmasked::from("canary-7f1".to_owned())] {
        assert_eq!(format!("{text:?}"), "Unmasked(10 bytes)");
        assert!(text.contains("canary") && !text.contains("other"));
        assert!(text.is("canary-7f1") && !text.is("canary"));
        assert!(text.followed_by(", refused").is("canary-7f1, refused"));
    }
}

#[test]
fn every_source_of_secrets_is_masked() {
    let secret_of = |value: &str| json!({"kind": "Secret", "stringData": {"key": value}});
    let design =
        Arc::new(OfDesign::new(vec![secret_of("of-the-design").to_string().into()], [], []));
    let cluster =
        OfCluster { credentials: Secrets::of_values(["of-the-cluster"]), design: design.clone() };
    let own = secret_of("of-the-object").to_string();
    let kubeconfig =
        json!({"users": [{"name": "a", "user": {"token": "of-the-kubeconfig"}}]}).to_string();
    let declaration = json!({
        "component": {"kind": "Secret"},
        "configuration": {"stringData": {"key": "of-the-declaration"}},
    });
    for (secrets, masked) in [
        (cluster.secrets(), vec!["of-the-design", "of-the-cluster"]),
        (cluster.around(own.as_bytes()), vec!["of-the-design", "of-the-cluster", "of-the-object"]),
        (
            Secrets::between(own.as_bytes(), &secret_of("of-the-found"), &design),
            vec!["of-the-design", "of-the-object", "of-the-found"],
        ),
        (Secrets::of_kubeconfig(&kubeconfig), vec!["of-the-kubeconfig"]),
        (Secrets::of_declaration(&declaration.to_string()), vec!["of-the-declaration"]),
    ] {
        for text in masked {
            assert_eq!(secrets.mask(text), MASK, "{text}");
        }
        assert_eq!(secrets.mask("of-nobody"), "of-nobody");
    }
}

#[test]
fn values_of_another_components_secret_are_masked_unless_they_are_common_words() {
    let secret =
        json!({"kind": "Secret", "stringData": {"password": "S3CR3T-7f1", "user": "admin"}})
            .to_string();
    let design = OfDesign::new(vec![Bytes::from(secret)], [], []);
    let pod = json!({"kind": "Pod", "spec": {"args": ["S3CR3T-7f1"]}}).to_string();
    let masked = Secrets::around(pod.as_bytes(), &design).mask("admin said S3CR3T-7f1");
    assert_eq!(masked, "admin said [redacted]");
}

#[test]
fn values_of_a_secret_are_masked_in_every_form_in_which_it_may_give_them() {
    let plain = "S3CR3T-7f1";
    let encoded = BASE64_STANDARD.encode(plain);
    let manifest = json!({"kind": "Secret", "data": {"a": encoded}, "stringData": {
        "b": "multi\nline-of-text-that-is-long", "n": 5432,
        "env": "DB_PASSWORD='hunter2!'\nMODE=x", "url": "postgres://shop:pa%4055word@db/shop",
        "docker": r#"{"auths": {"h": {"auth": "cm9ib3Q6cm9ib3QtcGFzcw=="}}}"#,
    }});
    for (text, value) in [
        (format!("bad \"{plain}\""), plain),
        (format!("bad {encoded}!"), encoded.as_str()),
        (format!("cut {}...", &encoded[..14]), &encoded[..14]),
        ("bad multi\\nline-of-text-that-is-long".into(), "line-of-text"),
        ("got line-of-text-that-is-long".into(), "line-of-text"),
        ("number 5432".into(), "5432"),
        ("with hunter2! refused".into(), "hunter2!"),
        ("with pa@55word refused".into(), "pa@55word"),
        ("as robot:robot-pass refused".into(), "robot-pass"),
    ] {
        let masked = mask(&manifest, &text);
        assert!(masked.contains(MASK) && !masked.contains(value), "{masked}");
    }
}

#[test]
fn escapes_and_wrapped_lines_are_resolved() {
    for (value, spelled) in [
        ("pass\rword-7f1", r"pass\rword-7f1"),
        ("pass\u{7}word-7f1", r"pass\aword-7f1"),
        ("pass\u{8}word-7f1", r"pass\bword-7f1"),
        ("pass\u{c}word-7f1", r"pass\fword-7f1"),
        ("pass\u{b}word-7f1", r"pass\vword-7f1"),
        ("pass\u{1b}word-7f1", r"pass\eword-7f1"),
        // A line that a YAML writer has folded, with and without a space at the break.
        ("password-7f1", "pass\\\n    word-7f1"),
        ("pass word-7f1", "pass\n    word-7f1"),
        // Lines of a YAML block.
        ("pass\nword-7f1", "pass\n  word-7f1"),
    ] {
        assert_eq!(
            mask(&secret(value), &format!("bad {spelled}!")),
            format!("bad {MASK}!"),
            "{spelled}"
        );
    }
}

#[test]
fn cause_of_an_error_is_its_innermost_source() {
    #[derive(Debug, thiserror::Error)]
    #[error("the request failed")]
    struct Failed(#[source] std::io::Error);
    assert!(sources::innermost(&Failed(std::io::Error::other("refused"))).is("refused"));
}

#[test]
fn cut_value_is_masked_too() {
    assert_eq!(
        mask(&secret("0123456789abcdefghijklmnop"), "value 0123456789abcdef... is bad"),
        "value [redacted]... is bad"
    );
}

#[test]
fn values_that_overlap_leave_nothing_between_them() {
    let manifest = json!({"kind": "Secret", "stringData": {"a": "abcdefgh", "b": "efghijkl"}});
    assert_eq!(mask(&manifest, "abcdefghijkl"), MASK);
}

#[test]
fn telling_names_are_masked_and_references_are_not() {
    let manifest = json!({
        "kind": "Deployment",
        "spec": {
            "env": [
                {"name": "DB_PASSWORD", "value": "hunter2!"},
                {"name": "MODE", "value": "verbose"},
                {"name": "X", "valueFrom": {"secretKeyRef": {"name": "shop-db", "key": "pw"}}},
            ],
            "api-token": "tok-123456",
            "url": "postgres://shop:pa55word@db/shop",
            "secretName": "shop-tls",
        }
    });
    assert_eq!(mask(&manifest, "hunter2! tok-123456 pa55word"), "[redacted] [redacted] [redacted]");
    assert_eq!(mask(&manifest, "verbose shop-db shop-tls"), "verbose shop-db shop-tls");
}

#[test]
fn what_only_locates_a_secret_is_not_masked() {
    let manifest = json!({
        "spec": {
            "existingSecret": "shop-login",
            "tokenFile": "/var/run/shop",
            "tokenExpirationSeconds": 86400,
            "password": {"name": "shop-db", "key": "password"},
            "settings": "token_lifetime = 1234567\npassword = hunter2!\n",
        },
    });
    let text = "shop-login /var/run/shop 86400 shop-db 1234567";
    assert_eq!(mask(&manifest, &format!("{text} hunter2!")), format!("{text} [redacted]"));
}

#[test]
fn name_of_a_secret_is_not_masked_unless_it_cannot_be_one() {
    let annotations = json!({
        "cert-manager.io/inject-ca-from-secret": "certificates/webhook-ca",
        "example.com/pull-secret": "Hunter2+Hunter2",
    });
    let manifest = json!({"metadata": {"annotations": annotations}});
    assert_eq!(
        mask(&manifest, "certificates/webhook-ca Hunter2+Hunter2"),
        "certificates/webhook-ca [redacted]"
    );
}

#[test]
fn argument_after_a_flag_for_a_secret_is_masked() {
    let manifest = json!({
        "args": ["--token", "hunter2!", "--token-file", "token.txt", "--password", "--verbose"],
    });
    assert_eq!(mask(&manifest, "hunter2! token.txt --verbose"), "[redacted] token.txt --verbose");
}

#[test]
fn user_name_in_a_secret_is_no_secret_in_other_objects() {
    let secret =
        json!({"kind": "Secret", "stringData": {"DB_USER": "postgres", "other": "wordpress"}});
    let design = OfDesign::new(vec![Bytes::from(secret.to_string())], [], []);
    assert_eq!(Secrets::around(b"{}", &design).mask("postgres wordpress"), "postgres [redacted]");
}

#[test]
fn config_map_text_is_not_masked() {
    let manifest = json!({"kind": "ConfigMap", "data": {"colour": "blueish"}});
    assert_eq!(mask(&manifest, "blueish"), "blueish");
}

#[test]
fn short_values_are_masked_as_words_and_shorter_ones_in_quotes_only() {
    assert_eq!(mask(&secret("no"), "\"no\" is not known"), "\"[redacted]\" is not known");
    assert_eq!(mask(&secret("test"), "the latest test"), "the latest [redacted]");
}

#[test]
fn credentials_of_urls_are_those_before_the_host_and_in_the_query() {
    let secrets =
        Secrets::of_url("https://robot:p%40ssword@charts/x.tgz?X-Amz-Signature=5f1canary7&v=1");
    assert_eq!(secrets.mask("p@ssword, 5f1canary7 and v=1"), "[redacted], [redacted] and v=1");
}

#[test]
fn difference_that_a_refusal_quotes_is_left_out() {
    let unified = "Pod \"web\" is invalid: spec: Forbidden: pod updates may not change fields \
                   other than `image`\n@@ -1,3 +1,3 @@\n DB_PASSWORD\n-old-canary\n+new";
    let compared = "Pod \"web\" is invalid: spec: Forbidden: pod updates may not change fields \
                    other than `image`\n\u{20}\u{20}core.PodSpec{\n- \tValue: \"old-canary\",\n+ \
                    \tValue: \"new\",";
    for text in [unified, compared] {
        let rendered = Secrets::default().render(&text.into());
        assert!(
            rendered.contains("other than `image`")
                && rendered.contains(NO_DIFF)
                && !rendered.contains("canary"),
            "{rendered}"
        );
    }
    let list = "denied:\n- image has no tag\n- no limits";
    assert_eq!(Secrets::default().render(&list.into()), list);
}

/// The cost depends on the text and not on the number of values.
#[test]
fn large_secrets_are_looked_up_and_not_searched_for_one_by_one() {
    let data: serde_json::Map<_, _> =
        (0..20_000).map(|n| (n.to_string(), json!(format!("canary-value-{n}")))).collect();
    let secrets = Secrets::of_value(&json!({"kind": "Secret", "stringData": data}));
    let text = "Invalid value: \"canary-value-19999\" ".repeat(200);
    let rendered = secrets.render(&text.as_str().into());
    assert!(
        !rendered.contains("canary") && rendered.starts_with("Invalid value: \"[redacted]\""),
        "{rendered}"
    );
}

#[test]
fn numbers_are_masked_as_go_prints_them() {
    for (number, printed) in [
        ("1234567.5", "1.2345675e+06"),
        ("1234567.5", "1234567.500000"),
        ("-1234567.5", "-1.2345675e+06"),
        ("87654321", "8.7654321e+07"),
        ("87654321.0", "87654321"),
        ("0.00001234", "1.234e-05"),
        ("0.0000001234", "1.234e-7"),
        ("18446744073709551615", "1.8446744073709552e+19"),
        ("18446744073709551615", "18446744073709552000"),
        ("18446744073709551615", "18446744073709551616"),
    ] {
        let pin: Value = serde_json::from_str(number).unwrap();
        let manifest = json!({"kind": "Secret", "stringData": {"pin": pin}});
        assert_eq!(
            mask(&manifest, &format!("got {printed} there")),
            format!("got {MASK} there"),
            "{printed}"
        );
    }
}

#[test]
fn long_value_of_an_immutable_field_is_left_out() {
    let template = format!("core.PodTemplateSpec{{{}}}", "Name:\"\", ".repeat(900));
    let refusal = format!(
        "[spec.a: Invalid value: 2: field is immutable, spec.template: Invalid value: {template}: \
         field is immutable]"
    );
    let wanted = "[spec.a: Invalid value: 2: field is immutable, spec.template: Invalid value: …: \
                  field is immutable]";
    assert_eq!(Secrets::default().render(&refusal.into()), wanted);
}

fn design_with(entries: Value, chart_values: &Value) -> Secrets {
    let secret = json!({"kind": "Secret", "stringData": entries}).to_string();
    let chart = RenderedChart { values: chart_values.to_string(), ..Default::default() };
    let source = PlanSource { chart: Some(chart), ..Default::default() };
    OfDesign::new(vec![secret.into()], ["web", "prod", "shop-database"], [&source]).secrets()
}

#[test]
fn short_value_of_another_secret_is_masked_as_a_whole_argument() {
    let entries =
        json!({"a": "Xk3v9Qz", "b": "redis", "tls": "true", "port": "5432", "stage": "prod"});
    let secrets = design_with(entries, &Value::Null);

    for text in ["-a Xk3v9Qz", "--auth=Xk3v9Qz", "tcp://:Xk3v9Qz@host", "Use Xk3v9Qz."] {
        assert_eq!(secrets.mask(text), text.replace("Xk3v9Qz", MASK));
    }
    let ordinary = "redis-cli --tls true -p 5432 -h redis.prod /etc/redis in prod";
    assert_eq!(secrets.mask(ordinary), ordinary);
}

#[test]
fn chart_value_is_secret_if_a_file_in_a_secret_contains_it() {
    let values = json!({
        "routing": "it's-a-walrus",
        "elsewhere": "ordinary-value",
        "host": "shop-database",
        "user": "postgres",
    });
    let file = "route: 'it''s-a-walrus'\nhost: shop-database\n";
    let secrets = design_with(json!({"config": file, "username": "postgres"}), &values);

    let text = "it's-a-walrus ordinary-value shop-database postgres";
    assert_eq!(secrets.mask(text), "[redacted] ordinary-value shop-database postgres");
}

#[test]
fn name_that_only_mentions_a_secret_does_not_hide_a_small_number() {
    let settings = json!({"password_min_length": 8, "TOKEN_TTL": "3600", "password": 4711});
    assert_eq!(mask(&settings, "'8' 3600 4711"), "'8' 3600 [redacted]");
}
