//! Tests of the stream's protocol: accepted plans, and the errors for others.

use switchyard_proto::digest;
use switchyard_service::budget::Budget;

use super::*;

pub(crate) fn step(id: &str, depends_on: &[&str]) -> v1::PlanStep {
    v1::PlanStep {
        id: id.into(),
        depends_on: depends_on.iter().map(|id| (*id).into()).collect(),
        route: Some(Route::Direct(v1::DirectRoute {
            clusters: vec!["east".into()],
            manifest: r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}"#.into(),
        })),
        ..Default::default()
    }
}

/// Returns the messages of a complete plan with a correct digest.
fn plan(steps: Vec<v1::PlanStep>) -> Vec<Part> {
    plan_with(steps, |_| ())
}

/// Does the same for a plan whose header was changed.
pub(crate) fn plan_with(
    steps: Vec<v1::PlanStep>,
    change: impl FnOnce(&mut v1::PlanHeader),
) -> Vec<Part> {
    let mut header = v1::PlanHeader {
        operation: v1::Operation::Deploy.into(),
        clusters: vec!["east".into()],
        step_count: steps.len() as u32,
        ..Default::default()
    };
    change(&mut header);
    header.plan_id = digest::plan_id(&header, &steps);
    let trailer = v1::PlanTrailer {
        plan_id: header.plan_id.clone(),
        step_count: header.step_count,
        planner_version: VERSION.into(),
    };
    let mut parts = vec![Part::Header(header)];
    parts.extend(steps.into_iter().map(Part::Step));
    parts.push(Part::Trailer(trailer));
    parts
}

pub(crate) fn intake() -> Intake {
    Intake::new(Budget::new(1 << 30).share(1 << 29))
}

fn feed(parts: Vec<Part>) -> Result<Accepted, Error> {
    let mut intake = intake();
    for part in parts {
        if let Some(accepted) = intake.take(Some(part))? {
            return Ok(accepted);
        }
    }
    Err(intake.cut_short())
}

#[track_caller]
pub(super) fn assert_invalid(result: Result<Accepted, Error>, wanted: &str) {
    match result {
        Err(Error::Invalid { field, .. }) => assert_eq!(field, wanted),
        other => panic!("expected {wanted} to be refused, got {other:?}"),
    }
}

#[test]
fn plan_of_another_release_is_refused() {
    for (version, is_encoded, is_accepted) in [
        (VERSION, true, true),
        (VERSION, false, true),
        ("0.1.0", true, false),
        ("0.1.0", false, false),
        // The trailer of 8315666e, and one that a client with its protos passes on.
        ("", true, false),
        ("", false, true),
    ] {
        let mut parts = plan(vec![step("a", &[])]);
        let Some(Part::Trailer(mut trailer)) = parts.pop() else { unreachable!() };
        trailer.planner_version = version.into();
        let kind = v1::PlanPartKind::Trailer.into();
        let encoded = Part::Encoded(v1::EncodedPart { kind, bytes: trailer.encode_to_vec() });
        parts.push(if is_encoded { encoded } else { Part::Trailer(trailer) });

        let expected = if is_accepted { None } else { Some(Error::OtherRelease) };
        assert_eq!(feed(parts).err(), expected, "{version:?}, encoded: {is_encoded}");
    }
}

#[test]
fn whole_plan_is_accepted() {
    let accepted = feed(plan(vec![step("a", &[]), step("b", &["a"])])).unwrap();
    assert_eq!(accepted.plan.steps[StepIx(1)].depends_on, [StepIx(0)]);
    assert!(matches!(accepted.access.raw[..], [AccessSource::Name]));
    assert_eq!(accepted.plan.time_on_cluster(), std::time::Duration::from_secs(60));
}

/// Adding a time that is too long to an instant would panic during the run.
#[test]
fn time_of_a_step_has_an_end() {
    let with = |seconds| {
        let step_timeout = Some(prost_types::Duration { seconds, nanos: 0 });
        let options = v1::RunOptions { step_timeout, ..Default::default() };
        feed(plan_with(vec![], |header| header.options = Some(options)))
    };
    assert!(with(7 * 24 * 3600).is_ok());
    for seconds in [0, -1, 7 * 24 * 3600 + 1, i64::MAX] {
        assert_invalid(with(seconds), "header.options.step_timeout");
    }
}

