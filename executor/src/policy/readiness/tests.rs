use proptest::prelude::*;
use serde_json::{Value, json};

use super::{status::text, *};

fn judge_by(rules: &HealthRules, object: &Value) -> ReadinessState {
    ReadinessJudge::new(rules, text(&object["apiVersion"]), text(&object["kind"]), true)
        .state(object)
}

pub(super) fn judge(object: &Value) -> ReadinessState {
    judge_by(&HealthRules::default(), object)
}

fn widget(status: Value) -> Value {
    json!({
        "apiVersion": "example.com/v1",
        "kind": "Widget",
        "metadata": {"generation": 2},
        "spec": {},
        "status": status,
    })
}

/// Returns a status with conditions written as `Type=Status` or `Type=Status:Reason`.
fn conditions(all: &str) -> Value {
    let condition = |written: &str| {
        let mut parts = written.split(['=', ':']);
        json!({"type": parts.next(), "status": parts.next(), "reason": parts.next()})
    };
    json!({"conditions": all.split_whitespace().map(condition).collect::<Vec<_>>()})
}

fn name(state: &ReadinessState) -> &'static str {
    match state {
        ReadinessState::Ready => "ready",
        ReadinessState::Partial => "partial",
        ReadinessState::Progressing(_) => "progressing",
        ReadinessState::Stalled(_) => "stalled",
        ReadinessState::Silent => "silent",
        ReadinessState::Unclear(_) => "unclear",
        ReadinessState::Outdated => "outdated",
    }
}

#[test]
fn certificate_is_ready_while_it_is_renewed_but_not_while_it_is_replaced() {
    for (all, wanted) in [
        ("Ready=True Issuing=True:Renewing", "ready"),
        ("Ready=True Issuing=False:Failed", "ready"),
        ("Ready=True Issuing=True:RequestChanged", "progressing"),
        ("Ready=False:Expired Issuing=True:Renewing", "progressing"),
    ] {
        let mut certificate = widget(conditions(all));
        certificate["apiVersion"] = "cert-manager.io/v1".into();
        certificate["kind"] = "Certificate".into();
        assert_eq!(name(&judge(&certificate)), wanted, "{all}");

        certificate["status"]["conditions"][0]["observedGeneration"] = 1.into();
        assert_eq!(name(&judge(&certificate)), "progressing", "{all}");
    }
}

#[test]
fn conditions_are_read_by_their_polarity() {
    for (all, wanted) in [
        ("Ready=True", "ready"),
        ("Ready=Unknown", "progressing"),
        ("Available=False Degraded=True", "progressing"),
        (
            "Available=True Degraded=False Progressing=False Upgradeable=False \
             UpdateAvailable=False",
            "ready",
        ),
        ("Available=True Progressing=True:NewReplicaSetAvailable", "ready"),
        ("Available=True Progressing=True:ReplicaSetUpdated", "progressing"),
        ("Available=True Progressing=False:ProgressDeadlineExceeded", "stalled"),
        ("Ready=True Degraded=True", "progressing"),
        ("Ready=True Synced=False", "progressing"),
        ("Ready=True BackupsReady=False Active=False Warning=True NoErrors=True", "ready"),
        ("DatabaseReady=True APIAvailable=False", "progressing"),
        ("Synced=True", "partial"),
        ("Synced=True Ready=True", "ready"),
        ("NotReady=True", "progressing"),
        ("Ready=True Ready=False", "progressing"),
        ("Ready=True Reconciling=True", "progressing"),
        ("Ready=False Stalled=True", "stalled"),
        ("Initialized=True", "unclear"),
        ("Degraded=False", "unclear"),
        ("Shiny=True", "unclear"),
    ] {
        assert_eq!(name(&judge(&widget(conditions(all)))), wanted, "{all}");
    }
}

