//! Adaptive bound of writes in flight on a cluster. It grows while that raises the server's rate of
//! responses, and shrinks when the server reports overload or responds ever more slowly.
//!
//! A near server is fastest with [`START`] writes in flight. A distant one needs more, because most
//! of them are on the way: the rate times the time on the way, as in TCP congestion control (slow
//! start, BBR). So the bound grows fast at first, as long as responses show no queue, and later
//! only as far as the rate grows with it.
//!
//! The bound belongs to the API server, not to the run. Runs that write to one server at the same
//! time share it evenly, so that none crowds out the others and none holds a share that it does not
//! use.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use switchyard_service::in_use::InUse;

/// Initial value of an adaptive bound. API server and etcd work in batches, so the cost per object
/// falls with the number in flight, up to about this many. A server with default settings does not
/// refuse requests yet at this level.
const START: usize = 64;
/// Maximum of an adaptive bound: 10,000 writes per second on a server that is 100 ms away.
const MAX: usize = 1000;
/// Maximum for all servers together. The executor processes some 10,000 responses per second, so
/// more would only wait in it, at about 16 KB each. Up to 64 servers can have [`START`] each.
const TOGETHER: usize = 4096;
/// Part of [`TOGETHER`] that a server always has.
const LEAST: usize = 4;
/// Number of further writes that a response without a queue permits at the start. The bound triples
/// in each round trip.
const RISE: usize = 2;
/// Part of what is above [`START`] that a round adds or takes away after the start.
const PACE: usize = 8;
/// Factor between the mean response time and the best one that indicates an ever-growing queue.
/// Requests in flight always queue in the server to some extent, so a smaller factor means nothing.
const TOO_LONG: u32 = 3;

/// A response, as far as it matters for the bound.
#[derive(Clone, Copy)]
pub(crate) enum ResponseSample {
    /// The server reported overload for a request sent at `asked`.
    Overloaded { asked: Instant },
    /// The server answered after `took`. It counts only if the bound was `full`.
    Served { took: Option<Duration>, full: bool },
}

/// Bounds of all API servers in use.
#[derive(Default)]
pub(crate) struct ServerLimits {
    servers: InUse<String, Mutex<ServerLimit>>,
    /// Shared with each server, to count them.
    counted: Arc<()>,
}

struct ServerLimit {
    adaptive: Adaptive,
    /// Number of runs with writes in flight.
    busy: usize,
    /// Shared by all servers in use, and [`ServerLimits`].
    counted: Arc<()>,
}

impl ServerLimit {
    /// Returns the server's part of what all servers may have in flight together.
    fn portion(&self) -> usize {
        (TOGETHER / (Arc::strong_count(&self.counted) - 1).max(1)).max(LEAST)
    }
}

/// Bound of one run for one lane. At least one.
pub(crate) enum Limit {
    Fixed(usize),
    Shared(Share),
}

/// A run's share of the bound of an API server, capped at `most`.
pub(crate) struct Share {
    server: Arc<Mutex<ServerLimit>>,
    most: Option<usize>,
    is_busy: bool,
}

impl ServerLimits {
    /// Returns a share of the bound of `server`, capped at `most`. It ends when the value is
    /// dropped.
    pub(crate) fn share(&self, server: &str, most: Option<usize>) -> Limit {
        let new = || {
            Mutex::new(ServerLimit {
                adaptive: Adaptive::new(),
                busy: 0,
                counted: self.counted.clone(),
            })
        };
        let server = self.servers.get(server.to_owned(), new);
        Limit::Shared(Share { server, most, is_busy: false })
    }
}

impl Limit {
    pub(crate) fn bound(&self) -> usize {
        match self {
            Self::Fixed(bound) => (*bound).max(1),
            Self::Shared(share) => {
                share.most.map_or(share.fair(), |most| share.fair().min(most)).max(1)
            }
        }
    }

    /// Records whether the run has writes in flight. Only then does it hold a share.
    pub(crate) fn set_busy(&mut self, is_busy: bool) {
        if let Self::Shared(share) = self {
            share.set_busy(is_busy);
        }
    }

