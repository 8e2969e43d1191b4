//! The services' history over the last weeks: sampled a few services at a time, and queried for a host or the cluster.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use breaker_client::views::{Period, ServiceImpact};
use breaker_client::wire::{
    Failure, FallbackUse, Figures, HistoryPage, Incident, IncidentReport, IncidentsPage, Response, STRETCHES, Stretch,
};

use super::Driver;
use super::convert::{answers, encoding};
use super::reload::ReplyTo;
use crate::core::digest::Liveness;
use crate::core::drill::RecentCalls;
use crate::core::name::ServiceName;
use crate::core::outage::{IncidentsOf, OutageStats};
use crate::core::services::Service;
use crate::core::time::MonoTime;
use crate::history::host_report::HostHistory;
use crate::history::series::{self, Series};
use crate::history::{impact, incidents};
use crate::mail::{HistoryAnswer, HistoryKind, PeerQuestion, ToPeers};

/// The history of each service that has one.
#[derive(Debug, Default)]
pub(super) struct Histories {
    of: BTreeMap<ServiceName, Series>,
    /// Only services that have had an outage have a history of their impact.
    impact: BTreeMap<ServiceName, Series>,
    /// The last service sampled; `None` at the start of a round.
    last_sampled: Option<ServiceName>,
    /// The number of the latest history query.
    asked: u64,
}

/// A history query that waits for the peers' answers.
#[derive(Debug)]
pub(super) struct PendingQuery {
    waiting: ReplyTo,
    since: MonoTime,
    own: HistoryAnswer,
    /// The hosts that a complete answer covers.
    hosts: u64,
}

impl Driver {
    /// Samples the next services, and answers queries that gossip has not completed in time.
    pub(super) fn sample_history(&mut self, now: MonoTime) {
        while let Some(lost) =
            self.pending_queries.first_entry().filter(|first| now.since(first.get().since) > QUERY_TIMEOUT)
        {
            let number = *lost.key();
            self.gathered(number, Vec::new());
        }
        let clock = self.engine.unix_ms(now);
        let Self { engine, ledger, histories, failures, .. } = self;
        engine.services().prune(&mut histories.of);
        engine.services().prune(&mut histories.impact);
        let after = histories.last_sampled.take();
        for (index, view) in engine.services().views_after(after.as_ref()).enumerate() {
            if index == SAMPLED_MAX {
                return;
            }
            ledger.review(now, view, failures);
            histories.note(clock, view, ledger.outage_stats_of(&view.name));
            histories.last_sampled = Some(view.name.clone());
        }
        histories.last_sampled = None;
    }

    /// This host's history of one service, or of all.
    pub(super) fn history_of(
        &mut self,
        now: MonoTime,
        what: HistoryKind,
        service: Option<&ServiceName>,
    ) -> HistoryAnswer {
        let reports = self.incidents(now, service.map_or(IncidentsOf::All, IncidentsOf::ServiceAndInstances));
        let reports: Vec<IncidentReport> = reports.into_iter().map(|noted| noted.report).collect();
        if what == HistoryKind::Incidents {
            return HistoryAnswer::Incidents(IncidentsPage { hosts: 1, answered: 1, incidents: reports });
        }
        let incidents: Vec<Incident> = reports.into_iter().map(|report| report.incident).collect();
        let stretches = self.stretches(now, service, incidents.iter());
        HistoryAnswer::Figures(HistoryPage { hosts: 1, answered: 1, stretches, incidents })
    }

    /// This host's part of a history view.
    pub(super) fn history_report(
        &mut self,
        now: MonoTime,
        service: Option<&ServiceName>,
        period: Period,
    ) -> HostHistory {
        let incidents = self.incidents(now, service.map_or(IncidentsOf::All, IncidentsOf::ServiceAndInstances));
        let mut figures = self.stretches(now, service, incidents.iter().map(|noted| &noted.report.incident));
        figures.retain(|stretch| period.contains(stretch));
        let clock = self.engine.unix_ms(now);
        let (mut impact, mut services) = (Vec::new(), Vec::new());
        for (name, series) in selected(&self.histories.impact, service) {
            let stretches: Vec<Stretch> = series.stretches(clock).filter(|stretch| period.contains(stretch)).collect();
            if let Some(sum) = stretches.iter().map(|stretch| stretch.figures).reduce(Figures::and) {
                services.push(ServiceImpact { service: name.to_string(), impact: impact::of(sum) });
            }
            impact.extend(stretches);
        }
        let impact = series::sum(impact).into_iter().map(|of| (of.ago, impact::of(of.figures))).collect();
        HostHistory { figures, impact, services: impact::largest(services), incidents }
    }