#[test]
fn phases_flags_counts_and_parts_are_read() {
    let old = json!([{"type": "Ready", "status": "True", "observedGeneration": 1}]);
    for (status, wanted) in [
        (json!(null), "silent"),
        (json!({}), "silent"),
        (json!({"seen": true}), "unclear"),
        (json!({"observedGeneration": 2}), "unclear"),
        (json!({"phase": "Running"}), "ready"),
        (json!({"phase": "Running", "observedGeneration": "1"}), "progressing"),
        (json!({"conditions": old}), "progressing"),
        (json!({"state": "NOT_READY"}), "progressing"),
        (json!({"phase": "Setting up primary"}), "progressing"),
        (json!({"phase": "Ready", "health": "red"}), "progressing"),
        (json!({"phase": "Failed"}), "stalled"),
        (json!({"phase": "Mauve", "replicas": 1, "readyReplicas": 1}), "unclear"),
        (json!({"health": {"status": "Healthy"}, "sync": {"status": "OutOfSync"}}), "progressing"),
        (json!({"clusterStatus": "Running"}), "partial"),
        (json!({"ready": false}), "progressing"),
        (json!({"ready": "2/3"}), "progressing"),
        (json!({"ready": "3/3"}), "ready"),
        (json!({"ready": "0/0"}), "unclear"),
        (json!({"replicas": 3, "readyReplicas": 3}), "ready"),
        (json!({"replicas": 3, "readyReplicas": 2}), "progressing"),
        (json!({"replicas": 0, "readyReplicas": 0}), "unclear"),
        (
            json!({
                "parents": [
                    conditions("Accepted=True"),
                    conditions("Accepted=True ResolvedRefs=False"),
                ],
            }),
            "progressing",
        ),
        (json!({"ancestors": [conditions("Accepted=True")]}), "partial"),
    ] {
        assert_eq!(name(&judge(&widget(status.clone()))), wanted, "{status}");
    }
}

#[test]
fn count_has_to_reach_the_replicas_of_the_spec() {
    for (replicas, count, wanted) in [
        (2, "0/0", "progressing"),
        (2, "1/1", "progressing"),
        (2, "2/2", "ready"),
        (0, "0/0", "ready"),
    ] {
        let mut object = widget(json!({"ready": count}));
        object["spec"]["replicas"] = replicas.into();
        assert_eq!(name(&judge(&object)), wanted, "{object}");
    }
}

#[test]
fn route_needs_a_status_from_each_of_its_parents() {
    let state = |named: Value, reported: Value| {
        let accepted = conditions("Accepted=True ResolvedRefs=True");
        let entry =
            |parent: &Value| json!({"parentRef": parent, "conditions": accepted["conditions"]});
        judge(&json!({
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "HTTPRoute",
            "metadata": {"namespace": "own"},
            "spec": {"parentRefs": named},
            "status": {"parents": Vec::from_iter(status::list(&reported).iter().map(entry))},
        }))
    };
    let lacks = |name: &str| {
        ReadinessState::Progressing(format!("its parent {name} has not reported on it"))
    };
    let inner = json!({"name": "inner"});
    let outer = json!({"name": "outer"});
    assert_eq!(state(json!([inner, outer]), json!([inner])), lacks("outer"));
    assert_eq!(state(json!([inner, outer]), json!([outer, inner])), ReadinessState::Ready);
    assert_eq!(state(json!([inner]), json!([])), lacks("inner"));
    let with_defaults = json!({"name": "inner", "namespace": "own", "kind": "Gateway"});
    assert_eq!(state(json!([inner]), json!([with_defaults])), ReadinessState::Ready);
    assert_eq!(
        state(json!([inner]), json!([{"name": "inner", "namespace": "other"}])),
        lacks("inner")
    );
    let [http, https] =
        ["http", "https"].map(|section| json!({"name": "inner", "sectionName": section}));
    assert_eq!(state(json!([http, https]), json!([http])), lacks("inner"));
}

