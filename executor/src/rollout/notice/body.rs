//! A notice as JSON, and as text for a chat. Receivers depend on the fields, so they may only be
//! added to.

use itertools::Itertools as _;
use serde_json::{Value, json};
use switchyard_proto::v1::{self, RolloutState};
use switchyard_service::{
    status::capped,
    text::{design_name, is_unsafe, subject},
};

use super::Notice;
use crate::rollout::state::RolloutConsent;

/// Number of causes in the text, and maximum size of a name and of a line in it, in bytes. Chats
/// refuse or fold long messages.
const CAUSES_IN_TEXT: usize = 3;
const MAX_NAME: usize = 100;
const MAX_LINE: usize = 300;

impl Notice {
    /// `flags` are added to each command.
    pub(crate) fn json(&self, flags: &str) -> Value {
        let info = &self.info;
        let cluster = |cluster: &v1::RolloutCluster| {
            let state = cluster.state().as_str_name();
            json!({
                "name": cluster.name,
                "stage": cluster.stage,
                "state": state,
                "unknown": cluster.unknown,
                "cause": cluster.cause,
            })
        };
        json!({
            "id": self.id,
            "type": self.event_type,
            "timestamp": humantime::format_rfc3339_millis(self.time).to_string(),
            "text": self.text(flags),
            "data": {
                "rolloutId": info.rollout_id,
                "sequence": self.sequence,
                "name": design_name(info.design.as_ref()),
                "instance": info.instance,
                "version": info.design.as_ref().map_or("", |design| &design.version),
                "caller": info.caller,
                "by": self.consent.as_ref().map_or("", |consent| &consent.by),
                "labels": info.labels,
                "stage": info.stage,
                "message": info.message,
                "digest": self.digest,
                "commands": self.commands_with(flags),
                "clusters": Vec::from_iter(self.troubled.iter().map(cluster)),
                "clustersLeftOut": self.troubled_left_out,
            },
        })
    }

    /// Whatever comes from users or clusters is shown as code, where a chat neither formats it nor
    /// mentions anybody.
    pub(crate) fn text(&self, flags: &str) -> String {
        let happening = self.happening();
        // After an outage of the receiver, the chat's own time would be misleading.
        let time = humantime::format_rfc3339_seconds(self.time)
            .to_string()
            .replace('T', " ")
            .replace('Z', " UTC");
        let mut text =
            format!("The rollout of {} {happening} ({time}).", code(&subject(&self.info)));
        text += &block(&self.reasons());
        if !self.commands.is_empty() {
            text += match self.info.state() {
                _ if self.consent.is_some() => "\nSee more with:",
                RolloutState::AwaitingApproval => "\nSee the diffs and approve them with:",
                RolloutState::Paused => "\nGo on with one of:",
                _ => "\nSee more with:",
            };
            text += &block(&self.commands_with(flags));
        }
        text
    }

    /// Returns the words that follow the name of the rollout.
    fn happening(&self) -> String {
        let stage = code(&self.info.stage);
        if let Some(RolloutConsent { is_approval, by }) = &self.consent {
            let what = if *is_approval { "was approved for" } else { "was resumed in" };
            let who = if by.is_empty() { String::new() } else { format!(" by {}", code(by)) };
            return format!("{what} stage {stage}{who}");
        }

        match self.info.state() {
            RolloutState::AwaitingApproval => format!("waits for the approval of stage {stage}"),
            RolloutState::Paused => format!("is paused in stage {stage}"),
            RolloutState::RollingBack => {
                format!("was stopped in stage {stage}, and is being rolled back")
            }
            RolloutState::Succeeded => "has succeeded".into(),
            RolloutState::Partial => "has passed all stages, with failures".into(),
            RolloutState::Refused => "was refused".into(),
            RolloutState::RolledBack => format!("has failed in stage {stage}, and was rolled back"),
            RolloutState::Failed => {
                format!("has failed in stage {stage}, and not every cluster was rolled back")
            }
            RolloutState::Aborted => "was aborted".into(),
            RolloutState::Unspecified
            | RolloutState::Checking
            | RolloutState::Running
            | RolloutState::Pruning => "is in progress".into(),
        }
    }

    fn reasons(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.info.message.is_empty() {
            lines.push(capped(&self.info.message, 2 * MAX_LINE));
        }
        let shown = &self.troubled[..self.troubled.len().min(CAUSES_IN_TEXT)];
        lines.extend(
            shown
                .iter()
                .map(|cluster| capped(&format!("{}: {}", cluster.name, cluster.cause), MAX_LINE)),
        );
        let further = self.troubled.len() - shown.len() + self.troubled_left_out;
        if further > 0 {
            lines.push(format!("and {further} more"));
        }
        lines
    }

