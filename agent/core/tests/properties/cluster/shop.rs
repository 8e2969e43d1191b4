//! Pages of several calls in turn, from each host of a [`World`] to a service with a queue.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use breaker_core::backlog::{CallSource, PoolUpdate, PoolUse};
use breaker_core::breaker::notice::Notice;
use breaker_core::breaker::state::StateKind;
use breaker_core::calls::progress::Progress;
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::Policy;
use breaker_core::reason::Reason;
use breaker_core::registry::{Answer, Ask};
use breaker_core::services::permits::PermitId;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::load::{failure, lasting};
use super::world::World;
use crate::support::{CLIENT, S};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Pages {
    pub(crate) hosts: usize,
    pub(crate) users: Users,
    pub(crate) calls: u32,
    /// The time between two calls.
    pub(crate) gap_ms: u64,
    pub(crate) has_scopes: bool,
    /// The pool size that each host reports. It limits nothing.
    pub(crate) pool: Option<u32>,
    /// When a page is given up, and the outcome of its call.
    pub(crate) patience: (u64, Outcome),
}

/// On all hosts together.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Users {
    PerSecond(f64),
    /// Each begins its next page at once, or after about this pause if the last one was lost.
    Workers {
        count: usize,
        pause_ms: u64,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Backend {
    /// None while it is frozen.
    pub(crate) slots: usize,
    pub(crate) work_ms: u64,
    pub(crate) is_down: bool,
    /// The share of the calls that hold their slot for [`HANG_MS`] instead.
    pub(crate) hanging: f64,
    /// Whether it skips the calls that were given up.
    pub(crate) sees_cancellations: bool,
}

/// What has happened in one run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) pages: u64,
    /// Those of them that took at most 3 s.
    pub(crate) served: u64,
    pub(crate) rejected_at_once: u64,
    pub(crate) rejected_halfway: u64,
    pub(crate) answers: u64,
    pub(crate) total_latency_ms: u64,
    pub(crate) longest_queue: usize,
}

pub(crate) struct Shop {
    pub(crate) world: World,
    pages: Pages,
    rng: StdRng,
    now: u64,
    run_began: u64,
    /// The next step of each page that is not queued.
    due: BTreeMap<u64, Vec<Step>>,
    in_flight: BTreeMap<u64, (Page, PermitId, u64)>,
    queue: VecDeque<u64>,
    busy: usize,
    sent: u64,
    counts: Counts,
}

#[derive(Clone, Copy)]
struct Page {
    host: usize,
    began: u64,
    calls: u32,
    succeeded_at: u64,
}

#[derive(Clone, Copy)]
enum Step {
    Begin { host: usize },
    Call(Page),
    Answer { call: u64, is_down: bool },
    GiveUp { call: u64 },
}

pub(crate) const PAGES: Pages = Pages {
    hosts: 3,
    users: Users::PerSecond(15.0),
    calls: 6,
    gap_ms: 0,
    has_scopes: true,
    pool: None,
    patience: (5_000, Outcome::Abandoned),
};

pub(crate) const AMPLE: Backend =
    Backend { slots: 10_000, work_ms: 10, is_down: false, hanging: 0.0, sees_cancellations: true };

impl Shop {
    pub(crate) fn new(pages: Pages, policy: &Policy, seed: u64) -> Self {
        let mut world = World::with(pages.hosts, policy, |cluster| {
            (cluster.shortest_span, cluster.recovery_timeout) = (1, Duration::from_millis(100));
        });
        world.step_ms = STEP_MS;
        let workers = if let Users::Workers { count, .. } = pages.users { count } else { 0 };
        Self {
            world,
            pages,
            rng: StdRng::seed_from_u64(seed),
            now: 0,
            run_began: 0,
            due: [(STEP_MS, (0..workers).map(|worker| Step::Begin { host: worker % pages.hosts }).collect())].into(),
            in_flight: BTreeMap::new(),
            queue: VecDeque::new(),
            busy: 0,
            sent: 0,
            counts: Counts::default(),
        }
    }

    pub(crate) fn run(&mut self, seconds: u64, backend: Backend) -> Counts {
        self.run_began = self.now;
        while self.now < self.run_began + seconds * 1_000 {
            self.world.step();
            self.now += STEP_MS;
            if matches!(self.pages.users, Users::PerSecond(rate) if self.rng.random_bool(rate * STEP_MS as f64 / 1e3)) {
                let host = self.rng.random_range(self.world.ids());
                self.take(Step::Begin { host });
            }
            self.due.remove(&self.now).into_iter().flatten().for_each(|step| self.take(step));
            self.serve(backend);
            if let Some(workers) = self.pages.pool.filter(|_| self.now.is_multiple_of(1_000)) {
                self.report_pools(workers);
            }
        }
        std::mem::take(&mut self.counts)
    }

    pub(crate) fn trips(&self) -> usize {
        let notices = self.world.hosts.iter().flat_map(|host| &host.notices);
        notices.filter(|(_, notice)| notice.trip().is_some()).count()
    }

