//! Tracks how a service fails, since when, and on which host first.
//!
//! All failed calls are counted by kind here; breakers count only the kinds that a condition names. Applications choose
//! kinds freely, so only the most frequent few are kept per service.
//!
//! `error_rate` decides when an outage begins and ends. Peers send no kinds or times, only failure counts over trailing
//! spans, which give a lower bound on how long they have been failing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::error_rate::{Episode, ErrorRate, Onset, PooledSpan};
use super::exception_lists::ExceptionLists;
use super::significance::CallCount;
use crate::breaker::notice::Notice;
use crate::breaker::state::StateKind;
use crate::calls::spans::{SPANS, Span, span};
use crate::digest::PeerReport;
use crate::name::{ServiceName, levels};
use crate::outcome::{Call, Cause, Kind, Outcome};
use crate::policy::Policy;
use crate::reason::Reason;
use crate::registry::Registry;
use crate::services::{Service, Services};
use crate::time::MonoTime;

/// Failed calls of this host, by service.
#[derive(Clone, Debug, Default)]
pub struct Failures {
    services: BTreeMap<ServiceName, Box<ServiceFailures>>,
    /// The services with recent failures.
    watched: BTreeSet<ServiceName>,
    pub lists: ExceptionLists,
}

#[derive(Clone, Debug, Default)]
struct ServiceFailures {
    kinds: Vec<KindFailures>,
    rate: ErrorRate,
    /// The service whose counts `rate` follows. They start again after an eviction.
    serial: u32,
    /// Indices of the policy's named kinds that have occurred.
    seen: BTreeSet<usize>,
    /// The failed calls of the latest outage whose duration is known, and their total duration.
    timed: (u64, Duration),
}

/// This host's failed calls in a service's current outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutageFailures<'a> {
    pub last: MonoTime,
    /// The number of calls of each kind, most frequent first.
    pub kinds: Vec<(&'a str, u64)>,
}

/// The failed calls of one kind.
#[derive(Clone, Debug)]
pub struct KindFailures {
    /// As the application reported it first.
    pub kind: String,
    /// The normalised cause, independent of spelling.
    met: Option<Cause>,
    pub calls: u64,
    /// Its recent calls in the latest outage that count as failures.
    in_outage: u64,
    pub last: MonoTime,
    /// Whether the policy counts them as failures.
    pub counts: bool,
}

/// Where and when an outage began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstFailure {
    pub node: String,
    /// Known only for this host's failures.
    pub kind: Option<String>,
    pub ago: Duration,
}

impl Failures {
    /// Whether a call has to be passed to [`Self::record`].
    #[inline]
    pub fn is_error(call: &Call) -> bool {
        kind_of(call).is_some()
    }

    pub fn watched(&self) -> impl Iterator<Item = &ServiceName> {
        self.watched.iter()
    }

    /// The period in which a service has been failing more calls than usual, if it is.
    pub fn episode(&self, view: &Service) -> Option<&Episode> {
        self.rate(view)?.episode()
    }

    /// The first failure of that period, or of the recent failures that may become one.
    pub(super) fn onset(&self, view: &Service) -> Option<&Onset> {
        self.rate(view)?.onset(view.ended_total)
    }

    /// The calls to a service and its descendants since it has been tracked.
    pub fn count(&self, view: &Service) -> CallCount {
        let calls = view.ended_total;
        self.rate(view).map_or(CallCount { calls, failed: 0 }, |rate| rate.count(calls))
    }

    /// The failures since the last success, whatever the breaker's state.
    pub fn streak(&self, view: &Service) -> u64 {
        self.rate(view).map_or(0, |rate| rate.streak(view.ended_total))
    }

    /// The last run of consecutive failures, and the counts just after it.
    pub(super) fn last_streak(&self, view: &Service) -> Option<(u64, CallCount)> {
        self.rate(view).map(ErrorRate::last_streak)
    }

    /// Ends a service's episode, if it has one.
    pub fn end(&mut self, view: &Service) {
        if let Some(rate) = self.rate_mut(view) {
            rate.end(view.ended_total);
        }
    }

    /// Returns the counts at the start of the outage that has just opened a service. That is its first failure if it
    /// was recent, and otherwise now.
    pub(super) fn before_trip(&self, now: MonoTime, view: &Service) -> CallCount {
        self.onset(view).filter(|onset| now.since(onset.at) <= LATELY).map_or(self.count(view), |onset| onset.before)
    }

