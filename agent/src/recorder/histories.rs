//! The services' history over the last weeks: sampled a few services at a time, and read for this host's report.

use std::collections::BTreeMap;
use std::ops::Bound;

use breaker_client::views::{Period, ServiceImpact, ServiceTotals, Step};
use breaker_client::wire::{Figures, STRETCHES, Stretch};

use super::{Host, Recorder};
use crate::core::drill::RecentCalls;
use crate::core::name::ServiceName;
use crate::core::outage::{IncidentsOf, OutageStats};
use crate::core::services::Service;
use crate::core::time::MonoTime;
use crate::encoding;
use crate::history::host_report::{HostHistory, PAGE_BYTES};
use crate::history::impact;
use crate::history::incidents::HostIncident;
use crate::history::series::{self, Series};

/// The history of each service that has one. Each is boxed, because up to half of a map's room is unused.
#[derive(Debug, Default)]
pub(super) struct Histories {
    of: BTreeMap<ServiceName, Box<Series>>,
    /// Only services that have had an outage have a history of their impact.
    impact: BTreeMap<ServiceName, Box<Series>>,
    /// The last service sampled; `None` at the start of a round.
    last_sampled: Option<ServiceName>,
}

impl Recorder {
    /// Samples the next services.
    pub(crate) fn sample_history(&mut self, host: Host<'_>) {
        let clock = host.unix_ms;
        let Self { ledger, histories, .. } = self;
        host.services().prune(&mut histories.of);
        host.services().prune(&mut histories.impact);
        let after = histories.last_sampled.take();
        for (index, view) in host.services().views_after(after.as_ref()).enumerate() {
            if index == SAMPLED_MAX {
                return;
            }
            histories.note(clock, view, ledger.outage_stats_of(&view.name));
            histories.last_sampled = Some(view.name.clone());
        }
        histories.last_sampled = None;
    }

    /// This host's part of a history view.
    pub(crate) fn history_report(
        &mut self,
        host @ Host { now, .. }: Host<'_>,
        service: Option<&ServiceName>,
        period: Period,
        itemized: &[String],
    ) -> HostHistory {
        let itemized: Vec<ServiceName> = itemized.iter().filter_map(|name| ServiceName::from_peer(name).ok()).collect();
        let incidents = if itemized.is_empty() {
            self.incidents(now, service.map_or(IncidentsOf::All, IncidentsOf::ServiceAndInstances))
        } else {
            self.itemized_incidents(now, &itemized)
        };
        self.sample_now(host, service.into_iter().chain(&itemized), &incidents);
        let (clock, histories) = (host.unix_ms, &self.histories);
        let mut history =
            HostHistory { figures: sum(&histories.of, service, clock), incidents, ..HostHistory::default() };
        for stretch in sum(&histories.impact, service, clock).iter().filter(|stretch| period.contains(stretch)) {
            let step = impact::unpack(stretch.figures);
            history.impact.push((stretch.ago, step.impact));
            history.estimated.push((stretch.ago, step.estimated));
        }
        let services = selected(&histories.impact, service).filter_map(|(name, series)| {
            let total = Some(period.total(series.stretches(clock))).filter(|total| *total != Figures::default())?;
            Some(ServiceImpact { service: name.to_string(), impact: impact::unpack(total).impact })
        });
        history.services = impact::largest(services.collect());
        for name in &itemized {
            let [figures, impact] =
                [&histories.of, &histories.impact].map(|all| period.total(sum(all, Some(name), clock)));
            let totals = Step { figures, ..impact::unpack(impact) };
            history.itemized.push(ServiceTotals { service: name.to_string(), totals });
        }
        history
    }

    /// A page of the incidents of these services, the newest first, and then of those of their instances.
    fn itemized_incidents(&self, now: MonoTime, services: &[ServiceName]) -> Vec<HostIncident> {
        let is_itemized = |incident: &HostIncident| services.iter().any(|name| name.as_str() == incident.service);
        let own = services.iter().flat_map(|name| self.incidents(now, IncidentsOf::Service(name)));
        let outermost = services.iter().filter(|name| !services.iter().any(|other| other.is_above(name)));
        let below = outermost.flat_map(|name| self.incidents(now, IncidentsOf::ServiceAndInstances(name)));
        let mut incidents: Vec<HostIncident> = own.chain(below.filter(|incident| !is_itemized(incident))).collect();
        incidents.sort_by_key(|incident| (!is_itemized(incident), incident.is_retired, incident.began_ago_ms()));
        encoding::page(incidents.into_iter(), PAGE_BYTES, usize::MAX).0
    }

