//! Each law accepts a correct run, and rejects the same run with one fault.

use serde_json::{Value, json};

use super::{
    Evidence, Symptom, attempt, engines, engines::Effect, isolation, leaks::Secrets,
    ledger::Ledger, order, stuck,
};
use crate::{
    history::{
        Account, Environment, Event, HOME, History, Interface, Job, NEXT_DOOR, Operation, Request,
        Setup, Step, Target,
        checkout::{Checkout, Deployment, Format, Mistake},
        flag::Flag,
        objects,
    },
    report::{Ending, Report},
    snapshot::{Key, Snapshot},
    stage::{Interference, Writes},
};

const CLUSTER: &str = "east";

/// Returns a request of the deployment `shop`.
fn request(operation: Operation, declared: &[&Value], flags: &[Flag]) -> Request {
    let objects = declared.iter().copied().cloned().collect();
    let deployments = vec![Deployment { name: "shop".into(), shared_in: None, objects }];
    let job = Job {
        account: Account::Administrator,
        target: Target::Deployment { namespace: HOME.into() },
        checkout: Checkout { format: Format::Manifests, deployments, mistake: None },
    };
    Request { flags: flags.iter().copied().collect(), ..Request::new(operation, job) }
}

/// Returns the same request for an environment of a project that shares `shop`.
fn in_environment(mut request: Request, name: &str, namespace: &str) -> Request {
    let environment = Environment { name: name.into(), namespace: namespace.into() };
    request.job.target = Target::Environment(environment);
    request.job.checkout.deployments[0].shared_in = Some(HOME.into());
    request
}

fn settings(version: &str) -> Value {
    let mut settings = objects::config_map("settings");
    settings["data"]["version"] = json!(version);
    settings
}

fn key(object: &Value) -> Key {
    Key::of(CLUSTER, &objects::placed(object, HOME))
}

/// Returns a cluster whose controllers have finished with these objects.
fn cluster(all: &[&Value]) -> Snapshot {
    let live = |object: &&Value| {
        let mut live = objects::placed(object, HOME);
        live["metadata"]["uid"] = json!(key(object).to_string());
        live["metadata"]["resourceVersion"] = json!(object.to_string());
        live["status"] =
            json!({"phase": "Bound", "replicas": 1, "updatedReplicas": 1, "readyReplicas": 1});
        (key(object), live)
    };
    Snapshot(all.iter().map(live).collect())
}

/// Returns the evidence of a successful run that wrote exactly the objects that changed.
fn run<'a>(request: &'a Request, before: &[&Value], after: &[&Value]) -> Evidence<'a> {
    let all = before.iter().chain(after);
    let changed = all.filter(|object| before.contains(object) != after.contains(object));
    Evidence {
        request,
        clusters: &[CLUSTER],
        before: cluster(before),
        after: cluster(after),
        written: Writes { all: changed.map(|object| key(object)).collect(), ..Writes::default() },
        report: report(Ending::Succeeded, &[]),
        preview: None,
        interference: None,
        is_hurried: false,
    }
}

fn report(ending: Ending, messages: &[Value]) -> Report {
    Report::new(ending, messages.iter().map(|message| format!("{message}\n")).collect())
}

/// Returns a ledger in which `shop` deployed these versions.
fn deployed(versions: &[&[&Value]]) -> Ledger {
    let mut ledger = Ledger::default();
    let mut before: &[&Value] = &[];
    for version in versions {
        ledger.learn(&run(&request(Operation::Deploy, version, &[]), before, version));
        before = version;
    }
    ledger
}

fn symptom(evidence: &Evidence, ledger: &Ledger) -> Option<Symptom> {
    attempt(evidence, ledger).err().map(|violation| violation.symptom)
}

#[test]
fn bound_pvc_may_be_deleted_only_with_the_flag_that_names_it() {
    let claim = objects::volume_claim("cache");
    let ledger = deployed(&[&[&claim]]);
    let undeploy = |flags: &[Flag]| {
        symptom(&run(&request(Operation::Undeploy, &[&claim], flags), &[&claim], &[]), &ledger)
    };

    assert_eq!(undeploy(&[Flag::DeleteData]), None);
    assert_eq!(undeploy(&[]), Some(Symptom::DataDeleted));
    assert_eq!(undeploy(&[Flag::DeleteNamedData]), Some(Symptom::DataDeleted));
}

