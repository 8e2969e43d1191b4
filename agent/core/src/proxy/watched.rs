//! Follows the nginx calls whose start is reported: streams, and calls to a restricted service.
//!
//! A call to a restricted service takes a permit when it starts, so probes and the ramp's limit work as for a client.
//!
//! nginx logs a stream only when it ends, but a failed handshake at once. So a stream counts as established if nginx
//! has not logged it within the handshake time. Failed handshakes are counted at that time too, or they would seem
//! consecutive. A handshake that fails later has been counted already, and extends the time for its service.

use std::collections::BTreeMap;
use std::time::Duration;

use super::values::{ObservedCalls, ProxyId, ProxyVerdict, Target, Timing, WatchedCall};
use super::{ProxyHandler, ShareApplied, top};
use crate::breaker::state::StateKind;
use crate::name::ServiceName;
use crate::outcome::{Call, Outcome};
use crate::reason::Reason;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub(super) struct WatchedCalls {
    calls: BTreeMap<CallKey, Watched>,
    /// The calls by deadline and, among equal ones, in the order in which they started.
    due: BTreeMap<(MonoTime, u64), CallKey>,
    started: u64,
    /// For each service, the duration of its last handshake that failed late, and when that was.
    slow_failures: BTreeMap<ServiceName, (Duration, MonoTime)>,
}

type CallKey = (ProxyId, Box<str>, ServiceName);

#[derive(Clone, Debug)]
struct Watched {
    due: (MonoTime, u64),
    permit: Option<u64>,
    /// Whether it counts as established at its deadline. Otherwise its permit is released then.
    is_stream: bool,
    /// The attempts of a stream that has ended before its deadline.
    attempts: Option<Vec<ObservedCalls>>,
}

impl WatchedCalls {
    pub(super) fn deadline(&self) -> Option<MonoTime> {
        self.due.keys().next().map(|(at, _)| *at)
    }

    fn insert(&mut self, key: CallKey, due: MonoTime, permit: Option<u64>, is_stream: bool) {
        self.started += 1;
        let due = (due, self.started);
        self.due.insert(due, key.clone());
        self.calls.insert(key, Watched { due, permit, is_stream, attempts: None });
    }

    fn remove(&mut self, key: &CallKey) -> Option<Watched> {
        self.calls.remove(key).inspect(|watched| drop(self.due.remove(&watched.due)))
    }

    /// Removes the next call that is due, or that exceeds the limit.
    fn take_due(&mut self, now: MonoTime) -> Option<(CallKey, Watched)> {
        let is_due = self.deadline()? <= now || self.calls.len() > WATCHED_MAX;
        let (_, key) = is_due.then(|| self.due.pop_first())??;
        self.calls.remove_entry(&key)
    }
}

