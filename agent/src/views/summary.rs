//! Summarizes each service. All views use this, so they agree.
//!
//! An instance is listed only while it is not healthy, has not retired, and does not merely repeat an open ancestor.
//! One that has a reduced weight but no breaker has a row without hosts, which only its own view shows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use breaker_client::text::{brief, plural, time_ago};
use breaker_client::views::{CallCounts, ServiceSummary, Verdict};

use super::reductions::{self, Reduction};
use super::reports::{HostReports, ServiceOnHost, Timeline, first_few};
use super::verdict::{Judgement, judge};
use super::{rate_limits, start, traffic, wording};
use crate::core::name::namespace_of;
use crate::history::copies::{IncidentCopy, distinct};
use crate::history::host_report::{Balance, Buckets, Timestamp};
use crate::history::reductions::REDUCED_LISTED;

/// A service with its verdict.
pub(super) struct Row<'a> {
    pub(super) on_hosts: Vec<ServiceOnHost<'a>>,
    pub(super) judgement: Judgement<'a>,
    /// Still without traffic, which only the rows that are shown need.
    pub(super) summary: ServiceSummary,
    /// The hosts that are affected by its own trouble or by that of its instances.
    pub(super) affected: BTreeSet<&'a str>,
    /// Whether it is listed without being searched for.
    pub(super) is_listed: bool,
    since: Option<Timestamp>,
    has_sick_instance: bool,
}

/// The instances of one service, as indices of rows.
#[derive(Default)]
struct Instances {
    in_use: u64,
    down: Vec<usize>,
    degraded: Vec<usize>,
    /// Those that are healthy after a recent incident.
    recovered: Vec<usize>,
}