#[test]
fn crd_tells_what_to_wait_for() {
    let hints = |status: Value, columns: Value| {
        let schema = json!({"openAPIV3Schema": {"properties": {"status": status}}});
        Hints::of(
            &json!({
                "spec": {
                    "versions": [{
                        "name": "v1",
                        "schema": schema,
                        "additionalPrinterColumns": columns,
                    }],
                },
            }),
            "v1",
        )
    };
    let rules = HealthRules::default();
    let state = |hints: &Hints, has_status, status| {
        name(
            &ReadinessJudge::new(&rules, "example.com/v1", "Widget", has_status)
                .with(hints)
                .state(&widget(status)),
        )
    };
    let open = || json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let lit = hints(
        open(),
        json!([{"name": "Ready", "jsonPath": ".status.conditions[?(@.type=='Lit')].status"}]),
    );
    assert_eq!(state(&lit, true, conditions("Synced=True")), "progressing");
    assert_eq!(state(&lit, true, conditions("Synced=True Lit=True")), "ready");
    let deep = hints(open(), json!([{"name": "Status", "jsonPath": ".status.engine.mode"}]));
    assert_eq!(state(&deep, true, json!({"engine": {"mode": "Online"}})), "ready");
    assert_eq!(state(&deep, false, json!(null)), "silent", "it reports without a subresource");
    assert_eq!(state(&hints(open(), json!([])), false, json!(null)), "ready");
    assert_eq!(state(&hints(open(), json!([])), true, json!(null)), "silent");
    assert_eq!(
        state(&hints(json!({"type": "object"}), json!([])), true, json!(null)),
        "ready",
        "no status fits"
    );
}

#[test]
fn own_rule_replaces_conventions_and_shipped_rules() {
    let rules = "- {apiVersion: example.com/v1, kind: Widget, current: status.n == 3, failed: \
                 status.broken, inProgress: status.busy}\n- {apiVersion: networking.istio.io/v1, \
                 kind: Sidecar, current: status.n == 3}";
    let rules = HealthRules::parse(rules).unwrap();
    for (status, wanted) in [
        (json!(null), "silent"),
        (json!({"phase": "Ready"}), "unclear"),
        (json!({"n": 2}), "progressing"),
        (json!({"n": 3, "phase": "Failed"}), "ready"),
        (json!({"n": 3, "observedGeneration": 1}), "progressing"),
        (json!({"n": 3, "broken": true}), "stalled"),
        (json!({"n": 3, "broken": true, "busy": true}), "progressing"),
    ] {
        assert_eq!(name(&judge_by(&rules, &widget(status.clone()))), wanted, "{status}");
    }
    let istio = |kind: &str| {
        judge_by(&rules, &json!({"apiVersion": "networking.istio.io/v1beta1", "kind": kind}))
    };
    assert_eq!(
        [istio("Sidecar"), istio("VirtualService")],
        [ReadinessState::Silent, ReadinessState::Ready]
    );
}

#[test]
fn run_that_has_not_succeeded_has_failed_and_counters_in_conditions_say_nothing() {
    assert_eq!(name(&judge(&widget(conditions("Succeeded=False")))), "stalled");
    assert_eq!(name(&judge(&widget(conditions("Succeeded=Unknown")))), "progressing");
    let pool = |conflict: &str| {
        let status = conditions(&format!(
            "cilium.io/PoolConflict={conflict} cilium.io/IPsAvailable=Unknown"
        ));
        judge(&json!({
            "apiVersion": "cilium.io/v2",
            "kind": "CiliumLoadBalancerIPPool",
            "status": status,
        }))
    };
    assert_eq!([name(&pool("False")), name(&pool("True"))], ["ready", "progressing"]);
}

#[test]
fn elasticsearch_needs_all_of_its_nodes() {
    let state = |nodes: i64| {
        name(&judge(
            &json!({"apiVersion": "elasticsearch.k8s.elastic.co/v1", "kind": "Elasticsearch",
            "spec": {"nodeSets": [{"count": 1}, {"count": 2}]},
            "status": {"phase": "Ready", "health": "green", "availableNodes": nodes}}),
        ))
    };
    assert_eq!([state(2), state(3)], ["progressing", "ready"]);
}

