//! The executor under attack: checks its memory, and that it serves others meanwhile.

use std::{fs, sync::LazyLock, thread::available_parallelism, time::Duration};

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use switchyard_proto::v1::{
    ListRunsRequest, Operation, PlanHeader, PlanStep, PlanTrailer, execute_request::Part,
    executor_service_client::ExecutorServiceClient,
};
use switchyard_service::status::{ErrorReason, reason_of};
use switchyard_tests::{
    client::Client,
    programs::{Program, Running},
};
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Status, transport::Channel};

/// Allowed memory: a fixed part in bytes, and a factor of the size of the requests.
const AT_LEAST: usize = 64_000_000;
const TIMES: usize = 30;
/// Hard limit far above that, so that a bug ends the executor and not the machine.
const LIMIT: u64 = 3 << 30;
/// Limit for each case, so that a hanging one fails.
pub(super) const CASE_TIMEOUT: Duration = Duration::from_secs(120);

/// Each test keeps a core busy, so no more of them run at once than there are cores.
static CORES: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, usize::from)));

pub(super) struct Victim {
    running: Running,
    /// Memory before the first request, in bytes.
    before: usize,
    pub(super) client: Client,
    _core: SemaphorePermit<'static>,
}

impl Victim {
    pub(super) async fn start(flags: &[&str]) -> Self {
        let core = CORES.acquire().await.unwrap();
        let preparation = Program::Executor.prepare().arg("--adapter-allow=*:*");
        let mut running = flags
            .iter()
            .fold(preparation, |preparation, flag| preparation.arg(flag))
            .start()
            .await
            .unwrap();
        let pid = Pid::from_raw(running.process().id() as i32);
        prlimit(pid, Resource::Data, Rlimit { current: Some(LIMIT), maximum: Some(LIMIT) })
            .unwrap();
        let client = Client::connect(&running.url(), &running.url()).await.unwrap();
        let mut victim = Self { running, before: 0, client, _core: core };
        victim.serves_others().await;
        victim.before = victim.peak();
        victim
    }

    pub(super) fn address(&self) -> std::net::SocketAddr {
        self.running.address()
    }

    pub(super) fn url(&self) -> String {
        self.running.url()
    }

    pub(super) fn pid(&mut self) -> u32 {
        self.running.process().id()
    }

    pub(super) fn log(&self) -> String {
        self.running.log()
    }

    /// Returns the peak memory of the process, in bytes.
    fn peak(&mut self) -> usize {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        peak.trim().trim_end_matches(" kB").parse::<usize>().unwrap() * 1024
    }

    /// Checks that the process has taken no more memory than allowed for `sent` bytes.
    #[track_caller]
    pub(super) fn took_little(&mut self, sent: usize, what: &str) {
        // Linux records the peak from an approximate count when memory is unmapped, so a process
        // that has not grown can report a lower peak than before.
        let took = self.peak().saturating_sub(self.before);
        let may = AT_LEAST + TIMES * sent;
        eprintln!("{what}: {took} bytes for {sent}");
        assert!(
            took <= may,
            "{what}: {took} bytes were taken for {sent} bytes; at most {may} are to be"
        );
    }

    /// Checks that a new caller on a separate connection is served.
    pub(super) async fn serves_others(&self) {
        let served = async {
            let channel = Channel::from_shared(self.url()).unwrap().connect().await.unwrap();
            let mut executor = ExecutorServiceClient::new(channel.clone());
            executor.list_runs(ListRunsRequest::default()).await.unwrap();
            // The cluster is unknown to the executor, which it finds out only after accepting the
            // whole plan.
            let (parts, _) = plan(&["unknown"], Vec::new());
            let status = refusal(&self.client, parts).await;
            assert_eq!(reason_of(&status), Some(ErrorReason::ClusterUnusable), "{status:?}");
        };
        tokio::time::timeout(CASE_TIMEOUT, served).await.expect("others are served");
    }
}

/// Sends the parts and returns the refusal.
pub(super) async fn refusal(client: &Client, parts: Vec<Part>) -> Status {
    let refused =
        async { client.open(parts).await?.finish().await.map(|outcome| format!("{outcome:?}")) };
    tokio::time::timeout(CASE_TIMEOUT, refused)
        .await
        .expect("the request is answered")
        .expect_err("the request is refused")
}

/// Returns the messages of a whole plan, and their size.
pub(super) fn plan(clusters: &[&str], steps: Vec<PlanStep>) -> (Vec<Part>, usize) {
    let mut header = PlanHeader {
        operation: Operation::Deploy.into(),
        clusters: clusters.iter().map(|&name| name.to_owned()).collect(),
        step_count: steps.len() as u32,
        ..PlanHeader::default()
    };
    header.plan_id = switchyard_proto::digest::plan_id(&header, &steps);
    let trailer = PlanTrailer {
        plan_id: header.plan_id.clone(),
        step_count: header.step_count,
        planner_version: switchyard_service::VERSION.into(),
    };
    let mut parts = vec![Part::Header(header)];
    parts.extend(steps.into_iter().map(Part::Step));
    parts.push(Part::Trailer(trailer));
    let size = parts.iter().map(Part::encoded_len).sum();
    (parts, size)
}