    /// Whether a breaker has closed after a trip or an overload.
    pub(crate) fn has_closed(&self) -> bool {
        let mut notices = self.world.hosts.iter().flat_map(|host| &host.notices);
        notices.any(|(_, notice)| matches!(notice, Notice::Changed(change) if change.to == StateKind::Closed))
    }

    fn report_pools(&mut self, workers: u32) {
        for (index, host) in self.world.hosts.iter_mut().enumerate() {
            let held = self.in_flight.values().filter(|(page, ..)| page.host == index).count() as u32;
            let update = PoolUpdate { usage: PoolUse { held, workers, ..PoolUse::default() }, ..PoolUpdate::default() };
            let slot = host.registry.services().find(S).expect("the service was called");
            host.context(|registry, context| registry.update_pool(context, slot, update));
        }
    }

    fn serve(&mut self, backend: Backend) {
        while self.busy < backend.slots
            && let Some(call) = self.queue.pop_front()
        {
            if self.in_flight.contains_key(&call) || !backend.sees_cancellations {
                self.busy += 1;
                let hangs = backend.hanging > 0.0 && self.rng.random_bool(backend.hanging);
                let work_ms = if hangs { HANG_MS } else { backend.work_ms * self.rng.random_range(85..=112) / 100 };
                self.schedule(work_ms, Step::Answer { call, is_down: backend.is_down });
            }
        }
        self.counts.longest_queue = self.counts.longest_queue.max(self.queue.len());
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Begin { host } => {
                self.counts.pages += 1;
                self.call(Page { host, began: self.now, calls: 0, succeeded_at: 0 });
            }
            Step::Call(page) => self.call(page),
            Step::Answer { call, is_down } => {
                self.busy -= 1;
                self.end(call, if is_down { failure("grpc_14") } else { Call::of(Outcome::Success) });
            }
            Step::GiveUp { call } => self.end(call, Call::of(self.pages.patience.1)),
        }
    }

    fn call(&mut self, page: Page) {
        let Some(left) = (page.began + self.pages.patience.0).checked_sub(self.now) else { return self.lose(page) };
        let levels = u8::from(self.pages.has_scopes && page.calls > 0);
        let progress = Progress { levels, ago: Duration::from_millis(self.now - page.succeeded_at) };
        let source =
            CallSource { knows_pool: self.pages.pool.is_some(), can_wait: true, progress, ..CallSource::default() };
        let ask = Ask { service: S, holder: CLIENT, timeout: None, is_picked: false, source };
        match self.world.hosts[page.host].context(|registry, context| registry.acquire(context, ask)) {
            Ok(Answer::Granted(granted)) => {
                self.sent += 1;
                self.in_flight.insert(self.sent, (page, granted.permit, self.now));
                self.queue.push_back(self.sent);
                self.schedule(left, Step::GiveUp { call: self.sent });
            }
            Ok(Answer::Rejected(rejected)) if rejected.refusal.reason == Reason::PoolWait => {
                self.schedule(rejected.refusal.retry_after.unwrap_or_default().as_millis() as u64, Step::Call(page));
            }
            Ok(Answer::Rejected(_)) => {
                self.counts.rejected_at_once += u64::from(page.calls == 0);
                self.counts.rejected_halfway += u64::from(page.calls > 0);
                self.lose(page);
            }
            answer => panic!("the service is not tracked: {answer:?}"),
        }
    }

    fn end(&mut self, number: u64, call: Call) {
        let Some((page, permit, sent_at)) = self.in_flight.remove(&number) else { return };
        let call = lasting(self.now - sent_at, call);
        self.world.hosts[page.host].report_call(permit, &call).expect("the permit is outstanding");
        if call.outcome != Outcome::Success {
            return self.lose(page);
        }
        self.counts.answers += 1;
        self.counts.total_latency_ms += self.now - sent_at;
        if page.calls + 1 < self.pages.calls {
            let page = Page { calls: page.calls + 1, succeeded_at: self.now, ..page };
            return self.schedule(self.pages.gap_ms, Step::Call(page));
        }
        self.counts.served += u64::from(page.began > self.run_began && self.now - page.began <= 3_000);
        if matches!(self.pages.users, Users::Workers { .. }) {
            self.schedule(0, Step::Begin { host: page.host });
        }
    }

    fn lose(&mut self, page: Page) {
        if let Users::Workers { pause_ms, .. } = self.pages.users {
            let pause_ms = self.rng.random_range(pause_ms / 2..=pause_ms * 3 / 2);
            self.schedule(pause_ms, Step::Begin { host: page.host });
        }
    }

    fn schedule(&mut self, after_ms: u64, step: Step) {
        self.due.entry((self.now + after_ms.max(1)).next_multiple_of(STEP_MS)).or_default().push(step);
    }
}

impl Counts {
    pub(crate) fn percent_served(self) -> u64 {
        self.served * 100 / self.pages.max(1)
    }

    pub(crate) fn mean_latency_ms(self) -> u64 {
        self.total_latency_ms / self.answers.max(1)
    }
}

const STEP_MS: u64 = 2;
const HANG_MS: u64 = 5_000;
