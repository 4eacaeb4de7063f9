//! Runs that a test follows while they go on.

use switchyard_proto::v1::{WatchRunRequest, execute_response::Event};
use switchyard_tests::{
    client::{self, Execution},
    plan::Draft,
};

use super::{Stage, within};

/// Returns a plan of ConfigMaps from `map-0` on, each of which depends on the one before.
pub(crate) fn chain(stage: &Stage, clusters: &[&str], number: usize) -> Draft {
    (0..number).fold(Draft::on(clusters), |draft, number| {
        let name = format!("map-{number}");
        let before = number.checked_sub(1).map(|before| format!("map-{before}"));
        draft.apply(
            &name,
            &before.iter().map(String::as_str).collect::<Vec<_>>(),
            &stage.config_map(&name),
        )
    })
}

/// Reads until the run's id is known.
pub(crate) async fn run_id(execution: &mut Execution) -> String {
    let first = within(execution.next()).await.unwrap().unwrap();
    let Some(Event::RunStarted(started)) = first.event else { panic!("{first:?}") };
    started.run_id
}

/// Reads a run's events from `after` on, to its end.
pub(crate) async fn watch(stage: &Stage, run_id: &str, after: u64) -> client::Outcome {
    let request = WatchRunRequest { run_id: run_id.to_owned(), after_sequence: after };
    let mut events = stage.client.executor().watch_run(request).await.unwrap().into_inner();
    let mut outcome = client::Outcome::default();
    while let Some(event) = within(events.message()).await.unwrap() {
        let event = event.event.unwrap();
        assert_eq!(event.sequence, after + outcome.events.len() as u64 + 1);
        outcome.take(event);
    }
    outcome
}

/// Waits until a run has reported the results of this number of steps.
pub(crate) async fn wait_for_results(stage: &Stage, run_id: &str, number: usize) {
    let request = WatchRunRequest { run_id: run_id.to_owned(), after_sequence: 0 };
    let mut events = stage.client.executor().watch_run(request).await.unwrap().into_inner();
    let mut results = 0;
    while results < number {
        let event = within(events.message())
            .await
            .unwrap()
            .expect("the run reports all steps")
            .event
            .unwrap();
        results += usize::from(matches!(event.event, Some(Event::StepResult(_))));
    }
}
