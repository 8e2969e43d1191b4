//! Outcomes of calls that went by the page, on their way to the agent: gathered, and told in batches.
//!
//! Successes are only counted where they happen; here the counts are read every few milliseconds for as long as there are
//! any. Everything else comes one by one and goes at once, with the successes so far between (see `weave`), so that a row
//! of failures is one for the agent too, and no other is. A batch waits until the agent has taken the one before: alone
//! it leaves at once, and when the agent is busy more calls share one.
//!
//! Beside what calls came to, the agent is told how long one of them took now and then, so that it knows what is usual, and of
//! calls that have been out for long, so that it knows what a killed process was waiting for.
//!
//! A service nobody calls for a while leaves the page once all its calls are over, so that an idle process never wakes
//! up. So do all services when the agent's beat stops: then the agent is asked, and who asks learns that it does not
//! answer.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::entry::ServiceEntry;
use crate::lasting::{LongRunning, PendingCalls};
use crate::stripes::Sums;
use crate::weave::weave;
use crate::wire::{BATCH_MAX, BatchEntry, CallReport, FRAME_MAX, Request, UNDER_WAY_MAX, Used, Waiting, Word};

/// What waits to be told.
#[derive(Debug, Default)]
pub(crate) struct ReportBatcher {
    /// Outcomes that came one by one.
    outcomes_queued: Vec<BatchEntry>,
    watched: Vec<WatchedService>,
    /// Messages the agent has not taken yet.
    out: usize,
    /// How long to wait before the counts are read again.
    pause: Duration,
    beat: Option<(u64, Instant)>,
}

/// A service whose calls go by the page.
#[derive(Debug)]
struct WatchedService {
    entry: Arc<ServiceEntry>,
    called: Instant,
    /// What the agent knows of calls that have not ended.
    reported_under_way: u32,
    lasting: PendingCalls,
    /// The last stay in a state that refuses of which the agent was asked why.
    asked_why: Option<u64>,
}

impl ReportBatcher {
    /// From now on calls to this service go by the page.
    pub(crate) fn watch(&mut self, now: Instant, entry: Arc<ServiceEntry>) {
        self.pause = PAUSE_MIN;
        let lasting = PendingCalls::default();
        self.watched.push(WatchedService { entry, called: now, reported_under_way: 0, lasting, asked_why: None });
    }

