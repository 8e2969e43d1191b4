//! Calls at random times from each host of a [`World`], to a service that each test describes.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_core::outcome::{Call, Kind, Outcome};
use breaker_core::policy::Policy;
use breaker_core::registry::Answer;
use breaker_core::services::permits::PermitId;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::world::World;

pub(crate) struct Load {
    pub(crate) world: World,
    /// The name of each route, and its calls a second from each host.
    routes: Vec<(&'static str, f64)>,
    /// A route that is called only for the first part of each period.
    pub(crate) bursts: Option<Bursts>,
    rng: StdRng,
    in_flight: BTreeMap<u64, Vec<(usize, PermitId, Call)>>,
    now_ms: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bursts {
    pub(crate) route: usize,
    pub(crate) period_ms: u64,
    pub(crate) lasts_ms: u64,
}

/// A call that reaches the service.
#[derive(Clone, Copy)]
pub(crate) struct Arrival {
    pub(crate) host: usize,
    pub(crate) route: usize,
    /// Since the start of the run.
    pub(crate) at_ms: u64,
}

/// The calls of one route in one run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) served: u64,
    pub(crate) failed: u64,
    pub(crate) rejected: u64,
    pub(crate) retriable: u64,
    pub(crate) first_rejection_ms: Option<u64>,
    pub(crate) last_rejection_ms: u64,
    pub(crate) shortest_hint: Option<Duration>,
    pub(crate) longest_hint: Duration,
}

impl Load {
    pub(crate) fn new(hosts: usize, policy: &Policy, routes: &[(&'static str, f64)], seed: u64) -> Self {
        let mut world = World::with(hosts, policy, |cluster| {
            (cluster.shortest_span, cluster.recovery_timeout) = (1, Duration::from_millis(100));
        });
        world.step_ms = STEP_MS;
        let rng = StdRng::seed_from_u64(seed);
        Self { world, routes: routes.to_vec(), bursts: None, rng, in_flight: BTreeMap::new(), now_ms: 0 }
    }

    /// The default policy, after ten healthy seconds.
    pub(crate) fn steady(hosts: usize, routes: &[(&'static str, f64)], seed: u64) -> Self {
        let mut load = Self::new(hosts, &Policy::default(), routes, seed);
        load.run(10, |_| success());
        load
    }

    pub(crate) fn run(&mut self, seconds: u64, mut service: impl FnMut(Arrival) -> Call) -> Vec<Counts> {
        let mut counts = vec![Counts::default(); self.routes.len()];
        for at_ms in (0..seconds * 1_000).step_by(STEP_MS as usize) {
            self.world.step();
            self.now_ms += STEP_MS;
            for (host, permit, call) in self.in_flight.remove(&self.now_ms).unwrap_or_default() {
                self.world.hosts[host].report_call(permit, &call).expect("the permit is outstanding");
            }
            for host in self.world.ids() {
                for (route, counts) in counts.iter_mut().enumerate() {
                    let is_quiet =
                        self.bursts.is_some_and(|of| of.route == route && at_ms % of.period_ms >= of.lasts_ms);
                    if !is_quiet && self.rng.random_bool(self.routes[route].1 * STEP_MS as f64 / 1e3) {
                        self.call(Arrival { host, route, at_ms }, &mut service, counts);
                    }
                }
            }
        }
        counts
    }

    fn call(&mut self, arrival: Arrival, service: impl FnOnce(Arrival) -> Call, counts: &mut Counts) {
        match self.world.hosts[arrival.host].ask(self.routes[arrival.route].0) {
            Answer::Granted(granted) => {
                let call = service(arrival);
                *(if call.outcome == Outcome::Success { &mut counts.served } else { &mut counts.failed }) += 1;
                counts.retriable += u64::from(granted.may_retry);
                let ends = self.now_ms + call.duration.unwrap_or_default().as_millis() as u64;
                self.in_flight.entry(ends.next_multiple_of(STEP_MS)).or_default().push((
                    arrival.host,
                    granted.permit,
                    call,
                ));
            }
            Answer::Rejected(rejected) => {
                counts.rejected += 1;
                counts.first_rejection_ms.get_or_insert(arrival.at_ms);
                counts.last_rejection_ms = arrival.at_ms;
                counts.shortest_hint = counts.shortest_hint.into_iter().chain(rejected.refusal.retry_after).min();
                counts.longest_hint = counts.longest_hint.max(rejected.refusal.retry_after.unwrap_or_default());
            }
            Answer::Untracked => panic!("the permit table is full"),
        }
    }
}

pub(crate) fn success() -> Call {
    lasting(20, Call::of(Outcome::Success))
}

/// A failure that comes at once, unless it is a timeout.
pub(crate) fn failure(kind: &str) -> Call {
    let (outcome, ms) = match kind {
        "http_429" => (Outcome::Throttled, STEP_MS),
        "timeout" => (Outcome::Timeout, 500),
        _ => (Outcome::Failure, STEP_MS),
    };
    lasting(ms, Call { kind: Kind::parse(kind).ok(), ..Call::of(outcome) })
}

pub(crate) fn lasting(ms: u64, call: Call) -> Call {
    Call { duration: Some(Duration::from_millis(ms)), ..call }
}

const STEP_MS: u64 = 5;
