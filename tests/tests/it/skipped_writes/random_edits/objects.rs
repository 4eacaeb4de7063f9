//! Random objects of commonly used kinds, as users write them: some with all defaults written out,
//! some with a minimum of fields.

use serde_json::{Map, Value, json};
use switchyard_tests::harness::{api::ClusterApi, random::Rng, wait::eventually};

use super::Server;

/// An object and its path.
pub(super) struct Drawn {
    pub(super) object: Value,
    /// Path of the group version, such as `/apis/apps/v1`.
    pub(super) root: String,
    pub(super) path: String,
    pub(super) has_scale: bool,
}

impl Drawn {
    pub(super) fn api_version(&self) -> &str {
        self.object["apiVersion"].as_str().unwrap()
    }
}

/// Returns an object with a random selection of these fields.
fn some(rng: &mut Rng, fields: Value) -> Value {
    let Value::Object(fields) = fields else { panic!("fields") };
    fields.into_iter().filter(|_| rng.percent(60)).collect()
}

fn list(rng: &mut Rng, most: usize, mut item: impl FnMut(&mut Rng, usize) -> Value) -> Value {
    // Empty lists are rarely written.
    (0..rng.below(most) + usize::from(rng.percent(95))).map(|ix| item(rng, ix)).collect()
}

fn merged(mut base: Value, more: Value) -> Value {
    let Value::Object(more) = more else { panic!("fields") };
    base.as_object_mut().unwrap().extend(more);
    base
}

fn container(rng: &mut Rng, name: &str) -> Value {
    let env = list(rng, 4, |rng, ix| {
        let name = format!("VARIABLE_{ix}");
        match rng.below(9) {
            0 => json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}),
            1 => json!({"name": name, "valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}}),
            2 => {
                json!({
                    "name": name,
                    "valueFrom": {"configMapKeyRef": {"name": "a", "key": "b", "optional": true}},
                })
            }
            _ => json!({"name": name, "value": format!("value-{}", rng.below(3))}),
        }
    });
    let ports = list(rng, 3, |rng, ix| {
        let port = json!({"containerPort": 8000 + ix});
        let spelt_out =
            json!({"protocol": *rng.one_of(&["TCP", "UDP"]), "name": format!("port-{ix}")});
        merged(port, some(rng, spelt_out))
    });
    let mounts = list(rng, 2, |rng, ix| {
        let mount = json!({"name": format!("volume-{ix}"), "mountPath": format!("/mnt/{ix}")});
        merged(mount, some(rng, json!({"readOnly": true})))
    });
    let cpu = rng
        .one_of(&[
            json!("100m"),
            json!("250m"),
            json!("1"),
            json!("2"),
            json!("0.5"),
            json!(1),
            json!(0.5),
        ])
        .clone();
    let memory = *rng.one_of(&["64Mi", "128Mi", "512Mi", "1Gi", "2Gi", "1024Mi"]);
    let probe = json!({"httpGet": {"path": "/", "port": 8000}, "periodSeconds": 5});
    let optional = json!({
        "args": ["--verbose", "--level", "2"],
        "command": ["/bin/run"],
        "env": env,
        "envFrom": [{"configMapRef": {"name": "a"}}, {"secretRef": {"name": "b"}}],
        "imagePullPolicy": "IfNotPresent",
        "lifecycle": {"preStop": {"exec": {"command": ["sleep", "1"]}}},
        "livenessProbe": probe,
        "ports": ports,
        "resources": {"requests": {"cpu": cpu, "memory": memory}, "limits": {"memory": memory}},
        "securityContext": {
            "runAsNonRoot": true,
            "capabilities": {"drop": ["ALL"], "add": ["NET_ADMIN", "SYS_TIME"]},
        },
        "volumeMounts": mounts,
    });
    merged(json!({"name": name, "image": format!("example/{name}:1")}), some(rng, optional))
}

