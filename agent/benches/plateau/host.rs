//! A real driver under a simulated clock, with ordinary traffic to each of its services.
//!
//! A service gets 20 calls a second from each caller. Their latency is log-normal, with a median of 5 to 200 ms and a 99th
//! percentile of four times that. One call in 500 takes 20 times as long, and one in 200 fails. A step reports all calls
//! since the last one in a batch, so long steps make weeks pass quickly.

use std::f64::consts::TAU;
use std::sync::Arc;
use std::time::Duration;

use breaker_agent::config::Config;
use breaker_agent::core::cluster::peers::Channel;
use breaker_agent::core::digest::{Liveness, PeerReport};
use breaker_agent::core::members::MemberView;
use breaker_agent::core::name::{HostId, ServiceName};
use breaker_agent::core::switches::RuleSwitches;
use breaker_agent::core::time::MonoTime;
use breaker_agent::driver::{Driver, Identity, Outlets};
use breaker_agent::mail::{GossipNews, Mail, Published, SavePart, SavedPage};
use breaker_agent::storage::Loaded;
use breaker_client::wire::{BatchEntry, CallReport, GossipHealth, Hold, Permit, Pick, Request, Response};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{mpsc, oneshot, watch};

use crate::allocator::allocated;

pub(crate) const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const HOUR: Duration = Duration::from_secs(3_600);
pub(crate) const DAY: Duration = Duration::from_secs(86_400);

#[derive(Clone, Copy)]
pub(crate) struct Workload {
    pub(crate) services: usize,
    /// The named applications that call each service.
    pub(crate) callers: usize,
    /// Other hosts, which publish the same rates and failure digests as this one.
    pub(crate) peers: usize,
    /// How many of the services have an outage, and how often.
    pub(crate) outages: (usize, Duration),
}

pub(crate) struct Host {
    workload: Workload,
    driver: Driver,
    published: watch::Receiver<Published>,
    now: MonoTime,
    outage_at: MonoTime,
    rng: StdRng,
    /// The bytes allocated before the first call.
    idle: isize,
}

impl Host {
    pub(crate) fn new(workload: Workload) -> Self {
        let (driver, published) = driver(workload);
        let (now, rng) = (MonoTime::START, StdRng::seed_from_u64(1));
        let mut host = Self { workload, driver, published, now, outage_at: now + workload.outages.1, rng, idle: 0 };
        host.pass(SECOND);
        Self { idle: allocated(), ..host }
    }

    pub(crate) fn age(&self) -> Duration {
        self.now.since(MonoTime::START)
    }

    /// Makes calls until the agent has run for `age`. Each step reports `samples` latencies for each service and caller.
    pub(crate) fn run_until(&mut self, age: Duration, step: Duration, samples: u32) {
        while self.age() < age {
            self.pass(step);
            let calls = (step.as_secs() as u32 * RATE).min(BATCH_CALLS_MAX) / samples;
            for caller in 0..self.workload.callers {
                for service in 0..self.workload.services {
                    let entries = self.batch(service, calls, samples);
                    self.ask(caller, Request::ReportBatch { entries });
                }
            }
            if self.now >= self.outage_at {
                self.outage_at = self.now + self.workload.outages.1;
                self.outage();
            }
        }
    }

    /// The allocated bytes for each service, without the logs of events and rejections, which have limits per host.
    pub(crate) fn bytes_per_service(&mut self) -> usize {
        let all = allocated() - self.idle;
        let (empty, _published) = driver(self.workload);
        let before = allocated();
        let saved = Some(self.saved(SavePart::Agent).saved);
        let _with_logs = empty.restored(Loaded { saved, set_aside: None }, Duration::ZERO);
        (all - (allocated() - before)).cast_unsigned() / self.workload.services
    }

    pub(crate) fn saved(&mut self, part: SavePart) -> SavedPage {
        let (answer, mut answered) = oneshot::channel();
        self.driver.apply(self.now, Mail::Save { part, answer });
        answered.try_recv().expect("the driver answers at once")
    }

    fn batch(&mut self, service: usize, calls: u32, samples: u32) -> Vec<BatchEntry> {
        let mut entries = Vec::new();
        for _ in 0..samples {
            let call = CallReport::success().took(self.latency(service));
            entries.push(BatchEntry { service: name(service), call, repeat: calls });
            if self.rng.random_bool((f64::from(calls) / 200.0).min(0.5)) {
                entries.push(BatchEntry { service: name(service), call: self.failure(), repeat: 1 });
            }
        }
        entries
    }

