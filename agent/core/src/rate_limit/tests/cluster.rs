//! Hosts that call one limited name, and exchange their reports in steps of 5 ms.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::calls::wait::WaitClass;
use crate::digest::Liveness;
use crate::members::MemberView;
use crate::name::{HostId, ServiceName};
use crate::policy::{RateLimit, Scope};
use crate::rate_limit::{CallEvent, RateLimits, Reporter};
use crate::time::MonoTime;

pub(super) struct Cluster {
    pub(super) limit: RateLimit,
    pub(super) now: MonoTime,
    pub(super) hosts: Vec<Host>,
    /// The pairs of hosts, the lower first, that do not hear each other.
    pub(super) cut: BTreeSet<(usize, usize)>,
    pub(super) loss: f64,
    pub(super) calls: Vec<Call>,
    pub(super) reports: usize,
    rng: StdRng,
}

pub(super) struct Host {
    pub(super) limits: RateLimits,
    /// Calls a second that arrive at random, and how many arrive together.
    pub(super) users: (f64, u32),
    /// The class of a backlog.
    pub(super) backlog: Option<WaitClass>,
    asks_at: MonoTime,
    /// When it last had a link to each host.
    linked_at: Vec<MonoTime>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) at: MonoTime,
    pub(super) host: usize,
    pub(super) class: WaitClass,
    pub(super) is_allowed: bool,
}

pub(super) fn name() -> ServiceName {
    ServiceName::parse("api").unwrap()
}

fn id(host: usize) -> HostId {
    HostId::new(&format!("h{host:03}"))
}

impl Cluster {
    pub(super) fn new(hosts: usize, calls: u32, per_seconds: u64, seed: u64) -> Self {
        let now = MonoTime::from_millis(10_000);
        let host = |_| Host {
            limits: RateLimits::default(),
            users: (0.0, 1),
            backlog: None,
            asks_at: now,
            linked_at: vec![now; hosts],
        };
        let limit = RateLimit { calls, per: Duration::from_secs(per_seconds), scope: Scope::Cluster };
        let (hosts, rng) = ((0..hosts).map(host).collect(), StdRng::seed_from_u64(seed));
        let mut cluster =
            Self { limit, now, hosts, cut: BTreeSet::new(), loss: 0.0, calls: Vec::new(), reports: 0, rng };
        cluster.update_members();
        cluster
    }

    /// Starts backlogs within a quarter of a second.
    pub(super) fn start(&mut self, hosts: impl IntoIterator<Item = usize>, class: WaitClass) {
        for host in hosts {
            let asks_at = self.now + Duration::from_millis(self.rng.random_range(0..250));
            (self.hosts[host].backlog, self.hosts[host].asks_at) = (Some(class), asks_at);
        }
    }

    pub(super) fn isolate(&mut self, host: usize) {
        self.cut.extend((0..self.hosts.len()).map(|other| (host.min(other), host.max(other))));
    }

    pub(super) fn ask(&mut self, host: usize, class: WaitClass) -> Result<(), Duration> {
        let limits = &mut self.hosts[host].limits;
        let delay = limits.delay(self.now, &name(), self.limit, class);
        limits.record(self.now, &name(), self.limit, class, delay.map_or(CallEvent::Allowed, |_| CallEvent::Refused));
        if delay.is_none() || class == WaitClass::Immediate {
            self.calls.push(Call { at: self.now, host, class, is_allowed: delay.is_none() });
        }
        delay.map_or(Ok(()), Err)
    }

    /// Returns the calls of these seconds.
    pub(super) fn run(&mut self, seconds: f64) -> Vec<Call> {
        let (first, end) = (self.calls.len(), self.now + Duration::from_secs_f64(seconds));
        while self.now < end {
            self.now = self.now + STEP;
            if self.now.as_nanos().is_multiple_of(1_000_000_000) {
                self.update_members();
            }
            for host in 0..self.hosts.len() {
                self.call(host);
            }
            for host in 0..self.hosts.len() {
                self.report(host);
            }
        }
        self.calls[first..].to_vec()
    }

    /// The most calls that were allowed in any period of the limit.
    pub(super) fn peak(&self, calls: &[Call]) -> u32 {
        let times: Vec<_> = calls.iter().filter(|call| call.is_allowed).map(|call| call.at).collect();
        let within =
            |(first, at): (usize, &MonoTime)| times[first..].partition_point(|later| *later < *at + self.limit.per);
        times.iter().enumerate().map(within).max().unwrap_or(0) as u32
    }

    fn call(&mut self, host: usize) {
        let (rate, together) = self.hosts[host].users;
        let mut expected = rate * STEP.as_secs_f64() / f64::from(together);
        while expected > 0.0 {
            if self.rng.random_bool(expected.min(1.0)) {
                (0..together).for_each(|_| _ = self.ask(host, WaitClass::Immediate));
            }
            expected -= 1.0;
        }
        while let Some(class) = self.hosts[host].backlog.filter(|_| self.hosts[host].asks_at <= self.now) {
            if let Err(delay) = self.ask(host, class) {
                self.hosts[host].asks_at = self.now + delay.min(Duration::from_millis(100));
            }
        }
    }

    fn report(&mut self, host: usize) {
        let mut reports = Vec::new();
        self.hosts[host].limits.review(self.now, &id(host), &mut reports);
        for outgoing in reports {
            self.reports += 1;
            for peer in (0..self.hosts.len()).filter(|peer| *peer != host) {
                if !self.cut.contains(&(host.min(peer), host.max(peer))) && !self.rng.random_bool(self.loss) {
                    let from = Reporter { host: id(host), incarnation: 1, sequence: self.now.as_nanos() };
                    self.hosts[peer].limits.receive(self.now, &name(), self.limit, from, outgoing.report);
                }
            }
        }
    }

    /// Gossip relays heartbeats, so a peer is silent only if one of the two has no link at all.
    fn update_members(&mut self) {
        let (now, count) = (self.now, self.hosts.len());
        let is_isolated = |host: usize| self.cut.contains(&(host, host));
        for (index, host) in self.hosts.iter_mut().enumerate() {
            let member = |peer: usize| {
                if !is_isolated(index) && !is_isolated(peer) {
                    host.linked_at[peer] = now;
                }
                let last_contact = now.since(host.linked_at[peer]);
                MemberView {
                    node: id(peer),
                    zone: None,
                    address: ([127, 0, 0, 1], 1).into(),
                    incarnation: 1,
                    liveness: if last_contact < Duration::from_secs(3) { Liveness::Live } else { Liveness::Silent },
                    last_contact,
                    digests: 0,
                    agent: None,
                }
            };
            let members: Vec<_> = (0..count).filter(|peer| *peer != index).map(member).collect();
            host.limits.membership.update(&members, &BTreeSet::new());
        }
    }
}

const STEP: Duration = Duration::from_millis(5);
