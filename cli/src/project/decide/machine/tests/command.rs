//! One command in a world: what the command and the executor do around the machine.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use switchyard_proto::v1::{self, DeploymentState};

use super::{
    laws::require,
    world::{
        CLUSTERS, Dice, ENVIRONMENTS, Entry, Layout, LiveObject, PROJECTS, Place, Tenant, Undo,
        World,
    },
};
use crate::{
    project::decide::{
        declarations::{ClusterObject, Declarations, Declarer, Unplanned},
        former::{self, ATTEMPT_LABEL, Former},
        machine::{Deployed, Machine, MachineEvent, Order, Progress, Rules},
        member::{Member, Role},
        ownership::{Departure, Likeness, NO_VALUES, Owner, Ownership},
        records::{NamespacedName, Records},
        removal::{Found, KeepCause, Removal},
        schedule::ProjectFailurePolicy,
    },
    view::names::ROLLBACK_TO,
};

/// How often each kind of thing has happened.
pub(super) type Tally = BTreeMap<&'static str, usize>;

#[derive(Debug)]
pub(super) struct DrawnCommand {
    pub(super) tenant: Tenant,
    pub(super) undeploys: bool,
    only: Option<String>,
    takes_ownership: bool,
    pub(super) rules: Rules,
    /// The deployment that something happens to.
    pub(super) fault: Option<(String, Fault)>,
    interrupted_after: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Fails,
    /// Its chart cannot be rendered, here or in another environment.
    HasNoPlan,
    /// Its chart can be rendered only in its turn.
    IsRenderedLate,
    /// It dies when another deployment is written.
    Dies,
    /// Its rollout passes without the cluster west.
    MissesWest,
}

pub(super) struct Task {
    /// `None` if it has left the file.
    pub(super) entry: Option<Entry>,
    pub(super) name: String,
    namespace: String,
    labels: BTreeMap<String, String>,
    is_refused: bool,
    departures: Vec<(String, BTreeMap<String, String>)>,
    has_plan: bool,
    run_id: Option<String>,
}

/// A command in progress.
pub(super) struct Going<'a> {
    pub(super) command: &'a DrawnCommand,
    pub(super) world: &'a mut World,
    tally: &'a mut Tally,
    pub(super) before: Records,
    pub(super) tasks: Vec<Task>,
    pub(super) members: Vec<Member>,
    /// The clusters on which a deployment has failed.
    pub(super) failed_on: BTreeSet<String>,
    pub(super) has_failed: bool,
    pub(super) has_kept: bool,
    pub(super) deleted: usize,
}

impl DrawnCommand {
    pub(super) fn draw(world: &World, dice: &mut Dice) -> Self {
        let project = usize::from(dice.chance(8));
        let environment = ENVIRONMENTS[usize::from(dice.chance(35))];
        let has_previews = world.files[project].iter().any(|entry| {
            entry.layout == Layout::NamespaceOfPreview && entry.environments.contains(&environment)
        });
        let preview = if has_previews { dice.pick(&[NO_VALUES, "1", "2"]) } else { NO_VALUES };

        let file = &world.files[project];
        let undeploys = dice.chance(12);
        let is_atomic = !undeploys && dice.chance(30);
        let has_stages = !undeploys && !is_atomic && dice.chance(20);
        let faults = [Fault::Fails, Fault::HasNoPlan, Fault::IsRenderedLate, Fault::Dies];
        let fault = if has_stages { Fault::MissesWest } else { dice.pick(&faults) };
        // Only a partial command gets as far as its prune while a deployment has no plan.
        let is_partial = dice.chance(if fault == Fault::HasNoPlan { 60 } else { 15 });

        Self {
            tenant: Tenant { project, environment, preview },
            undeploys,
            only: if is_partial { Some(file[dice.below(file.len())].name.clone()) } else { None },
            takes_ownership: !undeploys && dice.chance(35),
            rules: Rules {
                at_once: dice.pick(&[1, 1, 3]),
                on_failure: if is_atomic {
                    ProjectFailurePolicy::Stop
                } else {
                    ProjectFailurePolicy::Continue
                },
                is_atomic,
                prunes: dice.chance(70),
                prune_at_most: dice.chance(15).then(|| dice.pick(&[1, 3])),
                are_runs_complete: !has_stages,
            },
            fault: (!undeploys && dice.chance(45))
                .then(|| (file[dice.below(file.len())].name.clone(), fault)),
            interrupted_after: dice.chance(5).then(|| dice.below(4)),
        }
    }