    /// The history of a service and its instances, where most of its calls are counted, or of all services.
    fn stretches<'a>(
        &mut self,
        now: MonoTime,
        service: Option<&ServiceName>,
        incidents: impl Iterator<Item = &'a Incident>,
    ) -> Vec<Stretch> {
        let clock = self.engine.unix_ms(now);
        let Self { engine, ledger, histories, .. } = self;
        // Sample these services now, so that the totals agree with a follow-up query for any of them.
        let asked = service.into_iter().flat_map(|name| engine.services().views_from(name.as_str()));
        let opened = incidents.filter_map(|incident| engine.services().view(&incident.service));
        for view in asked.take(SAMPLED_MAX).chain(opened) {
            histories.note(clock, view, ledger.outage_stats_of(&view.name));
        }
        series::sum(selected(&histories.of, service).flat_map(|(_, history)| history.stretches(clock)))
    }

    /// Answers a history query: at once for this host, or after the peers have answered for the cluster.
    pub(super) fn history(
        &mut self,
        now: MonoTime,
        what: HistoryKind,
        service: Option<&str>,
        cluster: bool,
        waiting: ReplyTo,
    ) {
        let service = match service.map(answers::name).transpose() {
            Ok(service) => service,
            Err(failure) => return self.reply(waiting, Response::Failed(failure)),
        };
        let own = self.history_of(now, what, service.as_ref());
        self.histories.asked += 1;
        let number = self.histories.asked;
        // A silent member cannot be asked, but its calls are missing from the totals.
        let peers = self.engine.members.peers().iter().filter(|peer| cluster && peer.liveness != Liveness::Left);
        let hosts = 1 + peers.count() as u64;
        let is_asked = cluster
            && self.engine.registry.peers().live().next().is_some()
            && self.pending_queries.len() < PENDING_QUERIES_MAX
            && self
                .engine
                .outlets
                .questions
                .try_send(ToPeers::Question(PeerQuestion { number, what, service }))
                .is_ok();
        if is_asked {
            self.pending_queries.insert(number, PendingQuery { waiting, since: now, own, hosts });
        } else {
            self.reply(waiting, answer([own], hosts));
        }
    }

    /// Completes a query after the peers have answered or timed out.
    pub(super) fn gathered(&mut self, number: u64, pages: Vec<HistoryAnswer>) {
        if let Some(PendingQuery { waiting, own, hosts, .. }) = self.pending_queries.remove(&number) {
            self.reply(waiting, answer(std::iter::once(own).chain(pages), hosts));
        }
    }

    /// Records which fallbacks a client has tried.
    pub(super) fn take_fallbacks(&mut self, uses: &[FallbackUse]) -> Result<Response, Failure> {
        for FallbackUse { service, kind, tried, answered } in uses.iter().take(FALLBACKS_MAX) {
            let service = answers::name(service)?;
            // An untracked service has no history.
            if self.engine.services().view(service.as_str()).is_some() {
                self.ledger.fell_back(
                    self.engine.services(),
                    &service,
                    *kind as usize,
                    *tried,
                    (*answered).min(*tried),
                );
            }
        }
        Ok(Response::Done)
    }
}

impl Histories {
    /// A service's history of figures, and that of its impact.
    pub(super) fn saved(&self, service: &ServiceName) -> (Option<Box<Series>>, Option<Box<Series>>) {
        (self.of.get(service).cloned().map(Box::new), self.impact.get(service).cloned().map(Box::new))
    }

    pub(super) fn restore(&mut self, service: &ServiceName, figures: Option<Box<Series>>, impact: Option<Box<Series>>) {
        self.of.extend(figures.map(|series| (service.clone(), *series)));
        self.impact.extend(impact.map(|series| (service.clone(), *series)));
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

    /// This host's calls to a service, for the weekly drill.
    pub(super) fn recent_calls(&self, unix_ms: u64, service: &ServiceName) -> RecentCalls {
        let stretches: Vec<Stretch> = self.of.get(service).into_iter().flat_map(|of| of.stretches(unix_ms)).collect();
        let calls = |lasting: u64, ago: u64| {
            let of = |stretch: &&Stretch| (stretch.lasting_ms, stretch.ago) == (lasting, ago);
            stretches.iter().find(of).map_or(0, |stretch| stretch.figures.calls)
        };
        let [_, (hour, hours), (day, _), _] = STRETCHES;
        RecentCalls { hours: (1..hours).map(|ago| calls(hour, ago)).collect(), previous_day: calls(day, 1) }
    }
}

/// The series of a service and its instances, or of all services.
fn selected<'a>(
    all: &'a BTreeMap<ServiceName, Series>,
    service: Option<&'a ServiceName>,
) -> impl Iterator<Item = (&'a ServiceName, &'a Series)> {
    let from = service.map_or(Bound::Unbounded, |service| Bound::Included(service.clone()));
    let begins_alike = move |name: &ServiceName| service.is_none_or(|of| name.as_str().starts_with(of.as_str()));
    let is_wanted = move |name: &ServiceName| service.is_none_or(|service| name == service || service.is_above(name));
    let alike = all.range((from, Bound::Unbounded)).take_while(move |(name, _)| begins_alike(name));
    alike.filter(move |(name, _)| is_wanted(name))
}

/// Merges the answers of several hosts, which are all of the same kind. `hosts` should have answered.
fn answer(reported: impl IntoIterator<Item = HistoryAnswer>, hosts: u64) -> Response {
    let (mut figures, mut reports) = (Vec::new(), Vec::new());
    for reported in reported {
        match reported {
            HistoryAnswer::Figures(page) => figures.push(page),
            HistoryAnswer::Incidents(page) => reports.push(page),
        }
    }
    if reports.is_empty() {
        let page = series::together(figures);
        Response::Past(HistoryPage { hosts: hosts.max(page.hosts), ..page })
    } else {
        let page = incidents::together(reports);
        Response::Incidents(IncidentsPage { hosts: hosts.max(page.hosts), ..page })
    }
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

/// The timeout of a cluster query. Gossip answers much sooner if it is running.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// Most concurrent cluster queries. Further ones get only this host's answer.
const PENDING_QUERIES_MAX: usize = 64;

/// Most entries read from one request. A client sends those of one service.
const FALLBACKS_MAX: usize = 1_000;
