//! What the clusters say of each deployment of a project.

use switchyard_proto::v1::{GetStatusResponse, Health};

use super::{
    project::Ending,
    states::{StateLabel, Tone},
};

/// What the clusters say of one deployment.
pub(crate) struct Status {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) has_left_the_file: bool,
    /// Whether it may have been deployed with other variables, and has not left the file at all.
    pub(crate) may_be_anothers: bool,
    pub(crate) responses: Vec<GetStatusResponse>,
}

impl Status {
    pub(crate) fn state(&self) -> StateLabel {
        if self.has_left_the_file {
            Ending::LeftOver.state()
        } else if self.responses.iter().all(is_absent) {
            StateLabel::new("not deployed", Tone::Bad)
        } else if self.has_health(Health::Unhealthy) || self.responses.iter().any(is_absent) {
            StateLabel::new("unhealthy", Tone::Bad)
        } else if self.responses.iter().all(|response| response.health() == Health::Healthy) {
            StateLabel::new("healthy", Tone::Good)
        } else {
            Ending::Unknown.state()
        }
    }

    /// Reports whether a cluster that could be read has this health.
    fn has_health(&self, health: Health) -> bool {
        self.responses
            .iter()
            .any(|response| response.health() == health && response.error.is_empty())
    }
}

pub(crate) fn is_absent(response: &GetStatusResponse) -> bool {
    response.deployment.is_none() && response.error.is_empty()
}
