//! Batches the outcomes of page-admitted calls for the agent.
//!
//! Calling threads only count successes; this module reads the counts every few milliseconds while there are calls.
//! Other outcomes arrive one by one and are sent at once, interleaved with the successes (see `interleave`), so that
//! the agent sees consecutive failures only where there were some. A batch waits until the previous one is
//! acknowledged, so batches grow when the agent is busy.
//!
//! The agent also gets latency samples (see `samples`), and the number of long-running calls, so that it knows what a
//! killed process was waiting for.
//!
//! An idle service leaves the page once its calls have ended, so that an idle process never wakes up. Its next call
//! checks the heartbeat and returns to the same slot. All services leave the page when the heartbeat stops. Calls then
//! ask the agent, and so detect that it does not answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::entry::ServiceEntry;
use super::interleave::{is_ignored_status, weave};
use super::liveness::BEAT_MAX;
use super::long_running::{LongRunning, PendingCalls};
use super::stripes::Sums;
use crate::wire::{
    BATCH_MAX, BatchEntry, CALLS_IN_FLIGHT_MAX, CallReport, FRAME_MAX, Outcome, REPEAT_MAX, Request, Used, Waiting,
    Word,
};

/// The reports waiting to be sent.
#[derive(Debug, Default)]
pub(crate) struct ReportBatcher {
    /// Outcomes that came one by one.
    outcomes_queued: Vec<BatchEntry>,
    /// The number of ignored calls to each service, by status if they have one. They are not urgent.
    ignored: BTreeMap<(String, Option<String>), u32>,
    watched: Vec<WatchedService>,
    /// Messages that the agent has not acknowledged yet.
    out: usize,
    /// How long to wait before the counts are read again.
    pause: Duration,
    beat: Option<(u64, Instant)>,
    /// The counts that have changed, for the worker pool.
    news: Vec<(Arc<ServiceEntry>, Sums)>,
}

/// A service whose calls the page decides.
#[derive(Debug)]
struct WatchedService {
    entry: Arc<ServiceEntry>,
    called: Instant,
    /// The number of calls in flight last reported to the agent.
    reported_in_flight: u32,
    lasting: PendingCalls,
    /// The latest rejecting decision whose reason was requested: its [`Word::stay`] and its share.
    asked_why: Option<(u64, u64)>,
}

impl ReportBatcher {
    /// Starts reading the counts of a service that now has a slot, unless they are read already.
    pub(crate) fn watch(&mut self, now: Instant, entry: &Arc<ServiceEntry>) {
        if !entry.start_watching() {
            return;
        }
        self.pause = PAUSE_MIN;
        let entry = Arc::clone(entry);
        let lasting = PendingCalls::default();
        self.watched.push(WatchedService { entry, called: now, reported_in_flight: 0, lasting, asked_why: None });
    }

    /// Queues an outcome, and returns whether there was room.
    pub(crate) fn take(&mut self, entry: BatchEntry) -> bool {
        if (entry.call == CallReport::of(Outcome::Ignored) || is_ignored_status(&entry.call)) && self.pause().is_some()
        {
            let calls = self.ignored.entry((entry.service, entry.call.kind)).or_default();
            let has_room = calls.saturating_add(entry.repeat) <= REPEAT_MAX;
            *calls += if has_room { entry.repeat } else { 0 };
            return has_room;
        }
        if let Some(last) =
            self.outcomes_queued.last_mut().filter(|last| last.service == entry.service && last.call == entry.call)
        {
            last.repeat = last.repeat.saturating_add(entry.repeat);
            return true;
        }
        let has_room = self.outcomes_queued.len() < QUEUED_MAX;
        if has_room {
            self.outcomes_queued.push(entry);
        }
        has_room
    }

    /// Returns whether outcomes are queued and can be sent now.
    pub(crate) fn is_due(&self) -> bool {
        self.out == 0 && !self.outcomes_queued.is_empty()
    }

    /// Returns the time until the counts are next read; `None` if no service uses the page.
    pub(crate) fn pause(&self) -> Option<Duration> {
        (!self.watched.is_empty()).then_some(self.pause)
    }

    /// Records that the agent answered a message, or that it could not be sent.
    pub(crate) fn answered(&mut self) {
        self.out = self.out.saturating_sub(1);
    }

