//! Plays one history on a stage, and passes the evidence of each step to the judge.

use std::{mem, panic::AssertUnwindSafe};

use anyhow::anyhow;
use derive_more::From;
use futures::FutureExt as _;
use serde_json::Value;
use switchyard_tests::fault::Seen;

use crate::{
    finding::{Finding, Outcome},
    history::{Event, History, Interface, Look, Moment, Operation, Request, Step, flag::Flag},
    judge::{
        self, Evidence, Violation,
        engines::{self, Effect},
        isolation,
        leaks::Secrets,
        ledger::Ledger,
        order, results, stuck,
    },
    report::{Ending, Report},
    snapshot::{Key, Snapshot},
    stage::{Interference, Mode, Stage},
    world::World,
};

/// The number of times that a user waits for the lock of another run to expire.
const LOCK_WAITS: usize = 2;

/// A play that reached its end.
pub(crate) struct Recording {
    pub(crate) tag: String,
    /// The requests that each step sent to the first cluster.
    pub(crate) requests: Vec<Vec<Seen>>,
    /// The number of disturbances that took place.
    pub(crate) disturbances: usize,
    pub(crate) transcript: String,
    effects: Vec<Effect>,
}

/// The reason why a play ends early.
#[derive(From)]
enum Stop {
    Violation(Violation),
    /// The hunt itself failed.
    Error(anyhow::Error),
}

/// What the user does after an attempt.
enum Reaction {
    Accept,
    WaitForLock,
    Add(Flag),
    Repeat,
}

struct Player<'a> {
    stage: &'a Stage<'a>,
    secrets: Secrets,
    ledger: Ledger,
    snapshot: Snapshot,
    /// The last request, with the flags of its last attempt.
    last_request: Option<Request>,
    last_report: Option<Report>,
    recording: Recording,
}

/// Plays a history in its own namespaces. The caller must have a turn.
pub(crate) async fn play(world: &World, history: &History) -> Outcome {
    let playing = async {
        if history.setup.compares_interfaces {
            compare_interfaces(world, history).await
        } else {
            play_once(world, history).await
        }
    };

    // The harness panics if a cluster fails, which must not end the other plays.
    match AssertUnwindSafe(playing).catch_unwind().await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(error)) => Outcome::NotJudged(error),
        Err(_) => Outcome::NotJudged(anyhow!("the hunt panicked")),
    }
}

async fn compare_interfaces(world: &World, history: &History) -> anyhow::Result<Outcome> {
    let reference = match play_once(world, &history.through(Interface::Command)).await? {
        Outcome::Passed(recording) => recording,
        other => return Ok(other),
    };

    for interface in [Interface::Deploy, Interface::PlanAndExecute] {
        let recording = match play_once(world, &history.through(interface)).await? {
            Outcome::Passed(recording) => recording,
            other => return Ok(other),
        };

        if let Err(violation) = engines::compare(&reference.effects, interface, &recording.effects)
        {
            let transcript = format!("{}\n{}", reference.transcript, recording.transcript);
            let history = history.clone();
            let finding = Finding { violation, history, request: None, report: None, transcript };
            return Ok(Outcome::Failed(Box::new(finding)));
        }
    }
    Ok(Outcome::Passed(reference))
}

async fn play_once(world: &World, untagged: &History) -> anyhow::Result<Outcome> {
    let tag = world.new_tag();
    let mut history = untagged.tagged(&tag)?;
    if world.builds.previous.is_none() {
        history.replace_previous_release();
    }

    let stage = Stage::new(world, &tag, &history).await?;

    let mut player = Player {
        stage: &stage,
        secrets: Secrets::new(&history, stage.tokens()),
        ledger: Ledger::default(),
        snapshot: Snapshot::default(),
        last_request: None,
        last_report: None,
        recording: Recording {
            tag,
            requests: Vec::new(),
            disturbances: 0,
            transcript: String::new(),
            effects: Vec::new(),
        },
    };
    let played = player.play(&history).await;
    let transcript = stage.transcript.text();
    stage.clear().await?;

    match played {
        Ok(()) => Ok(Outcome::Passed(Recording { transcript, ..player.recording })),
        Err(Stop::Error(error)) => Err(error.context(transcript)),
        Err(Stop::Violation(violation)) => {
            let mut history = untagged.clone();
            history.steps.truncate(player.recording.requests.len() + 1);

            let request = player.last_request;
            let report = player.last_report;
            Ok(Outcome::Failed(Box::new(Finding {
                violation,
                history,
                request,
                report,
                transcript,
            })))
        }
    }
}

