//! Decides when a service began and stopped failing more of its calls than usual. Such a period is an *episode*.
//!
//! Any recent failure may have been the first of an episode. The likeliest one is found by a likelihood ratio, and the
//! episode is confirmed once chance is an implausible explanation. So a start is known only later, and is then fixed.
//! The same holds for the end.

use std::collections::VecDeque;
use std::time::Duration;

use super::significance::{CallCount, Sample};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub(super) struct ErrorRate {
    /// The calls outside episodes, up to `learned`. Old ones fade.
    usual: Sample,
    learned: CallCount,
    learned_at: MonoTime,
    /// The peers' calls before their failures began. This host may have made too few to show that failures are new.
    clean_of_peers: Sample,
    /// The possible starts. Only a point on the lower convex hull of the counts can be the likeliest.
    candidates: VecDeque<Onset>,
    episode: Option<Episode>,
    /// The counts just after the latest failure, and its time.
    latest: CallCount,
    pub(super) latest_at: MonoTime,
    /// The consecutive failures up to that one.
    streak: u64,
}

/// The first failure of a possible episode.
#[derive(Clone, Debug)]
pub struct Onset {
    pub at: MonoTime,
    /// When the caller began to wait for the failed call.
    pub began: MonoTime,
    pub kind: String,
    /// The counts just before it.
    pub before: CallCount,
}

#[derive(Clone, Debug)]
pub struct Episode {
    pub onset: Onset,
    /// The time of the last failure that belongs to it, and the counts just after.
    pub last_at: MonoTime,
    last: CallCount,
    /// The episode's latest calls, up to that failure.
    recent: Sample,
    /// Whether the calls of the whole cluster have shown it.
    is_shared: bool,
    /// Whether this host's calls alone have confirmed it.
    is_provisional: bool,
}

/// The calls that ended within one trailing span.
#[derive(Clone, Copy, Debug)]
pub(super) struct PooledSpan {
    pub(super) length: Duration,
    pub(super) own: CallCount,
    /// The calls of all hosts.
    pub(super) all: CallCount,
}

impl ErrorRate {
    pub(super) fn with_usual(usual: CallCount) -> Self {
        Self { usual: Sample::from(usual).at_most(USUAL_CALLS_MIN), ..Self::default() }
    }

    pub(super) fn episode(&self) -> Option<&Episode> {
        self.episode.as_ref()
    }

    /// Whether there is nothing to review until the next failure.
    pub(super) fn is_quiet(&self) -> bool {
        self.episode.is_none() && self.candidates.is_empty()
    }

    /// The counts when `ended` calls have ended.
    pub(super) fn count(&self, ended: u64) -> CallCount {
        CallCount { calls: ended, failed: self.latest.failed }
    }

    /// The failures since the last success.
    pub(super) fn streak(&self, ended: u64) -> u64 {
        if ended > self.latest.calls { 0 } else { self.streak }
    }

    /// The last run of consecutive failures, and the counts just after it.
    pub(super) fn last_streak(&self) -> (u64, CallCount) {
        (self.streak, self.latest)
    }

    /// Records that the last `calls` of `ended` calls have failed.
    pub(super) fn record(&mut self, now: MonoTime, began: MonoTime, kind: &str, ended: u64, calls: u64) {
        let before = self.count(ended.saturating_sub(calls));
        self.drop_candidates(now, before);
        let streak = self.streak(before.calls);
        self.streak = streak + calls;
        self.latest = CallCount { calls: ended, failed: before.failed + calls };
        self.latest_at = now;
        let healthy_below = self.usual.healthy_below();
        if let Some(episode) = &mut self.episode {
            let tail = self.latest.since(episode.last);
            if tail.rate() >= healthy_below || self.streak >= RELAPSE_STREAK {
                episode.recent = episode.recent.and(tail).at_most(RECENT_CALLS);
                episode.last = self.latest;
                episode.last_at = now;
            }
        } else if streak == 0 || self.candidates.is_empty() {
            self.add_candidate(Onset { at: now, began, kind: kind.to_owned(), before });
        }
    }

