//! What an object has to be after a rollback: what it was, but for what others have written since.
//! Pure.
//!
//! An apply reaches only the fields that have a manager. It leaves defaults that the run's values
//! caused, such as `rollingUpdate` or `serviceAccount`, and the API server allocates new node ports
//! and addresses.

use std::borrow::Cow;

use itertools::Itertools as _;
use serde_json::{Map, Value, json};

use crate::{
    plan::relations::is_custom,
    policy::managed_fields::{
        self, Fields, as_stored, entries, member,
        set::{ListMembers, below},
    },
};

/// Fields that the API server sets by itself, without a manager, and that no request can set back.
const OF_THE_SERVER: [&[&str]; 5] = [
    &["status"],
    &["metadata", managed_fields::KEY],
    &["metadata", "resourceVersion"],
    &["metadata", "generation"],
    &["metadata", "annotations", "deprecated.daemonset.template.generation"],
];

/// One field in the three states of an object, and who owns what there.
struct FieldStates<'a> {
    before: Option<&'a Value>,
    /// As the rollback found it.
    found: Option<&'a Value>,
    now: Option<&'a Value>,
    others_before: Vec<&'a Fields>,
    others_found: Vec<&'a Fields>,
    others_now: Vec<&'a Fields>,
    /// The fields of the design, before the run and after it.
    ours: Vec<&'a Fields>,
    /// The fields of all managers, which tell how the items of a list are identified.
    all: Vec<&'a Fields>,
    /// Whether the object is a custom resource, which may have its number of replicas in any field.
    is_custom: bool,
}

/// The fields of each manager of one state of an object.
struct Owned<'a> {
    ours: Vec<Cow<'a, Fields>>,
    others: Vec<Cow<'a, Fields>>,
}

impl<'a> Owned<'a> {
    fn of(object: &'a Value, is_ours: &dyn Fn(&str) -> bool) -> Self {
        let mut owned = Self { ours: Vec::new(), others: Vec::new() };

        for entry in entries(object) {
            let Some(fields) = entry.fields() else { continue };
            let side = if is_ours(entry.manager) { &mut owned.ours } else { &mut owned.others };
            side.push(as_stored(fields, object));
        }
        owned
    }

    fn ours(&self) -> impl Iterator<Item = &Fields> {
        self.ours.iter().map(Cow::as_ref)
    }

    fn others(&self) -> impl Iterator<Item = &Fields> {
        self.others.iter().map(Cow::as_ref)
    }

    fn all(&self) -> impl Iterator<Item = &Fields> {
        self.ours().chain(self.others())
    }
}

/// Returns what `now` has to become. `found` is the object before the rollback wrote it. All three
/// are in one version. `is_ours` tells the managers whose fields the run may have changed.
pub(crate) fn target(
    before: &Value,
    found: &Value,
    now: &Value,
    is_ours: &dyn Fn(&str) -> bool,
) -> Value {
    let [of_before, of_found, of_now] =
        [before, found, now].map(|object| Owned::of(object, is_ours));
    let root = FieldStates {
        before: Some(before),
        found: Some(found),
        now: Some(now),
        others_before: of_before.others().collect(),
        others_found: of_found.others().collect(),
        others_now: of_now.others().collect(),
        ours: of_before.ours().chain(of_found.ours()).collect(),
        all: [&of_before, &of_found, &of_now].into_iter().flat_map(Owned::all).collect(),
        is_custom: is_custom(now["apiVersion"].as_str().unwrap_or_default()),
    };
    let mut target = root.map(&mut Vec::new());
    // The scheduler binds a pod without a manager.
    if now["kind"] == "Pod" && now["apiVersion"] == "v1" && now["spec"]["nodeName"].is_string() {
        target["spec"]["nodeName"] = now["spec"]["nodeName"].clone();
    }
    target
}