    /// Returns up to [`WHY_MAX`] services that have started rejecting calls or changed their share, with their
    /// decisions.
    pub(crate) fn rejecting(&mut self) -> Vec<(String, Word)> {
        let newly_rejecting = |watched: &mut WatchedService| {
            let word = watched.entry.word().filter(|word| word.share_ppm() < 1_000_000)?;
            let decision = (word.stay(), word.share_ppm());
            let is_new = watched.asked_why.replace(decision) != Some(decision);
            is_new.then(|| (watched.entry.path().to_owned(), word))
        };
        self.watched.iter_mut().filter_map(newly_rejecting).take(WHY_MAX).collect()
    }

    /// Checks the agent's heartbeat and returns the reports that are due.
    pub(crate) fn look(&mut self, now: Instant, beat: u64) -> Vec<Request> {
        match self.beat {
            Some((before, since)) if before == beat && now - since >= BEAT_MAX && !self.watched.is_empty() => {
                // This is the last read of the successes. Without them, the queued failures would look consecutive.
                let mut requests = self.requests(now);
                requests.extend(self.withdraw_in_flight());
                self.leave_page();
                return requests;
            }
            Some((before, _)) if before == beat => {}
            _ => self.beat = Some((beat, now)),
        }
        if self.out > 0 {
            return Vec::new();
        }
        let requests = self.requests(now);
        self.pause = if requests.is_empty() { (self.pause * 2).min(PAUSE_MAX) } else { PAUSE_MIN };
        requests
    }

    /// Builds all pending reports: page usage, long-running calls, outcomes and fallbacks.
    pub(crate) fn requests(&mut self, now: Instant) -> Vec<Request> {
        let (mut used, mut waiting, mut outcomes) = (Vec::new(), Vec::new(), Vec::new());
        let mut fallbacks = Vec::new();
        let (mut statuses, mut ignored) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for ((service, kind), repeat) in std::mem::take(&mut self.ignored) {
            let entries = if kind.is_some() { statuses.entry(service.clone()).or_default() } else { &mut ignored };
            entries.push(BatchEntry { service, call: CallReport { kind, ..CallReport::of(Outcome::Ignored) }, repeat });
        }
        self.watched.retain_mut(|watched| {
            let (news, sums) = watched.entry.news();
            if news != Sums::default() {
                watched.called = now;
                watched.entry.refill_samples();
            }
            let not_waiting = sums.ended() + watched.entry.resting();
            let detached = u64::from(watched.entry.detached_in_flight.load(Ordering::Relaxed));
            // A call that ran while the counts were read may be counted as ended but not as granted.
            let mut under_way = count(sums.granted.saturating_sub(not_waiting) + detached).min(CALLS_IN_FLIGHT_MAX);
            let out = watched.lasting.look(now, sums.granted, not_waiting);
            let has_calls = sums.granted > sums.ended() || detached > 0;
            // The slot may have been reassigned; the next call then requests a new one.
            let stays = (now - watched.called < IDLE_MAX || has_calls) && watched.entry.has_slot();
            if !stays {
                watched.entry.stop_watching();
                under_way = 0;
            }
            fallbacks.append(&mut watched.entry.fallbacks());
            let path = watched.entry.path();
            waiting.extend(out.map(|LongRunning { calls, since }| Waiting {
                service: path.to_owned(),
                calls: count(calls).min(CALLS_IN_FLIGHT_MAX),
                for_ms: u64::try_from((now - since).as_millis()).unwrap_or(u64::MAX),
            }));
            let is_reported = std::mem::replace(&mut watched.reported_in_flight, under_way) == under_way;
            if news != Sums::default() || !is_reported {
                self.news.push((Arc::clone(&watched.entry), news));
            }
            if news.granted + news.rejected > 0 || !is_reported {
                let (granted, rejected) = (count(news.granted), count(news.rejected));
                used.push(Used { service: path.to_owned(), granted, rejected, under_way });
            }
            let (mut others, rest): (Vec<_>, _) = std::mem::take(&mut self.outcomes_queued)
                .into_iter()
                .partition(|entry| entry.service == path && !entry.call.is_late());
            self.outcomes_queued = rest;
            others.extend(statuses.remove(path).unwrap_or_default());
            outcomes.append(&mut weave(successes(&watched.entry, news), others));
            stays
        });
        // The rest are late, or belong to services that have left the page.
        outcomes.append(&mut self.outcomes_queued);
        outcomes.extend(statuses.into_values().flatten().chain(ignored));
        let used = used.chunks(USED_MAX).map(|services| Request::TellUsed { services: services.to_vec() });
        let waiting = waiting.chunks(USED_MAX).map(|services| Request::TellWaiting { services: services.to_vec() });
        let outcomes =
            super::frame_split::messages(outcomes).into_iter().map(|entries| Request::ReportBatch { entries });
        // Their counts are twice as wide.
        let fallbacks = fallbacks.chunks(USED_MAX / 2).map(|uses| Request::TellFallbacks { uses: uses.to_vec() });
        let requests: Vec<Request> = used.chain(waiting).chain(outcomes).chain(fallbacks).collect();
        self.out += requests.len();
        requests
    }

