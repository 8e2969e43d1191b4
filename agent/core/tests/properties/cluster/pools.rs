//! Hosts with bounded thread pools that call a modelled service. Like the libraries, they decide calls by the outlook,
//! and report in batches.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use breaker_core::backlog::{CallSource, InFlightChange, PoolUpdate, PoolUse};
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::Policy;
use breaker_core::registry::{Answer, Ask};
use breaker_core::services::permits::PermitId;

use super::load::{failure, lasting};
use super::world::World;
use crate::support::dice::Dice;
use crate::support::{CLIENT, S};

/// The callers and the service. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// Calls a second from each host.
    pub(crate) rate: f64,
    pub(crate) threads: usize,
    /// Whether the hosts report that size. The libraries' own reserve is not modelled.
    pub(crate) knows_pool: bool,
    pub(crate) can_wait: bool,
    pub(crate) timeout: u64,
    /// The median and the sigma of a log-normal latency.
    pub(crate) latency: f64,
    pub(crate) sigma: f64,
    /// The calls that the service handles at once.
    pub(crate) workers: usize,
    /// The shares of calls that take 8 s, that bypass the queue, that hang, and that are throttled at random.
    pub(crate) long_polls: f64,
    pub(crate) cached: f64,
    pub(crate) hanging: f64,
    pub(crate) throttled: f64,
    /// Calls a second beyond which the service throttles.
    pub(crate) quota: f64,
    /// Calls that each host starts at once, every 5 s.
    pub(crate) burst: usize,
    /// The time from one host's burst to the next host's.
    pub(crate) burst_gap: u64,
    /// Whether all calls fail at once.
    pub(crate) is_down: bool,
}

pub(crate) const NO_TIMEOUT: u64 = 1 << 40;

pub(crate) const HEALTHY: Load = Load {
    rate: 50.0,
    threads: 200,
    knows_pool: false,
    can_wait: false,
    timeout: 30_000,
    latency: 20.0,
    sigma: 0.4,
    workers: usize::MAX,
    long_polls: 0.0,
    cached: 0.0,
    hanging: 0.0,
    throttled: 0.0,
    quota: 1e9,
    burst: 0,
    burst_gap: 0,
    is_down: false,
};

/// What happened during one [`Pools::run`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seen {
    pub(crate) wanted: u32,
    pub(crate) rejected: u32,
    pub(crate) failed: u32,
    /// Successes that were delayed by less than 3 s.
    pub(crate) served: u32,
    /// The calls that were sent, and bypassed the queue.
    pub(crate) hits: u32,
    /// The most threads that one host had in use.
    pub(crate) threads: usize,
}

pub(crate) struct Pools {
    pub(crate) world: World,
    /// The hosts that make calls.
    pub(crate) callers: Range<usize>,
    dice: Dice,
    clients: Vec<Client>,
    calls: BTreeMap<u64, Pending>,
    started: u64,
    events: BTreeMap<u64, Vec<Event>>,
    queue: VecDeque<(u64, f64)>,
    hanging: Vec<(u64, f64)>,
    busy: usize,
    tokens: f64,
    seen: Seen,
}

#[derive(Clone, Default)]
struct Client {
    threads: usize,
    began: u32,
    /// Unreported outcomes, each with the breaker's generation at its start.
    ended: Vec<(Call, u32)>,
}

struct Pending {
    host: usize,
    began: u64,
    expected: u64,
    generation: u32,
    permit: Option<PermitId>,
}

enum Event {
    End(u64, Outcome),
    WorkerFree,
    AskAgain(usize),
}

impl Pools {
    pub(crate) fn new(hosts: usize, policy: &Policy, seed: u64) -> Self {
        let mut world =
            World::with(hosts, policy, |cluster| (cluster.recovery_timeout, cluster.shortest_span) = CLUSTER_TRIPS);
        world.step_ms = STEP;
        world.hosts.iter_mut().zip(1..).for_each(|(host, number)| host.rng = Dice::new(seed * 1_000 + number));
        Self {
            world,
            callers: 0..hosts,
            dice: Dice::new(seed),
            clients: vec![Client::default(); hosts],
            calls: BTreeMap::new(),
            started: 0,
            events: BTreeMap::new(),
            queue: VecDeque::new(),
            hanging: Vec::new(),
            busy: 0,
            tokens: 0.0,
            seen: Seen::default(),
        }
    }

