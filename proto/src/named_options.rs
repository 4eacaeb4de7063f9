//! Finds the messages of a response that name request options.

use crate::v1::{self, NamedOption, execute_response::Event};

impl NamedOption {
    /// Returns the words that stand for the option in a message.
    pub fn spelling(&self) -> String {
        let Self { name, value } = self;
        if value.is_empty() { format!("`{name}`") } else { format!("`{name}: {value}`") }
    }

    /// Adds those `options` to `all` that it does not contain yet.
    pub fn add_new(all: &mut Vec<Self>, options: &[Self]) {
        for option in options {
            if !all.contains(option) {
                all.push(option.clone());
            }
        }
    }
}

/// A function that gets the text of a message, and the options that the text may name.
pub type MessageVisitor<'a> = dyn FnMut(&mut String, &[NamedOption]) + 'a;

/// A response, or a part of one, that contains messages for users.
pub trait HasMessages {
    /// Calls `visit` for each message that can name an option. Objects, diffs and logs are never
    /// visited.
    fn visit_messages(&mut self, visit: &mut MessageVisitor<'_>);
}

/// Implements [`HasMessages`] from the text fields of a type, and its fields with further messages.
macro_rules! has_messages {
    ($($message:ident {
        $(texts: [$($text:ident),*], lists: [$($list:ident),*],)? parts: [$($part:ident),*]
    })*) => {
        $(impl HasMessages for v1::$message {
            fn visit_messages(&mut self, visit: &mut MessageVisitor<'_>) {
                $(
                    $(visit(&mut self.$text, &self.named_options);)*
                    $(self.$list.iter_mut().for_each(|text| visit(text, &self.named_options));)*
                )?
                $(self.$part.iter_mut().for_each(|part| part.visit_messages(visit));)*
            }
        })*
    };
}

has_messages! {
    Problem { texts: [message], lists: [], parts: [] }
    Warning { texts: [message], lists: [], parts: [] }
    PlanHeader { parts: [warnings] }

    Failure { texts: [message], lists: [], parts: [] }
    KeptObject { texts: [message], lists: [], parts: [] }
    RunStarted { texts: [], lists: [warnings], parts: [plan_warnings] }
    RunResumed { texts: [], lists: [warnings], parts: [] }
    TargetResult { texts: [], lists: [warnings], parts: [error, kept, would_fail] }
    PrerequisiteResult { texts: [note], lists: [], parts: [error] }
    Withheld { parts: [root_error] }
    StepResult { parts: [targets, rolled_back, prerequisites, error, withheld, would_be_withheld] }
    LeftOver { parts: [error, kept] }
    ExecuteResponse { parts: [event] }

    RolloutCluster { texts: [cause], lists: [notes, kept], parts: [] }
    GetRolloutResponse { parts: [clusters] }
}

impl HasMessages for v1::RunSummary {
    fn visit_messages(&mut self, visit: &mut MessageVisitor<'_>) {
        for text in self.warnings.iter_mut().chain(&mut self.search_gaps) {
            visit(text, &self.named_options);
        }

        for row in &mut self.rows {
            visit(&mut row.because, &self.named_options);
            row.prerequisites.iter_mut().for_each(|chart| chart.visit_messages(visit));
        }
    }
}

impl HasMessages for v1::WatchRolloutResponse {
    fn visit_messages(&mut self, visit: &mut MessageVisitor<'_>) {
        if let Some(v1::watch_rollout_response::Event::Cluster(cluster)) = &mut self.event {
            cluster.visit_messages(visit);
        }
    }
}

impl HasMessages for Event {
    fn visit_messages(&mut self, visit: &mut MessageVisitor<'_>) {
        match self {
            Self::RunStarted(started) => started.visit_messages(visit),
            Self::RunResumed(resumed) => resumed.visit_messages(visit),
            Self::TargetResult(result)
            | Self::RecordedHook(result)
            | Self::NoLongerReady(result) => result.visit_messages(visit),
            Self::StepResult(result) => result.visit_messages(visit),
            Self::LeftOver(left_over) => left_over.visit_messages(visit),
            Self::Summary(summary) => summary.visit_messages(visit),
            Self::StepStarted(_) | Self::StepProgress(_) | Self::ContainerOutput(_) => {}
        }
    }
}
