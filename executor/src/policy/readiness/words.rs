//! The meaning of the words that controllers use as phases and as types of conditions.

use itertools::Itertools as _;

/// What a phase or a condition states.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    /// The object works.
    Good,
    /// A stage on the way has been passed, which is necessary and not sufficient.
    Stage,
    /// Work is in progress.
    Busy,
    /// The object does not work, and may recover.
    Bad,
    /// The controller has given up.
    Final,
}

const GOOD: &str = "ready available healthy synced synchronized succeeded success successful \
                    successfully reconciled accepted programmed established installed deployed \
                    complete completed valid admitted bound provisioned applied resolved uptodate \
                    insync operational reachable online connected active issued released stable \
                    ok green";
/// As a phase, these words mean that the object works. As a condition, they may be false on an
/// object that works.
const GOOD_PHASES: &str = "running serving listening up done finished enabled created current \
                           normal started exists published registered configured promoted passed \
                           live true";
const STAGES: &str =
    "initialized scheduled created generated validated configured approved registered launched";
const BUSY: &str = "pending progressing progress inprogress reconciling issuing creating updating \
                    upgrading provisioning initializing installing deploying starting restarting \
                    resizing migrating waiting deleting terminating queued";
const BAD: &str = "degraded failed failure failures failing fail error errors errored unhealthy \
                   unavailable unready notready unreachable unschedulable unsynced unsuccessful \
                   unresolved unsupported outofsync conflicted conflict denied rejected missing \
                   blocked paused suspended hibernated hibernation stopped aborted expired \
                   offline disconnected lost exceeded timeout backoff";
const BAD_PHASES: &str = "red yellow unknown inactive down disabled inconclusive terminated \
                          deleted cancelled canceled partial partially warning new false";
const FINAL: &str = "stalled invalid unrecoverable";
const FINAL_PHASES: &str = "failed failure aborted rejected denied";

/// The lower-case words of a text in camel case, snake case or prose.
pub(super) struct Words(Vec<String>);

impl Words {
    pub(super) fn of(text: &str) -> Self {
        let mut spaced = String::with_capacity(text.len() + 8);
        let letters: Vec<char> = text.chars().collect();
        for (at, letter) in letters.iter().enumerate() {
            let follows_lower = at > 0 && !letters[at - 1].is_uppercase();
            let begins_word =
                follows_lower || letters.get(at + 1).is_some_and(|next| next.is_lowercase());
            if letter.is_uppercase() && begins_word {
                spaced.push(' ');
            }
            spaced.push(if letter.is_alphanumeric() { letter.to_ascii_lowercase() } else { ' ' });
        }

        let mut spaced = spaced.split_whitespace().join(" ");
        for phrase in ["up to date", "out of sync", "in sync", "back off"] {
            spaced = spaced.replace(phrase, &phrase.replace(' ', ""));
        }
        Self(spaced.split_whitespace().map(str::to_owned).collect())
    }

    /// Reports whether one of the words is in `list`, which is separated by spaces.
    pub(super) fn has(&self, list: &str) -> bool {
        list.split_whitespace().any(|listed| self.0.iter().any(|word| word == listed))
    }

    pub(super) fn ends_with(&self, list: &str) -> bool {
        self.0.last().is_some_and(|last| list.split_whitespace().any(|listed| last == listed))
    }

    pub(super) fn is_negated(&self) -> bool {
        self.has("not no non")
    }

    /// Returns what a condition of this type states if it is true.
    pub(super) fn as_condition(&self) -> Option<Meaning> {
        let is_offer = self.has("update updates upgrade upgrades") && self.has("available");
        let meaning = if is_offer || self.has("warning warnings deprecated") {
            return None;
        } else if self.has(FINAL) && !self.has("partially") || self.0 == ["failed"] {
            Meaning::Final
        } else if self.has(BAD) || self.has(FINAL) {
            Meaning::Bad
        } else if self.has(GOOD) {
            Meaning::Good
        } else if self.has(BUSY) {
            Meaning::Busy
        } else if self.has(STAGES) {
            Meaning::Stage
        } else {
            return None;
        };

        match (self.is_negated(), meaning) {
            (false, meaning) => Some(meaning),
            (true, Meaning::Good | Meaning::Stage) => Some(Meaning::Bad),
            (true, Meaning::Busy | Meaning::Bad | Meaning::Final) => None,
        }
    }

    /// Returns what a phase of this name states.
    pub(super) fn as_phase(&self) -> Option<Meaning> {
        let is_good = self.has(GOOD) || self.has(GOOD_PHASES);
        if self.is_negated() {
            (is_good || self.has("found")).then_some(Meaning::Bad)
        } else if self.has(FINAL) || self.0.len() == 1 && self.has(FINAL_PHASES) {
            Some(Meaning::Final)
        } else if self.has(BAD) || self.has(BAD_PHASES) {
            Some(Meaning::Bad)
        } else if self.has(BUSY) {
            Some(Meaning::Busy)
        } else {
            (is_good && !self.names_activity()).then_some(Meaning::Good)
        }
    }

    /// Reports whether the text names an activity, as "Setting up primary" does.
    pub(super) fn names_activity(&self) -> bool {
        self.0.iter().any(|word| {
            word.ends_with("ing") && !GOOD_PHASES.split_whitespace().any(|good| good == word)
        })
    }
}
