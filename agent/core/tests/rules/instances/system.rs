//! Hosts that choose among instances with bounded workers, as the libraries do, and exchange their evidence.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_core::instances::{Observation, Siblings};
use breaker_core::name::HostId;
use breaker_core::time::MonoTime;

use crate::support::dice::Dice;

#[derive(Clone, Copy, Debug)]
pub(super) struct System {
    pub(super) hosts: usize,
    pub(super) instances: usize,
    /// Calls a second of all hosts. One takes 100 ms.
    pub(super) rate: f64,
    pub(super) utilization: f64,
    /// The share of calls that take a twentieth of the time.
    pub(super) cache_hits: f64,
    /// The standard deviation of the logarithm of a further factor on each call's time.
    pub(super) spread: f64,
    /// What the last instance adds to each call, even while it is healthy.
    pub(super) distance_ms: u64,
    /// A longer call is bad.
    pub(super) late_ms: u64,
    pub(super) balancer: Balancer,
    pub(super) seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Balancer {
    Joined,
    /// Joined hosts with an ordered list.
    Ordered,
    Apart,
    Random,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Errors(f64),
    Hangs(f64),
    Slower(f64),
    /// Its answers take so many times as long, but hold no worker for that.
    Delayed(f64),
    /// It answers 404 at once.
    Ignores,
}

#[derive(Debug, Default)]
pub(super) struct Figures {
    /// Of 1,000 calls during the fault: those that failed, were ignored or were late.
    pub(super) bad: f64,
    pub(super) messages: u32,
    /// The lowest weight of the first instance on each host.
    pub(super) lowest: Vec<f64>,
    /// When a host last gave it under half of its weight, in seconds after the fault.
    pub(super) restored_after: u64,
}

impl System {
    /// `fault` takes an instance, a host, and the milliseconds since the fault began.
    pub(super) fn run(self, fault: impl Fn(usize, usize, u64) -> Option<Fault>) -> Figures {
        let mut dice = Dice::new(self.seed);
        let mut chance = move || (dice.below(1 << 30) + 1) as f64 / f64::from(1 << 30);
        let names: Vec<String> = (0..self.instances).map(|number| number.to_string()).collect();
        let workers = (self.rate / 10.0 / self.utilization / self.instances as f64).ceil().max(2.0) as usize;
        let mut free_at = vec![vec![0; workers]; self.instances];
        let mut hosts = vec![(Siblings::new(MonoTime::START), vec![0; self.instances]); self.hosts];
        let mut events = BTreeMap::<u64, Vec<(usize, usize, Observation)>>::new();
        let mut figures = Figures { lowest: vec![1.0; self.hosts], ..Figures::default() };
        let (mut arrival, mut failed) = (0.0, vec![None; self.hosts]);
        for ms in (0..FAULT.end + 40_000).step_by(5) {
            let now = MonoTime::from_millis(ms);
            while arrival <= ms as f64 {
                arrival -= chance().ln() * 1_000.0 / self.rate;
                let host = (chance() * 1e6) as usize % self.hosts;
                let (siblings, in_flight) = &mut hosts[host];
                siblings.offer(now, self.instances as u32);
                let chosen = self.choose(siblings, &names, in_flight, failed[host].take(), &mut chance);
                let cost = if chance() < self.cache_hits { 5.0 } else { 50.0 + 50.0 * (chance() + chance()) };
                let cost = cost * (self.spread * normal(&mut chance)).exp();
                let fault = FAULT.contains(&ms).then(|| fault(chosen, host, ms - FAULT.start)).flatten();
                let is_ignored = matches!(fault, Some(Fault::Ignores));
                let distance = if chosen + 1 == self.instances { self.distance_ms } else { 0 };
                let answer = match fault {
                    Some(Fault::Ignores) => Ok(2),
                    Some(Fault::Delayed(times)) => {
                        serve(&mut free_at[chosen], ms, cost).map(|took| took + (cost * (times - 1.0)) as u64)
                    }
                    Some(Fault::Errors(rate)) if chance() <= rate => Err(1),
                    Some(Fault::Hangs(rate)) if chance() <= rate => Err(TIMEOUT_MS),
                    Some(Fault::Slower(times)) => serve(&mut free_at[chosen], ms, cost * times),
                    _ => serve(&mut free_at[chosen], ms, cost),
                };
                let answer = answer.map(|took| took + distance);
                let (Ok(took) | Err(took)) = answer;
                let overdue = siblings.slow_after().map(|limit| limit.as_millis() as u64).filter(|limit| *limit < took);
                let was_overdue = overdue.is_some();
                let answered =
                    Observation::Answered { took: Some(Duration::from_millis(took)), was_overdue, is_ignored };
                let end = answer.map_or(Observation::Failed { was_overdue }, |_| answered);
                for (after, seen) in overdue.map(|after| (after, Observation::Overdue)).into_iter().chain([(took, end)])
                {
                    events.entry(ms + after).or_default().push((host, chosen, seen));
                }
                in_flight[chosen] += 1;
                if FAULT.contains(&ms) && (answer.is_err() || is_ignored || took > self.late_ms) {
                    figures.bad += 1e6 / self.rate / (FAULT.end - FAULT.start) as f64;
                }
            }
            while let Some(due) = events.first_entry().filter(|first| *first.key() <= ms) {
                for (host, instance, seen) in due.remove() {
                    if matches!(seen, Observation::Failed { .. }) {
                        failed[host] = Some(instance);
                    }
                    hosts[host].0.record(now, &names[instance], seen, 1);
                    hosts[host].1[instance] -= u32::from(seen != Observation::Overdue);
                }
            }
            self.review(ms, &mut hosts, &mut figures);
        }
        figures
    }

