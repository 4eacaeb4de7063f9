use base64::{Engine as _, engine::general_purpose::STANDARD};
use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::{Value, json};

use super::{
    changes::{FieldChange, FieldDiff, Segment, diff, segments},
    lists,
};
use crate::mask::{MASK, OfDesign, Secrets};

fn fields(before: &Value, after: &Value) -> Vec<FieldDiff> {
    diff(Some(before), after, Secrets::default).0
}

/// Returns path, item, old and new value of each field.
fn rows(before: &Value, after: &Value) -> Vec<[String; 4]> {
    fields(before, after)
        .into_iter()
        .map(|field| [field.path, field.item, field.before.text, field.after.text])
        .collect()
}

fn config_map(text: &str) -> Value {
    json!({"kind": "ConfigMap", "data": {"file": text}})
}

#[test]
fn inserted_rule_is_the_only_change() {
    let rule = |resource: &str, verb: &str| json!({"resources": [resource], "verbs": [verb]});
    let before = json!({"rules": [rule("pods", "get"), rule("nodes", "list")]});
    let after =
        json!({"rules": [rule("secrets", "*"), rule("pods", "get"), rule("nodes", "watch")]});
    let expected = [
        ["rules[0]", "", "", &rule("secrets", "*").to_string()],
        ["rules[2].verbs[0]", "", "\"list\"", "\"watch\""],
    ];
    assert_eq!(rows(&before, &after), expected);
}

#[test]
fn items_with_keys_are_matched_wherever_they_are() {
    let variable = |name: &str, value: &str| json!({"name": name, "value": value});
    let before = json!({"env": [variable("A", "1"), variable("B", "2"), variable("C", "3")]});
    let after = json!({"env": [variable("B", "2"), variable("C", "4")]});
    let expected = [
        ["env[0]", "", &variable("A", "1").to_string(), ""],
        ["env[1].value", "name=C", "\"3\"", "\"4\""],
    ];
    assert_eq!(rows(&before, &after), expected);
    assert_eq!(fields(&before, &after)[1].path_before, "env[2].value");
}

#[test]
fn another_order_is_a_change() {
    let list =
        |names: [&str; 2]| json!({"initContainers": names.map(|name| json!({"name": name}))});
    let found = fields(&list(["migrate", "seed"]), &list(["seed", "migrate"]));
    let [field] = &found[..] else { panic!("{found:?}") };
    assert_eq!(field.path, "initContainers");
    let signs: String = field.unified.lines().skip(1).map(|line| &line[..1]).collect();
    assert!(
        signs.contains('-') && signs.contains('+') && field.unified.contains("name=seed"),
        "{}",
        field.unified
    );
}

#[test]
fn change_at_the_end_of_a_long_text_is_shown() {
    let text = |last: &str| (0..500).map(|ix| format!("line {ix}\n")).collect::<String>() + last;
    let found = fields(&config_map(&text("limit 1\n")), &config_map(&text("limit 2\n")));
    assert_eq!(
        found[0].unified,
        "@@ -498,4 +498,4 @@\n line 497\n line 498\n line 499\n-limit 1\n+limit 2\n"
    );
    assert!(found[0].before.is_cut && found[0].lines_left_out == 0);

    let line = |middle: &str| format!("{0} {middle} {0}", "word ".repeat(2_000));
    let found = fields(&config_map(&line("old")), &config_map(&line("new")));
    let unified = &found[0].unified;
    assert!(
        unified.len() < 1_000 && unified.contains(" old ") && unified.contains(" new "),
        "{unified}"
    );
    assert!(unified.contains("unchanged characters"), "{unified}");
}

#[test]
fn lines_that_do_not_fit_are_counted() {
    let text = |word: &str| (0..2_000).map(|ix| format!("{word} {ix:060}\n")).collect::<String>();
    let found = fields(&config_map(&text("old")), &config_map(&text("new")));
    let shown = found[0].unified.lines().filter(|line| line.starts_with(['-', '+'])).count();
    assert!(shown > 0 && found[0].lines_left_out > 0);
    assert_eq!(shown + found[0].lines_left_out as usize, 4_000);
}

#[test]
fn images_and_names_stay_even_if_a_secret_has_the_same_word() {
    let secret = json!({"kind": "Secret", "stringData": {"password": "postgres"}});
    let pod = |tag: &str| {
        json!({
            "containers": [{"name": "postgres", "image": format!("postgres:{tag}")}],
        })
    };
    let design = OfDesign::new(vec![secret.to_string().into()], [], []);
    let (found, _) = diff(Some(&pod("15")), &pod("16"), || Secrets::around(b"{}", &design));
    assert_eq!([&found[0].item, &found[0].after.text], ["name=postgres", "\"postgres:16\""]);
}

#[test]
fn changed_secret_in_a_text_shows_as_a_changed_line() {
    let text = |value: &str| config_map(&format!("host = db\npassword = {value}\nport = 1\n"));
    let unified = fields(&text("first-canary"), &text("second-canary")).remove(0).unified;
    assert_eq!(
        unified,
        format!("@@ -1,3 +1,3 @@\n host = db\n-password = {MASK}\n+password = {MASK}\n port = 1\n")
    );
}

/// Two versions of a secret value. They may begin or end alike, as the tokens of one issuer do, and
/// may have several lines.
fn rotation() -> impl Strategy<Value = [String; 2]> {
    let own = || {
        prop_oneof!["[A-Z0-9]{16,60}", "[A-Z0-9+/]{200,400}", "[A-Z0-9]{30}(\n[A-Z0-9]{30}){1,5}"]
    };
    let shared = || prop_oneof![Just(String::new()), "[A-Z0-9]{1,150}"];
    (shared(), own(), own(), shared())
        .prop_map(|(start, old, new, end)| [old, new].map(|own| format!("{start}{own}{end}")))
}