    /// Reports whether the end of the command does not depend on chance, or on a last look that a
    /// kill would have prevented.
    pub(super) fn is_repeatable(&self) -> bool {
        self.rules.at_once == 1
            && self.interrupted_after.is_none()
            && !matches!(self.fault, Some((_, Fault::Dies)))
    }

    pub(super) fn has_fault(&self, name: &str, fault: Fault) -> bool {
        self.fault.as_ref().is_some_and(|(faulty, drawn)| faulty == name && *drawn == fault)
    }

    pub(super) fn run(
        &self,
        world: &mut World,
        dice: &mut Dice,
        killed_after: Option<usize>,
        tally: &mut Tally,
    ) -> Result<(), String> {
        world.was_killed = false;
        let before = world.listed();
        let former_objects = world.objects.clone();
        let mut going = Going {
            command: self,
            world,
            tally,
            before,
            tasks: Vec::new(),
            members: Vec::new(),
            failed_on: BTreeSet::new(),
            has_failed: false,
            has_kept: false,
            deleted: 0,
        };
        going.set_scope();
        if self.rules.is_atomic && going.tasks.iter().any(|task| task.is_refused) {
            return Ok(());
        }

        let mut machine = Machine::new(going.members.clone(), self.rules);
        let mut open = machine.handle(MachineEvent::Began);
        let mut is_interrupted = false;
        for step in 0.. {
            if open.is_empty() {
                break;
            }
            if killed_after == Some(step) {
                going.count("killed");
                going.world.was_killed = true;
                return Ok(());
            }
            if self.interrupted_after == Some(step) {
                is_interrupted = true;
                open.extend(machine.handle(MachineEvent::Interrupted));
            }

            let next = if self.rules.at_once == 1 { 0 } else { dice.below(open.len()) };
            if let Some(event) = going.carry_out(open.remove(next))? {
                open.extend(machine.handle(event));
            }
        }
        if is_interrupted { Ok(()) } else { going.check_end(&former_objects) }
    }
}