    /// The start of the episode, or else the likeliest start of one.
    pub(super) fn onset(&self, ended: u64) -> Option<&Onset> {
        let evidence = |onset: &Onset| self.count(ended).since(onset.before).excess_over(self.usual_before(onset));
        let likeliest = || self.candidates.iter().max_by(|one, other| evidence(one).total_cmp(&evidence(other)));
        self.episode.as_ref().map(|episode| &episode.onset).or_else(likeliest)
    }

    /// Starts an episode, because something else has shown that the service fails at `rate`. A start must fit that
    /// rate, or be nearly proven by itself.
    pub(super) fn confirm(&mut self, ended: u64, rate: f64) {
        let fits = |onset: &Onset| {
            let calls = self.count(ended).since(onset.before);
            calls.rate() * 2.0 >= rate || calls.surprise(self.usual_before(onset)) >= DOUBT
        };
        if let Some(first) = self.candidates.iter().position(fits) {
            self.candidates.drain(..first);
            self.begin(self.onset(ended).cloned());
        }
        if let Some(episode) = &mut self.episode {
            episode.is_provisional = false;
        }
    }

    /// Starts an episode on less evidence, because a peer has one, if the service has hardly failed here before.
    pub(super) fn join_peer(&mut self, ended: u64) {
        let fits = |onset: &&Onset| self.starts_new_failures(onset, self.count(ended));
        if let Some(onset) = self.candidates.iter().find(fits).cloned() {
            self.begin(Some(onset));
            self.episode.iter_mut().for_each(|episode| episode.is_provisional = false);
        }
    }

    /// Starts an episode if this host's calls show one that began by `until`.
    pub(super) fn detect(&mut self, until: MonoTime, ended: u64) {
        let is_proven = |onset: &Onset| self.count(ended).since(onset.before).surprise(self.usual_before(onset)) >= 1.0;
        // Failures from before the end of the last episode show that the service has never recovered.
        let streak = self.streak(ended);
        let continues = |onset: &Onset| streak >= UNRECOVERED_STREAK && onset.before.calls + streak > ended;
        if self.candidates.iter().any(|onset| onset.at <= until && (is_proven(onset) || continues(onset))) {
            self.begin(self.onset(ended).cloned());
        }
    }

    /// Starts or ends an episode. `pooled` has the shortest span first.
    pub(super) fn review(&mut self, now: MonoTime, ended: u64, pooled: &[PooledSpan]) {
        let count = self.count(ended);
        self.drop_candidates(now, count);
        self.learn_from_peers(pooled);
        self.detect(now.before(BATCH_TIME), ended);
        let (usual, healthy_below) = (self.usual, self.usual.healthy_below());
        let current = pooled.iter().find(|span| span.all.calls >= POOLED_CALLS_MIN).or(pooled.last());
        let shared = current.map(|span| Sample::from(span.all).rate()).filter(|rate| *rate >= healthy_below);
        let usual_of_all = Some(usual.and(self.clean_of_peers)).filter(|all| all.is_clean()).unwrap_or(usual);
        let is_proven = |span: &PooledSpan| {
            let (own, all) = (Sample::from(span.own), Sample::from(span.all));
            all.surprise(usual_of_all) >= POOLED_SURPRISE && own.rate() * 2.0 >= all.rate()
        };
        let proven = pooled.iter().filter(|span| shared.is_some() && is_proven(span));
        let proven = proven.map(|span| Sample::from(span.all).rate()).reduce(f64::max);
        if let Some(rate) = proven {
            self.confirm(ended, rate);
        }
        let Some(episode) = &mut self.episode else { return };
        episode.is_shared |= proven.is_some();
        let whole = count.since(episode.onset.before);
        let is_chance =
            episode.is_provisional && episode.calls().may_be_usual() && episode.calls().surprise(usual) < DOUBT;
        let has_become_usual = now.since(episode.onset.at) >= USUAL_AFTER && whole.may_be_usual();
        let longest = pooled.last().map(|span| Sample::from(span.all)).unwrap_or_default();
        let is_later = |span: &&PooledSpan| span.length <= now.since(episode.last_at);
        let is_over_elsewhere = current.filter(is_later).is_some() && shared.is_none()
            || pooled
                .iter()
                .filter(is_later)
                .any(|span| Sample::from(span.all).refutes(longest.rate(), longest.failed.sqrt(), usual));
        if is_chance || has_become_usual {
            self.usual = if is_chance { usual.and(whole) } else { whole };
            self.end(ended);
        } else if episode.is_shared && is_over_elsewhere || episode.is_over(now, count, usual, shared) {
            self.end(ended);
        }
    }