impl<'a> FieldStates<'a> {
    fn below(&self, member: &str, [before, found, now]: [Option<&'a Value>; 3]) -> Self {
        Self {
            before,
            found,
            now,
            others_before: below(&self.others_before, member),
            others_found: below(&self.others_found, member),
            others_now: below(&self.others_now, member),
            ours: below(&self.ours, member),
            all: below(&self.all, member),
            is_custom: self.is_custom,
        }
    }

    /// `has_parent` is whether the rollback found the map or list that this field is in.
    fn value(&self, has_parent: bool, path: &mut Vec<&'a str>) -> Option<Value> {
        // Whoever applies an empty map has the same entry as the owner of an atomic one. Only the
        // entries of other managers show that its fields have owners of their own.
        let is_theirs_whole =
            !self.others_now.is_empty() && self.all.iter().all(|fields| member::is_leaf(fields));

        match (self.before, self.now) {
            _ if self.before == self.now || OF_THE_SERVER.contains(&&path[..]) => self.now.cloned(),
            (_, Some(now)) if now.is_i64() && self.may_be_scaled(path) => Some(now.clone()),
            (Some(Value::Object(_)), None) if self.was_found_empty() => {
                Some(self.map(path)).filter(|map| *map != json!({}))
            }
            (Some(Value::Array(before)), None) if self.was_found_empty() => {
                Some(self.list(before, &[], path)).filter(|list| *list != json!([]))
            }
            // The run removes a field of others only together with what it is in.
            (Some(_), None)
                if has_parent && self.found.is_none() && !self.others_before.is_empty() =>
            {
                None
            }
            (Some(Value::Object(_)), Some(Value::Object(_))) if !is_theirs_whole => {
                Some(self.map(path))
            }
            (Some(Value::Array(before)), Some(Value::Array(now))) if !is_theirs_whole => {
                Some(self.list(before, now, path))
            }
            // The API server drops node ports with the type of a Service, but keeps their manager.
            // The inverse apply then makes it allocate others.
            (Some(before), Some(_)) if self.found.is_none() && !self.others_found.is_empty() => {
                Some(before.clone())
            }
            (_, Some(now)) if !self.others_now.is_empty() => Some(now.clone()),
            (before, _) => before.cloned(),
        }
    }

    /// Reports whether this is a map or list with fields of the design, which the rollback found
    /// missing although others had applied it. The API server does not store an empty one.
    fn was_found_empty(&self) -> bool {
        self.found.is_none()
            && !self.others_found.is_empty()
            && self.ours.iter().any(|fields| !member::is_leaf(fields))
    }

    fn was_found(&self) -> bool {
        self.found.is_some() || self.was_found_empty()
    }

    /// Reports whether somebody may have set the field by scaling, which records no manager for a
    /// field that has none.
    fn may_be_scaled(&self, path: &[&str]) -> bool {
        let is_scale = path == ["spec", "replicas"]
            || (self.is_custom && path.starts_with(&["spec"]) && !path.contains(&"[]"));
        is_scale && self.all.is_empty()
    }

    fn map(&self, path: &mut Vec<&'a str>) -> Value {
        let states = [self.before, self.found, self.now];
        let keys = [self.now, self.before]
            .into_iter()
            .filter_map(|state| state?.as_object())
            .flat_map(Map::keys);
        let mut target = Map::new();
        for key in keys {
            if !target.contains_key(key) {
                path.push(key);
                let field = self.below(&member::of_key(key), states.map(|state| state?.get(key)));
                target
                    .extend(field.value(self.was_found(), path).map(|value| (key.clone(), value)));
                path.pop();
            }
        }
        target.into()
    }

    fn list(&self, before: &'a [Value], now: &'a [Value], path: &mut Vec<&'a str>) -> Value {
        let lists: Vec<_> = self
            .all
            .iter()
            .map(|fields| ListMembers::read(fields))
            .filter(|members| !members.is_empty())
            .collect();
        let Some(any) = lists.first() else { return before.into() };
        let states =
            [self.before, self.found, self.now].map(|state| state.and_then(Value::as_array));
        let keyed = states.map(|items| {
            items
                .into_iter()
                .flatten()
                .map(|list_item| (any.key_of(list_item), list_item))
                .collect::<Vec<_>>()
        });
        let has_repeats = |items: &Vec<(String, _)>| !items.iter().map(|(key, _)| key).all_unique();
        if keyed.iter().any(has_repeats) {
            return if self.others_now.is_empty() { before } else { now }.into();
        }

        let [items_before, items_found, items_now] = &keyed;
        // An apply that adds, removes or moves an item of ours can also move the items of others,
        // and the inverse apply does not move them back. Any other order may be what others want.
        let is_order_of_the_run = self.our_keys(items_before) != self.our_keys(items_found);
        let items = if self.others_now.is_empty() || is_order_of_the_run {
            in_order_of(items_before, items_now)
        } else {
            in_order_of(items_now, items_before)
        };

        path.push("[]");
        let items = items.into_iter().filter_map(|(key, item)| {
            let member = lists
                .iter()
                .find_map(|members| members.find(item))
                .map_or("", |(member, _)| member);
            let states = keyed.each_ref().map(|items| {
                items.iter().find(|keyed_item| keyed_item.0 == *key).map(|keyed_item| keyed_item.1)
            });
            self.below(member, states).value(self.was_found(), path)
        });
        let items = items.collect();
        path.pop();
        items
    }

    /// Returns the keys of the items in which the design has a field, in their order.
    fn our_keys<'k>(&self, items: &'k [KeyedItem<'_>]) -> Vec<&'k str> {
        let ours: Vec<_> = self.ours.iter().map(|fields| ListMembers::read(fields)).collect();

        items
            .iter()
            .filter(|(_, item)| ours.iter().any(|members| members.find(item).is_some()))
            .map(|(key, _)| key.as_str())
            .collect()
    }
}

/// An item of a list, with the text that identifies it.
type KeyedItem<'a> = (String, &'a Value);

/// Returns the items of `leading` in their order. Those that only `other` has keep their position.
fn in_order_of<'k, 'a>(
    leading: &'k [KeyedItem<'a>],
    other: &'k [KeyedItem<'a>],
) -> Vec<&'k KeyedItem<'a>> {
    let mut items: Vec<_> = leading.iter().collect();

    for (position, item) in other.iter().enumerate() {
        if leading.iter().all(|listed| listed.0 != item.0) {
            items.insert(position.min(items.len()), item);
        }
    }
    items
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn object(spec: Value, ours: Value, theirs: Value) -> Value {
        let entries = [("us", ours), ("them", theirs)].map(|(manager, spec)| match spec {
            Value::Null => json!({"manager": manager, "fieldsV1": {}}),
            spec => json!({"manager": manager, "fieldsV1": {"f:spec": spec}}),
        });
        json!({"metadata": {"managedFields": entries}, "spec": spec})
    }

    fn spec(before: &Value, found: &Value, now: &Value) -> Value {
        target(before, found, now, &|manager| manager == "us")["spec"].take()
    }

    #[test]
    fn allocated_value_and_field_of_others_come_back_with_their_item_and_new_items_of_others_stay()
    {
        let ports = |members: Value| json!({"f:ports": members});
        let ours = ports(json!({r#"k:{"port":80}"#: {".": {}, "f:port": {}}}));
        let named = ports(json!({r#"k:{"port":80}"#: {"f:name": {}}}));
        let added = ports(json!({r#"k:{"port":9}"#: {".": {}, "f:port": {}}}));
        let before = object(
            json!({"ports": [{"port": 80, "nodePort": 1, "name": "a"}]}),
            ours.clone(),
            named,
        );
        let found =
            object(json!({"ports": [{"port": 9, "nodePort": 3}]}), Value::Null, added.clone());
        let now = object(
            json!({"ports": [{"port": 80, "nodePort": 2}, {"port": 9, "nodePort": 3}]}),
            ours,
            added,
        );

        let expected = json!({
            "ports": [{"port": 80, "nodePort": 1, "name": "a"}, {"port": 9, "nodePort": 3}],
        });
        assert_eq!(spec(&before, &found, &now), expected);
    }

    #[test]
    fn value_of_others_that_the_api_server_dropped_and_allocated_again_goes_back() {
        let state = |spec| object(spec, json!({"f:type": {}}), json!({"f:nodePort": {}}));
        let before = state(json!({"type": "NodePort", "nodePort": 1}));
        let now = state(json!({"type": "NodePort", "nodePort": 2}));

        let dropped = state(json!({"type": "ClusterIP"}));
        assert_eq!(spec(&before, &dropped, &now)["nodePort"], 1);

        let changed_by_others = state(json!({"type": "LoadBalancer", "nodePort": 2}));
        assert_eq!(spec(&before, &changed_by_others, &now)["nodePort"], 2);
    }

    #[test]
    fn default_goes_back_in_a_map_that_others_have_applied_as_an_empty_one() {
        let ours = json!({"f:strategy": {"f:type": {}}});
        let theirs = json!({"f:strategy": {}});
        let state = |surge: u8, ours: &Value| {
            object(json!({"strategy": {"type": "a", "surge": surge}}), ours.clone(), theirs.clone())
        };

        let now = state(2, &ours);
        assert_eq!(spec(&state(1, &ours), &now, &now)["strategy"]["surge"], 1);

        // Nobody owns a field in it, so it may be an atomic map that they have changed.
        let now = state(2, &Value::Null);
        assert_eq!(spec(&state(1, &Value::Null), &now, &now)["strategy"]["surge"], 2);
    }

    #[test]
    fn our_keys_come_back_into_a_map_that_others_have_applied_as_an_empty_one() {
        let before = object(
            json!({"labels": {"ours": "1", "theirs": "2"}, "args": ["a"]}),
            json!({"f:labels": {"f:ours": {}}, "f:args": {}}),
            json!({"f:labels": {"f:theirs": {}}, "f:args": {}}),
        );
        let found = object(json!({}), Value::Null, json!({"f:labels": {}, "f:args": {}}));

        // Others have removed their key, and emptied the atomic list.
        let expected = json!({"labels": {"ours": "1"}});
        assert_eq!(spec(&before, &found, &found), expected);

        // The write that adds the key takes the map from its manager.
        let repaired = object(expected.clone(), json!({"f:labels": {"f:ours": {}}}), Value::Null);
        assert_eq!(spec(&before, &found, &repaired), expected);
    }

    #[test]
    fn key_of_a_secret_belongs_to_whoever_has_applied_it_as_string_data() {
        let secret = |value: &str| {
            let entries = [("us", "f:user"), ("them", "f:token")].map(
                |(manager, key)| json!({"manager": manager, "fieldsV1": {"f:stringData": {key: {}}}}),
            );
            json!({
                "kind": "Secret",
                "metadata": {"managedFields": entries},
                "data": {"user": value, "token": value},
            })
        };

        let now = secret("new");
        let restored = target(&secret("old"), &now, &now, &|manager| manager == "us");

        assert_eq!(restored["data"], json!({"user": "old", "token": "new"}));
    }

    /// Returns an object whose `env` has a variable for each letter. Capitals are those of others.
    fn with_env(names: &str) -> Value {
        let members = |is_owned: fn(&char) -> bool| {
            let keys =
                names.chars().filter(is_owned).map(|name| format!(r#"k:{{"name":"{name}"}}"#));
            json!({"f:env": Map::from_iter(keys.map(|key| (key, json!({".": {}, "f:name": {}}))))})
        };

        let env: Vec<_> = names.chars().map(|name| json!({"name": name})).collect();
        object(
            json!({"env": env}),
            members(char::is_ascii_lowercase),
            members(char::is_ascii_uppercase),
        )
    }

    #[test]
    fn item_of_others_goes_back_to_its_position_only_if_the_run_may_have_moved_it() {
        let cases = [
            // The run has removed an item, or swapped two.
            ("aXb", "Xb", "Xab", "aXb"),
            ("aXb", "Xba", "Xab", "aXb"),
            // Others have also added one at the beginning, or at the end.
            ("aXb", "NXb", "NXab", "NaXb"),
            ("aXb", "XbN", "XabN", "aXbN"),
            // The run has left the list alone, so others have moved their item.
            ("aXb", "Xab", "Xab", "Xab"),
            ("XY", "YX", "YX", "YX"),
        ];

        for (before, found, now, expected) in cases {
            let restored = spec(&with_env(before), &with_env(found), &with_env(now));

            assert_eq!(restored, with_env(expected)["spec"], "{before} {found} {now}");
        }
    }

    type Drawn = (Option<i32>, Option<i32>, bool);

    proptest! {
        /// Each field has a value or none, before and now, and is either of others or has no
        /// manager.
        #[test]
        fn fields_of_others_stay_as_they_are_and_all_others_go_back(
            drawn in prop::collection::vec(
                (prop::option::of(0..3), prop::option::of(0..3), any::<bool>()),
                0..8,
            ),
        ) {
            let state = |value: fn(&Drawn) -> Option<i32>| {
                let present =
                    || drawn.iter().enumerate().filter(|(_, field)| value(field).is_some());
                let theirs: Map<_, _> = present()
                    .filter(|(_, field)| field.2)
                    .map(|(ix, _)| (format!("f:{ix}"), json!({})))
                    .collect();
                let theirs = if theirs.is_empty() { Value::Null } else { theirs.into() };
                object(
                    present().map(|(ix, field)| (ix.to_string(), value(field))).collect(),
                    Value::Null,
                    theirs,
                )
            };
            let before = state(|field| field.0);
            let now = state(|field| field.1);

            prop_assert_eq!(
                spec(&before, &now, &now),
                state(|field| if field.2 { field.1 } else { field.0 })["spec"].take(),
            );
        }
    }
}