#[test]
fn kept_foreign_and_used_objects_must_outlast_an_undeploy() {
    let plain = settings("1");
    let mut kept = plain.clone();
    kept["metadata"]["annotations"] = json!({"helm.sh/resource-policy": "retain"});
    let mut user = objects::deployment("reports");
    objects::mount(&mut user, &plain);
    let ledger = deployed(&[&[&plain]]);
    let undeploy = request(Operation::Undeploy, &[&plain], &[]);
    let judge =
        |before: &[&Value], after: &[&Value]| symptom(&run(&undeploy, before, after), &ledger);

    assert_eq!(judge(&[&plain], &[]), None);
    assert_eq!(judge(&[&kept], &[]), Some(Symptom::KeptDeleted));
    assert_eq!(judge(&[&plain, &user], &[&user]), Some(Symptom::NeededDeleted));
    assert_eq!(judge(&[&plain, &user], &[]), Some(Symptom::ForeignDeleted));
    assert_eq!(judge(&[&plain], &[&plain]), Some(Symptom::NotDeleted));
}

#[test]
fn deploy_deletes_only_with_prune() {
    let [old, new] = ["old", "new"].map(objects::config_map);
    let ledger = deployed(&[&[&old]]);
    let deploy = |flags: &[Flag]| {
        symptom(&run(&request(Operation::Deploy, &[&new], flags), &[&old], &[&new]), &ledger)
    };

    assert_eq!(deploy(&[Flag::Prune]), None);
    assert_eq!(deploy(&[]), Some(Symptom::UnrequestedDeletion));
}

#[test]
fn success_needs_the_requested_version_and_an_input_without_mistakes() {
    let [one, two, three] = ["1", "2", "3"].map(settings);
    let ledger = deployed(&[&[&one], &[&two], &[&three]]);
    let deploy = request(Operation::Deploy, &[&one], &[]);
    let rollback = request(Operation::Rollback(None), &[&one], &[]);
    let mut mistaken = deploy.clone();
    mistaken.job.checkout.mistake = Some(Mistake::Ciphertext);
    let judge = |request, after| symptom(&run(request, &[&three], &[after]), &ledger);

    assert_eq!(judge(&deploy, &one), None);
    assert_eq!(judge(&deploy, &three), Some(Symptom::NotAsRequested));
    assert_eq!(judge(&rollback, &two), None);
    assert_eq!(judge(&rollback, &one), Some(Symptom::WrongVersion));
    assert_eq!(judge(&mistaken, &one), Some(Symptom::MistakeAccepted));
}

#[test]
fn untouched_and_rolled_back_need_the_former_objects() {
    let [one, two] = ["1", "2"].map(settings);
    let ledger = deployed(&[&[&one]]);
    let deploy = request(Operation::Deploy, &[&two], &[Flag::Atomic]);
    let judge = |state: &str, after| {
        let summary = json!({"summary": {"clusters": [{"cluster": CLUSTER, "state": state}]}});
        let report = report(Ending::Failed, &[summary]);
        symptom(&Evidence { report, ..run(&deploy, &[&one], &[after]) }, &ledger)
    };

    assert_eq!(judge("DEPLOYMENT_STATE_ROLLED_BACK", &one), None);
    assert_eq!(judge("DEPLOYMENT_STATE_PARTLY_CHANGED", &two), None);
    assert_eq!(judge("DEPLOYMENT_STATE_ROLLED_BACK", &two), Some(Symptom::NotRolledBack));
    assert_eq!(judge("DEPLOYMENT_STATE_UNTOUCHED", &two), Some(Symptom::NotUntouched));
}

#[test]
fn preview_must_show_each_change_and_the_verdict() {
    let new = settings("1");
    let deploy = request(Operation::Deploy, &[&new], &[]);
    let object = json!({"kind": "ConfigMap", "namespace": HOME, "name": "settings"});
    let created = [
        json!({"targetResult": {"cluster": CLUSTER, "object": object, "change": "CHANGE_CREATED"}}),
    ];
    let judge = |preview| {
        let evidence = Evidence { preview: Some(preview), ..run(&deploy, &[], &[&new]) };
        symptom(&evidence, &Ledger::default())
    };

    assert_eq!(judge(report(Ending::Succeeded, &created)), None);
    assert_eq!(judge(report(Ending::Succeeded, &[])), Some(Symptom::NotPreviewed));
    assert_eq!(judge(report(Ending::Failed, &created)), Some(Symptom::WrongPrediction));
}

#[test]
fn newer_request_must_win_a_race() {
    let [older, newer] = ["1", "2"].map(settings);
    let deploy = request(Operation::Deploy, &[&newer], &[]);
    let judge = |after| order::check_race(&run(&deploy, &[], &[after]), &Ledger::default());

    assert_eq!(judge(&newer), Ok(()));
    assert_eq!(judge(&older).unwrap_err().symptom, Symptom::Overwritten);
}