    /// Adjusts the bound to a response.
    pub(crate) fn record_response(&self, response: ResponseSample) {
        if let Self::Shared(share) = self {
            let is_capped = share.most.is_some_and(|most| most < share.fair());
            let mut server = share.server.lock();
            // A cap of the caller or of the executor says nothing about what the server can handle.
            let is_capped = is_capped || server.portion() < server.adaptive.bound;
            let response = match response {
                ResponseSample::Served { took, full } => {
                    ResponseSample::Served { took, full: full && !is_capped }
                }
                overloaded @ ResponseSample::Overloaded { .. } => overloaded,
            };
            // The clock of Tokio, like that of `asked`: the two differ if time is paused.
            server.adaptive.record_response(response, tokio::time::Instant::now().into_std());
        }
    }
}

impl Share {
    /// Returns an equal share of the bound. A run that is not busy yet is counted too, since it is
    /// about to be.
    fn fair(&self) -> usize {
        let server = &*self.server.lock();
        server.adaptive.bound.min(server.portion()) / (server.busy + usize::from(!self.is_busy))
    }

    fn set_busy(&mut self, is_busy: bool) {
        if self.is_busy != is_busy {
            self.is_busy = is_busy;
            let busy = &mut self.server.lock().busy;
            *busy = if is_busy { *busy + 1 } else { *busy - 1 };
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set_busy(false);
    }
}

/// Slow start, then small steps up and down, and multiplicative decrease.
struct Adaptive {
    bound: usize,
    /// Whether the bound still grows fast: no round has had a queue or an overload yet.
    rises: bool,
    /// Shortest response time.
    least: Option<Duration>,
    /// Time of the last cut.
    cut: Option<Instant>,
    /// Number and total time of the responses in the current round. A round has as many responses
    /// as the bound.
    round: (u32, Duration),
    /// Mean response time of the best round. Forgotten slowly, because objects and neighbours
    /// change.
    best: Option<Duration>,
    /// Mean response time of the last rounds in which the bound was [`START`].
    at_start: Option<Duration>,
}

impl Adaptive {
    fn new() -> Self {
        Self {
            bound: START,
            rises: true,
            least: None,
            cut: None,
            round: (0, Duration::ZERO),
            best: None,
            at_start: None,
        }
    }

    fn record_response(&mut self, response: ResponseSample, now: Instant) {
        match response {
            // A request sent before the last cut says nothing about the current bound: one cut per
            // burst.
            ResponseSample::Overloaded { asked } if self.cut.is_none_or(|cut| asked > cut) => {
                self.bound = (self.bound / 2).max(1);
                self.rises = false;
                self.cut = Some(now);
                self.round = (0, Duration::ZERO);
            }
            ResponseSample::Served { took: Some(took), full } => {
                let least = self.least.map_or(took, |least| least.min(took));
                self.least = Some(least);
                if full {
                    // The first responses are to requests that were sent while the bound was START.
                    let size = if self.at_start.is_some() { self.bound } else { START };
                    if self.rises && took <= least + least / 4 {
                        self.bound = (self.bound + RISE).min(MAX);
                    }
                    self.round.0 += 1;
                    self.round.1 += took;
                    if self.round.0 as usize >= size {
                        self.end_round(size);
                    }
                }
            }
            ResponseSample::Overloaded { .. } | ResponseSample::Served { .. } => {}
        }
    }

    /// Adjusts the bound to a round, in which it was `size`.
    fn end_round(&mut self, size: usize) {
        let (responses, took) = std::mem::take(&mut self.round);
        let mean = took / responses;
        let best = self.best.map_or(mean, |best| mean.min(best + best / 16));
        self.best = Some(best);
        let at_start = match self.at_start {
            Some(known) if size == START => (known * 3 + mean) / 4,
            // With fewer in flight, responses would not take longer.
            Some(known) if size > START => known.min(mean + mean / 4),
            Some(known) => known,
            None => mean,
        };
        self.at_start = Some(at_start);
        if mean > best * TOO_LONG {
            self.rises = false;
            self.bound = (self.bound - self.bound.div_ceil(8)).max(1);
            return;
        }
        let above = self.bound.saturating_sub(START);
        let step = 1 + above / PACE;
        if size < START || is_worth_it(size, mean, at_start) {
            self.bound = (self.bound + step).min(MAX);
        } else {
            self.rises = false;
            self.bound -= step.min(above);
        }
    }
}

/// Reports whether `size` in flight instead of [`START`] raise the rate by at least three quarters
/// as much as their number, give or take one. If the additional ones only wait, the rate stays the
/// same.
fn is_worth_it(size: usize, mean: Duration, at_start: Duration) -> bool {
    let start = START as f64;
    let rate = size as f64 * at_start.as_secs_f64() / mean.as_secs_f64();
    rate - start >= (size as f64 - start) * 0.75 - 1.0
}

#[cfg(test)]
mod tests {
    use std::{cmp::Reverse, collections::BinaryHeap};

