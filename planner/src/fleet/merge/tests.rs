use proptest::{
    prelude::*,
    test_runner::{Config, RngSeed},
};
use serde_json::{Value as Json, json};

use super::*;
use crate::document::{self, Limits, Text};

/// Returns the result, and the messages of the doubts.
fn merged_as(
    schema: Option<BuiltIn>,
    object: &str,
    patch: &str,
) -> Result<(Json, Vec<String>), String> {
    let [mut object, patch] = [object, patch].map(|text| {
        let node = document::read(Text::new(text), &Limits::default()).0.unwrap();
        node.owned(&|at| at).as_map().unwrap().clone()
    });
    let warnings = merge(&mut object, &patch, schema).map_err(|mistake| mistake.message)?;
    let messages = warnings.into_iter().map(
        |(MergeSlip::NothingDeleted(warning) | MergeSlip::Container(warning))| warning.message,
    );
    Ok((serde_json::from_str(&document::map_to_json(&object)).unwrap(), messages.collect()))
}

fn merged(object: &str, patch: &str) -> Result<Json, String> {
    merged_as(None, object, patch).map(|(object, _)| object)
}

#[test]
fn lists_that_kubectl_would_get_wrong_or_does_not_know() {
    let dns = "spec: {ports: [{port: 53, protocol: UDP}, {port: 53}]}";
    for (object, patch, wanted) in [
        (
            dns,
            "spec: {ports: [{port: 53, name: t}]}",
            "spec: {ports: [{port: 53, protocol: UDP}, {port: 53, name: t}]}",
        ),
        (
            dns,
            "spec: {ports: [{port: 53, protocol: UDP, $patch: delete}]}",
            "spec: {ports: [{port: 53}]}",
        ),
        (dns, "spec: {ports: []}", "spec: {ports: []}"),
        ("env: [A=1]", "env: [B=2]", "env: [B=2]"),
        (
            "env: [{name: A}]",
            "env: [{name: A}, {name: B, value: $(A)}]",
            "env: [{name: A}, {name: B, value: $(A)}]",
        ),
        ("a: 1", "b: {$patch: replace, $ref: c}", "{a: 1, b: {$ref: c}}"),
    ] {
        assert_eq!(merged(object, patch), merged(wanted, "{}"), "{patch}");
    }
    for (patch, part) in [
        ("env: [{value: x}]", "needs its `name`"),
        ("env: [{name: A, $patch: replace}]", "only for"),
        ("a: [{name: A, $patch: delete}]", "no key"),
        ("a: {$patch: merge}", "only for"),
        ("a: {$retainKeys: [b], c: 1}", "not in its"),
        ("$setElementOrder/env: A", "must be a list"),
    ] {
        assert!(merged("env: [{name: A}]", patch).unwrap_err().contains(part), "{patch}");
    }
}

#[test]
fn container_that_was_meant_to_be_another_gets_a_warning_and_a_sidecar_does_not() {
    let pod = "spec: {containers: [{name: server, image: 'web:1'}]}";
    for (containers, part) in [
        ("{name: sever, image: other}", Some("did you mean \"server\"")),
        ("{name: web, image: 'web:2'}", Some("did you mean \"server\"")),
        ("{name: app, env: []}", Some("give it an `image`")),
        ("{name: app, $patch: delete}", Some("no such item")),
        ("{name: proxy, image: proxy}", None),
        ("{name: worker, image: 'web:1', args: [work]}", None),
        ("{name: server}, {name: server2, image: 'web:1'}", None),
        ("{name: server, $patch: delete}, {name: web, image: 'web:1'}", None),
    ] {
        let patch = format!("spec: {{containers: [{containers}]}}");
        let (_, warnings) = merged_as(BuiltIn::of_kind("v1", "Pod"), pod, &patch).unwrap();
        assert_eq!(warnings.len(), usize::from(part.is_some()), "{containers}");
        assert!(warnings.concat().contains(part.unwrap_or_default()), "{warnings:?}");
    }
}

fn maps() -> impl Strategy<Value = Json> {
    let leaf =
        prop::sample::select(vec![json!(null), json!(1), json!("a"), json!([1, 2]), json!([3])]);
    let value = leaf.prop_recursive(3, 20, 3, |inner| {
        prop::collection::btree_map("[abc]", inner, 0..3).prop_map(|map| json!(map))
    });
    prop::collection::btree_map("[abc]", value, 0..3).prop_map(|map| json!(map))
}

fn holds(result: &Json, object: &Json, patch: &Json) -> bool {
    ["a", "b", "c"].into_iter().all(|key| match patch.get(key) {
        None => result.get(key) == object.get(key),
        Some(Json::Null) => result.get(key).is_none(),
        Some(inner @ Json::Object(_)) => {
            result[key].is_object() && holds(&result[key], &object[key], inner)
        }
        Some(value) => result[key] == *value,
    })
}

proptest! {
    #![
        proptest_config(
            Config {
                cases: 1_000,
                rng_seed: RngSeed::Fixed(1),
                failure_persistence: None,
                ..Config::default()
            }
        )
    ]

    #[test]
    fn what_a_patch_names_is_set_or_gone_and_all_else_stays(object in maps(), patch in maps()) {
        prop_assert!(holds(
            &merged(&object.to_string(), &patch.to_string()).unwrap(),
            &object,
            &patch
        ));
    }
}