    /// Sets the usual calls of a service that was in an incident when the agent stopped.
    pub fn restore_usual(&mut self, view: &Service, usual: CallCount) {
        let failures = self.services.entry(view.name.clone()).or_default();
        failures.rate = ErrorRate::with_usual(usual);
        failures.serial = view.serial;
    }

    /// Records identical errors at one level of their path. Stragglers belong to an incident that has ended, and say
    /// nothing about the present.
    pub fn record(
        &mut self,
        services: &Services,
        now: MonoTime,
        view: &Service,
        call: &Call,
        calls: u32,
        are_stragglers: bool,
    ) {
        let outcome = view.breaker.policy().classify_for_views(call);
        let Some(kind) = kind_of(call).filter(|_| call.outcome != Outcome::Ignored || outcome != Outcome::Ignored)
        else {
            return;
        };
        services.prune(&mut self.services);
        self.lists.record(services, now, view, call, calls);
        let failures = self.services.entry(view.name.clone()).or_default();
        if failures.serial != view.serial {
            failures.serial = view.serial;
            failures.rate = ErrorRate::default();
        }
        let counts = matches!(outcome, Outcome::Failure | Outcome::Timeout | Outcome::Throttled);
        if counts && !are_stragglers {
            failures.record_in_outage(now, view, kind, call, calls);
            self.watched.insert(view.name.clone());
        }
        failures.record_kind(now, view.breaker.policy(), kind, call, calls, counts);
    }

    /// Starts a service's episode when its breaker trips, and ends it when the breaker has seen it recover.
    pub fn follow(&mut self, now: MonoTime, view: &Service, notice: &Notice) {
        let Some(rate) = self.rate_mut(view) else { return };
        let is_recent = now.since(rate.latest_at) <= LATELY;
        let (is_failing, is_over) = match notice {
            Notice::Exceeded(_) => (true, false),
            Notice::Changed(change) => {
                let is_partial = matches!(change.reason, Reason::RampOver | Reason::Degraded { .. }) && is_recent
                    || view.breaker.tolerance(now).is_some();
                let has_recovered = change.to == StateKind::Closed && !is_partial;
                (change.to == StateKind::Open, has_recovered || change.to.is_overridden())
            }
            Notice::Share { .. } | Notice::Cluster(_) => return,
        };
        let is_current = is_recent || rate.streak(view.ended_total) > 0 && now.since(rate.latest_at) <= span(SPANS - 1);
        if is_failing && (is_current || rate.episode().is_some()) {
            rate.confirm(view.ended_total, 1.0);
        } else if is_failing || is_over {
            rate.end(view.ended_total);
        }
    }

    /// Starts or ends a service's episode. Below a tripped ancestor it has none, because its calls are the ancestor's
    /// probes.
    pub fn review(&mut self, registry: &Registry, now: MonoTime, name: &ServiceName, fails_on_peer: bool) {
        let mut ancestors = levels(name.as_str()).skip(1).filter_map(|path| registry.services().view(path));
        let is_explained = ancestors.any(is_tripped);
        let found = registry.services().view(name.as_str()).and_then(|view| Some((view, self.rate_mut(view)?)));
        match found.filter(|(_, rate)| !rate.is_quiet()) {
            None => drop(self.watched.remove(name)),
            Some((view, _)) if is_tripped(view) => {}
            Some((view, rate)) if is_explained => rate.end(view.ended_total),
            Some((view, rate)) => {
                if fails_on_peer {
                    rate.join_peer(view.ended_total);
                }
                rate.review(now, view.ended_total, &pooled(registry, now, view));
            }
        }
    }

    fn rate(&self, view: &Service) -> Option<&ErrorRate> {
        self.services.get(&view.name).filter(|failures| failures.serial == view.serial).map(|failures| &failures.rate)
    }

    fn rate_mut(&mut self, view: &Service) -> Option<&mut ErrorRate> {
        let failures = self.services.get_mut(&view.name)?;
        (failures.serial == view.serial).then_some(&mut failures.rate)
    }

    /// The failures of this host's calls to a service, most frequent first.
    pub fn by_kind(&self, name: &ServiceName) -> Vec<&KindFailures> {
        let mut kinds: Vec<&KindFailures> = self.services.get(name).into_iter().flat_map(|of| &of.kinds).collect();
        kinds.sort_by_key(|kind| std::cmp::Reverse(kind.calls));
        kinds
    }