    /// Ends the episode, if any. The calls so far start no other.
    pub(super) fn end(&mut self, ended: u64) {
        self.learned = self.count(ended);
        self.episode = None;
        self.candidates = VecDeque::new();
        self.clean_of_peers = Sample::default();
    }

    fn learn_from_peers(&mut self, pooled: &[PooledSpan]) {
        let Some((longest, shorter)) = pooled.split_last() else { return };
        for span in shorter {
            // A peer without failures reports only its rate, which may not have applied before this host's first call.
            let ratio = Sample::from(span.of_peers()).calls / Sample::from(span.own).calls.max(1.0);
            let most = (longest.own.since(span.own).calls * ratio).min(USUAL_CALLS_MIN);
            let earlier = longest.of_peers().since(span.of_peers()).at_most(most);
            if earlier.is_clean() && earlier.calls > self.clean_of_peers.calls {
                self.clean_of_peers = earlier;
            }
        }
    }

    fn begin(&mut self, onset: Option<Onset>) {
        let Some(likeliest) = onset else { return };
        // A dense run often confirms an episode that began with sparser failures.
        let earlier = self.candidates.iter().find(|earlier| self.starts_new_failures(earlier, likeliest.before));
        let onset = earlier.cloned().unwrap_or(likeliest);
        self.usual = self.usual_before(&onset);
        self.candidates = VecDeque::new();
        let (last, last_at, recent) = (self.latest, self.latest_at, self.latest.since(onset.before));
        self.episode = Some(Episode { onset, last_at, last, recent, is_shared: false, is_provisional: true });
    }

    /// Whether the service hardly failed before `onset`, and noticeably from there `until` these counts.
    fn starts_new_failures(&self, onset: &Onset, until: CallCount) -> bool {
        let usual = self.usual_before(onset).and(self.clean_of_peers);
        usual.is_clean() && until.since(onset.before).surprise(usual) >= SUPPORTED_SURPRISE
    }

    fn usual_before(&self, onset: &Onset) -> Sample {
        self.usual.and(onset.before.since(self.learned))
    }

    fn add_candidate(&mut self, onset: Onset) {
        while let [.., earlier, later] = self.candidates.make_contiguous()
            && later.before.since(earlier.before).rate() >= onset.before.since(later.before).rate()
        {
            self.candidates.pop_back();
        }
        if self.candidates.len() == CANDIDATES_MAX {
            self.candidates.pop_front();
        }
        self.candidates.push_back(onset);
    }