    /// The first services fail for five seconds. Their calls continue until none has been rejected for as long.
    fn outage(&mut self) {
        let (mut seconds, mut calm) = (0, 0);
        while calm < 5 {
            self.pass(SECOND);
            (seconds, calm) = (seconds + 1, calm + 1);
            for service in (0..self.workload.outages.0).flat_map(|service| [service; 5]) {
                let acquire = Request::Acquire {
                    service: name(service),
                    timeout_us: None,
                    hold: Hold::Detached,
                    pick: Pick::Agent,
                };
                let Response::Granted(Permit { id: Some(permit), .. }) = self.ask(0, acquire) else {
                    calm = 0;
                    continue;
                };
                let call =
                    if seconds <= 5 { self.failure() } else { CallReport::success().took(self.latency(service)) };
                self.ask(0, Request::Report { permit, call });
            }
            assert!(seconds < 600, "the services do not recover");
        }
    }

    fn latency(&mut self, service: usize) -> Duration {
        let median = [0.005, 0.02, 0.05, 0.2][service % 4] * if self.rng.random_bool(0.002) { 20.0 } else { 1.0 };
        let (radius, angle) = (1.0 - self.rng.random::<f64>(), TAU * self.rng.random::<f64>());
        Duration::from_secs_f64(median * (0.6 * (-2.0 * radius.ln()).sqrt() * angle.cos()).exp())
    }

    fn failure(&mut self) -> CallReport {
        CallReport::failure(["http_500", "http_503", "connect"][self.rng.random_range(0..3)])
    }

    fn ask(&mut self, caller: usize, request: Request) -> Response {
        let (answer, mut answered) = oneshot::channel();
        let service = ServiceName::parse(&format!("application-{caller}")).ok();
        self.driver.apply(self.now, Mail::Question { uid: Some(1_000), service, request, answer });
        let response = answered.try_recv().expect("the driver answers at once");
        assert!(!matches!(response, Response::Failed(_)), "{response:?}");
        response
    }

    /// Wakes the driver in each of the last seconds, often enough for it to sample the history of all services.
    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        for left in (0..(self.workload.services as u32).div_ceil(256).min(time.as_secs() as u32)).rev() {
            self.now = end.before(SECOND * left);
            self.driver.wake(self.now);
        }
        if self.workload.peers > 0 {
            self.gossip();
        }
    }

    fn gossip(&mut self) {
        let Published { host: status, digests, .. } = self.published.borrow().clone();
        let peers: Vec<_> = (0..self.workload.peers).map(peer).collect();
        let mut news = vec![GossipNews::Members(peers.clone())];
        for MemberView { node, .. } in peers {
            news.push(GossipNews::Status { host: node.clone(), incarnation: 1, status: status.clone() });
            news.extend(digests.values().cloned().map(|digest| GossipNews::Report {
                peer_report: Box::new(PeerReport { host: node.clone(), incarnation: 1, age: Duration::ZERO, digest }),
                way: Channel::Alert,
            }));
        }
        news.into_iter().for_each(|news| self.driver.apply(self.now, Mail::Gossip(news)));
    }
}

fn driver(workload: Workload) -> (Driver, watch::Receiver<Published>) {
    let config = Arc::new(Config::default());
    let (published_to, published) = watch::channel(Published::default());
    let outlets = Outlets {
        published: published_to,
        alerts: mpsc::channel(1).0,
        questions: mpsc::channel(1).0,
        pings: None,
        observer: None,
        page: None,
        happened: watch::channel(0).0,
        config: watch::channel(Arc::clone(&config)).0,
        reload: None,
        save: None,
        log: None,
    };
    let identity =
        Identity { node: "bench".to_owned(), incarnation: 1, born_ms: 1_800_000_000_000, ..Identity::default() };
    let gossip = if workload.peers > 0 { GossipHealth::Running } else { GossipHealth::Off };
    (Driver::new(config, identity, gossip, RuleSwitches::ON, outlets), published)
}

fn peer(number: usize) -> MemberView {
    MemberView {
        node: HostId::new(&format!("peer-{number}")),
        zone: None,
        address: ([127, 0, 0, 1], number as u16).into(),
        incarnation: 1,
        liveness: Liveness::Live,
        last_contact: Duration::ZERO,
        digests: 0,
        agent: None,
    }
}

fn name(service: usize) -> String {
    format!("service-{service:06}.internal")
}

/// The calls per second of one caller to one service.
const RATE: u32 = 20;

/// The agent refuses a larger batch.
const BATCH_CALLS_MAX: u32 = 1 << 20;

const SECOND: Duration = Duration::from_secs(1);