#[test]
fn empty_plan_is_accepted() {
    assert!(feed(plan(vec![])).unwrap().plan.steps.is_empty());
}

#[test]
fn plan_cut_short_is_incomplete_wherever_it_was_cut() {
    let parts = plan(vec![step("a", &[]), step("b", &[])]);
    for length in 0..parts.len() {
        let result = feed(parts[..length].to_vec());
        assert!(matches!(result, Err(Error::Incomplete(_))), "{result:?}");
    }
}

#[test]
fn missing_step_is_incomplete() {
    let mut parts = plan(vec![step("a", &[]), step("b", &[])]);
    parts.remove(2);
    assert!(matches!(feed(parts), Err(Error::Incomplete(_))));
}

#[test]
fn altered_plan_is_found_out() {
    let mut parts = plan(vec![step("a", &[]), step("b", &[])]);
    parts[2] = Part::Step(v1::PlanStep { wave: 7, ..step("b", &[]) });
    assert!(matches!(feed(parts), Err(Error::Digest { .. })));
    let mut swapped = plan(vec![step("a", &[]), step("b", &[])]);
    swapped.swap(1, 2);
    assert!(matches!(feed(swapped), Err(Error::Digest { .. })));
}

#[test]
fn each_breach_of_the_protocol_is_named() {
    let mut twice = plan(vec![step("a", &[])]);
    twice.insert(1, twice[0].clone());
    assert_invalid(feed(twice), "header");
    assert_invalid(feed(vec![Part::Step(step("a", &[]))]), "step");
    assert_invalid(feed(plan(vec![step("a", &[]), step("a", &[])])), "steps[1].id");
    assert_invalid(feed(plan(vec![step("a", &["b"]), step("b", &[])])), "steps[0].depends_on");
    assert_invalid(feed(plan(vec![step("a", &["a"])])), "steps[0].depends_on");
    assert_invalid(
        feed(plan(vec![v1::PlanStep { route: None, ..step("a", &[]) }])),
        "steps[0].route",
    );
    let mut more = plan(vec![step("a", &[])]);
    more.insert(2, Part::Step(step("b", &[])));
    assert_invalid(feed(more), "step");
    assert!(matches!(intake().take(None), Err(Error::Invalid { .. })));
}

fn access(name: &str) -> Part {
    with_kubeconfig(name, 1)
}

fn with_kubeconfig(name: &str, bytes: usize) -> Part {
    let source = Some(cluster_access::Source::Kubeconfig("x".repeat(bytes)));
    Part::Cluster(v1::ClusterAccess { name: name.into(), source })
}

#[test]
fn access_is_for_selected_clusters_and_once() {
    let mut early = plan(vec![]);
    early.insert(0, access("east"));
    assert!(matches!(feed(early).unwrap().access.raw[..], [AccessSource::Kubeconfig(_)]));
    let mut stray = plan(vec![]);
    stray.insert(1, access("west"));
    assert_invalid(feed(stray), "cluster.name");
    let mut twice = plan(vec![]);
    twice.splice(1..1, [access("east"), access("east")]);
    assert_invalid(feed(twice), "cluster.name");
}

#[test]
fn manifest_that_is_no_object_is_refused_without_its_text() {
    let mut bad = step("a", &[]);
    bad.route = Some(Route::Direct(v1::DirectRoute {
        clusters: vec!["east".into()],
        manifest: r#"{"apiVersion":"canary-7f1","kind":{"canary-7f1":1}}"#.into(),
    }));
    let error = feed(plan(vec![bad])).unwrap_err();
    assert!(!error.to_string().contains("canary"), "{error}");
    assert_invalid(Err(error), "steps[0].direct.manifest");
}

#[test]
fn cancel_before_the_trailer_starts_nothing() {
    let mut parts = plan(vec![step("a", &[])]);
    parts.insert(1, Part::Cancel(v1::Cancel::default()));
    assert!(matches!(feed(parts), Err(Error::Cancelled)));
}

