//! Plays one host, in steps of 2 ms. Calls take about 200 ms, and time out after 2 s. The job starts at 10 s.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use breaker_core::backlog::CallSource;
use breaker_core::calls::wait::{Wait, WaitClass};
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::Policy;
use breaker_core::registry::{Answer, Ask};
use breaker_core::services::permits::PermitId;
use breaker_core::time::MonoTime;
use rand_core::Rng;

use crate::support::{CLIENT, Fixture};

pub(super) struct System {
    pub(super) service: Service,
    pub(super) policy: Policy,
    /// Calls a second; at most four before the job starts.
    pub(super) users: u64,
    pub(super) processes: usize,
    /// The processes and users are divided among so many names, which are paced apart as on separate hosts.
    pub(super) names: usize,
    /// In each process.
    pub(super) workers: usize,
    /// Set if the workers have no `wait`, and ask again after about this time.
    pub(super) pause_ms: Option<u64>,
    /// Whether a throttled call has a `Retry-After`, for which its worker sleeps.
    pub(super) has_retry_after: bool,
    pub(super) seconds: u64,
    /// The job is descheduled for this long every three seconds.
    pub(super) stall_ms: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Service {
    Healthy,
    /// Calls a second.
    Quota(u64),
    /// The first quota, and the second from 40 s.
    ChangingQuota(u64, u64),
    /// So many calls in each fixed window of so many seconds.
    Window(u64, u64),
    /// It works on so many calls at once, and queues the rest.
    Slots(usize),
    /// For so many seconds from 30 s.
    Outage(u64),
    /// This percentage of the calls, at any load.
    Errors(u64),
    Throttles(u64),
}

/// The lists hold times in milliseconds.
#[derive(Default)]
pub(super) struct Run {
    arrived: Vec<u64>,
    users: Vec<u64>,
    items: Vec<u64>,
    pub(super) failed: u64,
    pub(super) longest_wait_ms: u64,
}

#[derive(Clone, Copy)]
struct Queue {
    calls: usize,
    refused_since: Option<u64>,
    next_attempt: u64,
}

struct Host {
    fixture: Fixture,
    names: Vec<String>,
    service: Service,
    /// When each slot of the service is free.
    free_at: Vec<u64>,
    in_flight: BTreeMap<(u64, PermitId), (Call, Option<usize>)>,
    run: Run,
}

impl Default for System {
    fn default() -> Self {
        Self {
            service: Service::Healthy,
            policy: Policy::default(),
            users: 4,
            processes: 1,
            names: 1,
            workers: 18,
            pause_ms: None,
            has_retry_after: false,
            seconds: 90,
            stall_ms: 0,
        }
    }
}

impl System {
    pub(super) fn run(self) -> Run {
        let (fixture, slots) =
            (Fixture::new(self.policy), if let Service::Slots(slots) = self.service { slots } else { 1 });
        let mut host = Host {
            fixture,
            names: (0..self.names).map(|number| format!("api-{number}")).collect(),
            service: self.service,
            free_at: vec![0; slots],
            in_flight: BTreeMap::new(),
            run: Run::default(),
        };
        let (queues, calls) = if self.pause_ms.is_some() { (self.workers, 1) } else { (self.processes, self.workers) };
        let mut queues = vec![Queue { calls, refused_since: None, next_attempt: JOB_MS }; queues];
        let mut sleeping = Vec::new();
        for now in (0..self.seconds * 1_000).step_by(2) {
            host.fixture.at_ms(now);
            while let Some(first) = host.in_flight.first_entry().filter(|first| first.key().0 <= now) {
                let ((_, permit), (mut call, queue)) = first.remove_entry();
                call.retry_after.take_if(|_| !self.has_retry_after);
                host.fixture.report_call(permit, &call).expect("the permit is out");
                sleeping
                    .extend(queue.map(|queue| (now + call.retry_after.unwrap_or_default().as_millis() as u64, queue)));
            }
            sleeping.extract_if(.., |(until, _)| *until <= now).for_each(|(_, queue)| queues[queue].calls += 1);
            if host.draw(500) < if now < JOB_MS { self.users.min(4) } else { self.users } {
                host.run.arrived.push(now);
                host.call(now, Wait::default(), None);
            }
            for (index, queue) in queues.iter_mut().enumerate().filter(|_| now % 3_000 >= self.stall_ms) {
                host.serve(now, index, queue, self.pause_ms);
            }
        }
        host.run
    }
}

impl Host {
    fn serve(&mut self, now: u64, index: usize, queue: &mut Queue, pause_ms: Option<u64>) {
        while queue.calls > 0 && now >= queue.next_attempt {
            let since = queue.refused_since.take().unwrap_or(now);
            let class = if pause_ms.is_some() { WaitClass::Immediate } else { WaitClass::Job };
            self.run.longest_wait_ms = self.run.longest_wait_ms.max(now - since);
            if self.call(now, Wait { class, since: MonoTime::from_millis(since) }, Some(index)) {
                queue.calls -= 1;
            } else {
                let pause = pause_ms.unwrap_or(((now - since) / 4).clamp(1, 100));
                (queue.refused_since, queue.next_attempt) = (Some(since), now + pause - self.draw(pause / 4 + 1));
            }
        }
    }

