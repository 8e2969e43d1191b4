//! Counts the failed and rejected calls of incidents, and estimates how many failures the rejections avoided.
//!
//! The estimate is the rejected calls times the failure rate since the incident began. Only the rejections of an open
//! or half-open breaker, or in a confirmed hang, have one: what an overloaded service would have done with more calls
//! is unknown. Each avoided call is assumed to have taken as long as the outage's failed calls on this host.

use std::time::Duration;

use super::{Account, HostState, Ledger};
use crate::breaker::state::{LocalOverride, StateKind};
use crate::name::levels;
use crate::outage::first_failure::Failures;
use crate::outage::incident::{Incident, Trigger};
use crate::outage::significance::CallCount;
use crate::outage::stats::RejectionSource;
use crate::outcome::{Call, Kind, Outcome};
use crate::reason::Reason;
use crate::services::permits::Unenforced;
use crate::services::{Service, Services};
use crate::time::MonoTime;

impl Ledger {
    /// Adds failed calls that began at `began` to the incident in which they were in flight, if any. Returns whether
    /// that has ended since.
    pub fn record_failed(&mut self, now: MonoTime, view: &Service, call: &Call, began: MonoTime, calls: u32) -> bool {
        self.resume(now, view);
        let Some(account) = self.accounts.get_mut(&view.name) else { return false };
        match view.breaker.policy().classify_for_views(call) {
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled => {
                account.last_failure_took = call.duration.unwrap_or_default();
            }
            // An excused pool timeout starts no incident, but is a part of its cost.
            Outcome::Cancelled if call.kind.as_ref().is_some_and(Kind::is_pool_timeout) => {}
            _ => return false,
        }
        let incident = account.incidents.covering(now, now.since(began).min(STRAGGLER_MAX));
        let Some(incident) = incident.filter(|incident| incident.lasted.is_none() || began < now) else { return false };
        incident.cost.failed = incident.cost.failed.saturating_add(calls.into());
        incident.lasted.is_some()
    }

    /// Extends the failing period of a service's current incident to the failures that were recorded last.
    pub fn extend_failing_period(&mut self, failures: &Failures, now: MonoTime, view: &Service) {
        if let Some(incident) = self.accounts.get_mut(&view.name).and_then(|account| account.incidents.current()) {
            let (age, took) = (incident.at.age(now), failures.mean_duration(view));
            let ended = CallCount { calls: view.ended_total, failed: incident.cost.failed };
            incident.failing =
                incident.failing.and_then(|period| period.after_failure(age, ended, incident.cost.rejected, took));
        }
    }

    /// Records calls for which a worker pool had no room, and that only shadow mode allowed.
    pub fn record_unenforced_by_pool(&mut self, host: HostState<'_>, now: MonoTime, view: &Service, calls: u32) {
        if !self.ongoing.contains(&view.name) {
            self.review(host, now, &view.name);
        }
        let mut path = levels(view.name.as_str()).filter_map(|path| host.services.view(path));
        if let Some(by) = path.find(|view| self.ongoing.contains(&view.name))
            && let Some(incident) = self.account(host.services, &by.name).incidents.current()
            && let Some(shadow) = &mut incident.shadow
        {
            shadow.pool_full += u64::from(calls);
        }
    }

    /// Records identical completed calls that a fully enforced policy would have rejected. Each took `took`.
    pub fn record_unenforced(
        &mut self,
        services: &Services,
        now: MonoTime,
        (service, cause): (&str, Unenforced),
        call: &Call,
        took: Duration,
        calls: u32,
    ) {
        let Some(view) = services.view(service) else { return };
        let is_failure = match view.breaker.policy().classify_for_views(call) {
            Outcome::Cancelled | Outcome::Abandoned => return,
            Outcome::Success | Outcome::Ignored => false,
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled => true,
        };
        let stats = &mut self.account(services, &view.name).outage_stats;
        stats.unenforced += u64::from(calls);
        if is_failure {
            let took_us = u64::try_from(took.saturating_mul(calls).as_micros()).unwrap_or(u64::MAX);
            stats.unenforced_failed += u64::from(calls);
            stats.unenforced_failed_us = stats.unenforced_failed_us.saturating_add(took_us);
        }
        if cause == Unenforced::RateLimit {
            return;
        }
        // A call can outlast its incident.
        let began = now.before(took.saturating_add(REPORT_DELAY_MAX));
        let is_its = |incident: &Incident| incident.lasted.is_none_or(|lasted| incident.at.after(lasted) >= began);
        let mut path = levels(service).filter_map(|path| services.view(path));
        let by = path.find(|view| self.latest(&view.name).is_some_and(is_its));
        if let Some(account) = by.and_then(|by| self.accounts.get_mut(&by.name))
            && let Some(incident) = account.incidents.list.back_mut()
        {
            incident.unenforced += u64::from(calls);
            if let Some(shadow) = incident.shadow.as_mut().filter(|_| is_failure) {
                shadow.failed += u64::from(calls);
                shadow.waited = shadow.waited.saturating_add(took.saturating_mul(calls));
            }
            account.incidents.extend_to(now.before(took));
        }
    }