    /// Samples the services that an answer names, so that their figures agree with their incidents.
    fn sample_now<'a>(
        &mut self,
        host: Host<'_>,
        services: impl Iterator<Item = &'a ServiceName>,
        incidents: &[HostIncident],
    ) {
        let clock = host.unix_ms;
        let Self { ledger, histories, .. } = self;
        let asked = services.flat_map(|name| host.services().views_from(name.as_str()).take(SAMPLED_MAX));
        for view in asked.chain(incidents.iter().filter_map(|incident| host.services().view(&incident.service))) {
            histories.note(clock, view, ledger.outage_stats_of(&view.name));
        }
    }

    /// This host's calls to a service, for the weekly drill.
    pub(crate) fn recent_calls(&self, unix_ms: u64, service: &ServiceName) -> RecentCalls {
        let stretches: Vec<Stretch> =
            self.histories.of.get(service).into_iter().flat_map(|of| of.stretches(unix_ms)).collect();
        let calls = |lasting: u64, ago: u64| {
            let of = |stretch: &&Stretch| (stretch.lasting_ms, stretch.ago) == (lasting, ago);
            stretches.iter().find(of).map_or(0, |stretch| stretch.figures.calls)
        };
        let [_, (hour, hours), (day, _), _] = STRETCHES;
        RecentCalls { hours: (1..hours).map(|ago| calls(hour, ago)).collect(), previous_day: calls(day, 1) }
    }
}

impl Histories {
    /// A service's history of figures, and that of its impact.
    pub(super) fn saved(&self, service: &ServiceName) -> (Option<Box<Series>>, Option<Box<Series>>) {
        (self.of.get(service).cloned(), self.impact.get(service).cloned())
    }

    pub(super) fn restore(&mut self, service: &ServiceName, figures: Option<Box<Series>>, impact: Option<Box<Series>>) {
        self.of.extend(figures.map(|series| (service.clone(), series)));
        self.impact.extend(impact.map(|series| (service.clone(), series)));
    }

    fn note(&mut self, now: u64, view: &Service, outage_stats: Option<OutageStats>) {
        let stats = outage_stats.unwrap_or_default();
        for (all, figures) in [(&mut self.of, figures(view, stats)), (&mut self.impact, impact::figures(&stats))] {
            if let Some(history) = all.get_mut(&view.name) {
                history.note(now, figures);
            } else if figures != Figures::default() {
                all.entry(view.name.clone()).or_default().note(now, figures);
            }
        }
    }
}

/// The series of a service and its instances, or of all services.
fn selected<'a>(
    all: &'a BTreeMap<ServiceName, Box<Series>>,
    service: Option<&'a ServiceName>,
) -> impl Iterator<Item = (&'a ServiceName, &'a Series)> {
    let from = service.map_or(Bound::Unbounded, |service| Bound::Included(service.clone()));
    let begins_alike = move |name: &ServiceName| service.is_none_or(|of| name.as_str().starts_with(of.as_str()));
    let is_wanted = move |name: &ServiceName| service.is_none_or(|service| name == service || service.is_above(name));
    let alike = all.range((from, Bound::Unbounded)).take_while(move |(name, _)| begins_alike(name));
    alike.filter(move |(name, _)| is_wanted(name)).map(|(name, series)| (name, &**series))
}

/// Adds up the series of a service and its instances, or of all services.
fn sum(all: &BTreeMap<ServiceName, Box<Series>>, service: Option<&ServiceName>, unix_ms: u64) -> Vec<Stretch> {
    series::sum(selected(all, service).flat_map(|(_, series)| series.stretches(unix_ms)))
}

/// The cumulative counts of a service.
fn figures(view: &Service, outage_stats: OutageStats) -> Figures {
    let totals = view.totals;
    let [tried, answered] =
        outage_stats.fallbacks.iter().fold([0; 2], |[a, b], [tried, answered]| [a + tried, b + answered]);
    Figures {
        calls: totals.ended.all(),
        failed: totals.ended.unsuccessful(),
        refused: totals.rejected,
        spared_ppm: outage_stats.prevented_ppm,
        timed: totals.timed,
        took_us: totals.took_us,
        trips: outage_stats.trips,
        recovered: outage_stats.recovered,
        recovering_ms: encoding::millis(outage_stats.recovering),
        fallbacks: tried,
        answered,
    }
}

/// Services sampled each second. That takes a tenth of a millisecond and covers 10,000 in forty seconds.
const SAMPLED_MAX: usize = 256;