    /// Returns whether the call is sent.
    fn call(&mut self, now: u64, wait: Wait, queue: Option<usize>) -> bool {
        let source = CallSource { can_wait: true, wait, ..CallSource::default() };
        let service = &self.names[queue.unwrap_or(self.run.arrived.len()) % self.names.len()];
        let ask = Ask { service, holder: CLIENT, timeout: None, is_picked: false, source };
        let Ok(Answer::Granted(granted)) = self.fixture.context(|registry, context| registry.acquire(context, ask))
        else {
            return false;
        };
        let (outcome, took) = self.answer(now);
        match (outcome, queue) {
            (Outcome::Success, Some(_)) => self.run.items.push(now),
            (Outcome::Success, None) => self.run.users.push(now),
            _ => self.run.failed += 1,
        }
        let window = if let Service::Window(_, seconds) = self.service { seconds } else { 1 };
        let retry_after = (outcome == Outcome::Throttled).then(|| Duration::from_secs(window - now / 1_000 % window));
        let call = Call { duration: Some(Duration::from_millis(took)), retry_after, ..Call::of(outcome) };
        self.in_flight.insert((now + took, granted.permit), (call, queue));
        true
    }

    fn answer(&mut self, now: u64) -> (Outcome, u64) {
        let (work, percent) = (160 + self.draw(81), if now < JOB_MS { 100 } else { self.draw(100) });
        self.free_at.sort_unstable();
        let free_at = self.free_at[0].max(now);
        let service = match self.service {
            Service::ChangingQuota(first, second) => Service::Quota(if now < 40_000 { first } else { second }),
            service => service,
        };
        match service {
            Service::Outage(seconds) if (30..30 + seconds).contains(&(now / 1_000)) => (Outcome::Failure, 20),
            Service::Errors(share) if percent < share => (Outcome::Failure, 20),
            Service::Throttles(share) if percent < share => (Outcome::Throttled, 20),
            Service::Quota(_) if free_at > now + 1_000 => (Outcome::Throttled, 20),
            Service::Quota(rate) => {
                self.free_at[0] = free_at + 1_000 / rate;
                (Outcome::Success, work)
            }
            Service::Window(calls, seconds) if self.run.served(now / 1_000 / seconds * seconds..u64::MAX) >= calls => {
                (Outcome::Throttled, 20)
            }
            Service::Slots(_) => {
                self.free_at[0] = free_at + work;
                Some((Outcome::Success, free_at + work - now))
                    .filter(|(_, took)| *took <= 2_000)
                    .unwrap_or((Outcome::Timeout, 2_000))
            }
            _ => (Outcome::Success, work),
        }
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.fixture.rng.next_u64() % below
    }
}

impl Run {
    pub(super) fn items(&self, seconds: Range<u64>) -> u64 {
        count(&self.items, &seconds)
    }

    pub(super) fn served(&self, seconds: Range<u64>) -> u64 {
        count(&self.users, &seconds) + self.items(seconds)
    }

    pub(super) fn users_percent(&self, seconds: Range<u64>) -> u64 {
        count(&self.users, &seconds) * 100 / count(&self.arrived, &seconds)
    }

    /// The most items that began at once, from this second on.
    pub(super) fn largest_burst(&self, from: u64) -> usize {
        self.items.chunk_by(u64::eq).filter(|burst| burst[0] >= from * 1_000).map(<[u64]>::len).max().unwrap_or(0)
    }
}

fn count(times: &[u64], seconds: &Range<u64>) -> u64 {
    let before = |second| times.partition_point(|at| at / 1_000 < second) as u64;
    before(seconds.end) - before(seconds.start)
}

const JOB_MS: u64 = 10_000;