/// Returns an object that repeats a value in one of the usual ways. `padding` moves it past the
/// lengths at which texts are cut.
fn repeating(way: usize, value: &str, padding: usize) -> Value {
    let filler = "filler ".repeat(padding);
    match way {
        0 => json!({"kind": "Secret", "data": {"key": STANDARD.encode(value)}}),
        1 => {
            json!({
                "kind": "Secret",
                "data": {"file": STANDARD.encode(format!("{filler}\n{value}\n"))},
            })
        }
        2 => config_map(&format!("{filler}\nauth {value}\n{filler}")),
        3 => config_map(&json!({"filler": filler, "upstream": value}).to_string()),
        4 => {
            json!({
                "spec": {"env": [{"name": "DSN", "value": format!("{filler}user {value} host")}]},
            })
        }
        5 => json!({"spec": {"args": [filler, format!("--auth={value}")]}}),
        6 => json!({"metadata": {"annotations": {"copy": STANDARD.encode(value)}}}),
        _ => json!({"spec": {"nested": [{"deep": {"text": value, "filler": filler}}]}}),
    }
}

/// Returns a part of 16 characters of `value` that is in `output`, as it is or in base64.
fn leak(output: &str, value: &str) -> Option<String> {
    let forms = [value.to_owned(), STANDARD.encode(value)];
    let parts =
        forms.iter().flat_map(|form| form.lines()).flat_map(|line| line.as_bytes().windows(16));
    parts.map(|part| String::from_utf8_lossy(part).into_owned()).find(|part| output.contains(part))
}

fn small() -> impl Strategy<Value = Value> {
    let item = (prop::option::of("[a-d]"), 0..3_u8).prop_map(|(name, value)| match name {
        Some(name) => json!({"name": name, "value": value}),
        None => json!({"value": value}),
    });
    prop_oneof![
        prop::collection::vec(item, 0..6).prop_map(Value::from),
        prop::collection::vec(0..4_u8, 0..8).prop_map(Value::from)
    ]
}

fn at<'v>(object: &'v Value, path: &str) -> Option<&'v Value> {
    segments(path)?.iter().try_fold(object, |value, segment| match segment {
        Segment::Key(key) => value.get(key),
        Segment::Item(ix) => value.get(ix),
    })
}

proptest! {
    #![
        proptest_config(
            ProptestConfig {
                cases: crate::exhaustive::cases(64, 256),
                rng_seed: RngSeed::Fixed(37),
                failure_persistence: None,
                ..ProptestConfig::default()
            }
        )
    ]

    #[test]
    fn no_part_of_a_rotated_secret_is_shown(
        [old, new] in rotation(),
        ways in (0..8_usize, 0..8_usize, any::<bool>()),
        padding in prop_oneof![Just(0), 0..200_usize],
    ) {
        let secret = |value: &str| repeating(0, value, 0);
        let design = OfDesign::new(vec![secret(&new).to_string().into()], [], []);
        design.add_former("east", &secret(&old));
        let before = repeating(ways.0, &old, padding);
        let after = repeating(if ways.2 { ways.0 } else { ways.1 }, &new, padding);

        let (found, _) = diff(Some(&before), &after, || Secrets::around(b"{}", &design));

        prop_assert!(!found.is_empty());
        let output = format!("{found:?}");
        prop_assert_eq!(leak(&output, &old).or(leak(&output, &new)), None, "{}", output);
    }

    /// The old value is in no Secret any more, as after a run that failed halfway.
    #[test]
    fn what_a_secret_replaces_is_not_shown(
        old in "[A-Z0-9]{16,60}",
        new in "[A-Z0-9]{16,60}",
        way in 2..8_usize,
        padding in 0..200_usize,
    ) {
        let design = OfDesign::new(vec![repeating(0, &new, 0).to_string().into()], [], []);
        let [before, after] = [&old, &new].map(|value| repeating(way, value, padding));
        let output =
            format!("{:?}", diff(Some(&before), &after, || Secrets::around(b"{}", &design)),);
        prop_assert_eq!(leak(&output, &old).or(leak(&output, &new)), None, "{}", output);
    }

    #[test]
    fn every_item_is_matched_once(old in small(), new in small()) {
        let [old, new] = [&old, &new].map(|list| list.as_array().unwrap());
        let (pairs, _) = lists::matched("env", old, new);
        let mut sides: (Vec<_>, Vec<_>) = (
            pairs.iter().filter_map(|pair| pair.0).collect(),
            pairs.iter().filter_map(|pair| pair.1).collect(),
        );
        sides.0.sort_unstable();
        sides.1.sort_unstable();
        prop_assert_eq!(sides, ((0..old.len()).collect(), (0..new.len()).collect()));
    }

    #[test]
    fn objects_that_differ_have_changes_whose_values_are_at_their_paths(
        old in small(),
        new in small(),
    ) {
        let before = json!({"env": old});
        let after = json!({"env": new});
        let changes = FieldChange::at("", Some(&before), Some(&after)).in_detail();
        prop_assert_eq!(changes.is_empty(), before == after);
        for change in changes.iter().filter(|change| change.after.is_some()) {
            prop_assert_eq!(at(&after, &change.path), change.after);
        }
        for field in fields(&before, &after).iter().filter(|field| !field.path_before.is_empty()) {
            let found = at(&before, &field.path_before).map(Value::to_string).unwrap_or_default();
            prop_assert_eq!(&found, &field.before.text);
        }
    }
}