#[test]
fn shipped_rules_follow_the_statuses_that_operators_write() {
    let check = |api_version: &str, kind: &str, spec: Value, cases: &[(Value, &str)]| {
        for (status, wanted) in cases {
            let object = json!({
                "apiVersion": api_version,
                "kind": kind,
                "metadata": {"generation": 2},
                "spec": spec,
                "status": status,
            });
            let state = judge(&object);
            assert_eq!(name(&state), *wanted, "{object}: {state:?}");
        }
    };
    let pool = |observed: i64, nodes: i64| {
        json!({
            "observedGeneration": observed,
            "conditions": [],
            "replicas": nodes,
        })
    };
    let pools = [
        (pool(2, 3), "ready"),
        (pool(1, 3), "progressing"),
        (pool(2, 1), "progressing"),
        (json!(null), "silent"),
    ];
    check("kafka.strimzi.io/v1beta2", "KafkaNodePool", json!({"replicas": 3}), &pools);

    let cnpg = "postgresql.cnpg.io/v1";
    for kind in ["Database", "DatabaseRole", "Publication", "Subscription"] {
        let applied = |observed: i64| json!({"applied": true, "observedGeneration": observed});
        let cases = [
            (applied(2), "ready"),
            (applied(1), "progressing"),
            (json!({"applied": false}), "progressing"),
        ];
        check(cnpg, kind, json!({}), &cases);
    }
    let phase = |phase: &str| json!({"phase": phase});
    let backups = [
        (phase("running"), "progressing"),
        (phase("completed"), "ready"),
        (phase("failed"), "stalled"),
    ];
    check(cnpg, "Backup", json!({}), &backups);
    let clusters =
        [(phase("Failing over"), "progressing"), (phase("Invalid cluster definition"), "stalled")];
    check(cnpg, "Cluster", json!({}), &clusters);
    let poolers = [
        (json!({"instances": 2}), "ready"),
        (json!({"instances": 2, "phase": "inactive"}), "progressing"),
    ];
    check(cnpg, "Pooler", json!({"instances": 2}), &poolers);

    let by_pod = |pod: Value| json!({"created": true, "byPod": [pod]});
    let mut reports = vec![
        (by_pod(json!({"observedGeneration": 2, "enforced": true})), "ready"),
        (by_pod(json!({"observedGeneration": 1, "enforced": true})), "progressing"),
        (
            by_pod(json!({"observedGeneration": 2, "errors": [{"code": "ingest_error"}]})),
            "progressing",
        ),
    ];
    check("mutations.gatekeeper.sh/v1", "Assign", json!({}), &reports);
    reports.push((json!({"created": false}), "progressing"));
    check("templates.gatekeeper.sh/v1", "ConstraintTemplate", json!({}), &reports);

    let rollout = |phase: &str| {
        json!({
            "phase": phase,
            "replicas": 4,
            "updatedReplicas": 2,
            "availableReplicas": 2,
        })
    };
    let rollouts = [
        (rollout("Healthy"), "ready"),
        (rollout("Paused"), "progressing"),
        (rollout("Degraded"), "stalled"),
    ];
    check("argoproj.io/v1alpha1", "Rollout", json!({"replicas": 2}), &rollouts);

    let otel = "opentelemetry.io/v1beta1";
    let collector = "OpenTelemetryCollector";
    let pods = |count: &str| json!({"scale": {"statusReplicas": count}});
    let collectors =
        [("0/0", "progressing"), ("1/1", "progressing"), ("2/3", "progressing"), ("2/2", "ready")];
    check(
        otel,
        collector,
        json!({"replicas": 2}),
        &collectors.map(|(count, wanted)| (pods(count), wanted)),
    );
    check(otel, collector, json!({"replicas": 0}), &[(pods("0/0"), "ready")]);
    check(
        otel,
        collector,
        json!({"mode": "daemonset"}),
        &[(pods("0/0"), "progressing"), (pods("5/5"), "ready")],
    );
    check(otel, collector, json!({"mode": "sidecar"}), &[(json!({"version": "0.120.0"}), "ready")]);

    check("caching.internal.knative.dev/v1alpha1", "Image", json!({}), &[(json!(null), "ready")]);
    let certificates = [(json!(null), "ready"), (conditions("Ready=Unknown"), "progressing")];
    check("networking.internal.knative.dev/v1alpha1", "Certificate", json!({}), &certificates);
    check("serving.knative.dev/v1", "Service", json!({}), &[(json!(null), "silent")]);
}