    /// The failures of the outage that a service is in. For a healthy service, they are those of its last one.
    pub fn of_outage(&self, view: &Service) -> Option<OutageFailures<'_>> {
        let of = self.services.get(&view.name)?;
        let kinds = of.kinds.iter().filter(|kind| kind.in_outage > 0);
        let mut kinds: Vec<(&str, u64)> = kinds.map(|kind| (kind.kind.as_str(), kind.in_outage)).collect();
        kinds.sort_by_key(|(_, calls)| std::cmp::Reverse(*calls));
        Some(OutageFailures { last: of.rate.latest_at, kinds })
    }

    /// The mean duration of the failed calls in a service's current outage.
    pub fn mean_duration(&self, view: &Service) -> Option<Duration> {
        let (calls, took) = self.services.get(&view.name).filter(|failures| !failures.rate.is_quiet())?.timed;
        took.checked_div(u32::try_from(calls).ok()?)
    }

    /// Where the service's current outage began: on `node`, which is this host, or on the peer that has been failing
    /// longest.
    pub fn first(&self, registry: &Registry, now: MonoTime, node: &str, name: &ServiceName) -> Option<FirstFailure> {
        let is_unhealthy = |view: &&Service| self.episode(view).is_some() || is_tripped(view) || self.streak(view) > 0;
        let unhealthy = registry.services().view(name.as_str()).filter(is_unhealthy);
        let own = unhealthy.and_then(|view| self.onset(view)).map(|first| FirstFailure {
            node: node.to_owned(),
            kind: Some(first.kind.clone()),
            ago: now.since(first.at),
        });
        let view = registry.peers().report_on(name).then(|| registry.cluster_view(now, name.as_str())).flatten();
        let of_peer =
            |peer: PeerReport| Some(FirstFailure { ago: failing_for(&peer)?, node: peer.host.to_string(), kind: None });
        own.into_iter()
            .chain(view.into_iter().flat_map(|view| view.peers).filter_map(of_peer))
            .max_by_key(|first| first.ago)
    }

    /// Kinds that the service's policy names but that have never occurred, although other failures have. Well-known
    /// kinds are left out, because they are not misspelt.
    pub fn unseen(&self, policy: &Policy, name: &ServiceName) -> Vec<String> {
        let Some(of_service) = self.services.get(name) else { return Vec::new() };
        let unseen = named(policy)
            .enumerate()
            .filter(|(index, kind)| !of_service.seen.contains(index) && !kind.cause().is_known());
        let unseen: BTreeSet<&str> = unseen.map(|(_, kind)| kind.as_str()).collect();
        unseen.into_iter().map(str::to_owned).collect()
    }
}

impl ServiceFailures {
    fn record_in_outage(&mut self, now: MonoTime, view: &Service, kind: &str, call: &Call, calls: u32) {
        if self.rate.is_quiet() {
            self.timed = (0, Duration::ZERO);
            self.kinds.iter_mut().for_each(|kind| kind.in_outage = 0);
        } else if self.kinds.iter().any(|kind| kind.in_outage > KIND_CALLS_MAX) {
            self.kinds.iter_mut().for_each(|kind| kind.in_outage /= 2);
        }
        if let Some(took) = call.duration {
            self.timed = (self.timed.0 + u64::from(calls), self.timed.1.saturating_add(took.saturating_mul(calls)));
        }
        let waited = call.duration.filter(|took| call.outcome == Outcome::Timeout && *took <= TIMEOUT_MAX);
        self.rate.record(now, now.before(waited.unwrap_or_default()), kind, view.ended_total, calls.into());
        // If most calls fail, the order of their reports does not matter, and the verdict need not wait for a review.
        if self.rate.episode().is_none() && view.children == 0 {
            let window = *view.breaker.tally(now).counts();
            if window.failed * 2 > window.total {
                self.rate.detect(now, view.ended_total);
            }
        }
    }