    pub(crate) fn run(&mut self, load: Load, ms: u64) -> Seen {
        for elapsed in (0..ms).step_by(STEP as usize) {
            self.world.step();
            self.tokens = load.quota.min(self.tokens + load.quota * STEP as f64 / 1e3);
            for host in self.callers.clone() {
                let arrivals = (0..STEP * 2).filter(|_| self.uniform() < load.rate / 2e3).count();
                let burst = if elapsed % 5_000 == host as u64 * load.burst_gap { load.burst } else { 0 };
                (0..arrivals + burst).for_each(|_| self.request(host, load));
            }
            self.serve(load);
            if self.now().is_multiple_of(10) {
                self.world.ids().for_each(|host| self.send_batch(host, load));
            }
            if load.knows_pool && self.now().is_multiple_of(1_000) {
                self.callers.clone().for_each(|host| self.report_pool(host, load));
            }
        }
        std::mem::take(&mut self.seen)
    }

    /// Lets the service answer the calls that hang.
    pub(crate) fn release(&mut self) {
        self.queue.extend(self.hanging.drain(..));
    }

    /// Lets the service fail the calls that hang.
    pub(crate) fn give_up(&mut self) {
        std::mem::take(&mut self.hanging).into_iter().for_each(|(id, _)| self.end(id, Outcome::Failure));
    }

    fn request(&mut self, host: usize, load: Load) {
        self.seen.wanted += 1;
        if self.clients[host].threads < load.threads {
            self.attempt(host, load);
        }
    }

    /// A call that waits is not counted as a thread, because it can give that back.
    fn attempt(&mut self, host: usize, load: Load) {
        self.world.hosts[host].advance();
        let outlook = self.world.hosts[host].registry.services().outlook_of(self.world.now, S);
        let permit = if outlook.is_some_and(|of| !of.needs_permit && of.share.ppm() > 0) {
            self.clients[host].began += 1;
            None
        } else {
            match self.acquire(host, load) {
                Answer::Granted(granted) => Some(granted.permit),
                Answer::Rejected(wait) if wait.refusal.reason.code() == "pool_wait" => {
                    let pause = wait.refusal.retry_after.expect("a wait has an end");
                    return self.after(pause.as_millis() as u64, Event::AskAgain(host));
                }
                _ => {
                    self.seen.rejected += 1;
                    return;
                }
            }
        };
        self.clients[host].threads += 1;
        self.seen.threads = self.seen.threads.max(self.clients[host].threads);
        self.started += 1;
        let expected = self.send(self.started, load);
        self.calls.insert(
            self.started,
            Pending { host, began: self.now(), expected, generation: self.generation(host), permit },
        );
    }

    fn acquire(&mut self, host: usize, load: Load) -> Answer {
        let ask = Ask {
            service: S,
            holder: CLIENT,
            timeout: None,
            is_picked: false,
            source: CallSource { knows_pool: load.knows_pool, can_wait: load.can_wait, ..CallSource::default() },
        };
        self.world.hosts[host].context(|registry, context| registry.acquire(context, ask)).expect("the name is valid")
    }

    fn report_pool(&mut self, host: usize, load: Load) {
        let usage =
            PoolUse { held: self.clients[host].threads as u32, workers: load.threads as u32, is_service_pool: false };
        self.world.hosts[host].context(|registry, context| {
            if let Some(slot) = registry.services().find(S) {
                registry.update_pool(context, slot, PoolUpdate { usage, ..PoolUpdate::default() });
            }
        });
    }

