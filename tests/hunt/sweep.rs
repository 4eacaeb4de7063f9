//! The sweep, after Sieve (Sun et al., OSDI 2022). It records the undisturbed life of a small
//! deployment, and then repeats that life once for every request and every disturbance.

use std::collections::BTreeMap;

use anyhow::bail;
use serde_json::{Value, json};
use switchyard_tests::fault::Seen;

use crate::{
    finding::Outcome,
    history::{
        Account, Disturbance, Event, HOME, History, Job, Moment, Operation, Request, Setup, Step,
        TAG, Target, Traffic,
        checkout::{Checkout, Deployment, Format},
        flag::Flag,
        objects,
    },
    play::play,
    world::World,
};

const EVENTS: [Event; 7] = [
    Event::KillAfter,
    Event::LoseResponse,
    Event::ExpireToken,
    Event::FailRequest,
    Event::Annotate,
    Event::Keep,
    Event::Recreate,
];

/// Returns the disturbed lives, each with its name.
pub(crate) async fn lives(world: &World) -> anyhow::Result<Vec<(String, History)>> {
    let life = life();
    let _turn = world.turn().await;
    let recording = match play(world, &life).await {
        Outcome::Passed(recording) => recording,
        Outcome::Failed(finding) => bail!("the undisturbed life breaks a law:\n{finding}"),
        Outcome::NotJudged(error) => return Err(error),
    };

    let mut lives = Vec::new();
    for (index, requests) in recording.requests.iter().enumerate() {
        for disturbance in disturbances(requests, &recording.tag) {
            let mut disturbed = life.clone();
            for request in disturbed.steps[index].requests_mut() {
                request.disturbance = Some(disturbance.clone());
            }
            lives.push((format!("sweep-{}", lives.len() + 1), disturbed));
        }
    }
    Ok(lives)
}

/// Returns every disturbance that can happen to one of these requests.
fn disturbances(requests: &[Seen], tag: &str) -> Vec<Disturbance> {
    let mut counts = BTreeMap::<Traffic, usize>::new();
    let mut disturbances = Vec::new();

    for request in requests {
        let mut untagged = request.clone();
        untagged.path = request.path.replace(tag, TAG);
        let among = Traffic::like(&untagged);

        let count = counts.entry(among.clone()).or_default();
        let moment = Moment { among, skip: *count };
        *count += 1;

        for event in EVENTS.into_iter().filter(|event| event.applies_to(request)) {
            disturbances.push(Disturbance { moment: moment.clone(), event });
        }
    }
    disturbances
}

/// Returns an install, an upgrade, a rollback and an undeploy.
fn life() -> History {
    let claim = objects::volume_claim("data");
    let mut web = objects::deployment("web");
    objects::mount(&mut web, &claim);
    let hook = objects::hook("migrate", "pre-upgrade");
    let login = objects::secret("login", &objects::password(1, false));
    let first = vec![web.clone(), claim.clone(), login];

    objects::container(&mut web)["env"] = json!([{"name": "VERSION", "value": "2"}]);
    let second = vec![web, claim, hook, objects::config_map("settings")];

    let steps = vec![
        step(Operation::Deploy, &first, &[Flag::Wait]),
        step(Operation::Deploy, &second, &[Flag::Atomic, Flag::Prune]),
        step(Operation::Rollback(Some(1)), &first, &[Flag::Prune]),
        step(Operation::Undeploy, &first, &[]),
    ];
    History { setup: Setup::default(), steps }
}

fn step(operation: Operation, objects: &[Value], flags: &[Flag]) -> Step {
    let deployment =
        Deployment { name: format!("{TAG}-shop"), shared_in: None, objects: objects.to_vec() };
    let job = Job {
        account: Account::Administrator,
        target: Target::Deployment { namespace: HOME.to_owned() },
        checkout: Checkout {
            format: Format::Manifests,
            deployments: vec![deployment],
            mistake: None,
        },
    };

    let flags = flags.iter().copied().collect();
    Step::Run(Request { flags, insists: true, ..Request::new(operation, job) })
}