    fn record_kind(&mut self, now: MonoTime, policy: &Policy, label: &str, call: &Call, calls: u32, counts: bool) {
        // The failures that ejected the instances are the cause of an unsent call.
        let is_consequence = call.is_unsent && self.kinds.iter().any(|kind| kind.in_outage > 0);
        let in_outage = if counts && !is_consequence { u64::from(calls) } else { 0 };
        let met = call.cause();
        let seen = named(policy).enumerate().filter(|(_, kind)| call.is_of(kind));
        self.seen.extend(seen.map(|(index, _)| index));
        let is_same = |known: &&mut KindFailures| known.met == met && (met.is_some() || known.kind == label);
        if let Some(known) = self.kinds.iter_mut().find(is_same) {
            (known.calls, known.last, known.counts) = (known.calls + u64::from(calls), now, counts);
            known.in_outage += in_outage;
            return;
        }
        if self.kinds.len() == KINDS_MAX {
            let rarest = (0..KINDS_MAX).min_by_key(|index| (self.kinds[*index].calls, self.kinds[*index].last));
            self.kinds.remove(rarest.unwrap_or_default());
        }
        self.kinds.push(KindFailures {
            kind: label.to_owned(),
            met,
            calls: calls.into(),
            in_outage,
            last: now,
            counts,
        });
    }
}

/// The kind of a failed call, or its outcome if the application gave no kind.
pub(crate) fn kind_of(call: &Call) -> Option<&str> {
    let said = call.kind.as_ref().map(Kind::as_str);
    match call.outcome {
        // An excused pool timeout is listed, although it does not count.
        Outcome::Cancelled => said.filter(|_| call.kind.as_ref().is_some_and(Kind::is_pool_timeout)),
        Outcome::Success | Outcome::Abandoned => None,
        Outcome::Ignored => said,
        Outcome::Failure => Some(said.unwrap_or("failure")),
        Outcome::Timeout => Some(said.unwrap_or("timeout")),
        Outcome::Throttled => Some(said.unwrap_or("throttled")),
    }
}

/// All kinds that a policy names.
fn named(policy: &Policy) -> impl Iterator<Item = &Kind> {
    let conditions = policy.conditions.kinds.iter().map(|condition| &condition.kind);
    policy.exceptions.iter().chain(&policy.ignore).chain(conditions)
}

/// The calls of all hosts in the last 4, 16 and 65 s. It is empty unless a peer reports failures.
fn pooled(registry: &Registry, now: MonoTime, view: &Service) -> Vec<PooledSpan> {
    let Some(peers) = registry.cluster().calls_of_peers(now, &view.name) else { return Vec::new() };
    let own = registry.services().seen(now, view);
    let count = |Span { calls, failed }| CallCount { calls: calls.into(), failed: failed.into() };
    let pool =
        |index| PooledSpan { length: span(index), own: count(own[index]), all: count(own[index] + peers[index]) };
    (SPANS - 3..SPANS).map(pool).collect()
}

fn is_tripped(view: &Service) -> bool {
    matches!(view.state(), StateKind::Open | StateKind::HalfOpen)
}

pub(super) fn is_failing(failed: u64, calls: u64) -> bool {
    failed > 0 && failed * 10 >= calls
}

/// A lower bound on how long a peer's own calls have been failing; `None` if they succeed or the peer is an outlier.
fn failing_for(peer: &PeerReport) -> Option<Duration> {
    let digest = &peer.digest;
    if digest.flags.outlier {
        return None;
    }
    let tripped = digest.flags.tripped.then_some(digest.age);
    let fails = |index: &usize| is_failing(digest.spans[*index].failed.into(), digest.spans[*index].calls.into());
    // Take the longest failing span. Its first failure is older than the longest shorter span with fewer failures. Only
    // three quarters of that span are certain, because its oldest quarter is only partly counted.
    let reported = (0..SPANS).rev().find(fails).map(|longest| {
        let Span { failed, .. } = digest.spans[longest];
        let lacking = (0..longest).rev().find(|index| digest.spans[*index].failed < failed);
        lacking.map_or(Duration::ZERO, |index| span(index) / 4 * 3)
    });
    Some(tripped.max(reported)? + peer.age)
}

/// A trip within this time of an outage's first failure is attributed to that failure.
const LATELY: Duration = Duration::from_secs(10);

/// A timeout is dated from the start of its call, up to this duration. A longer call was probably a stream, which was
/// served for most of that time.
const TIMEOUT_MAX: Duration = Duration::from_secs(65);

/// Beyond this count the earlier failures of an outage fade, so that its cause follows a change.
const KIND_CALLS_MAX: u64 = 200;

/// Most kinds kept for a service: what fits on a screen, and 10,000 services with names of the longest kind stay at 10
/// MB.
const KINDS_MAX: usize = 8;
