//! Tracks how a service fails, since when, and on which host first.
//!
//! All failed calls are counted by kind here; breakers count only the kinds that a condition names. Applications choose
//! kinds freely, so only the most frequent few are kept per service.
//!
//! An outage begins with a failure of a healthy service and lasts until it is healthy again: Closed, its last call not
//! failed, and under a tenth of its window failed. A steady trickle of errors is therefore not one long outage. Peers
//! send no kinds or times, only failure counts over trailing spans, which give a lower bound on how long they have been
//! failing.
//!
//! A degraded service is never healthy. If it trips again, that outage began with the run of failures that tripped it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::exception_lists::ExceptionLists;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::{SPANS, Span, span};
use crate::core::digest::PeerReport;
use crate::core::name::{SEGMENTS_MAX, ServiceName, levels};
use crate::core::outcome::{Call, Cause, Kind, Outcome};
use crate::core::policy::Policy;
use crate::core::registry::Registry;
use crate::core::services::{Service, Services};
use crate::core::time::MonoTime;

/// Failed calls of this host, by service.
#[derive(Clone, Debug, Default)]
pub struct Failures {
    services: BTreeMap<ServiceName, ServiceFailures>,
    pub lists: ExceptionLists,
}

#[derive(Clone, Debug, Default)]
struct ServiceFailures {
    kinds: Vec<KindFailures>,
    /// Calls of all kinds that the policy counts as failed.
    failed: u64,
    /// Indices of the policy's named kinds that have occurred.
    seen: BTreeSet<usize>,
    /// The first failure of the latest outage.
    first: Option<OutageStart>,
    /// The first failure of the latest run since then that began in degraded mode.
    relapse: Option<OutageStart>,
    /// When the latest of those calls failed.
    last: MonoTime,
    /// The failed calls of the latest outage whose duration is known, and their total duration.
    timed: (u64, Duration),
}

/// This host's failed calls in a service's current outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutageFailures<'a> {
    pub first: MonoTime,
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
    /// Those of the latest outage that count.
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

#[derive(Clone, Debug)]
struct OutageStart {
    at: MonoTime,
    kind: String,
    /// How many calls had failed before.
    before: u64,
    /// How many had ended before, on this host.
    ended_before: u64,
}

/// The health of a service just before a failed call is applied to it.
#[derive(Clone, Debug)]
pub struct HealthBefore {
    service: ServiceName,
    /// Of each level of the path, deepest first.
    health: [Health; SEGMENTS_MAX],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    /// A failure starts an outage.
    Healthy,
    /// Failures are tolerated, and this one starts a run.
    Degraded,
    Failing,
}

impl HealthBefore {
    /// Captures the service's health before the registry sees the call. Returns `None` if the call did not fail.
    pub fn of(services: &Services, now: MonoTime, service: &str, call: &Call) -> Option<Self> {
        kind_of(call)?;
        let name = services.view(service).map(|view| view.name.clone());
        let service = name.or_else(|| ServiceName::parse(service).ok())?;
        let mut health = [Health::Healthy; SEGMENTS_MAX];
        for (health, path) in health.iter_mut().zip(levels(service.as_str())) {
            if let Some(view) = services.view(path).filter(|view| !is_healthy(now, view)) {
                *health = if view.breaker.is_between_failures(now) { Health::Degraded } else { Health::Failing };
            }
        }
        Some(Self { service, health })
    }
}

impl Failures {
    /// How many calls to a service had failed before its current outage began.
    pub(super) fn before_outage(&self, view: &Service) -> u64 {
        self.services.get(&view.name).map_or(0, |of| of.start(view).map_or(of.failed, |start| start.before))
    }

    /// How many calls to a service have ever failed.
    pub(super) fn ever(&self, name: &ServiceName) -> u64 {
        self.services.get(name).map_or(0, |of| of.failed)
    }

    /// Returns the counts of failed and ended calls at the start of the outage that has just opened a service. That is
    /// its first failure if it was recent, and otherwise now.
    pub(super) fn before_opening(&self, now: MonoTime, view: &Service) -> (u64, u64) {
        let (name, ended) = (&view.name, view.totals.ended.all());
        let first = self.services.get(name).and_then(|of| of.start(view));
        let first = first.filter(|first| now.since(first.at) <= LATELY);
        first.map_or((self.ever(name), ended), |first| (first.before, first.ended_before))
    }

    /// Records identical failed calls at every level of their path.
    pub fn note(&mut self, services: &Services, now: MonoTime, before: &HealthBefore, call: &Call, calls: u32) {
        services.prune(&mut self.services);
        for (path, health) in levels(before.service.as_str()).zip(before.health) {
            // An untracked service has no status to show them in.
            let Some(view) = services.view(path) else { continue };
            if call.outcome == Outcome::Ignored && view.breaker.policy().classify(call) == Outcome::Ignored {
                continue;
            }
            self.lists.record(services, now, view, call, calls);
            let of_service = self.services.entry(view.name.clone()).or_default();
            of_service.note(now, view, health, call, calls);
        }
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
        let first = of.start(view)?.at;
        let kinds = of.kinds.iter().filter(|kind| kind.in_outage > 0);
        let mut kinds: Vec<(&str, u64)> = kinds.map(|kind| (kind.kind.as_str(), kind.in_outage)).collect();
        kinds.sort_by_key(|(_, calls)| std::cmp::Reverse(*calls));
        Some(OutageFailures { first, last: of.last, kinds })
    }