    /// Drops the candidates that were followed by usual calls, and learns from those calls.
    fn drop_candidates(&mut self, now: MonoTime, count: CallCount) {
        if self.episode.is_some() {
            return;
        }
        while let Some(first) = self.candidates.front() {
            let next = self.candidates.get(1).map_or(count, |second| second.before);
            let rate = next.since(first.before).rate().min(count.since(first.before).rate());
            let is_old =
                if rate < 1.0 { now.since(first.at) > IDLE_MAX } else { now.since(self.latest_at) > USUAL_AFTER };
            if rate >= self.usual.healthy_below() && !is_old {
                break;
            }
            self.candidates.pop_front();
        }
        let until = self.candidates.front().map_or(count, |first| first.before);
        let kept = self.usual.calls / (1.0 + now.since(self.learned_at).div_duration_f64(USUAL_AFTER));
        self.usual = self.usual.at_most(kept.max(USUAL_CALLS_MIN)).and(until.since(self.learned));
        self.learned = until;
        self.learned_at = now;
    }
}

impl PooledSpan {
    fn of_peers(self) -> CallCount {
        CallCount {
            calls: self.all.calls.saturating_sub(self.own.calls),
            failed: self.all.failed.saturating_sub(self.own.failed),
        }
    }
}

impl Episode {
    fn calls(&self) -> Sample {
        self.last.since(self.onset.before)
    }

    /// Whether the calls since its last failure are usual again. `shared` is the cluster's rate, if that is still high.
    fn is_over(&self, now: MonoTime, count: CallCount, usual: Sample, shared: Option<f64>) -> bool {
        let (tail, quiet) = (count.since(self.last), now.since(self.last_at));
        let shared = shared.filter(|_| self.is_shared);
        let rate = self.recent.rate().min(shared.unwrap_or(1.0));
        let between_failures = self.last_at.since(self.onset.at).div_f64(self.calls().failed.max(1.0));
        let idle_max = if tail.calls > 0.0 && shared.is_none() { QUIET_MAX } else { IDLE_MAX };
        let is_back = self.recent.rate() >= TOTAL_RATE && tail.calls >= BACK_CALLS && tail.failed == 0.0;
        is_back && quiet >= BACK_AFTER && shared.is_none()
            || quiet >= BATCH_TIME && tail.refutes(rate, self.calls().failed, usual)
            || quiet >= idle_max.max(between_failures * 4)
    }
}

/// Clients report in batches that group equal outcomes, so the order of calls says little within this time.
const BATCH_TIME: Duration = Duration::from_secs(1);

/// An episode ends this long after its last failure, if a call has succeeded since, and after [`IDLE_MAX`] otherwise.
const QUIET_MAX: Duration = Duration::from_secs(30);
const IDLE_MAX: Duration = Duration::from_secs(300);

/// If nearly all calls failed, a few successes over some time end an episode. A quiet host makes no more calls than
/// that.
const TOTAL_RATE: f64 = 0.9;
const BACK_CALLS: f64 = 2.0;
const BACK_AFTER: Duration = Duration::from_secs(10);

/// The time over which the usual rate is averaged, and after which a low rate that has lasted becomes the usual one.
const USUAL_AFTER: Duration = Duration::from_secs(3_600);

/// The usual rate of a rarely called service is based on at least this many calls, however old.
const USUAL_CALLS_MIN: f64 = 200.0;

const RECENT_CALLS: f64 = 200.0;

/// This many consecutive failures continue an episode, however many calls succeeded before them.
const RELAPSE_STREAK: u64 = 5;

/// This many consecutive failures start an episode, if they began before the last episode ended.
const UNRECOVERED_STREAK: u64 = 3;

/// The fewest calls that show the cluster's present rate.
const POOLED_CALLS_MIN: u64 = 40;

/// Every host tests the pooled calls, so each needs stronger evidence.
const POOLED_SURPRISE: f64 = 1.3;

/// The lower evidence that suffices where a peer, or later failures, have confirmed the episode.
const SUPPORTED_SURPRISE: f64 = 0.25;

/// An episode whose evidence has fallen this low was chance.
const DOUBT: f64 = 0.85;

/// The most possible starts that are kept. The hull of n random points has about ln(n) corners.
const CANDIDATES_MAX: usize = 12;

#[cfg(test)]
mod tests;
