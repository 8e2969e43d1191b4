//! Calls at random times to a pool of workers, for the rules that depend on rates and latencies.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::Policy;
use breaker_core::registry::{Answer, Settings};
use breaker_core::services::OpenEnds;
use breaker_core::services::permits::PermitId;
use breaker_core::time::MonoTime;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::support::{Fixture, S, settings};

pub(crate) struct Traffic {
    pub(crate) fixture: Fixture,
    /// Calls a second.
    rate: f64,
    rng: StdRng,
    next: MonoTime,
    /// When each worker is free.
    free: Vec<MonoTime>,
    /// The current second, and the calls in it.
    used: (u64, u64),
    in_flight: BTreeMap<(MonoTime, u64), (PermitId, Call)>,
}

/// What the service does with a call.
#[derive(Clone, Copy)]
pub(crate) struct Behaviour {
    /// The mean time of a worker; calls differ by up to a half.
    pub(crate) work_ms: f64,
    pub(crate) errors: f64,
    pub(crate) hangs: f64,
    /// It serves this many calls in each second, and throttles the others.
    pub(crate) quota: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Served {
    pub(crate) good: u64,
    pub(crate) failed: u64,
    pub(crate) rejected: u64,
    pub(crate) trips: usize,
}

pub(crate) const HEALTHY: Behaviour = Behaviour { work_ms: 20.0, errors: 0.0, hangs: 0.0, quota: u64::MAX };
pub(crate) const DEAD: Behaviour = Behaviour { errors: 1.0, ..HEALTHY };

const TIMEOUT: Duration = Duration::from_millis(500);

impl Traffic {
    /// Starts with ten healthy seconds.
    pub(crate) fn new(policy: Policy, rate: f64, workers: usize) -> Self {
        let mut traffic = Self {
            fixture: Fixture::with(policy, Settings { permits_max: 10_000, open_ends: OpenEnds::InTime, ..settings() }),
            rate,
            rng: StdRng::seed_from_u64(1),
            next: MonoTime::START,
            free: vec![MonoTime::START; workers],
            used: (0, 0),
            in_flight: BTreeMap::new(),
        };
        traffic.run(10, HEALTHY);
        traffic
    }

    pub(crate) fn run(&mut self, seconds: u64, behaviour: Behaviour) -> Served {
        let (mut served, until) = (Served::default(), self.next + Duration::from_secs(seconds));
        self.fixture.notices.clear();
        while self.next < until {
            while let Some(ended) = self.in_flight.first_entry().filter(|first| first.key().0 <= self.next) {
                let ((at, _), (permit, call)) = ended.remove_entry();
                self.fixture.now = at;
                self.fixture.report_call(permit, &call).expect("its permit is in flight");
            }
            self.fixture.now = self.next;
            self.next = self.next + Duration::from_secs_f64(-(1.0 - self.rng.random::<f64>()).ln() / self.rate);
            let Answer::Granted(granted) = self.fixture.ask(S) else {
                served.rejected += 1;
                continue;
            };
            let (outcome, took) = self.serve(behaviour);
            *(if outcome == Outcome::Success { &mut served.good } else { &mut served.failed }) += 1;
            let call = Call { duration: Some(took), ..Call::of(outcome) };
            self.in_flight.insert((self.fixture.now + took, granted.permit.as_u64()), (granted.permit, call));
        }
        Served { trips: self.fixture.notices.iter().filter(|(_, notice)| notice.trip().is_some()).count(), ..served }
    }

    fn serve(&mut self, behaviour: Behaviour) -> (Outcome, Duration) {
        let second = self.fixture.now.count_of(Duration::from_secs(1));
        self.used = (second, if second == self.used.0 { self.used.1 + 1 } else { 1 });
        if self.used.1 > behaviour.quota {
            return (Outcome::Throttled, Duration::from_millis(4));
        }
        if self.rng.random_bool(behaviour.errors) {
            return (Outcome::Failure, Duration::from_millis(4));
        }
        if self.rng.random_bool(behaviour.hangs) {
            return (Outcome::Timeout, TIMEOUT);
        }
        let (now, worker) = (self.fixture.now, self.free.iter_mut().min().expect("there are workers"));
        *worker = now.max(*worker) + Duration::from_secs_f64(behaviour.work_ms * self.rng.random_range(0.5..1.5) / 1e3);
        if worker.since(now) > TIMEOUT { (Outcome::Timeout, TIMEOUT) } else { (Outcome::Success, worker.since(now)) }
    }
}