/// Returns the parts as Plan sends them when it is asked for bytes.
fn as_bytes(parts: Vec<Part>) -> Vec<Part> {
    let encoded = |part: Part| {
        let (kind, bytes) = match part {
            Part::Header(header) => (v1::PlanPartKind::Header, header.encode_to_vec()),
            Part::Step(step) => (v1::PlanPartKind::Step, step.encode_to_vec()),
            Part::Trailer(trailer) => (v1::PlanPartKind::Trailer, trailer.encode_to_vec()),
            other => return other,
        };
        Part::Encoded(v1::EncodedPart { kind: kind.into(), bytes })
    };
    parts.into_iter().map(encoded).collect()
}

/// Encoding of field 1000, which no message of the contract has.
const UNKNOWN: [u8; 4] = [0xc2, 0x3e, 1, b'z'];

#[test]
fn plan_in_bytes_is_the_same_plan() {
    let parts = plan(vec![step("a", &[]), step("b", &["a"])]);
    let accepted = feed(as_bytes(parts.clone())).unwrap();
    assert_eq!(accepted.plan.id, feed(parts.clone()).unwrap().plan.id);
    assert_eq!(accepted.plan.steps[StepIx(1)].depends_on, [StepIx(0)]);
    // Some parts may come as bytes and others not.
    let mixed = [&as_bytes(parts.clone())[..2], &parts[2..]].concat();
    assert_eq!(feed(mixed).unwrap().plan.steps.len(), 2);
}

#[test]
fn what_this_executor_does_not_know_is_refused_by_name() {
    for (at, wanted) in [
        (0, "header: field 1000 of switchyard.v1.PlanHeader"),
        (1, "steps[0]: field 1000 of switchyard.v1.PlanStep"),
        (2, "trailer: field 1000 of switchyard.v1.PlanTrailer"),
    ] {
        let mut parts = as_bytes(plan(vec![step("a", &[])]));
        let Part::Encoded(part) = &mut parts[at] else { panic!("another part") };
        part.bytes.extend(UNKNOWN);
        assert_eq!(feed(parts).err(), Some(Error::TooNew(vec![wanted.into()])));
    }
    let options = v1::RunOptions { on_disconnect: 9, ..Default::default() };
    let parts = plan_with(vec![step("a", &[])], |header| header.options = Some(options));
    assert_eq!(
        feed(parts).err(),
        Some(Error::TooNew(vec!["header.options.on_disconnect: value 9".into()]))
    );
}

#[test]
fn altered_bytes_are_found_out() {
    let mut parts = as_bytes(plan(vec![step("a", &[])]));
    let other = as_bytes(plan(vec![step("b", &[])]));
    parts[1] = other[1].clone();
    assert!(matches!(feed(parts), Err(Error::Digest { .. })));
    let mut parts = as_bytes(plan(vec![step("a", &[])]));
    let Part::Encoded(part) = &mut parts[1] else { panic!("another part") };
    part.bytes.pop();
    assert_invalid(feed(parts.clone()), "encoded.bytes");
    parts[1] = Part::Encoded(v1::EncodedPart::default());
    assert_invalid(feed(parts), "encoded.kind");
}

/// Positions never wrap: the position of an adapter could otherwise collide with a cluster's.
#[test]
fn more_adapters_than_can_be_numbered_are_refused() {
    let through =
        |port: usize| through(&format!("mesh-{}", port / 60_000), (port % 60_000 + 1) as u32, "{}");
    let most = MAX_TARGETS - 1;
    let accepted = feed(plan((0..most).map(through).collect())).unwrap();
    let Work::Adapter(last) = accepted.plan.steps[StepIx::from(most - 1)].first() else {
        panic!("not an adapter")
    };
    assert_eq!((last.address, accepted.plan.adapters.len()), (AdapterIx::from(most - 1), most));
    let refused = feed(plan((0..=most).map(through).collect()));
    assert!(matches!(refused, Err(Error::TooLarge(_))), "{refused:?}");
}