fn pod(rng: &mut Rng, restart: Option<&str>) -> Value {
    let count = 1 + rng.below(3);
    let containers: Value =
        (0..count).map(|ix| container(rng, &format!("container-{ix}"))).collect();
    let init = list(rng, 2, |rng, ix| {
        let mut init = container(rng, &format!("init-{ix}"));
        // API servers accept neither for pods that end.
        for field in ["lifecycle", "livenessProbe"] {
            fields(&mut init).shift_remove(field);
        }
        init
    });
    let mut volumes = vec![
        json!({"name": "volume-0", "emptyDir": {}}),
        json!({"name": "volume-1", "configMap": {"name": "a"}}),
    ];
    if rng.percent(40) {
        volumes.push(json!({
            "name": "volume-2",
            "projected": {
                "sources": [
                    {"configMap": {"name": "a", "items": [{"key": "b", "path": "c"}]}},
                    {"secret": {"name": "d"}},
                ],
            },
        }));
    }
    let optional = json!({
        "affinity": {
            "podAntiAffinity": {
                "preferredDuringSchedulingIgnoredDuringExecution": [{
                    "weight": 1,
                    "podAffinityTerm": {
                        "topologyKey": "zone",
                        "labelSelector": {"matchLabels": {"app": "a"}},
                    },
                }],
            },
        },
        "dnsConfig": {"nameservers": ["10.0.0.10"], "options": [{"name": "ndots", "value": "2"}]},
        "hostAliases": [{"ip": "10.1.1.1", "hostnames": ["a", "b"]}],
        "imagePullSecrets": [{"name": "one"}, {"name": "two"}],
        "initContainers": init,
        "nodeSelector": {"disk": "ssd"},
        "securityContext": {"fsGroup": 1000, "sysctls": [{"name": "a.b", "value": "1"}]},
        "serviceAccountName": "default",
        "terminationGracePeriodSeconds": 30,
        "tolerations": [
            {"key": "a", "operator": "Exists"},
            {"key": "b", "operator": "Equal", "value": "c"},
        ],
        "topologySpreadConstraints": [{
            "maxSkew": 1,
            "topologyKey": "zone",
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": {"matchLabels": {"app": "a"}},
        }],
    });
    let spec = merged(json!({"containers": containers, "volumes": volumes}), some(rng, optional));
    let spec = match restart {
        Some(restart) => merged(spec, json!({"restartPolicy": restart})),
        None => spec,
    };
    json!({
        "metadata": {"labels": {"app": "a"}, "annotations": {"checksum/config": "4711"}},
        "spec": spec,
    })
}

fn workload(rng: &mut Rng, own: Value, optional: Value) -> Value {
    let optional = some(rng, optional);
    let spec = json!({"selector": {"matchLabels": {"app": "a"}}, "template": pod(rng, None)});
    json!({"spec": merged(merged(spec, own), optional)})
}

fn texts(rng: &mut Rng, most: usize) -> Value {
    let count = rng.below(most + 1);
    (0..count)
        .map(|ix| (format!("key-{ix}.txt"), json!(format!("line {}\nline 2\n", rng.below(3)))))
        .collect()
}