    use proptest::prelude::*;

    use super::*;

    const QUICK: ResponseSample =
        ResponseSample::Served { took: Some(Duration::from_millis(20)), full: true };
    const SLOW: ResponseSample =
        ResponseSample::Served { took: Some(Duration::from_millis(200)), full: true };

    fn after(adaptive: &mut Adaptive, number: usize, response: ResponseSample) -> usize {
        (0..number).for_each(|_| adaptive.record_response(response, Instant::now()));
        adaptive.bound
    }

    #[test]
    fn grows_while_the_server_copes_and_ends_somewhere() {
        let mut adaptive = Adaptive::new();
        assert!(after(&mut adaptive, START, QUICK) > START * 3);
        assert_eq!(after(&mut adaptive, 100_000, QUICK), MAX);
    }

    #[test]
    fn responses_to_one_run_adjust_the_bound_of_all() {
        let limits = ServerLimits::default();
        let mut one = limits.share("east", None);
        let other = limits.share("east", None);
        one.set_busy(true);
        let before = (one.bound(), other.bound());
        (0..START).for_each(|_| one.record_response(QUICK));
        let risen = one.bound();
        assert!(risen > before.0 && other.bound() > before.1);
        // A run that has reached only its own cap does not show what the server can handle.
        let capped = limits.share("east", Some(2));
        (0..START).for_each(|_| capped.record_response(QUICK));
        assert_eq!((one.bound(), capped.bound()), (risen, 2));
        one.record_response(ResponseSample::Overloaded { asked: Instant::now() });
        assert_eq!(one.bound(), risen / 2);
    }

    /// A cap or a portion that equals the bound does not hold a run back: the bound does.
    #[test]
    fn cap_that_equals_the_bound_lets_it_rise() {
        let limits = ServerLimits::default();
        let mut capped = limits.share("east", Some(START));
        capped.set_busy(true);
        (0..START).for_each(|_| capped.record_response(QUICK));
        assert!(limits.share("east", None).bound() * 2 > START);

        let limits = ServerLimits::default();
        let one = limits.share("east", None);
        let others: Vec<_> =
            (1..TOGETHER / START).map(|server| limits.share(&server.to_string(), None)).collect();
        (0..START).for_each(|_| one.record_response(QUICK));
        drop(others);
        assert!(one.bound() > START);
    }

    /// Returns the mean bound for a server with this maximum rate and round-trip time. Rounds
    /// differ by a sixth.
    fn settles(rate: f64, away: Duration) -> usize {
        const ROUNDS: usize = 4_000;
        let mut adaptive = Adaptive::new();
        let mut random = 1_u32;
        let mut sum = 0;
        for _ in 0..ROUNDS {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let differs = 0.83 + 0.34 * f64::from(random >> 16) / 65_536.0;
            let queue = Duration::from_secs_f64(adaptive.bound as f64 / rate);
            let took = away.max(queue).mul_f64(differs);
            let bound = adaptive.bound;
            sum += after(
                &mut adaptive,
                bound,
                ResponseSample::Served { took: Some(took), full: true },
            );
        }
        sum / ROUNDS
    }

    #[test]
    fn goes_beyond_its_start_for_a_server_that_is_far_and_not_for_one_that_is_busy() {
        let busy = settles(900.0, Duration::from_millis(5));
        assert!((START..START + START / 8).contains(&busy), "{busy}");
        let far = settles(5_000.0, Duration::from_millis(60));
        assert!((270..400).contains(&far), "{far}");
    }

    /// A server that works on `at_once` writes at a time, each for `takes`. `away` is the time
    /// there and back.
    #[derive(Clone, Copy, Debug)]
    struct Simulated {
        away: Duration,
        takes: Duration,
        at_once: usize,
    }

