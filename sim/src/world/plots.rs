//! Collects the series for plots: each host's states and each service's rates.

use std::cmp::Reverse;
use std::time::Duration;

use breaker_agent::core::breaker::state::StateKind;

use crate::series::{BIN, Band, HostState, LANES_MAX, Lane, SERVICES_MAX, Series, ServiceSeries, VALUES_MAX};

use super::facts::{Facts, WorldEvent};
use super::ledger::{Bin, bin_of};
use super::roster::{PathId, Roster};
use super::truth::HostStatus;

/// The states of the plotted hosts, as they changed.
pub(super) struct HostStates {
    lanes: Vec<Lane>,
}

impl HostStates {
    pub(super) fn new(roster: &Roster) -> Self {
        let hosts = if roster.mode.has_agents() { roster.hosts() } else { 0 };
        let lane = |host| Lane { zone: roster.zone(host).map(str::to_owned), states: Vec::new() };
        Self { lanes: (0..hosts.min(LANES_MAX)).map(lane).collect() }
    }

    pub(super) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        let (WorldEvent::Notice { host, .. } | WorldEvent::Host { host, .. } | WorldEvent::HostChange { host, .. }) =
            what
        else {
            return;
        };
        let Some(lane) = self.lanes.get_mut(*host) else { return };
        let state = state(facts, *host);
        if lane.states.last().is_none_or(|(_, last)| *last != state) {
            lane.states.push((at.as_secs_f64(), state));
        }
    }

    pub(super) fn series(&self, facts: &Facts, end: Duration, bands: Vec<Band>) -> Series {
        let unserved = |path: &PathId| -> u64 {
            facts.ledger.bins(*path).iter().map(|bin| u64::from(bin.failed) + u64::from(bin.rejected)).sum()
        };
        let mut paths: Vec<_> = facts.roster.services().map(|(path, _)| path).collect();
        paths.sort_by_cached_key(|path| Reverse(unserved(path)));
        let more_services = paths.len().saturating_sub(SERVICES_MAX);
        paths.truncate(SERVICES_MAX);
        paths.sort_unstable();
        let step = bin_of(end).div_ceil(VALUES_MAX).max(1);
        let of = |path: &PathId| {
            let bins = facts.ledger.bins(*path);
            service(facts.roster.name(*path), &bins[..bins.len().min(bin_of(end))], step)
        };
        Series {
            step_s: BIN.as_secs_f64() * step as f64,
            services: paths.iter().map(of).collect(),
            more_services,
            bands,
            lanes: self.lanes.clone(),
        }
    }
}

fn state(facts: &Facts, host: usize) -> HostState {
    let letters = facts.agents.paths(host).map(|(_, breaker)| match breaker.state {
        StateKind::Open | StateKind::ForcedOpen => (3, 'O'),
        StateKind::HalfOpen => (2, 'H'),
        StateKind::Ramping => (1, 'R'),
        StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => (0, 'C'),
    });
    match facts.truth.host(host).is {
        HostStatus::Down => HostState { letter: 'X', is_isolated: false },
        HostStatus::Paused => HostState { letter: 'P', is_isolated: false },
        HostStatus::Up => HostState {
            letter: letters.max().map_or('C', |(_, letter)| letter),
            is_isolated: facts.agents.host(host).is_some_and(|agent| agent.isolated_since.is_some()),
        },
    }
}

/// Returns one value for every `step` bins. Loads and delays keep their peaks, however long the run is.
fn service(name: &str, bins: &[Bin], step: usize) -> ServiceSeries {
    let mean = |values: &[f64]| values.iter().sum::<f64>() / values.len() as f64;
    let peak = |values: &[f64]| values.iter().copied().fold(0.0, f64::max);
    let each = |value: &dyn Fn(&Bin) -> f64| bins.iter().map(value).collect::<Vec<_>>();
    let rate = |count: fn(&Bin) -> u32| {
        let rates = each(&|bin| f64::from(count(bin)) / BIN.as_secs_f64());
        // In a tenth of a second, chance alone doubles a rate.
        let around = |bin: usize| &rates[bin.saturating_sub(HALF_SECOND)..rates.len().min(bin + HALF_SECOND)];
        (0..rates.len()).map(|bin| mean(around(bin))).collect::<Vec<_>>()
    };
    ServiceSeries {
        name: name.to_owned(),
        succeeded: rate(|bin| bin.good).chunks(step).map(mean).collect(),
        failed: rate(|bin| bin.failed).chunks(step).map(mean).collect(),
        rejected: rate(|bin| bin.rejected).chunks(step).map(mean).collect(),
        offered: rate(|bin| bin.offered).chunks(step).map(peak).collect(),
        capacity: each(&|bin| bin.capacity).chunks(step).map(mean).collect(),
        queue_delay: each(&|bin| bin.delay.as_secs_f64() * 1_000.0).chunks(step).map(peak).collect(),
    }
}

const HALF_SECOND: usize = (500 / BIN.as_millis()) as usize;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peak_is_kept_however_long_the_run_is() {
        let mut bins = vec![Bin { offered: 1, good: 1, ..Bin::default() }; 36_000];
        bins[12_345].offered = 91;
        let series = service("pay", &bins, 18);
        assert_eq!((series.offered.len(), series.succeeded[7]), (VALUES_MAX, 10.0));
        assert_eq!(series.offered.iter().copied().fold(0.0, f64::max), 100.0);
    }
}
