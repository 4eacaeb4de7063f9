use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::json;

use super::{
    others::{ForeignFieldOutcome, TakeoverManagers},
    *,
};

const OURS: &str = "switchyard/a";

fn entry(manager: &str, fields: &Value) -> Value {
    json!({
        "manager": manager,
        "operation": if manager == OURS { "Apply" } else { "Update" },
        "fieldsV1": fields,
    })
}

fn owned(mut object: Value, entries: &[(&str, Value)]) -> Value {
    object["metadata"]["managedFields"] =
        entries.iter().map(|(manager, fields)| entry(manager, fields)).collect();
    object
}

fn policy(kind: &str, annotations: &Value) -> Policy {
    Policy::of(
        json!({"kind": kind, "metadata": {"annotations": annotations}}).to_string().as_bytes(),
    )
}

#[test]
fn controller_that_adds_a_field_to_a_list_item_is_not_taken_for_a_former_deployment() {
    let item = |fields: Value| json!({"f:webhooks": {r#"k:{"name":"a"}"#: fields}});
    let ours = item(json!({".": {}, "f:name": {}, "f:sideEffects": {}}));
    let injected = item(json!({".": {}, "f:name": {}, "f:caBundle": {}}));
    let deployed = item(json!({".": {}, "f:name": {}, "f:caBundle": {}, "f:sideEffects": {}}));
    let object = json!({"webhooks": [{"name": "a", "sideEffects": "None", "caBundle": "YQ=="}]});
    let nobody = TakeoverManagers {
        named: &[],
        forces: false,
        has_kubectl: false,
        has_meshery: false,
        has_unknown: false,
    };

    for (theirs, warned) in [(injected, 0), (deployed, 1)] {
        let object = owned(object.clone(), &[(OURS, ours.clone()), ("other", theirs)]);
        assert_eq!(nobody.undeclared(&object, OURS, &[]).1.len(), warned);
    }
}

fn adjusted(mut manifest: Value, live: &Value, pointers: &str) -> Value {
    ignore::adjust(
        &mut manifest,
        live,
        &policy("A", &json!({IGNORE_FIELDS: pointers})).ignored,
        OURS,
    );
    manifest
}

fn head(manifest: &Value) -> ManifestHead {
    serde_json::from_value(manifest.clone()).unwrap()
}

#[test]
fn annotations_of_other_tools_mean_the_same() {
    for (key, value) in CREATE_ONLY {
        assert!(policy("A", &json!({key: value.to_lowercase()})).is_create_only, "{key}");
        assert_eq!(policy("A", &json!({key: "Merge"})), Policy::default());
    }
    let listed = policy(
        "A",
        &json!({IGNORE_FIELDS: " /a/b~1c~01,\n/metadata/labels, x,/metadata/labels/y"}),
    );
    assert_eq!(listed.ignored, [vec!["a", "b/c~1"], vec!["metadata", "labels", "y"]]);
}

#[test]
fn only_placeholders_are_left_out() {
    let without = |manifest: &Value| -> Value {
        serde_json::from_slice(&without_placeholders(&head(manifest), manifest.to_string().into()))
            .unwrap()
    };
    let hooks = |configs: [Value; 3]| {
        let webhooks = configs.map(|config| json!({"clientConfig": config}));
        json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "W",
            "metadata": {"name": "a"},
            "webhooks": webhooks,
        })
    };
    let declared = hooks(["", "Cg==", "LS0t"].map(|bundle| json!({"caBundle": bundle})));
    assert_eq!(without(&declared), hooks([json!({}), json!({}), json!({"caBundle": "LS0t"})]));
    let mut role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRole",
        "metadata": {"name": "a"},
        "rules": [],
    });
    assert_eq!(without(&role), role);
    role["aggregationRule"] = json!({});
    assert_eq!(without(&role).get("rules"), None);
}