    impl Simulated {
        /// Sends it this many writes. Returns the time until the last response, and the mean bound.
        fn serve(self, writes: usize, mut adaptive: Adaptive, is_fixed: bool) -> (Duration, usize) {
            let began = Instant::now();
            let mut random = 1_u32;
            // Responses by time, with the time of their requests.
            let mut responses = BinaryHeap::new();
            let mut free: BinaryHeap<_> = (0..self.at_once).map(|_| Reverse(began)).collect();
            let mut now = began;
            let mut sent = 0;
            let mut bounds = 0;
            for _ in 0..writes {
                while sent < writes && responses.len() < adaptive.bound {
                    random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                    let takes = self.takes.mul_f64(0.8 + 0.4 * f64::from(random >> 16) / 65_536.0);
                    let Reverse(idle) = free.pop().unwrap();
                    let done = idle.max(now + self.away / 2) + takes;
                    free.push(Reverse(done));
                    responses.push(Reverse((done + self.away / 2, now)));
                    sent += 1;
                }
                let full = responses.len() >= adaptive.bound;
                let Reverse((responded, asked)) = responses.pop().unwrap();
                now = responded;
                if !is_fixed {
                    adaptive.record_response(
                        ResponseSample::Served { took: Some(now - asked), full },
                        now,
                    );
                }
                bounds += adaptive.bound;
            }
            (now - began, bounds / writes)
        }
    }

    #[test]
    fn writes_take_hardly_longer_than_with_the_best_bound_for_the_distance() {
        const WRITES: usize = 20_000;
        // A small server, a large one, and one that is faster than the executor.
        let servers = [(2_200, 2), (2_000, 10), (130, 1)];
        for away in [1, 20, 100].map(Duration::from_millis) {
            for (takes, at_once) in servers {
                let server = Simulated { away, takes: Duration::from_micros(takes), at_once };
                let fixed =
                    |bound| server.serve(WRITES, Adaptive { bound, ..Adaptive::new() }, true).0;
                let best = [32, 64, 96, 128, 192, 256, 384, 512, 768, 1000]
                    .map(fixed)
                    .into_iter()
                    .min()
                    .unwrap();
                let (took, bound) = server.serve(WRITES, Adaptive::new(), false);
                assert!(
                    took.mul_f64(0.9) <= best,
                    "{server:?}: {took:?} instead of {best:?}, mean bound {bound}"
                );
                let is_near_and_busy = away < Duration::from_millis(20) && takes > 130;
                assert!(
                    !is_near_and_busy || bound < START + START / 8,
                    "{server:?}: mean bound {bound}"
                );
            }
        }
    }

    /// Refusals of requests that were in flight together are one burst, however many they are.
    #[test]
    fn one_burst_of_complaints_cuts_the_bound_once() {
        let mut adaptive = Adaptive::new();
        let mut asked = Instant::now();
        for left in [32, 16, 8, 4, 2, 1, 1] {
            let burst = adaptive.bound;
            for response in 1..=burst as u32 {
                let now = asked + Duration::from_millis(5) * response;
                adaptive.record_response(ResponseSample::Overloaded { asked }, now);
                assert_eq!(adaptive.bound, left, "after complaint {response} of {burst}");
            }
            // So does one that was sent at the moment of the cut.
            let cut = adaptive.cut.unwrap();
            adaptive.record_response(
                ResponseSample::Overloaded { asked: cut },
                cut + Duration::from_millis(5),
            );
            assert_eq!(adaptive.bound, left);
            asked += Duration::from_secs(1);
        }
    }

    #[test]
    fn responses_that_take_ever_longer_shrink_the_bound_until_they_are_the_rule() {
        let mut adaptive = Adaptive::new();
        after(&mut adaptive, 10 * START, QUICK);
        let before = adaptive.bound;
        let shrunk = after(&mut adaptive, 5 * MAX, SLOW);
        assert!(shrunk < before * 3 / 4, "{before} to {shrunk}");
        // After a while the slower responses count as normal.
        assert_eq!(after(&mut adaptive, 100_000, SLOW), MAX);
    }

    #[test]
    fn server_whose_responses_take_ten_times_as_long_gets_fewer_than_at_the_start() {
        let mut adaptive = Adaptive { rises: false, ..Adaptive::new() };
        after(&mut adaptive, START, QUICK);
        // It takes a while until the slower responses count as normal.
        (0..8).for_each(|_| {
            let round = adaptive.bound;
            after(&mut adaptive, round, SLOW);
        });
        assert!(adaptive.bound < START, "{}", adaptive.bound);
    }

    #[test]
    fn time_with_the_initial_bound_is_learned_only_from_rounds_that_can_show_it() {
        let served = |millis| ResponseSample::Served {
            took: Some(Duration::from_millis(millis)),
            full: true,
        };
        let known = Some(Duration::from_millis(20));
        let with = |bound| Adaptive { bound, rises: false, at_start: known, ..Adaptive::new() };
        // With fewer in flight, responses are faster.
        let mut fewer = with(START / 2);
        after(&mut fewer, START / 2, served(4));
        assert_eq!(fewer.at_start, known);
        // With more in flight, they are not.
        let mut more = with(START * 2);
        after(&mut more, START * 2, served(4));
        assert_eq!(more.at_start, Some(Duration::from_millis(5)));
    }