    /// Hands a call to the service. Returns its latency without a queue.
    fn send(&mut self, id: u64, load: Load) -> u64 {
        let normal = (-2.0 * (1.0 - self.uniform()).ln()).sqrt() * (std::f64::consts::TAU * self.uniform()).cos();
        let work = (load.sigma * normal).exp();
        self.after(load.timeout, Event::End(id, Outcome::Timeout));
        if load.is_down {
            self.after(1, Event::End(id, Outcome::Failure));
            return 0;
        }
        if self.tokens < 1.0 || self.uniform() < load.throttled {
            self.after(load.latency as u64, Event::End(id, Outcome::Throttled));
            return 0;
        }
        self.tokens -= 1.0;
        if self.uniform() < load.hanging {
            self.hanging.push((id, work));
        } else if self.uniform() < load.long_polls {
            self.after(LONG_POLL, Event::End(id, Outcome::Success));
            return LONG_POLL;
        } else if self.uniform() < load.cached {
            self.seen.hits += 1;
            self.after(1, Event::End(id, Outcome::Success));
        } else {
            self.queue.push_back((id, work));
        }
        (work * load.latency) as u64
    }

    fn serve(&mut self, load: Load) {
        let now = self.now();
        while let Some(due) = self.events.first_entry().filter(|due| *due.key() <= now) {
            for event in due.remove() {
                match event {
                    Event::End(id, outcome) => self.end(id, outcome),
                    Event::WorkerFree => self.busy -= 1,
                    Event::AskAgain(host) => self.attempt(host, load),
                }
            }
        }
        while let Some((id, work)) = self.queue.pop_front_if(|_| self.busy < load.workers) {
            self.busy += 1;
            let took = (work * load.latency) as u64;
            self.after(took, Event::End(id, Outcome::Success));
            self.after(took, Event::WorkerFree);
        }
    }

    fn end(&mut self, id: u64, outcome: Outcome) {
        let Some(Pending { host, began, expected, generation, permit }) = self.calls.remove(&id) else { return };
        let took = self.now() - began;
        self.clients[host].threads -= 1;
        self.seen.served += u32::from(outcome == Outcome::Success && took < expected + 3_000);
        self.seen.failed += u32::from(outcome != Outcome::Success);
        let call = if outcome == Outcome::Failure { failure("connection_refused") } else { Call::of(outcome) };
        let call = lasting(took, call);
        match permit {
            Some(permit) => _ = self.world.hosts[host].report_call(permit, &call).expect("the permit is outstanding"),
            None => self.clients[host].ended.push((call, generation)),
        }
    }

    fn send_batch(&mut self, host: usize, load: Load) {
        let ended = std::mem::take(&mut self.clients[host].ended);
        let change = InFlightChange {
            began: std::mem::take(&mut self.clients[host].began),
            ended: ended.len() as u32,
            source: CallSource { knows_pool: load.knows_pool, can_wait: load.can_wait, ..CallSource::default() },
        };
        if (change.began, change.ended) == (0, 0) {
            return;
        }
        let current = self.generation(host);
        self.world.hosts[host].context(|registry, context| {
            registry.used(context, S, change.began, 0).expect("the name is valid");
            registry.track_in_flight(context, S, change);
            for (call, generation) in ended {
                if generation == current {
                    registry.report_unasked(context, S, &call, 1).expect("the name is valid");
                } else {
                    registry.report_late(context, S, &call, 1);
                }
            }
        });
    }

    fn generation(&self, host: usize) -> u32 {
        self.world.hosts[host].registry.services().view(S).map_or(0, |service| service.breaker.generation())
    }

    fn after(&mut self, ms: u64, event: Event) {
        self.events.entry(self.now() + ms).or_default().push(event);
    }

    fn now(&self) -> u64 {
        self.world.now.as_nanos() / 1_000_000
    }

    fn uniform(&mut self) -> f64 {
        self.dice.below(1 << 30) as f64 / f64::from(1 << 30)
    }
}

const STEP: u64 = 2;
const LONG_POLL: u64 = 8_000;

/// The agent's defaults for a cluster trip's recovery timeout and for the shortest judged span.
const CLUSTER_TRIPS: (Duration, usize) = (Duration::from_millis(100), 0);