    fn review(self, ms: u64, hosts: &mut [(Siblings, Vec<u32>)], figures: &mut Figures) {
        let now = MonoTime::from_millis(ms);
        for host in 0..hosts.len() {
            if hosts[host].0.deadline() > now || self.balancer == Balancer::Random {
                continue;
            }
            if let Some(evidence) = hosts[host].0.review(now).filter(|_| self.balancer != Balancer::Apart) {
                figures.messages += 1;
                for (_, (peer, _)) in hosts.iter_mut().enumerate().filter(|(peer, _)| *peer != host) {
                    peer.receive(HostId::new(&host.to_string()), evidence.clone());
                }
            }
            let first = weight(&hosts[host].0, "0");
            figures.lowest[host] = figures.lowest[host].min(first);
            if first < 0.5 {
                figures.restored_after = ms.saturating_sub(FAULT.end) / 1_000;
            }
        }
    }

    fn choose(
        self,
        siblings: &Siblings,
        names: &[String],
        in_flight: &[u32],
        failed: Option<usize>,
        chance: &mut impl FnMut() -> f64,
    ) -> usize {
        let mut order: Vec<usize> = (0..self.instances).collect();
        if self.balancer == Balancer::Ordered {
            let is_usable = |at: &usize| {
                let failing = siblings.weights().get(&*names[*at]).filter(|of| of.is_failing);
                failing.is_none_or(|of| in_flight[*at] == 0 && chance() <= of.weight)
            };
            return order.into_iter().find(is_usable).unwrap_or(0);
        }
        order.sort_by_cached_key(|_| chance().to_bits());
        if self.balancer == Balancer::Random || chance() <= siblings.spread() {
            return order[0];
        }
        let weight_at = |at: usize| weight(siblings, &names[at]);
        let has_other =
            |failed: &usize| order.iter().any(|at| at != failed && weight_at(*at) * 4.0 >= weight_at(*failed));
        let avoided = failed.filter(has_other);
        order.retain(|at| Some(*at) != avoided);
        let candidates = order.iter().copied().filter(|at| chance() <= weight_at(*at));
        let heaviest = || order.iter().copied().max_by(|a, b| weight_at(*a).total_cmp(&weight_at(*b)));
        candidates.take(2).min_by_key(|at| in_flight[*at]).or_else(heaviest).unwrap_or(0)
    }
}

fn normal(chance: &mut impl FnMut() -> f64) -> f64 {
    (-2.0 * chance().ln()).sqrt() * (std::f64::consts::TAU * chance()).cos()
}

fn weight(siblings: &Siblings, instance: &str) -> f64 {
    siblings.weights().get(instance).map_or(1.0, |of| of.weight)
}

/// Queues a call for the next free worker. Returns when it is answered, or times out.
fn serve(free_at: &mut [u64], ms: u64, cost: f64) -> Result<u64, u64> {
    let worker = free_at.iter_mut().min().expect("an instance has workers");
    if *worker < ms + TIMEOUT_MS {
        *worker = ms.max(*worker) + cost as u64;
    }
    Some(*worker - ms).filter(|took| *took < TIMEOUT_MS).ok_or(TIMEOUT_MS)
}

const FAULT: std::ops::Range<u64> = 20_000..60_000;
const TIMEOUT_MS: u64 = 2_000;
