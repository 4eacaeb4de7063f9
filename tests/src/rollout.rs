//! Starts a rollout and follows it, as a client of the API does.

use std::time::{Duration, Instant};

use futures::{TryStreamExt as _, stream};
use prost::Message as _;
use switchyard_proto::v1::{self, start_rollout_request::Part};
use tonic::{Code, Status};

use crate::client::Client;

/// Time for which lost connections are tried again.
const RETRY_TIMEOUT: Duration = Duration::from_secs(90);

/// Plans with a fleet file, and returns the responses as the parts of StartRollout.
pub async fn plan(
    client: &Client,
    request: v1::PlanRequest,
    fleet: &str,
) -> Result<Vec<Part>, Status> {
    let file = v1::File {
        name: "fleet.yaml".into(),
        content: fleet.to_owned().into(),
        ..Default::default()
    };
    let fleet = Some(v1::FleetInput {
        source: Some(v1::fleet_input::Source::File(file)),
        values_applied: false,
    });
    let responses: Vec<_> = client
        .planner()
        .plan(v1::PlanRequest { fleet, ..request })
        .await?
        .into_inner()
        .try_collect()
        .await?;
    let part = |response: &v1::PlanResponse| {
        v1::StartRolloutRequest::decode(&*response.encode_to_vec()).ok()?.part
    };
    responses
        .iter()
        .map(|response| {
            part(response)
                .ok_or_else(|| Status::internal("a response of Plan is no part of a rollout"))
        })
        .collect()
}

/// A rollout, and the events that have been read of it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Rollout {
    /// Its id.
    pub id: String,
    /// The events so far.
    pub events: Vec<v1::WatchRolloutResponse>,
    client: Client,
}

impl Rollout {
    /// Calls StartRollout.
    pub async fn start(client: &Client, parts: Vec<Part>) -> Result<Self, Status> {
        let requests: Vec<_> =
            parts.into_iter().map(|part| v1::StartRolloutRequest { part: Some(part) }).collect();
        let started = client.rollouts().start_rollout(stream::iter(requests)).await?.into_inner();
        Ok(Self {
            id: started.rollout.unwrap_or_default().rollout_id,
            events: Vec::new(),
            client: client.clone(),
        })
    }

    /// Reads all further events through this client.
    pub fn move_to(&mut self, client: &Client) {
        self.client = client.clone();
    }

    /// Reads further events up to the first that is `wanted`. Returns `false` if the rollout ends
    /// before that.
    pub async fn until(
        &mut self,
        mut wanted: impl FnMut(&v1::WatchRolloutResponse) -> bool,
    ) -> Result<bool, Status> {
        let mut last = Instant::now();
        loop {
            let after_sequence = self.events.last().map_or(0, |response| response.sequence);
            let reading = async {
                let request =
                    v1::WatchRolloutRequest { rollout_id: self.id.clone(), after_sequence };
                let mut events = self.client.rollouts().watch_rollout(request).await?.into_inner();
                while let Some(event) = events.message().await? {
                    last = Instant::now();
                    self.events.push(event.clone());
                    if wanted(&event) {
                        return Ok(true);
                    }
                }
                Ok::<_, Status>(false)
            };
            let lost = [Code::Unavailable, Code::Unknown, Code::Cancelled, Code::Internal];
            match reading.await {
                Err(status) if lost.contains(&status.code()) && last.elapsed() < RETRY_TIMEOUT => {
                    tokio::time::sleep(Duration::from_millis(100)).await
                }
                ended => return ended,
            }
        }
    }

    /// Reads further events until the rollout ends or waits for a person, and returns its state.
    pub async fn rest(&mut self) -> Result<v1::GetRolloutResponse, Status> {
        self.until(|response| {
            matches!(
                &response.event,
                Some(v1::watch_rollout_response::Event::Rollout(info)) if !info.busy,
            )
        })
        .await?;
        Ok(self
            .client
            .rollouts()
            .get_rollout(v1::GetRolloutRequest { rollout_id: self.id.clone() })
            .await?
            .into_inner())
    }
}