    /// Takes the changed counts behind the latest reports.
    pub(crate) fn take_news(&mut self) -> impl Iterator<Item = (Arc<ServiceEntry>, Sums)> {
        self.news.drain(..)
    }

    /// Handles the end of the connection, and returns the number of outcomes lost.
    pub(crate) fn end(&mut self) -> u64 {
        let counted: u64 = self.watched.iter().map(|watched| watched.entry.news().0.successes()).sum();
        let outcomes_queued: u64 = self.outcomes_queued.iter().map(|entry| u64::from(entry.repeat)).sum();
        self.leave_page();
        counted + outcomes_queued
    }

    /// Reports no calls in flight. The connection may outlast the agent's pause, and stale counts would look like a hang.
    fn withdraw_in_flight(&mut self) -> Vec<Request> {
        let none =
            |of: &WatchedService| Used { service: of.entry.path().to_owned(), granted: 0, rejected: 0, under_way: 0 };
        let used: Vec<Used> = self.watched.iter().filter(|of| of.reported_in_flight > 0).map(none).collect();
        self.out += used.len().div_ceil(USED_MAX);
        used.chunks(USED_MAX).map(|services| Request::TellUsed { services: services.to_vec() }).collect()
    }

    fn leave_page(&mut self) {
        self.watched.drain(..).for_each(|watched| watched.entry.stop_watching());
    }
}

impl Drop for ReportBatcher {
    /// Also runs if the task is aborted: a page whose heartbeat is not checked must not decide.
    fn drop(&mut self) {
        self.leave_page();
    }
}

/// Returns the successes as sampled latencies, each with the calls that it stands for. Fast and slow calls are sampled
/// apart, so that their counts are exact.
fn successes(entry: &ServiceEntry, news: Sums) -> Vec<BatchEntry> {
    let [fast, slow] = entry.samples();
    let kinds = [(fast, news.untimed, news.fast, news.fast_nanos), (slow, 0, news.slow, news.slow_nanos)];
    let mut entries = Vec::new();
    for (samples, untimed, timed, nanos) in kinds {
        let mut add = |nanos: Option<u64>, calls: u64| {
            let call = CallReport { duration_us: nanos.map(|nanos| nanos / 1_000), ..CallReport::success() };
            entries.extend((calls > 0).then(|| BatchEntry {
                service: entry.path().to_owned(),
                call,
                repeat: count(calls),
            }));
        };
        let dealt = samples.deal(untimed + timed);
        if dealt.is_empty() {
            // The sample of a call that ended during the previous read went with that report.
            add(nanos.checked_div(timed), untimed + timed);
        }
        for (nanos, calls) in dealt {
            add(Some(nanos), calls);
        }
    }
    entries
}

fn count(calls: u64) -> u32 {
    u32::try_from(calls).unwrap_or(u32::MAX)
}

/// How long successes wait. Negligible next to the judged spans, and at most 200 messages a second per client.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// How long they may wait after a time without calls.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// A service that is idle for this long leaves the page.
const IDLE_MAX: Duration = Duration::from_secs(2);

/// Services in a message: as many as fit in a frame with the longest names.
const USED_MAX: usize = FRAME_MAX / 256;

/// The most rejection reasons requested at a time, to spare the agent in a mass outage.
const WHY_MAX: usize = 64;

/// The most distinct outcomes queued: a few hundred kilobytes, or 100 ms of failures from the busiest client.
const QUEUED_MAX: usize = 2 * BATCH_MAX;