#[test]
fn pointer_follows_its_item_to_another_position() {
    let image = |name: &str, image: &str| json!({"name": name, "image": image});
    let fields = json!({"f:list": {r#"k:{"name":"app"}"#: {".": {}, "f:name": {}, "f:image": {}}}});
    let live =
        owned(json!({"list": [image("injected", "i"), image("app", "live")]}), &[(OURS, fields)]);
    let manifest = json!({"list": [image("app", "declared"), image("new", "declared")]});
    let wanted = json!({"list": [image("app", "live"), image("new", "declared")]});
    assert_eq!(
        adjusted(manifest, &live, "/list/0/image,/list/1/image,/list/0/name,/list/7/image"),
        wanted
    );
}

#[test]
fn field_in_a_list_that_is_owned_as_a_whole_is_sent_as_it_is() {
    let live = owned(
        json!({"routes": [{"weight": 70, "host": "a"}]}),
        &[("rollouts", json!({"f:routes": {}}))],
    );
    let manifest = json!({"routes": [{"weight": 100, "host": "a"}]});
    assert_eq!(
        adjusted(manifest, &live, "/routes/0/weight"),
        json!({"routes": [{"weight": 70, "host": "a"}]})
    );
}

#[test]
fn what_a_former_tool_alone_owns_is_named_without_its_defaults() {
    let object = json!({
        "spec": {
            "a": 1,
            "dnsPolicy": "ClusterFirst",
            "env": [{"name": "OLD", "value": "x"}],
            "b": 1,
            "c": 1,
        },
    });
    let of_helm = json!({
        "f:spec": {
            "f:a": {},
            "f:b": {},
            "f:dnsPolicy": {},
            "f:env": {".": {}, r#"k:{"name":"OLD"}"#: {".": {}, "f:name": {}, "f:value": {}}},
        },
    });
    let of_operator = json!({"f:spec": {"f:b": {}, "f:c": {}}});
    let object = owned(
        object,
        &[
            (OURS, json!({"f:spec": {"f:a": {}}})),
            ("helm", of_helm),
            ("operator", of_operator.clone()),
        ],
    );
    let (go, stay) = TakeoverManagers {
        named: &[],
        forces: true,
        has_kubectl: false,
        has_meshery: false,
        has_unknown: false,
    }
    .undeclared(&object, OURS, &[]);
    let warnings = others::warnings(&stay, ForeignFieldOutcome::Stay);
    assert!(go.is_empty() && warnings.len() == 1, "{warnings:?}");
    assert!(
        warnings[0].starts_with("helm owns")
            && warnings[0].contains(": spec.b, spec.env[name=OLD];"),
        "{warnings:?}"
    );

    let taken = TakeoverManagers {
        named: &["helm".into()],
        forces: false,
        has_kubectl: false,
        has_meshery: false,
        has_unknown: false,
    };
    let warnings =
        others::warnings(&taken.undeclared(&object, OURS, &[]).0, ForeignFieldOutcome::Removed);
    assert!(warnings[0].ends_with("removed: spec.env[name=OLD]"), "{warnings:?}");
    let owners = taken.owners(&object, OURS, None);
    assert_eq!(owners[0], entry("operator", &of_operator));
    assert_eq!(
        (&owners[1]["manager"], &owners[1]["fieldsV1"]["f:spec"]["f:b"]),
        (&json!(OURS), &json!({}))
    );
    assert_eq!(owners.as_array().unwrap().len(), 2);
}

/// One key of a map: its declared and live values, whether we and others own it, and whether it is
/// ignored.
type Key = (Option<u8>, Option<u8>, bool, bool, bool);

proptest! {
    #![
        proptest_config(
            ProptestConfig {
                rng_seed: RngSeed::Fixed(24),
                failure_persistence: None,
                ..ProptestConfig::default()
            }
        )
    ]

    /// An apply sets what is sent, and removes what only we own and do not send.
    #[test]
    fn applying_changes_no_ignored_field_and_sets_every_other(
        keys in prop::collection::vec(any::<Key>(), 1..6)
    ) {
        let map = |value: &dyn Fn(&Key) -> Option<Value>, prefix: &str| -> Value {
            keys.iter()
                .enumerate()
                .filter_map(|(ix, key)| Some((format!("{prefix}k{ix}"), value(key)?)))
                .collect()
        };
        let fields = |owns: fn(&Key) -> bool| {
            let mut fields = map(&|key| (key.1.is_some() && owns(key)).then(|| json!({})), "f:");
            fields["f:other"] = json!({});
            json!({"f:data": fields})
        };
        let manifest = json!({"data": map(&|key| key.0.map(Value::from), "")});
        let live = json!({"data": map(&|key| key.1.map(Value::from), "")});
        let live = owned(live, &[(OURS, fields(|key| key.2)), ("other", fields(|key| key.3))]);
        let ignored: Vec<_> = keys
            .iter()
            .enumerate()
            .filter(|(_, key)| key.4)
            .map(|(ix, _)| format!("/data/k{ix}"))
            .collect();
        let sent = adjusted(manifest, &live, &ignored.join(","));
        for (ix, &(declared, found, is_ours, is_theirs, is_ignored)) in keys.iter().enumerate() {
            let sent = sent["data"][format!("k{ix}")].as_u64();
            if is_ignored {
                let stays = found.filter(|_| is_theirs || !is_ours).map(u64::from);
                prop_assert_eq!(sent.or(stays), found.map(u64::from));
                prop_assert!(
                    sent.is_none() || is_ours || !is_theirs,
                    "a field of others becomes ours",
                );
            } else {
                prop_assert_eq!(sent, declared.map(u64::from));
            }
        }
    }
}