/// All memory held is counted, and given back when the stream or the run ends.
#[test]
fn all_that_is_kept_is_counted() {
    let budget = Budget::new(1 << 30);
    let held_for = |parts: Vec<Part>| {
        let mut intake = Intake::new(budget.share(1 << 29));
        for part in parts {
            intake.take(Some(part)).unwrap();
        }
        let held = budget.held();
        drop(intake);
        assert_eq!(budget.held(), 0);
        held
    };
    let without_trailer = |steps: Vec<v1::PlanStep>| {
        let mut parts = plan(steps);
        parts.pop();
        parts
    };
    let small = held_for(without_trailer(vec![step("a", &[]), step("b", &[])]));
    let mut named = step("b", &[]);
    named.component = Some(v1::Component { kind: "x".repeat(1000), ..Default::default() });
    assert!(held_for(without_trailer(vec![step("a", &[]), named])) > small + 1000);
    let ids: Vec<_> = (0..1000).map(|number| number.to_string()).collect();
    let ids: Vec<_> = ids.iter().map(String::as_str).collect();
    let many = || ids.iter().map(|id| step(id, &[])).collect::<Vec<_>>();
    let edges = step("last", &ids);
    let bare = held_for(without_trailer([many(), vec![step("last", &[])]].concat()));
    assert!(held_for(without_trailer([many(), vec![edges]].concat())) > bare + 15_000);
    assert!(held_for(vec![with_kubeconfig("east", 500_000)]) > 500_000);
    let accepted = feed(plan(vec![step("a", &[])])).unwrap();
    assert!(accepted.share.held() > 100);
}

/// Without a limit, 100 kubeconfigs before a header would take 852 MiB.
#[test]
fn access_is_bounded_before_the_header_and_named_by_it_afterwards() {
    let early = (0..100).map(|number| with_kubeconfig(&number.to_string(), 1_000_000)).collect();
    assert!(
        matches!(feed(early), Err(Error::TooLarge(what)) if what.contains("send the header first"))
    );
    assert!(matches!(feed(vec![with_kubeconfig("east", 1 << 20)]), Err(Error::TooLarge(_))));
    let many = (0..=10_000).map(|number| access(&number.to_string())).collect();
    assert!(matches!(feed(many), Err(Error::TooLarge(_))));
    // Access to another cluster is refused as soon as the header is known, not at the end.
    let header = plan(vec![]).swap_remove(0);
    assert_invalid(feed(vec![header.clone(), access("west")]), "cluster.name");
    assert_invalid(feed(vec![access("west"), header]), "cluster.name");
}

#[test]
fn plan_that_finds_no_room_is_distinguished_from_one_that_is_too_large() {
    let budget = Budget::new(1 << 20);
    let held = |most: usize| {
        let mut intake = Intake::new(budget.share(most));
        (0..2_000).find_map(|_| intake.take(Some(with_kubeconfig("east", 100_000))).err())
    };
    let _others = {
        let mut share = budget.share(1 << 20);
        assert!(
            matches!(held(1000), Some(Error::TooLarge(what)) if what.contains("--max-plan-bytes"))
        );
        share.take_anyway(1_000_000);
        share
    };
    assert!(
        matches!(held(1 << 20), Some(Error::NoRoom(what)) if what.contains("--max-held-bytes"))
    );
}

#[test]
fn texts_that_results_repeat_are_bounded() {
    let long = "x".repeat(2000);
    assert_invalid(feed(plan(vec![step(&long, &[])])), "steps[0].id");
    let mut named = step("a", &[]);
    named.component = Some(v1::Component { name: long.clone(), ..Default::default() });
    assert_invalid(feed(plan(vec![named])), "steps[0].component");
    let header = |change: &dyn Fn(&mut v1::PlanHeader)| {
        let Part::Header(mut header) = plan(vec![]).swap_remove(0) else { panic!() };
        change(&mut header);
        feed(vec![Part::Header(header)])
    };
    assert_invalid(header(&|header| header.clusters.push(long.clone())), "header.clusters");
    let design = v1::DesignRef { name: long.clone(), ..Default::default() };
    assert_invalid(header(&|header| header.design = Some(design.clone())), "header.design.name");
    assert!(matches!(
        header(&|header| header.clusters = (0..10_001).map(|number| number.to_string()).collect()),
        Err(Error::TooLarge(_))
    ));
}

