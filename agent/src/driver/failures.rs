//! Tracks how a service fails, since when, and on which host first.
//!
//! All failed calls are counted by kind here; breakers count only the kinds that a condition names. Applications choose
//! kinds freely, so only the most frequent few are kept per service.
//!
//! An outage begins with a failure of a healthy service and lasts until it is healthy again: Closed, its last call not
//! failed, and under a tenth of its window failed. A steady trickle of errors is therefore not one long outage. Peers
//! send no kinds or times, only failure counts over trailing spans, which give a lower bound on how long they have been
//! failing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use breaker_client::wire::{FirstFailure, KindCount};

use super::convert::encoding;
use super::engine::Engine;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::{SPANS, Span, span};
use crate::core::digest::PeerReport;
use crate::core::name::{SEGMENTS_MAX, ServiceName};
use crate::core::outcome::{Call, Cause, Kind, Outcome};
use crate::core::policy::Policy;
use crate::core::services::Service;
use crate::core::time::MonoTime;

/// Failed calls of this host, by service.
#[derive(Debug, Default)]
pub(super) struct Failures {
    services: BTreeMap<ServiceName, ServiceFailures>,
}

#[derive(Debug, Default)]
struct ServiceFailures {
    kinds: Vec<KindFailures>,
    /// Failed calls of all kinds.
    failed: u64,
    /// Indices of the policy's named kinds that have occurred.
    seen: BTreeSet<usize>,
    /// The first failure of the latest outage.
    first: Option<OutageStart>,
}

#[derive(Debug)]
struct KindFailures {
    /// As the application reported it first.
    kind: String,
    /// The normalised cause, independent of spelling.
    met: Option<Cause>,
    calls: u64,
    last: MonoTime,
    /// Whether the policy counts them as failures.
    counts: bool,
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
#[derive(Debug)]
pub(super) struct Failing {
    service: ServiceName,
    /// Whether each level of the path is healthy, deepest first.
    well: [bool; SEGMENTS_MAX],
}

/// Captures the service's health before the registry sees the call. Returns `None` if the call did not fail.
pub(super) fn failing(engine: &Engine, now: MonoTime, service: &str, call: &Call) -> Option<Failing> {
    kind_of(call)?;
    let name = engine.services().view(service).map(|view| view.name.clone());
    let service = name.or_else(|| ServiceName::parse(service).ok())?;
    let mut well = [true; SEGMENTS_MAX];
    for (well, path) in well.iter_mut().zip(levels(service.as_str())) {
        *well = engine.services().view(path).is_none_or(|view| is_well(now, view));
    }
    Some(Failing { service, well })
}

impl Failures {
    /// How many calls to a service have failed since its latest outage began.
    pub(super) fn in_outage(&self, name: &ServiceName) -> u64 {
        let of = self.services.get(name);
        of.and_then(|of| Some(of.failed - of.first.as_ref()?.before)).unwrap_or_default()
    }

    /// How many calls to a service have ever failed.
    pub(super) fn ever(&self, name: &ServiceName) -> u64 {
        self.services.get(name).map_or(0, |of| of.failed)
    }

    /// Returns the counts of failed and ended calls at the start of the outage that has just opened a service. That is
    /// its first failure if it was recent, and otherwise now. `ended` is the current count.
    pub(super) fn before_opening(&self, now: MonoTime, name: &ServiceName, ended: u64) -> (u64, u64) {
        let first = self.services.get(name).and_then(|of| of.first.as_ref());
        let first = first.filter(|first| now.since(first.at) <= LATELY);
        first.map_or((self.ever(name), ended), |first| (first.before, first.ended_before))
    }

    /// Records identical failed calls at every level of their path.
    pub(super) fn note(&mut self, engine: &Engine, now: MonoTime, failing: &Failing, call: &Call, calls: u32) {
        engine.prune(&mut self.services);
        for (path, was_well) in levels(failing.service.as_str()).zip(failing.well) {
            // An untracked service has no status to show them in.
            let Some(view) = engine.services().view(path) else { continue };
            let of_service = self.services.entry(view.name.clone()).or_default();
            let ended_before = view.totals.ended.all().saturating_sub(calls.into());
            of_service.note(now, view.breaker.policy(), was_well, ended_before, call, calls);
        }
    }

    /// The failures of this host's calls to a service, most frequent first.
    pub(super) fn by_kind(&self, now: MonoTime, name: &ServiceName) -> Vec<KindCount> {
        let mut kinds: Vec<&KindFailures> = self.services.get(name).into_iter().flat_map(|of| &of.kinds).collect();
        kinds.sort_by_key(|kind| std::cmp::Reverse(kind.calls));
        let reported = |kind: &KindFailures| KindCount {
            kind: kind.kind.clone(),
            calls: kind.calls,
            last_ms: encoding::millis(now.since(kind.last)),
            counts: kind.counts,
        };
        kinds.into_iter().map(reported).collect()
    }

