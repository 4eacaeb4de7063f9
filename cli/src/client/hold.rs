//! Tells the executor what a preview has shown, so that the run does that or nothing.

use std::collections::HashSet;

use switchyard_proto::v1::{self, Expectation, Route, execute_request::Part};

use crate::view::{names::target_name, run::Run};

/// What a run tells the executor of its preview. The executor refuses the run if it would do
/// anything else.
#[derive(Clone)]
pub(crate) enum Hold {
    Nothing,
    Digest(String),
    /// For a preview that has no digest, or after which other deployments change objects.
    Tokens(Vec<Expectation>),
}

impl Hold {
    pub(crate) fn to(preview: &Run<'_>) -> Self {
        preview
            .digest()
            .map_or_else(|| Self::to_tokens(preview), |digest| Self::Digest(digest.into()))
    }

    pub(crate) fn to_tokens(preview: &Run<'_>) -> Self {
        let direct = preview.steps.iter().filter(|step| step.route() == Route::Direct);
        let direct: HashSet<_> = direct.map(|step| &step.step_id).collect();
        let observed = preview
            .targets
            .iter()
            .filter(|result| !result.observed.is_empty() && direct.contains(&result.step_id));

        let expectations = observed.map(|result| Expectation {
            step_id: result.step_id.clone(),
            cluster: target_name(result).to_owned(),
            observed: result.observed.clone(),
        });
        Self::Tokens(expectations.collect())
    }

    pub(crate) fn parts(self) -> Vec<Part> {
        match self {
            Self::Nothing => Vec::new(),
            Self::Digest(digest) => vec![Part::Approval(v1::Approval { digest })],
            Self::Tokens(expectations) => expectations.into_iter().map(Part::Expect).collect(),
        }
    }
}