#[test]
fn edit_needs_no_new_status_if_the_rule_needs_none() {
    let sidecar = json!({
        "apiVersion": "opentelemetry.io/v1beta1",
        "kind": "OpenTelemetryCollector",
        "metadata": {"generation": 2},
        "spec": {"mode": "sidecar"},
        "status": {"version": "0.120.0"},
    });
    assert_eq!(after(&wrote(&sidecar), &[&sidecar]), ["ready"]);
}

/// Returns the results for the states that an object goes through after a write.
fn after(written: &AwaitedWrite, states: &[&Value]) -> Vec<&'static str> {
    let rules = HealthRules::default();
    let judge =
        ReadinessJudge::new(&rules, text(&states[0]["apiVersion"]), text(&states[0]["kind"]), true);
    let mut since = SinceWrite::new(&judge, written);
    states.iter().map(|object| name(&since.state(object))).collect()
}

fn wrote(object: &Value) -> AwaitedWrite {
    AwaitedWrite { object: Some(object.clone()), ..AwaitedWrite::default() }
}

#[test]
fn failure_from_before_the_write_does_not_count() {
    let deployment = |observed: i64, time: &str| {
        json!({
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"generation": 3},
            "status": {
                "observedGeneration": observed,
                "conditions": [{
                    "type": "Progressing",
                    "reason": "ProgressDeadlineExceeded",
                    "lastUpdateTime": time,
                }],
            },
        })
    };
    let before = deployment(2, "early");
    let kept = deployment(3, "early");
    let again = deployment(3, "late");
    assert_eq!(
        after(&wrote(&before), &[&before, &kept, &again]),
        ["progressing", "progressing", "stalled"]
    );
    assert_eq!(after(&AwaitedWrite { is_unchanged: true, ..wrote(&kept) }, &[&kept]), ["stalled"]);
    let [failed, pending] = ["Failed", "Pending"].map(|phase| widget(json!({"phase": phase})));
    assert_eq!(
        after(&wrote(&failed), &[&failed, &pending, &failed]),
        ["progressing", "progressing", "stalled"]
    );
}

#[test]
fn stalled_object_gets_its_progress_deadline_to_recover_and_at_least_a_minute() {
    let seconds = |api_version: &str, kind: &str, deadline: Value| {
        let object = json!({
            "apiVersion": api_version,
            "kind": kind,
            "spec": {"progressDeadlineSeconds": deadline},
        });
        time_to_recover(&object).map(|time| time.as_secs())
    };
    assert_eq!(seconds("apps/v1", "Deployment", json!(600)), Some(600));
    assert_eq!(seconds("apps/v1", "Deployment", json!(2)), Some(60));
    assert_eq!(seconds("example.com/v1", "Job", json!(null)), Some(60));
    assert_eq!(seconds("batch/v1", "Job", json!(null)), None);
}

#[test]
fn partial_status_counts_at_once_only_if_it_was_there_and_the_spec_is_the_same() {
    let silent = widget(json!(null));
    let synced = widget(conditions("Synced=True"));
    let unchanged = |object: &Value| AwaitedWrite { is_unchanged: true, ..wrote(object) };
    assert_eq!(after(&wrote(&silent), &[&silent, &synced]), ["silent", "partial"]);
    assert_eq!(after(&wrote(&synced), &[&synced]), ["outdated"]);
    assert_eq!(after(&unchanged(&synced), &[&synced]), ["ready"]);
    assert_eq!(after(&unchanged(&silent), &[&silent, &synced]), ["silent", "partial"]);
}