impl ProxyHandler<'_> {
    pub fn start_watched(&mut self, now: MonoTime, proxy: ProxyId, call: WatchedCall) {
        let WatchedCall { request, service, is_stream } = call;
        let key = (proxy, request, service.clone());
        if self.proxies.watched.calls.contains_key(&key) {
            return;
        }
        let (state, is_limited) = self
            .guide(now, proxy, &service)
            .map_or((StateKind::Closed, false), |guidance| (guidance.state, guidance.is_limited));
        let has_streams = self.proxies.streams.are_frequent(&service);
        let needs_permit = match state {
            StateKind::Open | StateKind::HalfOpen => true,
            StateKind::Ramping => !has_streams,
            StateKind::Closed => is_limited && !is_stream && !has_streams,
            StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => false,
        };
        let permit = needs_permit.then(|| self.permit_for_started(now, proxy, &service)).flatten();
        let view = self.breakers.services().view(service.as_str());
        let lease = view.map_or(Duration::MAX, |view| view.breaker.policy().half_open.permit_lease);
        let patience = view.map_or(Duration::ZERO, |view| view.answer_times.patience());
        let slow = self.proxies.watched.slow_failures.get(&service);
        let slow = slow.filter(|(_, at)| now.since(*at) < SLOW_FAILURE_REMEMBERED_FOR);
        let handshake = slow.map_or(HANDSHAKE, |(took, _)| (*took + HANDSHAKE).min(HANDSHAKE_MAX));
        let (wait, is_stream) = match permit {
            _ if is_stream && state == StateKind::Closed => (handshake, true),
            _ if is_stream => (handshake.min(lease / 2), true),
            Some(_) if has_streams => (handshake.max(UNMARKED_HANDSHAKE).min(lease / 2), true),
            // The limit must see a call that hangs.
            Some(_) if state == StateKind::Closed => (lease - lease / 16, false),
            // A missing log line is no failure: it may be lost, and nginx logs a call that hangs when its timeout
            // expires.
            Some(_) => (patience.max(SILENCE).min(lease - lease / 16), false),
            None => return,
        };
        self.proxies.watched.insert(key, now + wait, permit, is_stream);
    }

    pub fn end_watched(&mut self, now: MonoTime, proxy: ProxyId, call: WatchedCall, mut attempts: Vec<ObservedCalls>) {
        let WatchedCall { request, service, is_stream } = call;
        let key = (proxy, request, service.clone());
        let watched = &mut self.proxies.watched;
        let has_failed = attempts.last().is_some_and(|last| last.call.outcome != Outcome::Success);
        let took: Duration = attempts.iter().filter_map(|one| one.call.duration).sum();
        if has_failed && took >= HANDSHAKE && (is_stream || self.proxies.streams.are_frequent(&service)) {
            self.breakers.services().prune(&mut watched.slow_failures);
            watched.slow_failures.insert(service.clone(), (took, now));
        }
        match watched.calls.get_mut(&key) {
            Some(Watched { permit: Some(permit), .. }) => {
                let permit = *permit;
                watched.remove(&key);
                // Only the last attempt counts, because that is what the caller got.
                let last = attempts.pop();
                attempts.iter().for_each(|retried| self.note_instance_outcome(now, retried));
                match last {
                    Some(call) => self.take_once(now, proxy, permit, call),
                    None => self.release(now, proxy, permit),
                }
            }
            Some(waiting) => waiting.attempts = Some(attempts),
            None if is_stream => {}
            None => self.take_late(now, proxy, &service, attempts),
        }
    }

    /// Settles the watched calls whose deadline has passed.
    pub(super) fn settle_watched(&mut self, now: MonoTime) {
        while let Some(((proxy, _, service), watched)) = self.proxies.watched.take_due(now) {
            let (target, call) = (Target::new(&service, None), Call::of(Outcome::Success));
            let call = ObservedCalls { target, call, calls: 1, timing: Timing::default(), is_stream: true };
            match watched.permit {
                Some(permit) if watched.is_stream => {
                    self.take_once(now, proxy, permit, call);
                }
                Some(permit) => self.release(now, proxy, permit),
                None => {
                    let attempts = watched.attempts.unwrap_or_else(|| vec![call]);
                    self.take_attempts(now, proxy, &service, attempts.into_iter().map(without_instance).collect());
                }
            }
        }
    }

    /// Counts a call that passed a gate but holds no permit. During probing it counts as a probe if one is due. If not,
    /// the service still learns its latency, so that the next probes keep their permits long enough.
    fn take_late(&mut self, now: MonoTime, proxy: ProxyId, service: &ServiceName, mut attempts: Vec<ObservedCalls>) {
        if self.is_half_open(now, service) {
            attempts = attempts.pop().map(without_instance).into_iter().collect();
            attempts.retain(|last| !self.take_as_probe(now, proxy, last));
        }
        self.take_attempts(now, proxy, service, attempts);
    }

    fn take_attempts(&mut self, now: MonoTime, proxy: ProxyId, service: &ServiceName, attempts: Vec<ObservedCalls>) {
        attempts.iter().for_each(|attempt| self.observe_calls(now, proxy, attempt));
        self.take_batch(now, proxy, &top(service.clone()), attempts);
    }

    /// Acquires a permit for a call that has started. There is none if the call passed the gate just before it closed,
    /// and such a call must not be counted as rejected.
    fn permit_for_started(&mut self, now: MonoTime, proxy: ProxyId, service: &ServiceName) -> Option<u64> {
        let verdict = self.breakers.query(now, proxy.caller(), service.as_str())?;
        if verdict.is_err_and(|rejected| !matches!(rejected.refusal.reason, Reason::Ramping { .. })) {
            return None;
        }
        match self.breakers.acquire(now, proxy, service.as_str(), ShareApplied::ByProxy) {
            ProxyVerdict::Allowed { permit } => permit,
            ProxyVerdict::Rejected { .. } => None,
        }
    }
}

/// Counts calls against their service alone. The instance of an established stream is unknown, so failed handshakes
/// must not count against theirs either.
fn without_instance(calls: ObservedCalls) -> ObservedCalls {
    ObservedCalls { target: Target::new(&calls.target.service, None), ..calls }
}

/// How long a handshake may take before its stream counts as established.
const HANDSHAKE: Duration = Duration::from_secs(1);

/// The same for a probe that does not ask for a stream, if its service serves many.
const UNMARKED_HANDSHAKE: Duration = Duration::from_secs(5);

/// How long any other call holds its permit without a log line, unless the service is known to be slower.
const SILENCE: Duration = Duration::from_secs(3);

/// The longest handshake time: just above nginx's default `proxy_read_timeout`.
const HANDSHAKE_MAX: Duration = Duration::from_secs(65);

const SLOW_FAILURE_REMEMBERED_FOR: Duration = Duration::from_secs(180);

/// Most calls that are followed at once, about 15 MB. Beyond that, the next one due is settled early.
const WATCHED_MAX: usize = 50_000;