impl Player<'_> {
    async fn play(&mut self, history: &History) -> Result<(), Stop> {
        for step in &history.steps {
            self.last_request = None;
            match step {
                Step::Run(request) => self.run(request).await?,
                Step::Race { older, delayed_at, newer } => {
                    self.race(older, delayed_at, newer).await?;
                }
                Step::ByHand(edit) => {
                    self.stage.edit(edit).await;
                    self.snapshot = self.stage.settled_snapshot().await?;
                }
                Step::Look(look) => self.look(look).await?,
            }
            self.recording.requests.push(self.stage.requests());
        }

        self.secrets.check("the server's log", &self.stage.server_log())?;
        self.secrets.check("a trace", &self.stage.traces()?)?;
        Ok(())
    }

    /// Carries out a request, and repeats it as its user would.
    async fn run(&mut self, request: &Request) -> Result<(), Stop> {
        let mut request = request.clone();
        let mut lock_waits = 0;
        let mut has_repeated = false;

        loop {
            let evidence = self.attempt(&request).await?;
            let reaction = match stuck::advice(&evidence) {
                _ if evidence.report.ending == Ending::Succeeded => Reaction::Accept,
                _ if evidence.report.is_locked_out() && lock_waits < LOCK_WAITS => {
                    Reaction::WaitForLock
                }
                _ if !request.insists => Reaction::Accept,
                _ if evidence.interference.is_some() => Reaction::Repeat,
                Some(flag) => Reaction::Add(flag),
                None => match stuck::check_last_attempt(&evidence, &self.ledger) {
                    Ok(()) => Reaction::Accept,
                    Err(_) if !mem::replace(&mut has_repeated, true) => Reaction::Repeat,
                    Err(violation) => return Err(violation.into()),
                },
            };

            self.ledger.learn(&evidence);
            let ending = evidence.report.ending;
            let was_killed = evidence.interference.is_some_and(|found| found.event.is_kill());
            self.snapshot = evidence.after;

            match reaction {
                Reaction::Accept => {
                    let effect = Effect::new(ending, &self.snapshot, &self.recording.tag);
                    self.recording.effects.push(effect);
                    return Ok(());
                }
                Reaction::WaitForLock => {
                    lock_waits += 1;
                    self.stage.outwait_lock().await;
                }
                Reaction::Add(flag) => request.add(flag),
                Reaction::Repeat if was_killed => self.stage.outwait_lock().await,
                Reaction::Repeat => {}
            }
            request.disturbance = None;
        }
    }

    /// Carries out a request once, and checks the laws that one attempt can break.
    async fn attempt<'a>(&mut self, request: &'a Request) -> Result<Evidence<'a>, Stop> {
        self.last_request = Some(request.clone());
        let is_disturbed = request.event().is_some_and(|event| event != Event::Throttle);
        let is_hurried = is_disturbed || self.ledger.involves_broken_image(request);

        let preview =
            if request.has_preview { Some(self.preview(request, is_hurried).await?) } else { None };
        let bystander = self.ledger.bystander(request);
        let history_before = match &bystander {
            Some(job) => Some(self.stage.read_history(job).await?),
            None => None,
        };

        let mode = Mode { is_dry_run: false, is_hurried };
        let (report, interference) = self.stage.run_disturbed(request, mode).await?;
        let evidence =
            Evidence { preview, is_hurried, ..self.evidence(request, report, interference).await? };
        if request.interface == Interface::PreviousRelease {
            return Ok(evidence);
        }

        judge::attempt(&evidence, &self.ledger)?;
        self.check_leaks(request, &evidence.report)?;
        if let (Some(job), Some(before)) = (bystander, history_before) {
            isolation::check_history(&before, &self.stage.read_history(&job).await?)?;
        }
        Ok(evidence)
    }

    async fn preview(&mut self, request: &Request, is_hurried: bool) -> Result<Report, Stop> {
        let report = self.stage.run(request, Mode { is_dry_run: true, is_hurried }).await?;
        self.last_report = Some(report.clone());

        judge::reading(&report, &self.stage.take_writes()?)?;
        self.check_leaks(request, &report)?;
        Ok(report)
    }

    async fn race(
        &mut self,
        older: &Request,
        delayed_at: &Moment,
        newer: &Request,
    ) -> Result<(), Stop> {
        self.last_request = Some(newer.clone());
        let mode = Mode { is_dry_run: false, is_hurried: false };
        let (older_report, report) = self.stage.race(older, delayed_at, newer, mode).await?;
        let evidence = self.evidence(newer, report, None).await?;

        self.check_leaks(older, &older_report)?;
        order::check_race(&evidence, &self.ledger)?;

        // The audit log does not tell the two jobs apart. They differ only in one value.
        self.ledger.learn_possible(older);
        self.ledger.learn(&evidence);
        let is_locked_out = evidence.report.is_locked_out();
        self.snapshot = evidence.after;

        if is_locked_out { self.run(newer).await } else { Ok(()) }
    }

    async fn look(&mut self, look: &Look) -> Result<(), Stop> {
        let report = self.stage.look(look).await?;
        self.last_report = Some(report.clone());

        judge::reading(&report, &self.stage.take_writes()?)?;
        self.secrets.check_look(look, &report.output, &self.snapshot, &self.ledger)?;
        results::check_look(look, &report, &self.snapshot, self.stage.clusters(), &self.ledger)?;
        Ok(())
    }

    /// Collects the evidence of a run that has ended.
    async fn evidence<'a>(
        &mut self,
        request: &'a Request,
        report: Report,
        interference: Option<Interference>,
    ) -> anyhow::Result<Evidence<'a>> {
        self.last_report = Some(report.clone());

        let after = self.stage.settled_snapshot().await?;
        let mut before = self.snapshot.clone();
        if let Some(interference) = &interference {
            self.recording.disturbances += 1;
            // An annotation does not keep a run from deleting an object that it has just created.
            let was_taken_back = |(key, object): &(Key, Value)| {
                interference.event == Event::Annotate
                    && self.snapshot.same(key, object).is_none()
                    && after.same(key, object).is_none()
            };
            before.0.extend(interference.changed.clone().filter(|found| !was_taken_back(found)));
        }

        Ok(Evidence {
            request,
            clusters: self.stage.clusters(),
            before,
            after,
            written: self.stage.take_writes()?,
            report,
            preview: None,
            interference,
            is_hurried: false,
        })
    }

    fn check_leaks(&self, request: &Request, report: &Report) -> Result<(), Violation> {
        match request.operation {
            Operation::Deploy => self.secrets.check_with_files(
                &request.job,
                &report.output,
                &self.snapshot,
                &self.ledger,
            ),
            _ => self.secrets.check("the output", &report.output),
        }
    }
}
