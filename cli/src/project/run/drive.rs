//! Carries out what the project's machine orders.

use futures::{StreamExt as _, future::LocalBoxFuture, stream::FuturesUnordered};
use tokio_util::sync::CancellationToken;

use super::{
    active::ActiveTask, apply::Deployer, declared::DeclarationReader, go_back::go_back, kept,
    readiness::await_ready, remove::remove, search::search,
};
use crate::{
    output::Screen,
    project::decide::{
        machine::{Machine, MachineEvent, Order, Phase, Rules},
        member::Member,
    },
    view::project::Ending,
};

/// Work in progress has to watch for an interrupt itself, and is always waited for.
pub(super) async fn drive(
    members: Vec<Member>,
    rules: Rules,
    deployer: &Deployer<'_>,
    declarations: &DeclarationReader<'_>,
    stop: &CancellationToken,
) {
    let tasks = deployer.tasks;
    if rules.is_atomic && tasks.iter().any(|active| active.row().ending == Ending::Refused) {
        return tasks.iter().for_each(|active| active.skip(Ending::NotStarted, String::new()));
    }

    let mut machine = Machine::new(members, rules);
    let mut running = FuturesUnordered::new();
    let mut event = MachineEvent::Began;
    let mut is_interrupted = false;
    let mut shown = Phase::Done;

    loop {
        let orders = machine.handle(event);
        if machine.phase() != shown {
            shown = machine.phase();
            show_progress(shown, tasks, deployer.preparer.screen);
        }
        running.extend(orders.into_iter().filter_map(|order| begin(order, deployer, declarations)));

        event = tokio::select! {
            biased;
            // This comes first, so that nothing starts after an interrupt.
            () = stop.cancelled(), if !is_interrupted && !running.is_empty() => {
                is_interrupted = true;
                MachineEvent::Interrupted
            }
            ended = running.next() => match ended {
                Some(ended) => ended,
                None => return,
            },
        };
    }
}

/// Returns the work of an order, unless it only changes what is reported.
fn begin<'a>(
    order: Order,
    deployer: &'a Deployer<'_>,
    declarations: &'a DeclarationReader<'_>,
) -> Option<LocalBoxFuture<'a, MachineEvent>> {
    let tasks = deployer.tasks;
    Some(match order {
        Order::Skip(position, why) => {
            kept::record_skipped(tasks, &tasks[position], why);
            return None;
        }
        Order::Keep(position, cause) => {
            kept::record_kept(tasks, &tasks[position], &cause);
            return None;
        }
        Order::Deploy { position, prunes } => Box::pin(async move {
            MachineEvent::Deployed(position, deployer.deploy(&tasks[position], prunes).await)
        }),
        Order::AwaitReady(position) => Box::pin(async move {
            let is_ready = await_ready(&tasks[position]).await;
            MachineEvent::Awaited { position, is_ready }
        }),
        Order::GoBack(position) => Box::pin(async move {
            go_back(&tasks[position]).await;
            MachineEvent::WentBack(position)
        }),
        Order::Search(position) => {
            Box::pin(
                async move { MachineEvent::Searched(position, search(&tasks[position]).await) },
            )
        }
        Order::ReadDeclarations => {
            Box::pin(async move { MachineEvent::Declared(declarations.all().await) })
        }
        Order::Remove(position, removal) => Box::pin(async move {
            let has_succeeded = remove(deployer, &tasks[position], removal).await;
            MachineEvent::Removed { position, has_succeeded }
        }),
    })
}

fn show_progress(phase: Phase, tasks: &[ActiveTask<'_>], screen: &Screen) {
    screen.end_progress();

    let undeploys = tasks.iter().filter(|active| active.undeploys()).count();
    let count = match phase {
        Phase::Deploy | Phase::LastLook | Phase::GoBack => tasks.len() - undeploys,
        Phase::Remove => undeploys,
        Phase::Search | Phase::ReadDeclarations | Phase::Done => 0,
    };
    if count > 0 {
        screen.begin_progress(count as u64);
    }
}