    #[test]
    fn what_was_not_held_back_by_the_bound_says_nothing_of_it() {
        let mut adaptive = Adaptive::new();
        assert_eq!(
            after(
                &mut adaptive,
                10_000,
                ResponseSample::Served { took: Some(Duration::from_millis(1)), full: false }
            ),
            START
        );
        // Nor does a single quick response make a full round look slow.
        assert_eq!(after(&mut adaptive, START, SLOW), START + 1);
    }

    #[test]
    fn runs_on_one_server_share_its_bound_and_none_ends_up_with_nothing() {
        let limits = ServerLimits::default();
        let busy = |server, most| {
            let mut limit = limits.share(server, most);
            limit.set_busy(true);
            limit
        };
        let first = busy("https://a", None);
        assert_eq!(first.bound(), START);
        let others: Vec<_> = (0..3).map(|_| busy("https://a", None)).collect();
        let elsewhere = busy("https://b", None);
        assert_eq!(
            (first.bound(), others[0].bound(), elsewhere.bound()),
            (START / 4, START / 4, START)
        );
        let crowd: Vec<_> = (0..100).map(|_| busy("https://a", None)).collect();
        assert_eq!(first.bound(), 1);
        drop((others, crowd));
        assert_eq!(first.bound(), START);
    }

    #[test]
    fn what_is_asked_for_stays_within_the_fair_share() {
        let limits = ServerLimits::default();
        let mut asks = limits.share("https://a", Some(1000));
        let mut modest = limits.share("https://a", Some(8));
        asks.set_busy(true);
        assert_eq!(asks.bound(), START);
        modest.set_busy(true);
        assert_eq!((asks.bound(), modest.bound()), (START / 2, 8));
        // It is full only because of its own cap, which says nothing about the server.
        for _ in 0..10 * START {
            modest.record_response(QUICK);
        }
        assert_eq!(asks.bound(), START / 2);
    }

    #[test]
    fn many_servers_together_have_no_more_in_flight_than_the_executor_can_process() {
        let limits = ServerLimits::default();
        let one = limits.share("one", None);
        let few: Vec<_> =
            (1..TOGETHER / START).map(|name| limits.share(&name.to_string(), None)).collect();
        assert_eq!(one.bound(), START);
        let many: Vec<_> =
            (0..TOGETHER / 4).map(|name| limits.share(&format!("many {name}"), None)).collect();
        assert_eq!((one.bound(), many[0].bound()), (LEAST, LEAST));
        // This says nothing about the server.
        (0..10 * START).for_each(|_| one.record_response(QUICK));
        drop((few, many));
        assert_eq!(one.bound(), START);
    }

    #[test]
    fn runs_that_send_nothing_hold_no_share() {
        let limits = ServerLimits::default();
        let [mut first, mut second] = [(); 2].map(|()| limits.share("https://a", None));
        first.set_busy(true);
        assert_eq!((first.bound(), second.bound()), (START, START / 2));
        second.set_busy(true);
        assert_eq!((first.bound(), second.bound()), (START / 2, START / 2));
        second.set_busy(false);
        second.set_busy(false);
        assert_eq!(first.bound(), START);
    }

    #[test]
    fn fixed_bound_stays() {
        let limit = Limit::Fixed(8);
        limit.record_response(ResponseSample::Overloaded { asked: Instant::now() });
        assert_eq!(limit.bound(), 8);
    }

    proptest! {
        #[test]
        fn the_bound_stays_within_its_limits(
            responses in prop::collection::vec((0u64..500, any::<bool>(), 0u8..10), 0..3_000)
        ) {
            let mut adaptive = Adaptive::new();
            let mut now = Instant::now() + Duration::from_secs(1);
            for (took, full, complains) in responses {
                let took = Some(Duration::from_millis(took));
                now += Duration::from_millis(1);
                let asked = now - Duration::from_millis(complains.into());
                adaptive.record_response(
                    if complains < 3 {
                        ResponseSample::Overloaded { asked }
                    } else {
                        ResponseSample::Served { took, full }
                    },
                    now,
                );
                prop_assert!((1..=MAX).contains(&adaptive.bound));
            }
        }
    }
}