impl Going<'_> {
    fn count(&mut self, what: &'static str) {
        *self.tally.entry(what).or_default() += 1;
    }

    pub(super) fn places(&self, position: usize) -> Vec<Place> {
        let Task { name, namespace, .. } = &self.tasks[position];
        let clusters = self.members[position].clusters.iter();
        clusters.map(|cluster| (cluster.clone(), name.clone(), namespace.clone())).collect()
    }

    /// Does what the command does between reading the records and starting the machine.
    fn set_scope(&mut self) {
        let DrawnCommand { tenant, undeploys, only, takes_ownership, rules, .. } = self.command;
        let world = &*self.world;
        let clusters = CLUSTERS.map(String::from);
        let entries: Vec<_> =
            world.entries(*tenant).map(|entry| (entry, entry.namespace(*tenant))).collect();
        let wanted = |cluster: &str| {
            let on_cluster = entries
                .iter()
                .filter(|(entry, _)| entry.clusters.iter().any(|name| name == cluster));
            on_cluster
                .map(|(entry, namespace)| NamespacedName { name: &entry.name, namespace })
                .collect()
        };

        let owner = Owner {
            project: PROJECTS[tenant.project],
            environment: tenant.environment,
            values: tenant.preview,
        };
        let mut likenesses = HashMap::new();
        let unasked = Ownership { owner, records: &self.before, likenesses: &HashMap::new() };
        for asked in unasked.open_questions(&clusters, wanted) {
            let environment = ENVIRONMENTS[usize::from(asked.environment != ENVIRONMENTS[0])];
            let place = (asked.cluster.clone(), asked.name.clone(), asked.namespace.clone());
            let likeness = match world.entry_at(Tenant { environment, ..*tenant }, &place) {
                None => Likeness::Absent,
                Some(entry) if entry.layout == Layout::Same => Likeness::Same,
                Some(_) => Likeness::Differs,
            };
            likenesses.insert(asked, likeness);
        }
        let ownership = Ownership { likenesses: &likenesses, ..unasked };

        for (entry, namespace) in &entries {
            if only.as_ref().is_some_and(|only| *only != entry.name) {
                continue;
            }

            let place = NamespacedName { name: &entry.name, namespace };
            let uses_values = entry.layout == Layout::NamespaceOfPreview;
            let mut task = Task::new(&entry.name, namespace, Some((*entry).clone()));
            let mut shared_with = BTreeSet::new();
            let mut clusters = Vec::new();
            for cluster in &entry.clusters {
                if *undeploys {
                    match ownership.to_undeploy(place, cluster) {
                        Departure::Remove => clusters.push(cluster.clone()),
                        Departure::Leave(labels) => task.departures.push((cluster.clone(), labels)),
                        Departure::Stay(_) => {}
                        Departure::Refuse(_) => task.is_refused = true,
                    }
                } else {
                    clusters.push(cluster.clone());
                    match ownership.to_deploy(place, cluster, uses_values) {
                        Ok(others) => shared_with.extend(others),
                        Err(_) => task.is_refused |= !takes_ownership,
                    }
                }
            }
            task.labels = owner.labels(&entry.name, 0, uses_values, &shared_with);
            task.is_refused |= self.command.has_fault(&entry.name, Fault::HasNoPlan);
            task.has_plan =
                !task.is_refused && !self.command.has_fault(&entry.name, Fault::IsRenderedLate);

            let needs = Vec::from_iter(entry.need.and(self.tasks.len().checked_sub(1)));
            let ready_needs = if entry.need == Some(true) { needs.clone() } else { Vec::new() };
            let role = if *undeploys { Role::Undeploy } else { Role::Deploy };
            self.members.push(Member {
                clusters,
                needs,
                ready_needs,
                role,
                must_be_ready: !undeploys,
                is_resumed: false,
            });
            self.tasks.push(task);
        }

        let in_file = self.tasks.len();
        if only.is_none() && rules.prunes {
            for removed in ownership.removed(&clusters, wanted) {
                self.tasks.push(Task::new(&removed.name, &removed.namespace, None));
                self.members.push(Member {
                    clusters: removed.clusters,
                    needs: (0..in_file).collect(),
                    ready_needs: Vec::new(),
                    role: Role::Undeploy,
                    must_be_ready: false,
                    is_resumed: false,
                });
            }
        }
        if rules.is_atomic {
            self.set_attempt(in_file);
        }
    }

    fn set_attempt(&mut self, in_file: usize) {
        let places: Vec<_> = (0..in_file).map(|position| self.places(position)).collect();
        let stored = |place: &Place| self.world.records.get(place).map(|record| &record.stored);
        let records: Vec<_> = places.iter().flatten().map(stored).collect();
        let input = format!("{:?}", (self.world.edited, self.command.tenant, &self.command.only));

        let unfinished = former::unfinished_attempt(&records, &input, Duration::ZERO);
        let attempt =
            unfinished.map_or_else(|| format!("{input}-{}", self.world.clock), String::from);
        for (position, places) in places.iter().enumerate() {
            self.members[position].is_resumed =
                places.iter().filter_map(stored).any(|record| former::is_left_by(record, &attempt));
            self.tasks[position].labels.insert(ATTEMPT_LABEL.into(), attempt.clone());
        }
    }

    fn carry_out(&mut self, order: Order) -> Result<Option<MachineEvent>, String> {
        Ok(Some(match order {
            Order::Skip(..) => {
                self.has_failed = true;
                return Ok(None);
            }
            Order::Keep(_, cause) => {
                self.has_kept = true;
                self.count(match cause {
                    KeepCause::Holds(..) => "held",
                    KeepCause::Unplanned(_) => "unplanned",
                    KeepCause::TooMany(_) => "too many",
                    _ => "kept",
                });
                return Ok(None);
            }
            Order::Deploy { position, prunes } => {
                MachineEvent::Deployed(position, self.deploy(position, prunes)?)
            }
            Order::AwaitReady(position) => {
                let is_ready = self.is_ready(position);
                if !is_ready {
                    self.count("not ready");
                    self.fail(position);
                }
                MachineEvent::Awaited { position, is_ready }
            }
            Order::GoBack(position) => {
                self.go_back(position);
                MachineEvent::WentBack(position)
            }
            Order::Search(position) => {
                MachineEvent::Searched(position, Some(self.search(position)))
            }
            Order::ReadDeclarations => MachineEvent::Declared(self.declarations()),
            Order::Remove(position, removal) => {
                MachineEvent::Removed { position, has_succeeded: self.remove(position, &removal)? }
            }
        }))
    }

    pub(super) fn is_ready(&self, position: usize) -> bool {
        self.places(position)
            .iter()
            .all(|place| self.world.records.get(place).is_none_or(|record| !record.is_dead))
    }

    fn fail(&mut self, position: usize) {
        self.has_failed = true;
        self.failed_on.extend(self.members[position].clusters.iter().cloned());
    }

    fn deploy(&mut self, position: usize, prunes: bool) -> Result<Deployed, String> {
        let command = self.command;
        let tenant = command.tenant;
        let entry = self.tasks[position].entry.clone().ok_or("a removed deployment is deployed")?;
        let mut deployed = Deployed {
            progress: Progress::Failed,
            has_written: false,
            has_taken_time: false,
            missed: Vec::new(),
        };
        if self.tasks[position].is_refused {
            self.count("refused");
            self.fail(position);
            return Ok(deployed);
        }
        self.tasks[position].has_plan = true;

        let mut places = self.places(position);
        if command.has_fault(&entry.name, Fault::MissesWest) && places.len() > 1 {
            deployed.missed.extend(places.pop().map(|(cluster, ..)| cluster));
            self.failed_on.extend(deployed.missed.iter().cloned());
        }

        let mut writes = Vec::new();
        let mut fails = command.has_fault(&entry.name, Fault::Fails);
        for object in entry.objects(tenant) {
            let Some(place) = places.iter().find(|(cluster, ..)| *cluster == object.cluster) else {
                continue;
            };
            let wanted = LiveObject { owner: place.clone(), content: entry.content(tenant) };
            match self.world.objects.get(&object) {
                Some(live) if live.owner != *place && !command.takes_ownership => fails = true,
                Some(live) if *live == wanted => {}
                _ => writes.push((object, wanted)),
            }
        }

        // The runs of every second version leave the wait to the command.
        let progress = if entry.version % 2 == 0 && self.is_ready(position) {
            Progress::Ready
        } else {
            Progress::Applied
        };
        if self.members[position].is_resumed && writes.is_empty() && !fails {
            self.count("resumed");
            return Ok(Deployed { progress: Progress::Applied, ..deployed });
        }

        if fails {
            writes.clear();
        }
        deployed.has_written = !writes.is_empty();
        deployed.has_taken_time = deployed.has_written;
        self.write(position, &entry, &places, writes, fails)?;
        if fails {
            self.fail(position);
            return Ok(deployed);
        }

        // A run that prunes has waited, and deletes nothing unless its objects are ready.
        if prunes && !self.is_ready(position) {
            self.fail(position);
            return Ok(deployed);
        }
        if prunes {
            self.count("pruned in its run");
            for object in
                places.iter().flat_map(|place| self.world.held_by(place, true)).collect::<Vec<_>>()
            {
                self.delete(position, &object)?;
            }
        }
        Ok(Deployed { progress, ..deployed })
    }

    fn write(
        &mut self,
        position: usize,
        entry: &Entry,
        places: &[Place],
        writes: Vec<(ClusterObject, LiveObject)>,
        fails: bool,
    ) -> Result<(), String> {
        let tenant = self.command.tenant;
        let run_id = format!("run-{}", self.world.clock);
        let has_written = !writes.is_empty();
        let mut undo = Undo::default();
        for (object, live) in writes {
            undo.objects.push((object.clone(), self.world.objects.insert(object, live)));
        }

        for place in places {
            let former = self.world.records.get(place).cloned();
            let mut tenants =
                former.as_ref().map(|record| record.tenants.clone()).unwrap_or_default();
            let has_it = tenants.iter().any(|other| {
                (other.project, other.environment) == (tenant.project, tenant.environment)
            });
            let mut replaced = BTreeSet::new();
            for other in tenants.iter().filter(|other| {
                (other.project, other.environment) != (tenant.project, tenant.environment)
            }) {
                let is_declared =
                    other.project == tenant.project && self.world.entry_at(*other, place).is_some();
                if is_declared && entry.layout == Layout::Same {
                    self.count("shared");
                    continue;
                }
                require(self.command.takes_ownership || (has_it && !is_declared), || {
                    format!("{place:?} of {other:?} is overwritten")
                })?;
                replaced.insert(*other);
            }
            if !replaced.is_empty() && self.command.takes_ownership {
                tenants.clear();
            }
            tenants.retain(|other| !replaced.contains(other));
            tenants.insert(tenant);

            let state = if fails { DeploymentState::Untouched } else { DeploymentState::Deployed };
            let record = self.world.record(place, &run_id, &self.tasks[position].labels, state);
            record.tenants = tenants;
            record.is_common = entry.layout != Layout::NamespaceOfPreview;
            if !fails {
                record.objects = entry.objects(tenant);
            }
            if !fails && (has_written || record.stored.revisions.is_empty()) {
                record.is_dead = false;
                record.stored.revision = record.stored.revisions.len() as u32 + 1;
                record.stored.revisions.push(v1::Revision {
                    number: record.stored.revision,
                    run_id: run_id.clone(),
                    state: state.into(),
                    ..v1::Revision::default()
                });
            }
            undo.records.push((place.clone(), former));
        }

        let dying = (0..self.tasks.len()).find(|&other| {
            other != position
                && self.tasks[other].run_id.is_some()
                && self.command.has_fault(&self.tasks[other].name, Fault::Dies)
        });
        if let Some(dying) = dying
            && has_written
        {
            for place in self.places(dying) {
                self.world.records.entry(place).and_modify(|record| record.is_dead = true);
            }
        }

        if self.command.rules.is_atomic {
            self.world.undos.insert(run_id.clone(), undo);
        }
        self.tasks[position].run_id = Some(run_id);
        Ok(())
    }

    fn go_back(&mut self, position: usize) {
        let places = self.places(position);
        let Task { name, namespace, run_id, labels, .. } = &self.tasks[position];
        let labels =
            labels.clone().into_iter().chain([(ROLLBACK_TO.into(), String::new())]).collect();

        let mut runs = Vec::from_iter(run_id.clone());
        let mut installed = BTreeSet::new();
        for (cluster, ..) in &places {
            let record = self.before.find(NamespacedName { name, namespace }, cluster);
            let former = match record {
                Some(record) if self.members[position].is_resumed => {
                    runs.push(record.run_id.clone());
                    former::before_last_run(record)
                }
                _ => former::before_command(record),
            };
            if former == Former::Nothing {
                installed.insert(cluster.clone());
            }
        }

        for Undo { objects, records } in
            runs.iter().filter_map(|run| self.world.undos.remove(run)).collect::<Vec<_>>()
        {
            for (object, former) in
                objects.into_iter().filter(|(object, _)| !installed.contains(&object.cluster))
            {
                self.world.objects.remove(&object);
                self.world.objects.extend(former.map(|live| (object, live)));
            }
            for (place, former) in
                records.into_iter().filter(|((cluster, ..), _)| !installed.contains(cluster))
            {
                let former = former.unwrap_or_default();
                let record =
                    self.world.record(&place, "revert", &labels, DeploymentState::RolledBack);
                record.objects = former.objects;
                record.is_dead = false;
                record.stored.revision = former.stored.revision;
                record.stored.revisions = former.stored.revisions;
                self.count("went back");
            }
        }
    }

    fn search(&self, position: usize) -> Vec<Found> {
        let task = &self.tasks[position];
        let undeploys = self.members[position].role == Role::Undeploy;
        let planned =
            task.entry.as_ref().map(|entry| entry.objects(self.command.tenant)).unwrap_or_default();

        let places = self.places(position);
        let held = places.iter().flat_map(|place| self.world.held_by(place, false));
        held.filter(|object| !task.is_refused && (undeploys || !planned.contains(object)))
            .map(|object| Found { object, is_kept: false })
            .collect()
    }

    fn declarations(&self) -> Declarations {
        let own = self.command.tenant;
        let mut declarations = Declarations::default();
        for environment in ENVIRONMENTS {
            let tenant = Tenant { environment, ..own };
            for entry in self.world.entries(tenant) {
                let is_own = tenant == own;
                let member = self
                    .tasks
                    .iter()
                    .position(|task| is_own && task.entry.is_some() && task.name == entry.name);
                let environment = if is_own { None } else { Some(environment.into()) };
                let declarer = Declarer { name: entry.name.clone(), environment, member };

                // Without a plan, only the namespace of another environment's deployment is known.
                let is_unplanned = self.command.has_fault(&entry.name, Fault::HasNoPlan)
                    && (is_own || entry.layout != Layout::OtherObjects);
                let has_plan = member
                    .is_none_or(|member| self.command.undeploys || self.tasks[member].has_plan);
                if has_plan && !is_unplanned {
                    declarations.add(declarer, entry.objects(tenant));
                } else {
                    let namespace = entry.namespace(tenant);
                    declarations.unplanned.push(Unplanned {
                        declarer,
                        namespace,
                        clusters: entry.clusters.clone(),
                    });
                }
            }
        }
        declarations
    }

    fn remove(&mut self, position: usize, removal: &Removal) -> Result<bool, String> {
        if self.tasks[position].is_refused {
            return Ok(false);
        }

        let undeploys = self.members[position].role == Role::Undeploy;
        for place in self.places(position) {
            if !removal.clusters.contains(&place.0) {
                continue;
            }
            if undeploys {
                self.check_nobody_else_has(&place)?;
            }

            for object in self.world.held_by(&place, !undeploys) {
                if !undeploys && removal.spare.iter().any(|(spared, _)| *spared == object) {
                    self.count("spared");
                } else {
                    self.count(if undeploys { "undeployed" } else { "pruned" });
                    self.delete(position, &object)?;
                }
            }
            if undeploys {
                self.world.records.remove(&place);
            }
        }

        let Task { name, namespace, departures, .. } = &self.tasks[position];
        let tenant = self.command.tenant;
        for (cluster, labels) in departures {
            let place = (cluster.clone(), name.clone(), namespace.clone());
            let record = self.world.record(&place, "leave", labels, DeploymentState::Deployed);
            record.tenants.retain(|other| other.environment != tenant.environment);
            *self.tally.entry("left to another").or_default() += 1;
        }
        Ok(true)
    }
}

impl Task {
    fn new(name: &str, namespace: &str, entry: Option<Entry>) -> Self {
        Self {
            entry,
            name: name.into(),
            namespace: namespace.into(),
            labels: BTreeMap::new(),
            is_refused: false,
            departures: Vec::new(),
            has_plan: false,
            run_id: None,
        }
    }
}