#[test]
fn healthy_status_counts_if_it_is_about_what_was_written() {
    let object = |generation: i64, phase: &str, reported: &str| {
        let mut object = widget(json!({"phase": phase}));
        object["metadata"] = json!({"generation": generation, "managedFields": [
            {"operation": "Apply", "time": "10:05"},
            {"operation": "Update", "time": "10:30"},
            {"operation": "Update", "subresource": "status", "time": reported},
        ]});
        object
    };
    let old = object(2, "Up", "10:00");
    let tied = object(2, "Up", "10:05");
    let later = object(2, "Up", "10:06");
    let listed = |written: &Value, listed: Value| {
        after(&AwaitedWrite { listed: Some(listed), ..wrote(written) }, &[written])
    };
    assert_eq!(after(&wrote(&old), &[&old, &object(2, "Ready", "10:05")]), ["outdated", "ready"]);
    assert_eq!(after(&AwaitedWrite { is_unchanged: true, ..wrote(&old) }, &[&old]), ["ready"]);
    assert_eq!(listed(&old, old.clone()), ["ready"], "only its metadata was changed");
    assert_eq!(listed(&tied, object(1, "Up", "10:05")), ["outdated"]);
    assert_eq!(
        listed(&tied, object(1, "Pending", "10:00")),
        ["ready"],
        "reported between two writes"
    );
    assert_eq!(
        listed(&object(3, "Up", "10:05"), object(1, "Pending", "10:00")),
        ["outdated"],
        "rolled back"
    );
    assert_eq!(after(&wrote(&later), &[&later]), ["ready"]);
    assert_eq!(after(&AwaitedWrite::default(), &[&old, &tied]), ["outdated", "ready"]);
}

proptest! {
    #![
        proptest_config(
            ProptestConfig {
                rng_seed: proptest::test_runner::RngSeed::Fixed(24),
                ..ProptestConfig::default()
            }
        )
    ]

    #[test]
    fn no_good_news_outweighs_bad_news(
        good in prop::sample::subsequence(
            vec!["Ready=True", "Healthy=True", "Installed=True", "Failed=False"],
            0..=4,
        ),
        bad in prop::sample::select(
            vec!["Available=False", "Degraded=True", "Synced=Unknown", "ReconcileError=True"]
        ),
        phase in prop::sample::select(vec!["Running", "Ready", ""]),
        place in 0..5_usize,
    ) {
        let mut all = good;
        all.insert(place.min(all.len()), bad);
        let mut status = conditions(&all.join(" "));
        status["phase"] = phase.into();
        prop_assert_eq!(name(&judge(&widget(status))), "progressing");
    }
}

#[test]
#[ignore = "needs the corpus that SWITCHYARD_CORPUS names"]
fn public_samples_are_judged_as_they_are_labelled() {
    let folder = std::env::var("SWITCHYARD_CORPUS").expect("SWITCHYARD_CORPUS names the corpus");
    let samples = std::fs::read_to_string(format!("{folder}/health.jsonl")).unwrap();
    let samples: Vec<Value> =
        samples.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for (rules, percent, may_miss_degraded) in
        [(HealthRules::none(), 80, true), (HealthRules::default(), 95, false)]
    {
        let mut agreed = 0;
        for sample in &samples {
            let state = judge_by(&rules, &sample["object"]);
            if state.is_good() == (sample["health"] == "Healthy") {
                agreed += 1;
            } else {
                println!("{} is {}: {state:?}", sample["sample"], sample["health"]);
                assert!(may_miss_degraded || sample["health"] != "Degraded");
            }
        }
        println!("{agreed} of {} agree; the target is {percent} %", samples.len());
        assert!(!samples.is_empty() && agreed * 100 >= samples.len() * percent);
    }
}