    /// Where the service's current outage began: here, or on the peer that has been failing longest.
    pub(super) fn first(&self, engine: &Engine, now: MonoTime, name: &ServiceName) -> Option<FirstFailure> {
        let is_unhealthy = engine.services().view(name.as_str()).is_some_and(|view| !is_well(now, view));
        let own = self.services.get(name).filter(|_| is_unhealthy).and_then(|of| of.first.as_ref());
        let own = own.map(|first| (now.since(first.at), engine.identity.node.clone(), Some(first.kind.clone())));
        let heard =
            engine.registry.peers().report_on(name).then(|| engine.registry.cluster_view(now, name.as_str())).flatten();
        let peers = heard.into_iter().flat_map(|view| view.peers);
        let peers = peers.filter_map(|peer| Some((failing_for(&peer)?, peer.host.to_string(), None)));
        let (ago, node, kind) = own.into_iter().chain(peers).max_by_key(|(ago, ..)| *ago)?;
        Some(FirstFailure { node, kind, ago_ms: encoding::millis(ago) })
    }

    /// Kinds that the service's policy names but that have never occurred, although other failures have.
    pub(super) fn unseen(&self, engine: &Engine, name: &ServiceName) -> Vec<String> {
        let Some(of_service) = self.services.get(name) else { return Vec::new() };
        let policy = engine.config.policy_of(name);
        let unseen = named(&policy).enumerate().filter(|(index, _)| !of_service.seen.contains(index));
        let unseen: BTreeSet<&str> = unseen.map(|(_, kind)| kind.as_str()).collect();
        unseen.into_iter().map(str::to_owned).collect()
    }
}

impl ServiceFailures {
    fn note(&mut self, now: MonoTime, policy: &Policy, was_well: bool, ended_before: u64, call: &Call, calls: u32) {
        let Some(label) = kind_of(call) else { return };
        if was_well || self.first.is_none() {
            self.first = Some(OutageStart { at: now, kind: label.to_owned(), before: self.failed, ended_before });
        }
        self.failed += u64::from(calls);
        let met = call.cause();
        let seen = named(policy).enumerate().filter(|(_, kind)| call.is_of(kind));
        self.seen.extend(seen.map(|(index, _)| index));
        let counts = matches!(policy.classify(call), Outcome::Failure | Outcome::Timeout | Outcome::Throttled);
        let is_same = |known: &&mut KindFailures| known.met == met && (met.is_some() || known.kind == label);
        if let Some(known) = self.kinds.iter_mut().find(is_same) {
            (known.calls, known.last, known.counts) = (known.calls + u64::from(calls), now, counts);
            return;
        }
        if self.kinds.len() == KINDS_MAX {
            let rarest = (0..KINDS_MAX).min_by_key(|index| (self.kinds[*index].calls, self.kinds[*index].last));
            self.kinds.remove(rarest.unwrap_or_default());
        }
        self.kinds.push(KindFailures { kind: label.to_owned(), met, calls: calls.into(), last: now, counts });
    }
}

/// A path and its ancestors, deepest first.
pub(super) fn levels(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| path.rsplit_once('/').map(|(above, _)| above))
}

/// The kind of a failed call, or its outcome if the application gave no kind.
fn kind_of(call: &Call) -> Option<&str> {
    let said = call.kind.as_ref().map(Kind::as_str);
    match call.outcome {
        Outcome::Success | Outcome::Ignored | Outcome::Cancelled | Outcome::Abandoned => None,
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
fn is_well(now: MonoTime, view: &Service) -> bool {
    let refuses = matches!(view.state(), StateKind::Open | StateKind::HalfOpen | StateKind::Ramping);
    let counts = *view.breaker.tally(now).counts();
    !refuses && view.breaker.streak().failures == 0 && !is_failing(counts.failed, counts.total)
}

fn is_failing(failed: u64, calls: u64) -> bool {
    failed > 0 && failed * 10 >= calls
}

/// A lower bound on how long a peer's own calls have been failing; `None` if they succeed or the peer is sick.
fn failing_for(peer: &PeerReport) -> Option<Duration> {
    let digest = &peer.digest;
    if digest.flags.outlier {
        return None;
    }
    let standing = digest.flags.standing.then_some(digest.age);
    let fails = |index: &usize| is_failing(digest.spans[*index].failed.into(), digest.spans[*index].calls.into());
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