#[test]
fn request_that_was_cancelled_before_any_write_must_not_write() {
    let new = settings("1");
    let deploy = request(Operation::Deploy, &[&new], &[]);
    let judge = |is_before_any_write| {
        let interference =
            Some(Interference { event: Event::Cancel, is_before_any_write, changed: None });
        symptom(&Evidence { interference, ..run(&deploy, &[], &[&new]) }, &Ledger::default())
    };

    assert_eq!(judge(false), None);
    assert_eq!(judge(true), Some(Symptom::StartedAfterCancel));
}

#[test]
fn object_of_nobody_may_be_changed_only_by_adoption() {
    let [theirs, ours] = ["by hand", "ours"].map(settings);
    let deploy = |flags: &[Flag]| {
        let request = request(Operation::Deploy, &[&ours], flags);
        symptom(&run(&request, &[&theirs], &[&ours]), &Ledger::default())
    };

    assert_eq!(deploy(&[Flag::Adopt]), None);
    assert_eq!(deploy(&[]), Some(Symptom::ForeignChanged));
}

#[test]
fn environment_must_not_delete_a_deployment_that_another_one_has() {
    let shared = settings("1");
    let deploy = request(Operation::Deploy, &[&shared], &[]);
    let undeploy = request(Operation::Undeploy, &[&shared], &[]);
    let undeploy = in_environment(undeploy, "staging", NEXT_DOOR);
    let mut ledger = Ledger::default();

    ledger.learn(&run(&in_environment(deploy.clone(), "staging", NEXT_DOOR), &[], &[&shared]));
    assert_eq!(symptom(&run(&undeploy, &[&shared], &[]), &ledger), None);

    ledger.learn(&run(&in_environment(deploy, "prod", HOME), &[&shared], &[&shared]));
    assert_eq!(symptom(&run(&undeploy, &[&shared], &[]), &ledger), Some(Symptom::SharedDeleted));
}

#[test]
fn history_of_a_bystander_must_keep_its_runs() {
    let history = |run: &str| report(Ending::Succeeded, &[json!({"deployment": {"runId": run}})]);

    assert_eq!(isolation::check_history(&history("a"), &history("a")), Ok(()));
    assert!(isolation::check_history(&history("a"), &history("b")).is_err());
}

#[test]
fn password_is_found_as_text_and_in_base64_and_a_token_is_not_quoted() {
    let login = objects::secret("login", &objects::password(1, true));
    let steps = vec![Step::Run(request(Operation::Deploy, &[&login], &[]))];
    let history = History { setup: Setup::default(), steps };
    let secrets = Secrets::new(&history, vec!["token-of-ci".into()]);

    assert_eq!(secrets.check("a log", "password: [redacted]"), Ok(()));
    assert!(secrets.check("a log", "password: Qz0001x").is_err());
    assert!(secrets.check("a log", "password: UXowMDAxeA==").is_err());
    assert_eq!(secrets.check("a log", "token-of-ci").unwrap_err().detail, "a log contains a token");
}

#[test]
fn request_is_stuck_unless_it_has_advice_or_cannot_succeed() {
    let healthy = objects::deployment("web");
    let mut broken = healthy.clone();
    objects::break_image(&mut broken);
    let [healthy, broken] = [healthy, broken].map(|web| request(Operation::Deploy, &[&web], &[]));
    let failure = |request, message: &str| Evidence {
        report: report(Ending::Failed, &[json!({"error": {"message": message}})]),
        ..run(request, &[], &[])
    };
    let is_stuck = |request| stuck::check_last_attempt(&failure(request, "no"), &Ledger::default());

    let advised = stuck::advice(&failure(&healthy, "add --force-conflicts"));
    assert_eq!(advised, Some(Flag::ForceConflicts));
    assert_eq!(is_stuck(&broken), Ok(()));
    assert_eq!(is_stuck(&healthy).unwrap_err().symptom, Symptom::Stuck);
}

#[test]
fn interfaces_must_leave_the_same_objects() {
    let effect = |version| [Effect::new(Ending::Succeeded, &cluster(&[&settings(version)]), "h1x")];
    let compare = |version| engines::compare(&effect("1"), Interface::Deploy, &effect(version));

    assert_eq!(compare("1"), Ok(()));
    assert_eq!(compare("2").unwrap_err().symptom, Symptom::EffectsDiffer);
}