    fn commands_with(&self, flags: &str) -> Vec<String> {
        self.commands
            .iter()
            .map(|command| format!("{command} {flags}").trim_end().to_owned())
            .collect()
    }
}

/// Returns a name as inline code.
fn code(name: &str) -> String {
    format!("`{}`", inert(&capped(name, MAX_NAME)))
}

/// Returns a code block that begins on a new line, or nothing if there are no lines.
fn block(lines: &[String]) -> String {
    let text = lines.iter().map(|line| inert(line)).join("\n");
    if lines.is_empty() { String::new() } else { format!("\n```\n{text}\n```") }
}

/// Replaces what would end the code, and `<`, which begins a mention or a link in Slack even there.
/// Other chats would show `&lt;`.
fn inert(text: &str) -> String {
    text.replace('`', "'").replace('<', "‹").replace(is_unsafe, " ")
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, time::SystemTime};

    use super::*;
    use crate::rollout::{Machine, RolloutCommand, notice::NoticeReader};

    /// Returns the notice of a rollout whose twelve clusters have no plan. Its names and causes are
    /// this text.
    fn refusal(text: &str, dry_run: bool) -> Option<Notice> {
        let clusters: Vec<_> = (10..22).map(|number| format!("c{number}")).collect();
        let unplanned: BTreeMap<_, _> =
            clusters.iter().map(|name| (name.clone(), text.to_owned())).collect();
        let settings = Some(v1::PlannedStage { name: text.into(), clusters, ..Default::default() });
        let design = Some(v1::DesignRef { name: text.into(), ..Default::default() });
        let info = v1::RolloutInfo {
            rollout_id: "0a1b2c3d-4e5f".into(),
            design,
            dry_run,
            ..Default::default()
        };
        let stages = vec![v1::RolloutStage { settings, ..Default::default() }];
        let (_, entries) = Machine::begin(info, stages, &unplanned, false, SystemTime::UNIX_EPOCH);
        NoticeReader::default().take(&entries)
    }

    #[test]
    fn text_says_what_has_happened_why_and_what_to_do() {
        let wanted = [
            "The rollout of `x` was refused (1970-01-01 00:00:00 UTC).",
            "```",
            "in the dry run, clusters c10, c11, c12, c13, c14 and 7 more could not be judged, and \
             stage x allows no failure; nothing was changed",
            "c10: x",
            "c11: x",
            "c12: x",
            "and 9 more",
            "```",
            "See more with:",
            "```",
            "switchyard rollout status 0a1b2c3d --executor e",
            "```",
        ];
        let event = refusal("x", false).unwrap().json("--executor e");
        assert_eq!(event["text"], wanted.join("\n"));
        assert_eq!(event["data"]["clusters"].as_array().unwrap().len(), 10);
        assert_eq!(event["data"]["clustersLeftOut"], 2);
        assert!(refusal("x", true).is_none(), "a dry run has no events");
    }

    #[test]
    fn text_of_users_and_clusters_stays_in_code_and_short() {
        let hostile =
            "@channel `\n```\n<!here> <https://x.test|click> \u{202e}\u{1b}[2J ".repeat(200);
        let event = refusal(&hostile, false).unwrap().json("");
        let text = event["text"].as_str().unwrap();
        let outside_of_code: String = text.split('`').step_by(2).collect();
        assert_eq!(
            outside_of_code,
            "The rollout of  was refused (1970-01-01 00:00:00 UTC).\n\nSee more with:\n"
        );
        assert!(
            !text.contains(['<', '\u{202e}', '\u{1b}']) && text.chars().count() < 2_000,
            "{text}"
        );
        assert_eq!(event["data"]["name"], hostile);
    }

    #[test]
    fn resume_is_told_with_its_caller_unless_the_log_is_of_an_earlier_release() {
        let now = SystemTime::UNIX_EPOCH;
        let settings = Some(v1::PlannedStage { clusters: vec!["a".into()], ..Default::default() });
        let stages = vec![v1::RolloutStage { settings, ..Default::default() }];
        let (mut machine, first) =
            Machine::begin(Default::default(), stages, &BTreeMap::new(), false, now);
        let mut reader = NoticeReader::default();
        reader.take(&first);
        let pause = RolloutCommand::Pause { reason: String::new() };
        reader.take(&machine.order(&pause, "bob", now).unwrap());
        let resume = RolloutCommand::Resume(v1::FailedClusters::Unspecified);
        let mut row = machine.order(&resume, "ann", now).unwrap();

        let event = reader.clone().take(&row).unwrap().json("");
        assert_eq!([&event["type"], &event["data"]["by"]], ["rollout.resumed", "ann"]);
        assert!(event["text"].as_str().unwrap().contains("was resumed in stage `` by `ann`"));

        row.iter_mut().for_each(|entry| entry.consent = None);
        assert!(reader.take(&row).is_none());
    }
}