/// All services, the most urgent first.
pub(super) fn rows<'a>(reports: &HostReports<'a>) -> Vec<Row<'a>> {
    let (mut rows, mut instances): (Vec<Row<'_>>, BTreeMap<&str, Instances>) = Default::default();
    let mut copies: BTreeMap<String, Vec<IncidentCopy>> = BTreeMap::new();
    for copy in distinct(reports.copies()).into_values().flatten() {
        copies.entry(copy.service().to_owned()).or_default().push(copy);
    }
    let services = reports.by_service();
    let reductions = reductions::by_name(reports, &services);
    // For each service, its reduced instances, and whether each has a breaker.
    let mut reduced: BTreeMap<&str, Vec<(&Reduction<'a>, bool)>> = BTreeMap::new();
    for (name, reduction) in &reductions {
        let has_breaker = services.contains_key(name.as_str());
        reduced.entry(&reduction.instance.service).or_default().push((reduction, has_breaker));
        if !has_breaker {
            let mut row = Row { is_listed: false, ..Row::of(name, Vec::new(), &[]) };
            row.add_own_reduction(reduction);
            rows.push(row);
        }
    }
    // In reverse order of name, a service comes after its instances.
    for (name, on_hosts) in services.into_iter().rev() {
        let mut row = Row::of(name, on_hosts, &copies.remove(name).unwrap_or_default());
        if let Some(mut instances) = instances.remove(name) {
            instances.in_use = instances.in_use.max(row.most(|balance| balance.in_use));
            row.has_sick_instance = !instances.down.is_empty() || !instances.degraded.is_empty();
            let select = |indices: &[usize]| indices.iter().map(|index| &rows[*index]).collect::<Vec<_>>();
            row.add_instances(instances.in_use, &select(&instances.down));
            let is_partial = instances.down.is_empty() && (instances.degraded.len() as u64) * 2 <= instances.in_use;
            if row.summary.verdict == Verdict::Healthy || row.summary.verdict == Verdict::Degraded && is_partial {
                row.add_instances(instances.in_use, &select(&instances.degraded));
            }
            row.add_recovered(&select(&instances.recovered));
        }
        row.add_reductions(reduced.remove(name).unwrap_or_default());
        if let Some(reduction) = reductions.get(name) {
            row.add_own_reduction(reduction);
        }
        if let Some((parent, _)) = name.rsplit_once('/') {
            let is_retired = row.summary.is_retired || row.judgement.is_abandoned();
            row.is_listed = row.summary.verdict != Verdict::Healthy && !is_retired && !row.judgement.is_inherited();
            let of_parent = instances.entry(parent).or_default();
            of_parent.in_use += u64::from(!is_retired);
            of_parent.down.extend((row.is_listed && row.summary.verdict == Verdict::Down).then_some(rows.len()));
            of_parent.degraded.extend((row.summary.verdict == Verdict::Degraded).then_some(rows.len()));
            let has_recovered = row.summary.verdict == Verdict::Healthy && row.since.is_some();
            of_parent.recovered.extend(has_recovered.then_some(rows.len()));
        }
        rows.push(row);
    }
    let limits = rate_limits::by_name(reports);
    rows.iter_mut().for_each(|row| row.summary.rate_limits = rate_limits::on_path(&limits, &row.summary.service));
    rows.reverse();
    rows.sort_by_key(|row| (row.summary.verdict, !row.is_listed, row.since.is_none()));
    rows
}

impl<'a> Row<'a> {
    pub(super) fn of(name: &str, on_hosts: Vec<ServiceOnHost<'a>>, copies: &[IncidentCopy]) -> Self {
        let judgement = judge(&on_hosts);
        let is_calling = |of: &&ServiceOnHost<'_>| {
            of.report.trouble.is_some()
                || of.report.buckets.as_ref().is_none_or(|buckets| *buckets != Buckets::default())
        };
        let summary = ServiceSummary {
            service: name.to_owned(),
            namespace: namespace_of(name).map(str::to_owned),
            verdict: judgement.verdict,
            cause: wording::cause(&judgement.affected),
            progress: wording::progress(&judgement, &on_hosts),
            is_shadow: judgement.affected.iter().any(|of| of.on_host.report.enforced_ppm == 0),
            is_since_estimated: judgement.affected.iter().any(|host| host.on_host.report.buckets.is_none()),
            hosts: on_hosts.iter().filter(is_calling).count() as u64,
            ..ServiceSummary::default()
        };
        let since = start::of_current(&judgement, &on_hosts, copies);
        let affected = judgement.affected.iter().map(|of| of.on_host.host.node.as_str()).collect();
        let mut row = Self { on_hosts, judgement, summary, affected, is_listed: true, since, has_sick_instance: false };
        if row.summary.verdict == Verdict::Healthy && row.has_retired() {
            row.summary.is_retired = true;
            row.summary.progress = Some("retired: no longer called".to_owned());
        } else if row.summary.verdict == Verdict::Healthy {
            row.add_last_incident(copies);
        }
        row
    }

    /// The complete summary, with `buckets` buckets of traffic.
    pub(super) fn summary(&self, timeline: Timeline, buckets: usize) -> ServiceSummary {
        let time = |since: Timestamp| SystemTime::UNIX_EPOCH + Duration::from_millis(since.unix_ms.min(LATEST_MS));
        ServiceSummary {
            since: self.since.map(|since| time_ago(time(since), 0)),
            lasted_ms: self.since.map(|since| since.ago_ms),
            affected: self.affected.len() as u64,
            affected_hosts: first_few(self.affected.iter().copied()),
            rates: traffic::rates(&self.on_hosts),
            mean_latency_us: traffic::mean_us(&self.on_hosts, &traffic::RECENT),
            traffic: traffic::series(&self.on_hosts, timeline, buckets),
            ..self.summary.clone()
        }
    }

    /// Its recent calls, if the breaker's window leaves out those of a sick instance.
    pub(super) fn all_calls(&self) -> Option<CallCounts> {
        self.has_sick_instance
            .then(|| traffic::counts(&self.on_hosts, &(0..3)))
            .filter(|of| of.succeeded + of.failed > 0)
    }

    /// The highest of a figure of the hosts' balancers.
    fn most(&self, figure: fn(Balance) -> u64) -> u64 {
        self.on_hosts.iter().filter_map(|of| of.report.balance).map(figure).max().unwrap_or(0)
    }

    fn add_own_reduction(&mut self, reduction: &Reduction<'a>) {
        self.summary.reduced_instances.insert(0, reduction.instance.clone());
        self.degrade(&[reduction], reduction.instance.effect());
    }

    /// Instances with a breaker have already affected the verdict, as endpoints.
    fn add_reductions(&mut self, mut all: Vec<(&Reduction<'a>, bool)>) {
        self.has_sick_instance |= !all.is_empty();
        all.sort_by_key(|(of, _)| of.instance.weight_ppm);
        self.summary.reduced_instances = all.iter().take(REDUCED_LISTED).map(|(of, _)| of.instance.clone()).collect();
        let others: Vec<_> = all.iter().filter(|(_, has_breaker)| !has_breaker).map(|(of, _)| *of).collect();
        if let Some(worst) = others.first() {
            let reduced = self.most(|balance| balance.reduced).max(all.len() as u64);
            self.degrade(&others, reductions::progress(&worst.instance, reduced, self.most(|balance| balance.in_use)));
        }
    }

    /// Makes it degraded, unless it has another verdict. The first reduction is the cause.
    fn degrade(&mut self, causes: &[&Reduction<'a>], note: String) {
        let summary = &mut self.summary;
        if summary.verdict == Verdict::Healthy && !summary.is_retired {
            (summary.verdict, summary.progress) = (Verdict::Degraded, None);
            summary.cause = causes.first().map(|of| reductions::cause(&of.instance).to_owned());
            summary.is_shadow = self.on_hosts.iter().any(|of| of.report.enforced_ppm == 0);
            let earlier = self.on_hosts.iter().filter_map(|of| Some(start::aged(of.report.balance?.since?, of)));
            self.since = causes.iter().map(|of| of.since).chain(earlier).min();
        }
        if summary.verdict == Verdict::Degraded {
            self.affected.extend(causes.iter().flat_map(|of| &of.nodes));
            summary.hosts = summary.hosts.max(self.affected.len() as u64);
            summary.progress = Some(summary.progress.take().into_iter().chain([note]).collect::<Vec<_>>().join("; "));
        }
    }

    /// Whether a host has retired it, and no other still calls it.
    fn has_retired(&self) -> bool {
        self.on_hosts.iter().any(|of| of.report.is_retired == Some(true))
            && traffic::attempted(traffic::counts(&self.on_hosts, &traffic::RECENT)) == 0
    }

    /// The incident lasted from its start until the last host had recovered.
    fn add_last_incident(&mut self, copies: &[IncidentCopy]) {
        let all = self.on_hosts.iter().filter_map(|of| Some((of, of.report.recovered.as_deref()?)));
        let Some((on_host, last)) = all.clone().max_by_key(|(_, recovered)| recovered.ended.unix_ms) else {
            self.summary.progress = (self.summary.hosts == 0).then(|| "no call has ended recently".to_owned());
            return;
        };
        let same = all.map(|(_, recovered)| recovered).filter(|recovered| recovered.ended.unix_ms >= last.began_ms);
        let mut same: Vec<_> = same.collect();
        same.sort_by_key(|recovered| recovered.began_ms);
        let began = start::of_ended(last, on_host, &self.on_hosts, copies);
        let began_ms = began.map_or(last.began_ms, |began| began.unix_ms);
        let cause = wording::cause_of_incident(same.iter().filter_map(|recovered| recovered.origin.as_ref()));
        let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
        let lasted = brief(last.ended.unix_ms.saturating_sub(began_ms));
        self.summary.progress = Some(format!("recovered from an incident of {lasted}{cause}"));
        self.since = Some(start::aged(last.ended, on_host));
    }

    /// Healthy instances are not listed, so their service mentions the latest incident.
    fn add_recovered(&mut self, instances: &[&Self]) {
        let latest = instances.iter().max_by_key(|row| row.since.map(|since| since.unix_ms));
        if let Some(instance) = latest.filter(|_| self.summary.verdict == Verdict::Healthy && self.since.is_none()) {
            self.since = instance.since;
            self.summary.progress = instance.summary.progress.as_ref().map(|text| {
                // An instance that speaks for one of its own has named that already.
                if text.starts_with(&instance.summary.service) {
                    text.clone()
                } else {
                    format!("{} {text}", instance.summary.service)
                }
            });
        }
    }

    /// Adds instances that have the same verdict. A service whose own breakers are closed is degraded while some
    /// instances are in trouble, and down when all are down.
    fn add_instances(&mut self, in_use: u64, troubled: &[&Self]) {
        let is_down =
            troubled.len() as u64 == in_use && troubled.iter().all(|row| row.summary.verdict == Verdict::Down);
        let by_time = troubled.iter().map(|row| (row.since.map(|since| since.unix_ms), row));
        // An instance that has been down for long does not date the outage of the whole service.
        let latest = by_time.clone().filter_map(|(at, _)| at).max().filter(|_| is_down);
        let from = latest.map(|at| at.saturating_sub(TOGETHER_MS));
        let decisive = by_time.filter(|(at, _)| *at >= from).min_by_key(|(at, _)| *at);
        let Some((_, instance)) = decisive else { return };
        let note =
            format!("{} of {} {}", troubled.len(), plural(in_use, "endpoint"), instance.summary.verdict.as_str());
        if matches!(self.summary.verdict, Verdict::Healthy | Verdict::Degraded) {
            let own = self.since.filter(|_| self.summary.verdict == Verdict::Degraded);
            self.summary = ServiceSummary {
                service: std::mem::take(&mut self.summary.service),
                verdict: if is_down { Verdict::Down } else { Verdict::Degraded },
                progress: Some(note),
                hosts: self.summary.hosts.max(instance.summary.hosts),
                ..instance.summary.clone()
            };
            self.since = own.into_iter().chain(instance.since).min();
            self.affected.extend(troubled.iter().flat_map(|row| &row.affected));
        } else {
            let progress = self.summary.progress.take().into_iter().chain([note]);
            self.summary.progress = Some(progress.collect::<Vec<_>>().join("; "));
        }
    }
}

/// Instances that fail within this time have one outage.
const TOGETHER_MS: u64 = 60_000;

/// The end of the year 9999, after which RFC 3339 has no form.
const LATEST_MS: u64 = 253_402_300_799_000;
