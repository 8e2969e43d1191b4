//! Accounts for the delay with which proxies report streams.
//!
//! Envoy logs a failed handshake at once, but an established stream a second later. Counted in that order, a few
//! failures in a burst of reconnects would look consecutive. So the failures of a streaming service are deferred until
//! the streams that started with them have been counted, and are consecutive only if there were none.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::values::{ObservedCalls, ProxyId, ProxyKind};
use crate::name::ServiceName;
use crate::outcome::{Outcome, Sequence};
use crate::services::Services;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub(super) struct Streams {
    /// Only services that have had a stream.
    services: BTreeMap<ServiceName, Traffic>,
    /// Failures in order, each with the time when it was reported.
    deferred: VecDeque<(MonoTime, ProxyId, ObservedCalls)>,
}

#[derive(Clone, Debug, Default)]
struct Traffic {
    /// The recent share of streams among the successful calls, from 0 to 1.
    streams: f32,
    succeeded: Option<MonoTime>,
}

impl Streams {
    /// Whether many calls to a service are streams. A ramp must not hold permits for them, because their late reports
    /// would look like a queue at the service.
    pub(super) fn are_frequent(&self, service: &ServiceName) -> bool {
        self.services.get(service).is_some_and(|traffic| traffic.streams >= FREQUENT)
    }

    pub(super) fn note(&mut self, services: &Services, now: MonoTime, calls: &ObservedCalls) {
        let service = &calls.target.service;
        if calls.is_stream && !self.services.contains_key(service) {
            services.prune(&mut self.services);
            self.services.insert(service.clone(), Traffic::default());
        }
        if let Some(traffic) = self.services.get_mut(service).filter(|_| calls.call.outcome == Outcome::Success) {
            let (new, kept) = (f32::from(u8::from(calls.is_stream)), KEPT.powf(calls.calls as f32));
            *traffic = Traffic { streams: traffic.streams * kept + new * (1.0 - kept), succeeded: Some(now) };
        }
    }

    /// Returns the calls if they can be counted now.
    pub(super) fn unless_deferred(
        &mut self,
        now: MonoTime,
        proxy: ProxyId,
        calls: ObservedCalls,
    ) -> Option<ObservedCalls> {
        let is_failure = !matches!(calls.call.outcome, Outcome::Success | Outcome::Ignored | Outcome::Cancelled);
        let is_streaming = calls.is_stream || self.are_frequent(&calls.target.service);
        if proxy.kind != ProxyKind::Envoy || !is_failure || !is_streaming || self.deferred.len() >= DEFERRED_MAX {
            return Some(calls);
        }
        self.deferred.push_back((now, proxy, calls));
        None
    }

    pub(super) fn deadline(&self) -> Option<MonoTime> {
        self.deferred.front().map(|(reported, ..)| *reported + DEFERRED_FOR)
    }

    /// Removes the next failure that is due.
    pub(super) fn take_due(&mut self, now: MonoTime) -> Option<(ProxyId, ObservedCalls)> {
        let (reported, proxy, mut calls) =
            self.deferred.pop_front_if(|(reported, ..)| *reported + DEFERRED_FOR <= now)?;
        let succeeded = self.services.get(&calls.target.service).and_then(|traffic| traffic.succeeded);
        if succeeded >= Some(reported) {
            calls.call.sequence = Sequence::Unknown;
        }
        Some((proxy, calls))
    }
}

/// The share of streams from which a service counts as streaming.
const FREQUENT: f32 = 0.05;

/// The weight that earlier calls keep in that share with each new call.
const KEPT: f32 = 0.9;

/// How long failures are deferred: the period of Envoy's log, plus the batching on both sides.
const DEFERRED_FOR: Duration = Duration::from_millis(1_500);

/// Further failures are counted at once.
const DEFERRED_MAX: usize = 16_384;