    /// The mean duration of the failed calls in a service's current outage.
    pub fn mean_duration(&self, view: &Service) -> Option<Duration> {
        let (calls, took) = self.services.get(&view.name).filter(|of| of.start(view).is_some())?.timed;
        took.checked_div(u32::try_from(calls).ok()?)
    }

    /// Where the service's current outage began: on `node`, which is this host, or on the peer that has been failing
    /// longest.
    pub fn first(&self, registry: &Registry, now: MonoTime, node: &str, name: &ServiceName) -> Option<FirstFailure> {
        let unhealthy = registry.services().view(name.as_str()).filter(|view| !is_healthy(now, view));
        let own = self.services.get(name).zip(unhealthy);
        // Peers of a degraded service have been failing a part of their calls all along.
        let is_relapse = own.is_some_and(|(of, view)| of.relapse(view).is_some());
        let fails = if is_relapse { is_down } else { is_failing };
        let own = own.and_then(|(of, view)| of.start(view)).map(|first| FirstFailure {
            node: node.to_owned(),
            kind: Some(first.kind.clone()),
            ago: now.since(first.at),
        });
        let view = registry.peers().report_on(name).then(|| registry.cluster_view(now, name.as_str())).flatten();
        let of_peer = |peer: PeerReport| {
            Some(FirstFailure { ago: failing_for(&peer, fails)?, node: peer.host.to_string(), kind: None })
        };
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
    /// The start of the current outage on this host. There is none if its calls had stopped failing well before the
    /// cluster opened the service.
    fn start(&self, view: &Service) -> Option<&OutageStart> {
        let is_stale = is_tripped(view) && view.breaker.tripped_at().since(self.last) > LATELY;
        self.relapse(view).or(self.first.as_ref()).filter(|_| !is_stale)
    }

    /// The start of the run of failures that has tripped a degraded service.
    fn relapse(&self, view: &Service) -> Option<&OutageStart> {
        self.relapse.as_ref().filter(|_| is_tripped(view))
    }

    fn note(&mut self, now: MonoTime, view: &Service, health: Health, call: &Call, calls: u32) {
        let Some(label) = kind_of(call) else { return };
        let policy = view.breaker.policy();
        let counts = matches!(policy.classify(call), Outcome::Failure | Outcome::Timeout | Outcome::Throttled);
        if counts {
            let ended_before = view.totals.ended.all().saturating_sub(calls.into());
            let start = || Some(OutageStart { at: now, kind: label.to_owned(), before: self.failed, ended_before });
            // The call that trips the breaker continues an outage, however long ago the previous one failed.
            let has_tripped = view.breaker.tripped_at() == now;
            if health == Health::Healthy || self.first.is_none() || !has_tripped && self.start(view).is_none() {
                (self.first, self.relapse, self.timed) = (start(), None, (0, Duration::ZERO));
                self.kinds.iter_mut().for_each(|kind| kind.in_outage = 0);
            } else if health == Health::Degraded {
                self.relapse = start();
            }
            (self.failed, self.last) = (self.failed + u64::from(calls), now);
            if let Some(took) = call.duration {
                self.timed = (self.timed.0 + u64::from(calls), self.timed.1.saturating_add(took.saturating_mul(calls)));
            }
        }
        let in_outage = if counts { u64::from(calls) } else { 0 };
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
fn kind_of(call: &Call) -> Option<&str> {
    let said = call.kind.as_ref().map(Kind::as_str);
    match call.outcome {
        Outcome::Success | Outcome::Cancelled | Outcome::Abandoned => None,
        Outcome::Ignored => call.cause().and(said),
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

/// Whether the service is healthy, so that a failure now would start a new outage.
fn is_healthy(now: MonoTime, view: &Service) -> bool {
    let refuses = matches!(view.state(), StateKind::Open | StateKind::HalfOpen | StateKind::Ramping);
    let counts = *view.breaker.tally(now).counts();
    !refuses && view.breaker.streak().failures == 0 && !is_failing(counts.failed, counts.total)
}

fn is_tripped(view: &Service) -> bool {
    matches!(view.state(), StateKind::Open | StateKind::HalfOpen)
}

fn is_failing(failed: u64, calls: u64) -> bool {
    failed > 0 && failed * 10 >= calls
}

/// Whether more calls fail than degraded mode tolerates.
fn is_down(failed: u64, calls: u64) -> bool {
    failed > 0 && failed * 10 >= calls * 9
}

/// A lower bound on how long a peer's own calls have been failing; `None` if they succeed or the peer is an outlier.
fn failing_for(peer: &PeerReport, fails: fn(u64, u64) -> bool) -> Option<Duration> {
    let digest = &peer.digest;
    if digest.flags.outlier {
        return None;
    }
    let standing = digest.flags.standing.then_some(digest.age);
    let fails = |index: &usize| fails(digest.spans[*index].failed.into(), digest.spans[*index].calls.into());
    // Take the longest failing span. Its first failure is older than the longest shorter span with fewer failures. Only
    // three quarters of that span are certain, because its oldest quarter is only partly counted.
    let reported = (0..SPANS).rev().find(fails).map(|longest| {
        let Span { failed, .. } = digest.spans[longest];
        let lacking = (0..longest).rev().find(|index| digest.spans[*index].failed < failed);
        lacking.map_or(Duration::ZERO, |index| span(index) / 4 * 3)
    });
    Some(standing.max(reported)? + peer.age)
}

/// A trip within this time of an outage's first failure is attributed to that failure.
const LATELY: Duration = Duration::from_secs(10);

/// Most kinds kept for a service: what fits on a screen, and 10,000 services with names of the longest kind stay at 10 MB.
const KINDS_MAX: usize = 8;