/// A kind's name, its group version, and its plural.
type Kind = (&'static str, &'static str, &'static str);

const GADGET: Kind = ("Gadget", "/apis/proof.example/v1", "gadgets");

fn drawn_kind(rng: &mut Rng) -> (Kind, Value) {
    match rng.below(20) {
        0..3 => {
            let strategy = match rng.below(2) {
                0 => json!({"type": "Recreate"}),
                _ => {
                    json!({
                        "type": "RollingUpdate",
                        "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": 0},
                    })
                }
            };
            let optional =
                json!({"replicas": rng.below(3), "strategy": strategy, "revisionHistoryLimit": 3});
            (("Deployment", "/apis/apps/v1", "deployments"), workload(rng, json!({}), optional))
        }
        3 => {
            let claim = json!([{
                "metadata": {"name": "data"},
                "spec": {
                    "accessModes": ["ReadWriteOnce"],
                    "resources": {"requests": {"storage": *rng.one_of(&["1Gi", "1024Mi"])}},
                },
            }]);
            let optional = json!({
                "replicas": 2,
                "volumeClaimTemplates": claim,
                "podManagementPolicy": "Parallel",
            });
            (
                ("StatefulSet", "/apis/apps/v1", "statefulsets"),
                workload(rng, json!({"serviceName": "a"}), optional),
            )
        }
        4 => (
            ("DaemonSet", "/apis/apps/v1", "daemonsets"),
            workload(rng, json!({}), json!({"minReadySeconds": 1})),
        ),
        5 | 6 => {
            let count = 1 + rng.below(3);
            let port = |rng: &mut Rng, ix| {
                let port = json!({"port": 80 + ix, "name": format!("port-{ix}")});
                let target = rng.one_of(&[json!(8080), json!("http")]).clone();
                let protocol = *rng.one_of(&["TCP", "UDP"]);
                merged(port, some(rng, json!({"protocol": protocol, "targetPort": target})))
            };
            let ports: Value = (0..count).map(|ix| port(rng, ix)).collect();
            let optional = json!({
                "type": *rng.one_of(&["ClusterIP", "NodePort"]),
                "sessionAffinity": "None",
                "externalIPs": ["192.0.2.1"],
                "selector": {"app": "a", "tier": "b"},
            });
            (
                ("Service", "/api/v1", "services"),
                json!({"spec": merged(json!({"ports": ports}), some(rng, optional))}),
            )
        }
        7 | 8 => {
            let optional =
                json!({"data": texts(rng, 4), "binaryData": {"a": "AAEC"}, "immutable": false});
            (("ConfigMap", "/api/v1", "configmaps"), some(rng, optional))
        }
        9 => {
            let raw =
                if rng.percent(30) { json!({"stringData": texts(rng, 2)}) } else { json!({}) };
            let optional =
                some(rng, json!({"data": {"user": "YQ==", "password": "Yg=="}, "type": "Opaque"}));
            (("Secret", "/api/v1", "secrets"), merged(optional, raw))
        }
        10 => {
            let path = |rng: &mut Rng, ix: usize| {
                json!({"path": format!("/{ix}"), "pathType": *rng.one_of(&["Prefix", "Exact"]),
                    "backend": {"service": {"name": "a", "port": {"number": 80}}}})
            };
            let paths: Value = (0..1 + rng.below(3)).map(|ix| path(rng, ix)).collect();
            let optional = json!({
                "ingressClassName": "nginx",
                "tls": [{"hosts": ["a.example"], "secretName": "b"}],
            });
            let spec = json!({"rules": [{"host": "a.example", "http": {"paths": paths}}]});
            let spec = merged(spec, some(rng, optional));
            (("Ingress", "/apis/networking.k8s.io/v1", "ingresses"), json!({"spec": spec}))
        }
        11 => {
            let rule = |rng: &mut Rng, _| {
                let verbs = *rng.one_of(&[&["get"][..], &["get", "list", "watch"]]);
                json!({
                    "apiGroups": ["", "apps"],
                    "resources": ["pods", "deployments"],
                    "verbs": verbs,
                })
            };
            (
                ("Role", "/apis/rbac.authorization.k8s.io/v1", "roles"),
                json!({"rules": list(rng, 3, rule)}),
            )
        }
        12 => {
            let subject = |_: &mut Rng, ix| {
                json!({
                    "kind": "User",
                    "name": format!("user-{ix}"),
                    "apiGroup": "rbac.authorization.k8s.io",
                })
            };
            let role =
                json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "a"});
            let binding = json!({"roleRef": role, "subjects": list(rng, 3, subject)});
            (("RoleBinding", "/apis/rbac.authorization.k8s.io/v1", "rolebindings"), binding)
        }
        13 => {
            let optional = json!({
                "policyTypes": ["Ingress", "Egress"],
                "ingress": [{
                    "from": [{"podSelector": {"matchLabels": {"app": "b"}}}],
                    "ports": [{"port": 80}],
                }],
                "egress": [
                    {"to": [{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.1.0.0/16"]}}]},
                    {},
                ],
            });
            let spec =
                merged(json!({"podSelector": {"matchLabels": {"app": "a"}}}), some(rng, optional));
            (
                ("NetworkPolicy", "/apis/networking.k8s.io/v1", "networkpolicies"),
                json!({"spec": spec}),
            )
        }
        14 => {
            let metric = json!({
                "type": "Resource",
                "resource": {
                    "name": "cpu",
                    "target": {"type": "Utilization", "averageUtilization": 80},
                },
            });
            let optional = json!({
                "minReplicas": 1,
                "metrics": [metric],
                "behavior": {
                    "scaleDown": {
                        "stabilizationWindowSeconds": 60,
                        "policies": [{"type": "Pods", "value": 1, "periodSeconds": 60}],
                    },
                },
            });
            let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"});
            let spec =
                merged(json!({"maxReplicas": 3, "scaleTargetRef": target}), some(rng, optional));
            let kind =
                ("HorizontalPodAutoscaler", "/apis/autoscaling/v2", "horizontalpodautoscalers");
            (kind, json!({"spec": spec}))
        }
        15 => {
            let least = rng.one_of(&[json!(1), json!("50%")]).clone();
            let optional = some(
                rng,
                json!({"minAvailable": least, "unhealthyPodEvictionPolicy": "AlwaysAllow"}),
            );
            let spec = merged(json!({"selector": {"matchLabels": {"app": "a"}}}), optional);
            (
                ("PodDisruptionBudget", "/apis/policy/v1", "poddisruptionbudgets"),
                json!({"spec": spec}),
            )
        }
        16 => {
            let optional = json!({
                "backoffLimit": 3,
                "suspend": true,
                "completions": 1,
                "ttlSecondsAfterFinished": 60,
            });
            let spec = merged(json!({"template": pod(rng, Some("Never"))}), some(rng, optional));
            (("Job", "/apis/batch/v1", "jobs"), json!({"spec": spec}))
        }
        17 => {
            let optional = json!({
                "concurrencyPolicy": "Forbid",
                "suspend": false,
                "successfulJobsHistoryLimit": 1,
            });
            let job = json!({"spec": {"template": pod(rng, Some("OnFailure"))}});
            let spec =
                merged(json!({"schedule": "*/5 * * * *", "jobTemplate": job}), some(rng, optional));
            (("CronJob", "/apis/batch/v1", "cronjobs"), json!({"spec": spec}))
        }
        _ => (GADGET, json!({"spec": gadget(rng)})),
    }
}

fn gadget(rng: &mut Rng) -> Value {
    let parts = list(rng, 4, |rng, ix| {
        merged(json!({"name": format!("part-{ix}")}), some(rng, json!({"size": ix, "on": true})))
    });
    let doors = list(rng, 3, |rng, ix| {
        let key = json!({"port": ix + 1});
        let protocol = *rng.one_of(&["TCP", "UDP"]);
        merged(key, some(rng, json!({"protocol": protocol, "note": "x"})))
    });
    let tags: Value = ["red", "green", "blue"].into_iter().filter(|_| rng.percent(60)).collect();
    let groups = json!({"a": {"members": ["x", "y"], "level": 1}, "b": {}});
    let optional = json!({
        "parts": parts,
        "doors": doors,
        "tags": tags,
        "steps": ["one", "two", "one"],
        "whole": {"a": "b", "c": "d"},
        "groups": groups,
        "free": {"any": [{"x": 1}, {"y": [true]}], "text": "z"},
        "weight": 0.5,
        "count": 3,
        "either": *rng.one_of(&[1, 2]),
    });
    some(rng, optional)
}

pub(super) fn object(rng: &mut Rng, namespace: &str, name: &str) -> Drawn {
    let ((kind, root, plural), rest) = drawn_kind(rng);
    let group_version = root.trim_start_matches("/apis/").trim_start_matches("/api/");
    let mut annotations =
        json!({"design.meshery.io/version": "0.0.1", "component.meshery.io/id": name});
    if rng.percent(30) {
        annotations["example.com/note"] = json!("text");
    }
    let labels = merged(
        json!({"design.meshery.io/id": "design"}),
        some(rng, json!({"app": "a", "tier": "b"})),
    );
    let mut metadata =
        json!({"name": name, "namespace": namespace, "labels": labels, "annotations": annotations});
    if rng.percent(10) {
        metadata["finalizers"] = json!(["example.com/one", "example.com/two"]);
    }
    let object =
        merged(json!({"apiVersion": group_version, "kind": kind, "metadata": metadata}), rest);
    Drawn {
        object,
        path: format!("{root}/namespaces/{namespace}/{plural}/{name}"),
        root: root.into(),
        has_scale: matches!(kind, "Deployment" | "StatefulSet"),
    }
}

/// Adds values to a pod template that an API server drops, completes or respells.
pub(super) fn add_converted(rng: &mut Rng, object: &mut Value) {
    let Some(pod) = object.pointer_mut("/spec/template/spec") else { return };
    let empty = json!({
        "affinity": null,
        "hostNetwork": false,
        "imagePullSecrets": [],
        "nodeSelector": {},
        "tolerations": [],
    });
    *pod = merged(some(rng, empty), pod.take());
    let limit =
        json!({"name": "LIMIT", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}});
    let env = rng.one_of(&[json!([]), json!([{"name": "EMPTY", "value": ""}, limit])]).clone();
    let resources =
        rng.one_of(&[Value::Null, json!({"limits": {"memory": "1.5Gi", "cpu": "2000m"}})]).clone();
    let mount = json!({"name": "volume-0", "mountPath": "/mnt", "readOnly": false});
    let converted = json!({
        "args": [],
        "command": null,
        "env": env,
        "ports": [],
        "resources": resources,
        "volumeMounts": [mount],
    });
    let container = &mut pod["containers"][0];
    *container = merged(container.take(), some(rng, converted));
}

