//! What the readers make of a document, and where its limits are.

use super::*;

/// Small enough that every limit is reached by a line of text.
const SMALL: Limits = Limits {
    bytes: 1 << 20,
    depth: 4,
    key_bytes: 12,
    keys: 20,
    aliased_values: 6,
    expanded_bytes: 40,
};

/// Returns the document as JSON, or its problems as kind, path and offset.
fn parse_within(text: &str, limits: &Limits) -> Result<String, Vec<String>> {
    let (node, problems) = read(Text::new(text), limits);
    match node {
        Some(node) if problems.is_empty() => Ok(to_json(&node)),
        _ => Err(problems
            .iter()
            .map(|problem| format!("{:?} {} {}", problem.code, problem.field, problem.at.offset()))
            .collect()),
    }
}

fn parse(text: &str) -> Result<String, Vec<String>> {
    parse_within(text, &Limits::default())
}

#[test]
fn yaml_is_read_as_go_reads_it() {
    for (text, json) in [
        ("a: &x {b: 1}\nc: *x", r#"{"a":{"b":1},"c":{"b":1}}"#),
        ("a: &x k\n*x : 1", r#"{"a":"k","k":1}"#),
        ("a: &x {b: 1, c: 2}\nd:\n  <<: *x\n  c: 3", r#"{"a":{"b":1,"c":2},"d":{"c":3,"b":1}}"#),
        ("a: &x {b: 1}\nc: {<<: [*x, {b: 2, d: 3}]}", r#"{"a":{"b":1},"c":{"b":1,"d":3}}"#),
        ("a: &x 1\n\"<<\": 5", r#"{"a":1,"<<":5}"#),
        ("a: !!int -5\nb: !!int 18446744073709551615", r#"{"a":-5,"b":18446744073709551615}"#),
        ("a: !!float 1.5\nb: !!bool true\nc: !!null ~", r#"{"a":1.5,"b":true,"c":null}"#),
        ("a: !!str 5\nb: !!binary aGk=\nc: !own 5", r#"{"a":"5","b":"hi","c":"5"}"#),
        ("  ...x", r#""...x""#),
    ] {
        assert_eq!(parse(text).as_deref(), Ok(json), "{text}");
    }
    // A double has fewer than 310 digits.
    let digits = "9".repeat(310);
    assert_eq!(parse(&format!("a: {digits}")), Ok(format!(r#"{{"a":"{digits}"}}"#)));
}

#[test]
fn yaml_that_go_refuses_is_refused() {
    for text in [
        "a: !!int 1.5",
        "a: !!bool 5",
        "a: !!null x",
        "<<: 5",
        "{a\n: 1}",
        "{a: {b\n: 1}}",
        "[{&x\nb: 1}]",
        "a: &x.y 1",
        "a: &x [*x]",
        "...\na: 1",
    ] {
        assert!(parse(text).is_err(), "{text}");
    }
}

/// Unlike in Go's reader (`docs/meshery/yaml.md`).
#[test]
fn empty_documents_are_skipped_and_a_second_one_is_refused() {
    assert_eq!(parse("---\n---\na: &x 1\n").as_deref(), Ok(r#"{"a":1}"#));
    assert!(parse("a: 1\n---\nb: 2").is_err());
}

#[test]
fn json_escapes_and_exponents_are_read() {
    assert_eq!(parse(r#""\b\f\n\r\t\/\\\"""#).as_deref(), Ok(r#""\u0008\u000c\n\r\t/\\\"""#));
    assert_eq!(parse(r#""\ud800\udc00\udbff\udfff""#).as_deref(), Ok("\"\u{10000}\u{10ffff}\""));
    assert_eq!(parse("[1e+5,1E-5,2.5e7]").as_deref(), Ok("[1e+5,1E-5,2.5e7]"));
}

/// Each pair is the largest that fits and the smallest that does not.
#[test]
fn limits_are_exact() {
    let keys = |number: usize| {
        let keys: Vec<_> = (0..number).map(|ix| format!("\"{ix}\":0")).collect();
        format!("{{{}}}", keys.join(","))
    };
    for (fits, exceeds) in [
        ("[[[[1]]]]".to_owned(), "[[[[[1]]]]]".to_owned()),
        (keys(20), keys(21)),
        (r#"{"abcdefghijkl":1}"#.into(), r#"{"abcdefghijklm":1}"#.into()),
        // As JSON, this character has six bytes.
        ("{\"\u{85}\u{85}\":1}".into(), "{\"\u{85}\u{85}\u{85}\":1}".into()),
        // With the alias expanded, there are as many levels.
        ("a: &x {b: {}}\nc: {d: *x}".into(), "a: &x {b: {}}\nc: {d: {e: *x}}".into()),
        // The anchor counts as well.
        ("a: &x [1, 2]\nb: *x".into(), "a: &x [1, 2, 3]\nb: *x".into()),
        ("a: &x [1]\nb: *x\nc: *x".into(), "a: &x [1]\nb: *x\nc: *x\nd: *x".into()),
        (format!("a: &x {}\nb: *x", "y".repeat(20)), format!("a: &x {}\nb: *x", "y".repeat(21))),
        (
            format!("a: &x {{{}: 1}}\nb: *x", "yyyyyyyyyy"),
            format!("a: &x {{yyyyyyyyyy: {}}}\nb: *x", "y".repeat(11)),
        ),
    ] {
        assert!(parse_within(&fits, &SMALL).is_ok(), "{fits}: {:?}", parse_within(&fits, &SMALL));
        let problems = parse_within(&exceeds, &SMALL).expect_err(&exceeds);
        assert!(
            problems.len() == 1 && problems[0].starts_with("LimitExceeded"),
            "{exceeds}: {problems:?}"
        );
    }
    // The keys of other maps do not count.
    let nested = keys(15).replace(":0}", &format!(":{}}}", keys(10)));
    assert!(parse_within(&nested, &SMALL).is_ok());
    let merge = |own: usize| {
        let own: String = (0..own).map(|ix| format!("k{ix}: 0, ")).collect();
        format!("a: &x {{b: 1, c: 2}}\nd: {{{own}<<: *x}}")
    };
    assert!(parse_within(&merge(18), &SMALL).is_ok());
    assert!(parse_within(&merge(19), &SMALL).is_err());

    let limits = Limits::default();
    assert_eq!(
        [6, 600_006, 1_200_000].map(|bytes| limits.values(bytes)),
        [100_000, 100_001, 200_000]
    );
}

#[test]
fn problems_name_the_path_in_nested_lists() {
    let text = r#"{"x": 0, "a": [1, [2, 3, {"b": 1, "c": [[{"d": 1, "e": 2, "d": 3}]]}]]}"#;
    assert_eq!(parse(text), Err(vec!["DuplicateKey a[1][2].c[0][0].d 58".to_owned()]));
    let (_, problems) = read(Text::new(text), &Limits::default());
    assert_eq!(problems[0].earlier.map(|earlier| earlier.at.offset()), Some(42));
}

#[test]
fn first_of_equal_keys_is_kept_unless_it_is_empty() {
    let read_twice = |first: &str, fill: usize| {
        let others: String = (0..fill).map(|ix| format!("\"k{ix}\":0,")).collect();
        let text = format!(r#"{{"a":{first},{others}"a":2}}"#);
        let (node, problems) = read(Text::new(&text), &Limits::default());
        assert_eq!(problems.len(), 1);
        node.and_then(|node| node.get(&["a"]).map(to_json))
    };
    for fill in [0, 1, 14, 15, 40] {
        assert_eq!(read_twice("1", fill).as_deref(), Some("1"));
        assert_eq!(read_twice("null", fill).as_deref(), Some("2"));
        assert_eq!(read_twice("\"\"", fill).as_deref(), Some("2"));
    }
}

#[test]
fn reported_duplicates_are_limited_in_number_and_size() {
    let reported = |number: usize, length: usize| {
        let key = |ix: usize| format!("\"{ix:0length$}\":0,").repeat(2);
        let keys: String = (0..number).map(key).collect();
        let text = format!(r#"{{"{}":{{{keys}"z":0}}}}"#, "p".repeat(length));
        read(Text::new(&text), &Limits::default()).1.len()
    };
    assert_eq!((reported(999, 4), reported(1_001, 4)), (999, 1_000));
    // Each path has some 2,000 bytes.
    let long = reported(700, 1_000);
    assert!((400..600).contains(&long), "{long}");
}

#[test]
fn large_maps_are_written_within_their_budget() {
    let text = format!(r#"{{"a":[1,"{}"],"b":null}}"#, "x\u{85}".repeat(400_000));
    let (node, _) = read(Text::new(&text), &Limits::default());
    let node = node.unwrap();
    let map = node.as_map().unwrap();
    let json = map_to_json(map);
    assert_eq!(json, to_json(&node));
    assert!(json.len() > 2 << 20);
    let written = |room: usize| {
        let budget = Budget::of_document(0);
        budget.spend(budget.left() - room).unwrap();
        entries_to_json(map.iter(), &budget).ok()
    };
    assert_eq!(written(2 * json.len()).as_ref(), Some(&json));
    assert_eq!(written(2 * json.len() - 1), None);
}

#[test]
fn equal_maps_have_equal_entries_in_the_same_order() {
    let same = |one: &str, other: &str| {
        let [one, other] =
            [one, other].map(|text| read(Text::new(text), &Limits::default()).0.unwrap());
        one.as_map().unwrap().same_as(other.as_map().unwrap())
    };
    assert!(same(r#"{"a":[1,{"b":2}]}"#, "a: [1, {b: 2}]"));
    for other in [
        r#"{"a":[1]}"#,
        r#"{"a":[1,{"b":3}]}"#,
        r#"{"a":[1,{"b":2},3]}"#,
        r#"{"a":[1,{"b":2}],"c":1}"#,
    ] {
        assert!(!same(r#"{"a":[1,{"b":2}]}"#, other), "{other}");
    }
    assert!(
        Map::default().is_empty()
            && !read(Text::new("{a: 1}"), &SMALL).0.unwrap().as_map().unwrap().is_empty()
    );
}

#[test]
fn values_are_not_printed() {
    let (node, _) = read(Text::new("{password: canary}"), &Limits::default());
    assert_eq!(format!("{node:?}"), "Some(a map)");
}

#[test]
fn relative_paths_are_joined() {
    let join = |path: Path, below: &str| path.join(below).to_string();
    assert_eq!(join(Path::root(), "a"), "a");
    assert_eq!(join(Path::root().key("a"), "b.c"), "a.b.c");
    assert_eq!(join(Path::root().key("a"), "[0]"), "a[0]");
}