#[test]
fn what_is_declared_is_not_kept_as_undeclared_order_too() {
    let mut last = step("c", &["a"]);
    last.runs_after = vec!["a".into(), "b".into()];
    let accepted = feed(plan(vec![step("a", &[]), step("b", &[]), last])).unwrap();
    let last = &accepted.plan.steps[StepIx(2)];
    assert_eq!((&last.depends_on[..], &last.runs_after[..]), (&[StepIx(0)][..], &[StepIx(1)][..]));
}

#[test]
fn start_comes_first_and_once() {
    let start = Part::Start(v1::Start { request_id: "8c6f1d1e".into(), ..Default::default() });
    let with_start_at = |places: &[usize]| {
        let mut parts = plan(vec![step("a", &[])]);
        for &at in places.iter() {
            parts.insert(at, start.clone());
        }
        feed(parts)
    };
    assert_eq!(with_start_at(&[0]).unwrap().start.request_id, "8c6f1d1e");
    assert_invalid(with_start_at(&[1]), "start");
    assert_invalid(with_start_at(&[0, 1]), "start");
}

#[test]
fn clusters_have_different_names_that_are_not_empty() {
    for clusters in [vec!["east", "east"], vec!["east", ""], vec![""]] {
        let clusters = clusters.into_iter().map(String::from).collect();
        assert_invalid(
            feed(plan_with(vec![], |header| header.clusters = clusters)),
            "header.clusters",
        );
    }
}

#[test]
fn steps_run_on_clusters_of_the_plan() {
    let on = |clusters: &[&str]| {
        let mut step = step("a", &[]);
        let Some(Route::Direct(route)) = &mut step.route else { panic!("another route") };
        route.clusters = clusters.iter().map(|name| (*name).to_owned()).collect();
        feed(plan(vec![step]))
    };
    let accepted = on(&["east", "east"]).unwrap();
    assert_eq!(accepted.plan.steps[StepIx(0)].first().object().unwrap().clusters, [ClusterIx(0)]);
    assert_invalid(on(&["west"]), "steps[0].direct.clusters");
    assert_invalid(on(&[]), "steps[0].direct.clusters");
}

#[test]
fn expectations_are_about_objects_of_the_plan() {
    let expect = |expected: &[(&str, &str)]| {
        let mut parts = plan(vec![step("a", &[]), through("mesh", 1, "{}")]);
        parts.splice(
            1..1,
            expected.iter().map(|(step, cluster)| {
                let step_id = (*step).to_owned();
                let cluster = (*cluster).to_owned();
                Part::Expect(v1::Expectation { step_id, cluster, observed: "token".into() })
            }),
        );
        feed(parts)
    };
    let expected = expect(&[("a", "east")]).unwrap().expected;
    assert_eq!(
        expected.into_iter().collect::<Vec<_>>(),
        [((StepIx(0), ClusterIx(0)), "token".to_owned())]
    );
    assert_invalid(expect(&[("b", "east")]), "expect.step_id");
    assert_invalid(expect(&[("mesh:1", "east")]), "expect.step_id");
    assert_invalid(expect(&[("a", "west")]), "expect.cluster");
    assert_invalid(expect(&[("a", "east"), ("a", "east")]), "expect");
}

/// Returns a step that an adapter carries out.
fn through(host: &str, port: u32, declaration: &str) -> v1::PlanStep {
    v1::PlanStep {
        id: format!("{host}:{port}"),
        route: Some(Route::Adapter(v1::AdapterRoute {
            host: host.into(),
            port,
            clusters: vec!["east".into()],
            declaration: declaration.into(),
            ..Default::default()
        })),
        ..Default::default()
    }
}

/// Only a real run needs an address that can be dialled.
#[test]
fn adapter_address_must_be_usable_unless_nobody_is_called() {
    let run = |host: &str, port: u32, dry_run: bool| {
        feed(plan_with(vec![through(host, port, "{}")], |header| header.dry_run = dry_run))
    };
    assert!(run("mesh", 65_535, false).is_ok() && run("mesh", 1, true).is_ok());
    for (host, port) in
        [("", 1), ("a b", 1), ("user@mesh", 1), ("mesh/path", 1), ("mesh", 0), ("mesh", 65_536)]
    {
        assert!(matches!(run(host, port, false), Err(Error::Address { .. })), "{host}:{port}");
        let accepted = run(host, port, true).unwrap();
        let Work::Adapter(adapter) = accepted.plan.steps[StepIx(0)].first() else {
            panic!("not an adapter")
        };
        assert_eq!(adapter.port, 0);
    }
}