    /// Records calls that a drill rejected. They are attributed to the operator, avoid no failures, and start no
    /// incident.
    pub fn record_drilled(&mut self, services: &Services, service: &str, calls: u32) {
        if let Some(view) = services.view(service) {
            self.account(services, &view.name).outage_stats.rejected[RejectionSource::Operator as usize] +=
                u64::from(calls);
        }
    }

    /// Adds rejections to the estimate for the limit on overdue calls. Returns the newly avoided failures, in
    /// millionths.
    pub fn record_limited(&mut self, services: &Services, now: MonoTime, service: &str, calls: u32) -> u64 {
        let Some(asked) = services.view(service) else { return 0 };
        let share =
            asked.backlogs.overdue_share().filter(|_| !services.is_interrupted(now, service)).unwrap_or_default();
        let account = self.account(services, &asked.name);
        let (ppm, timeouts) = (u64::from(share.ppm()) * u64::from(calls), asked.totals.ended.timed_out);
        account.limited.discard_if_before(now.before(HANG_GAP_MAX));
        let spared_ppm = account.limited.record(now, ppm, timeouts, account.last_failure_took);
        account.outage_stats.prevented_ppm += spared_ppm;
        account.outage_stats.estimated += spared_ppm / 1_000_000;
        account.add_rejected(now, 0, spared_ppm);
        spared_ppm
    }

    /// Records rejected calls, and returns an estimate of the failures that this avoided, in millionths of a call.
    pub fn record_rejected(
        &mut self,
        host @ HostState { services, failures, .. }: HostState<'_>,
        now: MonoTime,
        service: &str,
        calls: u32,
    ) -> u64 {
        let path = || levels(service).filter_map(|path| services.view(path));
        let rejects = |view: &&Service| view.state() != StateKind::Closed && !view.never_rejects();
        let by = path().find(|view| view.state() == StateKind::ForcedOpen).or_else(|| path().find(rejects));
        let Some(asked) = services.view(service) else { return 0 };
        path().for_each(|view| self.resume(now, view));
        let Some(by) = by else {
            // A limit may be over before the next review.
            if asked.backlog_reason().or(asked.application_reason(now)).is_some() && !self.ongoing.contains(&asked.name)
            {
                self.review(host, now, &asked.name);
            }
            self.record_rejected_while_closed(services, now, asked, calls.into());
            return 0;
        };
        let cluster_trip = services.cluster_trip_view(now, by.name.as_str());
        let state = by.state();
        let cause = RejectionSource::of(state, cluster_trip.as_ref());
        let count = failures.count(by);
        let failed_ppm = match state {
            StateKind::Open | StateKind::HalfOpen => self.accounts.get(&by.name).map_or(0, |by| by.failing(count)),
            _ => 0,
        };
        let calls = u64::from(calls);
        let probes_failed =
            cluster_trip.map_or(0, |cluster_trip| u64::from(cluster_trip.participation.probes.failures));
        let (trip, took) = self.accounts.get(&by.name).map(|by| (by.tripped, by.last_failure_took)).unwrap_or_default();
        let took = took.max(failures.mean_duration(by).unwrap_or_default());
        let account = self.account(services, &asked.name);
        if std::mem::replace(&mut account.unconfirmed_trip, trip) != trip || failed_ppm == 0 {
            account.unconfirmed.discard();
        }
        // After quick failures, the service is as likely to be still down as to be back.
        let ppm = failed_ppm * calls;
        let assumed = if took < QUICK_FAILURE { ppm / 2 } else { 0 };
        let spared_ppm = assumed + account.unconfirmed.record(now, ppm - assumed, count.failed + probes_failed, took);
        account.outage_stats.rejected[cause as usize] += calls;
        let stats = &mut account.outage_stats;
        stats.prevented_ppm += spared_ppm;
        stats.estimated += if failed_ppm > 0 { calls } else { 0 };
        if let Some(mean) = failures.mean_duration(by) {
            let saved_us = u64::try_from(mean.as_micros() * u128::from(spared_ppm) / 1_000_000).unwrap_or(u64::MAX);
            stats.timed_prevented_ppm += spared_ppm;
            stats.prevented_us = stats.prevented_us.saturating_add(saved_us);
        }
        if !self.ongoing.contains(&by.name) {
            // An override, or a ramp that follows the peers, is an incident only on the hosts where it rejects calls.
            let operator = Reason::Operator(by.breaker.state().local_override().map(LocalOverride::operator));
            let reason = by.breaker.reason().filter(|_| state != StateKind::ForcedOpen).unwrap_or(&operator);
            self.begin(host, now, by, by.breaker.since(), Trigger::new(reason, None));
        }
        let account = self.account(services, &by.name);
        account.cause = Some(cause);
        account.add_rejected(now, calls, spared_ppm);
        spared_ppm
    }

