//! Versions of a design with one object of each of five kinds.

use serde_json::{Value, json};
use switchyard_tests::harness::random::Rng;

pub(super) const KINDS: [&str; 5] =
    ["Deployment", "StatefulSet", "Service", "Job", "HorizontalPodAutoscaler"];
/// Number of choices for each object.
const CHOICES: usize = 6;

/// For each kind, the choices that make its object. Each has four values.
#[derive(Clone, Debug)]
pub(super) struct Version([[usize; CHOICES]; 5]);

impl Version {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        Self(KINDS.map(|_| [(); CHOICES].map(|()| rng.below(4))))
    }

    pub(super) fn edited(&self, rng: &mut Rng) -> Self {
        Self(self.0.map(|choices| {
            choices.map(|choice| if rng.percent(35) { rng.below(4) } else { choice })
        }))
    }

    pub(super) fn objects(&self, namespace: &str) -> Vec<Value> {
        let objects = KINDS.iter().zip(self.0).map(|(kind, choices)| {
            let (api_version, spec) = spec(kind, choices);
            let metadata = json!({"name": kind.to_lowercase(), "namespace": namespace});
            without_nulls(json!({
                "apiVersion": api_version,
                "kind": kind,
                "metadata": metadata,
                "spec": spec,
            }))
        });
        objects.collect()
    }
}

/// Returns one of the values; past their end, the field is absent.
fn pick(choice: usize, mut values: Value) -> Value {
    values.get_mut(choice).map(Value::take).unwrap_or_default()
}

fn spec(kind: &str, [a, b, c, d, e, f]: [usize; CHOICES]) -> (&'static str, Value) {
    let labels = json!({"app": kind.to_lowercase()});
    let x = json!({"name": "X", "value": "1"});
    let y = json!({"name": "Y", "value": "2"});
    let template = json!({
        "metadata": {"labels": labels},
        "spec": {
            "serviceAccountName": pick(a, json!(["one", "two"])),
            "containers": [{
                "name": "main",
                "image": format!("app:{}", b % 2),
                "env": pick(c, json!([[x], [x, y], [y, x]])),
                "resources": pick(
                    b,
                    json!([{"limits": {"cpu": "0.5"}}, {"requests": {"memory": "1024Mi"}}]),
                ),
                "readinessProbe": pick(
                    d,
                    json!([{"httpGet": {"port": 80}}, {"tcpSocket": {"port": 80}}]),
                ),
            }],
        },
    });
    let workload =
        json!({"replicas": f % 2, "selector": {"matchLabels": labels}, "template": template});
    let with = |mut spec: Value, key: &str, value| {
        spec[key] = value;
        spec
    };
    match kind {
        "Deployment" => {
            let strategies = json!([
                {"type": "Recreate"},
                {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 2}},
            ]);
            ("apps/v1", with(workload, "strategy", pick(e, strategies)))
        }
        "StatefulSet" => {
            let strategies = json!([
                {"type": "OnDelete"},
                {"type": "RollingUpdate", "rollingUpdate": {"partition": 1}},
            ]);
            (
                "apps/v1",
                with(
                    with(workload, "serviceName", "service".into()),
                    "updateStrategy",
                    pick(e, strategies),
                ),
            )
        }
        "Service" if a == 0 && f == 0 => {
            ("v1", json!({"type": "ExternalName", "externalName": "db.example"}))
        }
        "Service" => {
            let ports: Vec<_> = (b / 2..=c.max(1))
                .map(|ix| json!({"name": format!("p{ix}"), "port": 80 + ix}))
                .collect();
            let spec = json!({
                "type": pick(a, json!(["ClusterIP", "NodePort", "LoadBalancer"])),
                "ports": ports,
                "sessionAffinity": pick(d, json!(["ClientIP", "None"])),
                "selector": pick(e, json!([{"a": "1"}, {"b": "2"}])),
            });
            ("v1", spec)
        }
        "Job" => {
            let containers =
                json!([{"name": "main", "image": format!("job:{}", usize::from(a == 0))}]);
            let spec = json!({
                "template": {"spec": {"restartPolicy": "Never", "containers": containers}},
                "completions": 3,
                "parallelism": pick(b, json!([0, 2])),
                "activeDeadlineSeconds": pick(c, json!([90_000, 99_000])),
            });
            ("batch/v1", spec)
        }
        _ => {
            let target = json!({"type": "Utilization", "averageUtilization": 50});
            let metric =
                |name| json!({"type": "Resource", "resource": {"name": name, "target": target}});
            // It scales nothing, so that the replicas of the workloads stay the design's.
            let spec = json!({
                "scaleTargetRef": {
                    "apiVersion": "apps/v1",
                    "kind": "Deployment",
                    "name": "elsewhere",
                },
                "minReplicas": pick(a, json!([2, 3])),
                "maxReplicas": 5 + b,
                "metrics": pick(c, json!([[metric("cpu")], [metric("memory"), metric("cpu")]])),
                "behavior": pick(d, json!([{"scaleDown": {"stabilizationWindowSeconds": 60}}])),
            });
            ("autoscaling/v2", spec)
        }
    }
}

fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(map) => map
            .into_iter()
            .filter(|entry| !entry.1.is_null())
            .map(|(key, field)| (key, without_nulls(field)))
            .collect(),
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        value => value,
    }
}