/// Defines a kind with lists and maps of all ownership types.
pub(super) async fn define(server: &Server) {
    let (kind, _, plural) = GADGET;
    let map = |properties: Value| json!({"type": "object", "properties": properties});
    let text = || json!({"type": "string"});
    let number = || json!({"type": "integer"});
    let list_map = |keys: &[&str], mut item: Value| {
        item["required"] = json!([keys[0]]);
        json!({
            "type": "array",
            "items": item,
            "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": keys,
        })
    };
    let door = map(
        json!({"port": number(), "protocol": {"type": "string", "default": "TCP"}, "note": text()}),
    );
    let member = map(json!({
        "members": {"type": "array", "items": text(), "x-kubernetes-list-type": "set"},
        "level": number(),
    }));
    let spec = map(json!({
        "parts": list_map(
            &["name"],
            map(
                json!({
                    "name": text(),
                    "size": number(),
                    "on": {"type": "boolean", "default": false},
                })
            ),
        ),
        "doors": list_map(&["port", "protocol"], door),
        "tags": {"type": "array", "items": text(), "x-kubernetes-list-type": "set"},
        "steps": {"type": "array", "items": text()},
        "whole": {
            "type": "object",
            "additionalProperties": text(),
            "x-kubernetes-map-type": "atomic",
        },
        "groups": {"type": "object", "additionalProperties": member},
        "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
        "weight": {"type": "number"},
        "count": {"type": "integer", "default": 1},
        "either": {"x-kubernetes-int-or-string": true},
        "filled": {
            "type": "object",
            "default": {},
            "properties": {"in": {"type": "string", "default": "here"}},
        },
    }));
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "gadgets.proof.example"},
        "spec": {
            "group": "proof.example",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural, "singular": "gadget"},
            "versions": [{
                "name": "v1",
                "served": true,
                "storage": true,
                "schema": {"openAPIV3Schema": map(json!({"spec": spec}))},
            }],
        },
    });
    let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    server.ask("POST", path, "application/json", &crd).await.expect("the definition is taken");
    ClusterApi::from(server.client.clone()).until_schema_is_published("proof.example/v1").await;
    let collection = format!("/apis/proof.example/v1/namespaces/{}/{plural}", server.namespace);
    eventually("the kind to be served", async || server.get(&collection).await.is_some()).await;
}

/// Returns the fields of a map.
pub(super) fn fields(value: &mut Value) -> &mut Map<String, Value> {
    value.as_object_mut().expect("a map")
}