#[test]
fn object_of_an_adapters_component_is_the_one_that_is_declared() {
    let declared = |name: &str, kind: &str, version: &str| {
        serde_json::json!({
            "displayName": name,
            "component": {"kind": kind, "version": version},
            "configuration": {"metadata": {"namespace": "shop"}, "spec": {"a": 1}},
        })
    };
    let object = |declaration: serde_json::Value, identity: Option<v1::ObjectIdentity>| {
        let steps =
            vec![v1::PlanStep { object: identity, ..through("mesh", 1, &declaration.to_string()) }];
        let accepted = feed(plan(steps)).unwrap();
        let object = accepted.plan.steps[StepIx(0)].first().object();
        object.map(|object| serde_json::from_slice::<serde_json::Value>(&object.manifest).unwrap())
    };
    let of_declaration = object(declared("web", "Route", "a/v1"), None).unwrap();
    let metadata = serde_json::json!({"namespace": "shop", "name": "web"});
    let wanted = serde_json::json!({
        "apiVersion": "a/v1",
        "kind": "Route",
        "metadata": metadata,
        "spec": {"a": 1},
    });
    assert_eq!(of_declaration, wanted);
    // The planner's word counts.
    let identity = v1::ObjectIdentity {
        name: "other".into(),
        kind: "Gate".into(),
        api_version: "b/v1".into(),
        ..Default::default()
    };
    let of_planner = object(declared("web", "Route", "a/v1"), Some(identity)).unwrap();
    let wanted = serde_json::json!({
        "apiVersion": "b/v1",
        "kind": "Gate",
        "metadata": {"name": "other"},
        "spec": {"a": 1},
    });
    assert_eq!(of_planner, wanted);
    for incomplete in
        [declared("", "Route", "a/v1"), declared("web", "", "a/v1"), declared("web", "Route", "")]
    {
        assert_eq!(object(incomplete, None), None);
    }
}

#[test]
fn kubeconfig_is_not_printed() {
    let sources = [
        AccessSource::Kubeconfig("canary".into()),
        AccessSource::Context("east".into()),
        AccessSource::Name,
    ];
    assert_eq!(format!("{sources:?}"), r#"[Kubeconfig([redacted]), Context("east"), Name]"#);
}

#[test]
fn options_that_are_not_set_have_their_defaults() {
    let with = |options: v1::RunOptions| {
        feed(plan_with(vec![], |header| header.options = Some(options)))
            .unwrap()
            .plan
            .options
            .clone()
    };
    let unset = with(v1::RunOptions::default());
    assert_eq!(
        (unset.prune_at_most, unset.max_in_flight, unset.default_namespace.as_str()),
        (0, 0, "default")
    );
    assert!(!unset.wait_until_ready && unset.on_disconnect() == v1::OnDisconnect::Stop);
    let set = with(v1::RunOptions {
        prune_at_most: 1,
        max_in_flight: 1,
        default_namespace: "shop".into(),
        wait_until_ready: true,
        on_disconnect: v1::OnDisconnect::Continue.into(),
        ..Default::default()
    });
    assert_eq!(
        (set.prune_at_most, set.max_in_flight, set.default_namespace.as_str()),
        (1, 1, "shop")
    );
    assert!(set.wait_until_ready && set.on_disconnect() == v1::OnDisconnect::Continue);
    let required = with(v1::RunOptions { require_ready: true, ..Default::default() });
    assert!(required.wait_until_ready, "who requires it waits for it");
}

#[test]
fn labels_are_bounded() {
    let with = |number: usize, key: usize, value: usize| {
        let label = |ix: usize| (format!("{ix:0key$}"), "x".repeat(value));
        let start = v1::Start { labels: (0..number).map(label).collect(), ..Default::default() };
        start::checked(start).is_ok()
    };
    assert!(with(32, 63, 255));
    assert!(!with(33, 3, 1) && !with(1, 64, 1) && !with(1, 1, 256));
}
