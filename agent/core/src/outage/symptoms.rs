//! Finds calls that are slow, hang or exceed `max_concurrent`, from a service's totals. It takes a sample every second.
//!
//! Calls that hang have no outcome yet. And a slowdown raises no warning if all of a caller's services slow down
//! together, because the caller may be at fault.
//!
//! - Hanging: several calls wait, and none has completed for the longest of 10 s, five times the baseline's mean and
//!   twice its p99.
//! - Slow: in four samples, the mean latency is at least 200 ms and five times the baseline's.
//! - Saturated: `max_concurrent` rejects a tenth of the calls.
//!
//! Ignored calls, such as a 404, count as successes.
//!
//! With `adaptive_concurrency: off`, overdue calls start no limit, so a hang shows only by the rule for hanging above,
//! or by a timeout. After a period of quick 404s, a repaired service can read slow until its baseline has followed.

use std::time::Duration;

use super::incident::{Finding, Symptom};
use crate::baseline::UsualLatency;
use crate::breaker::state::StateKind;
use crate::calls::completion_order::CompletionOrder;
use crate::calls::totals::Totals;
use crate::services::{Service, Services, SlotId};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub struct Symptoms {
    by_slot: Vec<ServiceSymptoms>,
    sampled_at: MonoTime,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct ServiceSymptoms {
    serial: u32,
    /// The totals at the last sample.
    before: Counts,
    /// The service's baseline. During a slowdown, it is the one from before.
    usual: Option<UsualLatency>,
    /// The consecutive samples whose latency no caller would notice.
    quick_samples: u8,
    slow: Option<Run>,
    /// When the last slowdown ended.
    pub(super) slow_until: Option<MonoTime>,
    saturated: Option<Run>,
    /// Since when no call has completed while several are waiting.
    stalled_since: Option<MonoTime>,
    pub waiting: u64,
    /// The last sample with a successful call.
    succeeded_at: MonoTime,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    succeeded: u64,
    failed: u64,
    timed_out: u64,
    rejected: u64,
    timed: u64,
    took_us: u64,
}

/// Samples with a symptom.
#[derive(Clone, Copy, Debug)]
struct Run {
    since: MonoTime,
    last: MonoTime,
    samples: u64,
    /// The affected calls.
    calls: u64,
}

impl Symptoms {
    /// Excludes the totals that were restored from the previous run.
    pub fn skip_restored(&mut self, services: &Services) {
        for (slot, service) in services.taken() {
            self.at_mut(slot, service).before = Counts::from(service);
        }
    }

    /// Excludes timeouts that are about to be added to a service's totals.
    pub(super) fn skip_timeouts(&mut self, slot: SlotId, service: &Service, calls: u32) {
        let before = &mut self.at_mut(slot, service).before;
        before.failed += u64::from(calls);
        before.timed_out += u64::from(calls);
    }

    pub fn is_due(&self, now: MonoTime) -> bool {
        now.since(self.sampled_at) >= SAMPLE_EVERY
    }

    /// Samples the direct calls of all services, and returns those that may have a symptom. `waiting` returns a
    /// service's calls that are waiting for it.
    pub fn sample(&mut self, now: MonoTime, services: &Services, waiting: impl Fn(&Service) -> u64) -> Vec<SlotId> {
        let began = std::mem::replace(&mut self.sampled_at, now);
        let mut suspects = Vec::new();
        for (slot, service) in services.taken() {
            let (symptoms, totals) = (self.at_mut(slot, service), Counts::from(service));
            let mut calls = totals.since(std::mem::replace(&mut symptoms.before, totals));
            if calls.rejected > 0 && !is_rejected_by_max_concurrent(services, slot, began) {
                calls.rejected = 0;
            }
            symptoms.record(began, now, calls, waiting(service), &service.completions);
            symptoms.follow(now, services.usual_latency(service), &service.completions);
            if symptoms.findings(now).next().is_some() || service.backlog_reason().is_some() {
                suspects.push(slot);
            }
        }
        suspects
    }

    /// A service's symptoms at the last sample, without a hang that has ended since.
    pub fn at(&self, now: MonoTime, slot: SlotId, service: &Service) -> ServiceSymptoms {
        let known = self.by_slot.get(slot.index()).filter(|symptoms| symptoms.serial == service.serial);
        let mut symptoms = known.copied().unwrap_or_default();
        symptoms.record_progress(now, Counts::from(service).since(symptoms.before));
        symptoms
    }

    fn at_mut(&mut self, slot: SlotId, service: &Service) -> &mut ServiceSymptoms {
        if self.by_slot.len() <= slot.index() {
            self.by_slot.resize_with(slot.index() + 1, ServiceSymptoms::default);
        }
        let symptoms = &mut self.by_slot[slot.index()];
        if symptoms.serial != service.serial {
            *symptoms = ServiceSymptoms { serial: service.serial, ..ServiceSymptoms::default() };
        }
        symptoms
    }
}

/// Whether nothing else explains the rejections that were reported after `since`.
fn is_rejected_by_max_concurrent(services: &Services, slot: SlotId, since: MonoTime) -> bool {
    let path = services.path(slot);
    let levels = || path.slots().iter().map(|slot| services.at(*slot));
    let is_settled =
        |service: &Service| service.breaker.reason().is_none() || service.breaker.since() + SAMPLE_EVERY < since;
    levels().any(|service| service.breaker.policy().max_concurrent.is_some())
        && levels().all(|service| {
            service.state() == StateKind::Closed && is_settled(service) && service.backlog_reason().is_none()
        })
}

impl ServiceSymptoms {
    pub fn findings(&self, now: MonoTime) -> impl Iterator<Item = Finding> + use<> {
        let usual_wait = self.usual.map_or(UNKNOWN_STALLED_FOR, |usual| (usual.mean * FACTOR).max(usual.p99 * 2));
        let stalled = self.stalled_since.filter(|since| now.since(*since) >= usual_wait.max(STALLED_FOR));
        let finding = |symptom, run: Run| Finding { symptom, since: run.since, until: run.last };
        let findings = [
            stalled.map(|since| Finding { symptom: Symptom::Hanging, since, until: now }),
            self.saturated.filter(|run| run.calls >= CALLS_MIN).map(|run| finding(Symptom::Saturated, run)),
            self.slow.filter(Run::is_slowdown).map(|run| finding(Symptom::Slow, run)),
        ];
        findings.into_iter().flatten()
    }

    /// Whether the healthy service would have answered within this wait.
    pub(super) fn is_unusual(&self, waited: Duration) -> bool {
        self.usual.is_some_and(|usual| waited >= usual.p99.max(usual.mean * 2).max(SLOW_MIN / 2))
    }

    pub(super) fn is_quick(&self) -> bool {
        self.quick_samples >= 3
    }

    /// The start of the current slow calls, even if they are too few for a slowdown.
    pub(super) fn slow_since(&self) -> Option<MonoTime> {
        self.slow.map(|run| run.since)
    }

    /// Whether a call has succeeded in the last seconds.
    pub fn is_served(&self, now: MonoTime) -> bool {
        self.before.succeeded > 0 && now.since(self.succeeded_at) < PAUSE_MAX || self.succeeded_at == now
    }

    fn record(&mut self, began: MonoTime, now: MonoTime, calls: Counts, waiting: u64, order: &CompletionOrder) {
        self.waiting = waiting;
        self.stalled_since = (waiting >= CALLS_MIN).then(|| self.stalled_since.unwrap_or(began));
        self.record_progress(now, calls);
        let completed = calls.succeeded + calls.failed;
        if calls.rejected > 0 && calls.rejected.saturating_mul(9) >= completed {
            Run::extend(&mut self.saturated, began, now, calls.rejected);
        }
        self.saturated.take_if(|run| now.since(run.last) > PAUSE_MAX);
        // Timeouts and quick errors are not the latency of the service.
        let is_typical = calls.timed_out.saturating_mul(50) < completed && calls.failed <= calls.succeeded;
        if let Some(mean_us) = calls.took_us.checked_div(calls.timed).filter(|_| is_typical) {
            let mean = Duration::from_micros(mean_us);
            if !order.is_early(now, mean) && !order.was_straggler() {
                self.record_latency(now, completed, mean);
            }
        }
        self.slow.take_if(|run| now.since(run.last) >= SILENCE || now.since(run.since) >= NEW_BASELINE);
    }

    fn record_progress(&mut self, now: MonoTime, calls: Counts) {
        if calls.succeeded > 0 {
            self.succeeded_at = now;
        }
        self.stalled_since.take_if(|_| calls.succeeded + calls.failed > 0);
    }

    fn record_latency(&mut self, now: MonoTime, calls: u64, mean: Duration) {
        let Some(usual) = self.usual else { return };
        let is_quick = mean <= (usual.mean * 3).min(SLOW_MIN / 2);
        self.quick_samples = if is_quick { self.quick_samples.saturating_add(1) } else { 0 };
        let slowdown = self.slow.filter(Run::is_slowdown);
        if mean >= (usual.mean * FACTOR).max(SLOW_MIN) / if slowdown.is_some() { 2 } else { 1 } {
            Run::extend(&mut self.slow, now.before(SAMPLE_EVERY + mean.min(SILENCE)), now, calls);
        } else if slowdown.is_none_or(|run| now.since(run.last) >= PAUSE_MAX) {
            (self.slow, self.slow_until) = (None, slowdown.map(|run| run.last).or(self.slow_until));
        }
    }

    fn follow(&mut self, now: MonoTime, usual: Option<UsualLatency>, order: &CompletionOrder) {
        // The first long calls are no slowdown: the baseline could not include them.
        self.slow.take_if(|_| usual.is_some_and(|usual| order.is_early(now.before(SAMPLE_EVERY), usual.p99)));
        if self.slow.is_none() {
            self.usual = usual;
        }
    }
}

impl Run {
    fn extend(run: &mut Option<Self>, since: MonoTime, now: MonoTime, calls: u64) {
        let run = run.get_or_insert(Self { since, last: now, samples: 0, calls: 0 });
        run.last = now;
        run.samples += 1;
        run.calls = run.calls.saturating_add(calls);
    }

    fn is_slowdown(&self) -> bool {
        self.samples >= 4 && self.calls >= 8
    }
}

impl From<&Service> for Counts {
    fn from(service: &Service) -> Self {
        let (Totals { ended, rejected, .. }, (timed, took_us)) = (service.totals, service.answered);
        let rejected = rejected.saturating_sub(service.rate_limited);
        let succeeded = ended.succeeded + ended.ignored;
        Self { succeeded, failed: ended.unsuccessful(), timed_out: ended.timed_out, rejected, timed, took_us }
    }
}

impl Counts {
    fn since(self, before: Self) -> Self {
        Self {
            succeeded: self.succeeded.saturating_sub(before.succeeded),
            failed: self.failed.saturating_sub(before.failed),
            timed_out: self.timed_out.saturating_sub(before.timed_out),
            rejected: self.rejected.saturating_sub(before.rejected),
            timed: self.timed.saturating_sub(before.timed),
            took_us: self.took_us.saturating_sub(before.took_us),
        }
    }
}

/// The shortest time between samples. The agent's housekeeping runs every second, and earlier after a change.
const SAMPLE_EVERY: Duration = Duration::from_millis(750);

/// How many times the baseline counts as slow.
const FACTOR: u32 = 5;

/// A lower mean latency is never slow, because it is not worth an alert.
const SLOW_MIN: Duration = Duration::from_millis(200);

/// One or two long calls may be streams or long polls, and as many rejections may be chance.
const CALLS_MIN: u64 = 3;

const STALLED_FOR: Duration = Duration::from_secs(10);

/// Without a baseline, calls that seem to hang may only be the first long ones.
const UNKNOWN_STALLED_FOR: Duration = Duration::from_secs(30);

/// A shorter pause in a symptom, or between successes, may be chance.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// When a slowdown ends without further slow calls, and when it becomes the baseline. Warnings use the same times.
const SILENCE: Duration = Duration::from_secs(60);
const NEW_BASELINE: Duration = Duration::from_secs(3_600);

#[cfg(test)]
mod tests {
    use super::*;

    /// The symptom after seconds of ten calls with these mean latencies. Zero stands for a second without a completed
    /// call.
    fn symptom(means_ms: &[u64], waiting: u64) -> Option<Symptom> {
        let (mut symptoms, mut now) = (ServiceSymptoms::default(), MonoTime::START);
        let mut baseline = crate::baseline::Baseline::default();
        for mean_ms in means_ms {
            let (began, calls) = (now, if *mean_ms == 0 { 0 } else { 10 });
            now = now + Duration::from_secs(1);
            symptoms.record(
                began,
                now,
                Counts { succeeded: calls, timed: calls, took_us: mean_ms * 10_000, ..Counts::default() },
                waiting,
                &CompletionOrder::default(),
            );
            baseline.record_answers(now, Duration::from_millis(*mean_ms), calls as u32, false);
            symptoms.follow(now, baseline.usual(), &CompletionOrder::default());
        }
        symptoms.findings(now).next().map(|finding| finding.symptom)
    }

    #[test]
    fn a_slowdown_lasts_until_it_ends_or_becomes_the_baseline() {
        let is_slow =
            |slow, fast| symptom(&[vec![5; 9], vec![2_000; slow], vec![5; fast]].concat(), 0) == Some(Symptom::Slow);
        assert_eq!([3, 4, 3_500, 3_650].map(|seconds| is_slow(seconds, 0)), [false, true, true, false]);
        assert_eq!([is_slow(9, 1), is_slow(9, 3)], [true, false]);
    }

    #[test]
    fn small_changes_and_frequent_spikes_are_no_slowdown() {
        assert_eq!(symptom(&[[5; 9], [150; 9]].concat(), 0), None);
        assert_eq!(symptom(&[[5, 5, 5, 600].repeat(10), vec![600; 9]].concat(), 0), None);
    }

    #[test]
    fn calls_hang_when_several_wait_much_longer_than_calls_take() {
        let hangs =
            |mean_ms, waiting| symptom(&[vec![mean_ms], vec![0; 15]].concat(), waiting) == Some(Symptom::Hanging);
        assert_eq!([hangs(5, 30), hangs(5, 2), hangs(20_000, 30), hangs(0, 30)], [true, false, false, false]);
    }
}