    /// Takes in an outcome. Whether there was room.
    pub(crate) fn take(&mut self, entry: BatchEntry) -> bool {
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

    /// Whether something waits that should go at once, and can.
    pub(crate) fn is_due(&self) -> bool {
        self.out == 0 && !self.outcomes_queued.is_empty()
    }

    /// When to read the counts next; `None` if no calls go by the page.
    pub(crate) fn pause(&self) -> Option<Duration> {
        (!self.watched.is_empty()).then_some(self.pause)
    }

    /// A message was taken by the agent, or refused.
    pub(crate) fn answered(&mut self) {
        self.out = self.out.saturating_sub(1);
    }

    /// Some services that refuse calls now and did not before, with the words by which they do.
    pub(crate) fn refusing(&mut self) -> Vec<(String, Word)> {
        let refusing = |watched: &mut WatchedService| {
            let word = watched.entry.word().filter(|word| word.lets_none_go())?;
            let is_new = watched.asked_why.replace(word.stay()) != Some(word.stay());
            is_new.then(|| (watched.entry.path().to_owned(), word))
        };
        self.watched.iter_mut().filter_map(refusing).take(WHY_MAX).collect()
    }

    /// Looks at what was called, and whether the agent lives.
    pub(crate) fn look(&mut self, now: Instant, beat: u64) -> Vec<Request> {
        match self.beat {
            Some((before, since)) if before == beat && now - since >= BEAT_MAX => self.leave_page(),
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

    /// All there is to tell: what the page has decided, and what calls came to.
    pub(crate) fn requests(&mut self, now: Instant) -> Vec<Request> {
        let (mut used, mut waiting, mut outcomes) = (Vec::new(), Vec::new(), Vec::new());
        self.watched.retain_mut(|watched| {
            let (news, sums) = watched.entry.news();
            if news != Sums::default() {
                watched.called = now;
                watched.entry.refill_samples();
            }
            // One that began and ended while they were read may be known by its end alone.
            let mut under_way = count(sums.granted.saturating_sub(sums.ended())).min(UNDER_WAY_MAX);
            let out = watched.lasting.look(now, sums.granted, sums.ended());
            // A place can change hands; then the agent is asked for another.
            let stays = (now - watched.called < IDLE_MAX || under_way > 0) && watched.entry.has_slot();
            if !stays {
                watched.entry.leave_page();
                under_way = 0;
            }
            let path = watched.entry.path();
            waiting.extend(out.map(|LongRunning { calls, since }| Waiting {
                service: path.to_owned(),
                calls: count(calls).min(UNDER_WAY_MAX),
                for_ms: u64::try_from((now - since).as_millis()).unwrap_or(u64::MAX),
            }));
            let is_reported = std::mem::replace(&mut watched.reported_under_way, under_way) == under_way;
            if news.granted + news.rejected > 0 || !is_reported {
                let (granted, rejected) = (count(news.granted), count(news.rejected));
                used.push(Used { service: path.to_owned(), granted, rejected, under_way });
            }
            let (others, rest) =
                std::mem::take(&mut self.outcomes_queued).into_iter().partition(|entry| entry.service == path);
            self.outcomes_queued = rest;
            outcomes.append(&mut weave(successes(&watched.entry, news).collect(), others));
            stays
        });
        // Of services that have left the page since.
        outcomes.append(&mut self.outcomes_queued);
        let used = used.chunks(USED_MAX).map(|services| Request::TellUsed { services: services.to_vec() });
        let waiting = waiting.chunks(USED_MAX).map(|services| Request::TellWaiting { services: services.to_vec() });
        let outcomes = crate::batch::messages(outcomes).into_iter().map(|entries| Request::ReportBatch { entries });
        let requests: Vec<Request> = used.chain(waiting).chain(outcomes).collect();
        self.out += requests.len();
        requests
    }

    /// The connection has ended. How many outcomes the agent will never hear of.
    pub(crate) fn end(&mut self) -> u64 {
        let counted: u64 = self.watched.iter().map(|watched| watched.entry.news().0.successes()).sum();
        let outcomes_queued: u64 = self.outcomes_queued.iter().map(|entry| u64::from(entry.repeat)).sum();
        self.leave_page();
        counted + outcomes_queued
    }

    fn leave_page(&mut self) {
        self.watched.drain(..).for_each(|watched| watched.entry.leave_page());
    }
}

impl Drop for ReportBatcher {
    /// Also where the task is cut off: a page that nobody watches must not decide.
    fn drop(&mut self) {
        self.leave_page();
    }
}

/// Successes in up to four entries: those of which nobody wants to know how long they took; the fast and the slow ones with what
/// they took on average, so that the agent's counts and sums come out as if each were told; and one with what it took itself,
/// by which the agent knows what is usual.
fn successes(entry: &ServiceEntry, news: Sums) -> impl Iterator<Item = BatchEntry> + use<'_> {
    let mean = |calls: u64, nanos: u64| Duration::from_nanos(nanos.checked_div(calls).unwrap_or_default());
    let is_fast = |nanos: &u64| entry.slow_after().is_none_or(|limit| Duration::from_nanos(*nanos) <= limit);
    let sample = entry.sample().filter(|nanos| news.fast > 0 && *nanos <= news.fast_nanos && is_fast(nanos));
    let (others, nanos) = (news.fast - u64::from(sample.is_some()), news.fast_nanos - sample.unwrap_or_default());
    let (untimed, fast) = if entry.is_judged_by_time() { (0, others) } else { (others, 0) };
    let entries = [
        (news.untimed + untimed, CallReport::success()),
        (fast, CallReport::success().took(mean(others, nanos))),
        (u64::from(sample.is_some()), CallReport::success().took(Duration::from_nanos(sample.unwrap_or_default()))),
        (news.slow, CallReport::success().took(mean(news.slow, news.slow_nanos))),
    ];
    let entries = entries.into_iter().filter(|(calls, _)| *calls > 0);
    entries.map(|(calls, call)| BatchEntry { service: entry.path().to_owned(), call, repeat: count(calls) })
}

fn count(calls: u64) -> u32 {
    u32::try_from(calls).unwrap_or(u32::MAX)
}

/// How long successes wait: nothing beside the spans that are judged, and 200 messages a second from the busiest client.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// How long they may wait after a time without calls.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// A service that nobody has called for so long is asked for at the agent the next time.
const IDLE_MAX: Duration = Duration::from_secs(2);

/// An agent's page stands still for so long when it is gone or stopped: three times the longest pause between its beats.
const BEAT_MAX: Duration = Duration::from_millis(1_500);

/// Services in a message: as many as fit in a frame with the longest names.
const USED_MAX: usize = FRAME_MAX / 256;

/// Services of which the agent is asked at a time why they refuse: in a mass outage there is more to do.
const WHY_MAX: usize = 64;

/// Most different outcomes that wait: some hundred kilobytes, and a hundred milliseconds of failures of the busiest client.
const QUEUED_MAX: usize = 2 * BATCH_MAX;