    /// Records rejections that no current state explains. Either a client reports them just after their cause has
    /// ended,
    /// or they exceeded this host's limit on calls in flight.
    fn record_rejected_while_closed(&mut self, services: &Services, now: MonoTime, asked: &Service, calls: u64) {
        let (mut cause, mut is_in_incident) = (None, false);
        for view in levels(asked.name.as_str()).filter_map(|path| services.view(path)) {
            let Some(account) = self.accounts.get_mut(&view.name) else { continue };
            let has_just_ended = account.ended.is_some_and(|ended| now.since(ended) <= REPORT_DELAY_MAX);
            cause = cause.or(account.cause.filter(|_| has_just_ended));
            is_in_incident = is_in_incident || account.add_rejected(now, calls, 0);
        }
        let account = self.account(services, &asked.name);
        account.outage_stats.rejected[cause.unwrap_or(RejectionSource::Own) as usize] += calls;
        if !is_in_incident {
            let (last, earlier) = account.rejected_before;
            account.rejected_before = (now, calls + if now.since(last) <= REJECTION_GAP_MAX { earlier } else { 0 });
        }
    }
}

impl Account {
    /// The failure rate of the calls that ended since the outage began. That includes probes, and calls that were in
    /// flight at the trip.
    fn failing(&self, count: CallCount) -> u64 {
        match count.calls.saturating_sub(self.before.calls) {
            0 => self.failed_ppm,
            calls => share(count.failed.saturating_sub(self.before.failed), calls),
        }
    }

    /// Adds rejections to the current incident, or to one that has just ended. Returns whether there is one.
    fn add_rejected(&mut self, now: MonoTime, calls: u64, spared_ppm: u64) -> bool {
        let Some(incident) = self.incidents.covering(now, REPORT_DELAY_MAX) else { return false };
        incident.cost.rejected = incident.cost.rejected.saturating_add(calls);
        incident.cost.spared_ppm = incident.cost.spared_ppm.saturating_add(spared_ppm);
        if calls > 0 {
            self.incidents.extend_to(now);
        }
        true
    }
}

/// `part / of` in millionths.
pub(super) fn share(part: u64, of: u64) -> u64 {
    (part.min(of) * 1_000_000).checked_div(of).unwrap_or_default()
}

/// Clients report the calls that they rejected from the shared page within a tenth of a second. The rest allows for a
/// busy host.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(1);

/// Rejections that are further apart are unrelated.
const REJECTION_GAP_MAX: Duration = Duration::from_secs(5);

/// A call that fails later than this after an incident is a stream, which has outlived it.
const STRAGGLER_MAX: Duration = Duration::from_secs(120);

/// Rejections that are further apart belong to different hangs.
const HANG_GAP_MAX: Duration = Duration::from_secs(10);

const QUICK_FAILURE: Duration = Duration::from_millis(500);
