//! The call rates that this host publishes.
//!
//! A rate is a promise: while the host is silent, its peers count that many good calls. So a rate is withdrawn at once
//! when under a quarter of the promised calls succeed, in the shortest span that promises enough of them.
//!
//! Only the busiest services have a published rate, so a host may not know all callers of the others. Beyond its
//! hundred busiest services, it therefore enters a cluster trip only after one of its own calls has failed.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::calls::spans::{OwnSpans, SPANS, span};
use crate::digest::RATES_MAX;
use crate::name::ServiceName;
use crate::services::SlotId;
use crate::services::{Service, Services};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Promises {
    by_slot: BTreeMap<SlotId, Promise>,
    renewed: Option<MonoTime>,
}

/// A published rate, which peers count as successes while this host is silent.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Promise {
    service: ServiceName,
    rate: u32,
    is_kept: bool,
    /// How many services are called more often.
    rank: usize,
}

impl Promises {
    /// Rechecks a service's promise after a failure, and withdraws it if it is broken.
    pub(super) fn check(&mut self, now: MonoTime, slot: SlotId, service: &Service) {
        // The slot may have been another service's when the promise was made.
        if let Some(promise) = self.by_slot.get_mut(&slot).filter(|promise| promise.service == service.name) {
            promise.is_kept = is_kept(now, promise.rate, &service.evidence.spans);
        }
    }

    /// Recomputes the rates of the busiest services.
    pub(super) fn renew(&mut self, now: MonoTime, services: &Services) {
        if self.renewed.is_some_and(|at| now.since(at) < PROMISE_EVERY) {
            return;
        }
        self.renewed = Some(now);
        let own = services.taken().filter(|(_, service)| !service.state().is_overridden());
        let rated = own.map(|(slot, service)| (service.evidence.spans.rate(now), slot, service));
        let mut busiest: Vec<(u32, SlotId, &Service)> = rated.filter(|(rate, ..)| *rate > 0).collect();
        let by_rate = |(a, _, one): &(u32, SlotId, &Service), (b, _, other): &(u32, SlotId, &Service)| {
            (b, &one.name).cmp(&(a, &other.name))
        };
        if busiest.len() > RATES_MAX {
            busiest.select_nth_unstable_by(RATES_MAX, by_rate);
            busiest.truncate(RATES_MAX);
        }
        busiest.sort_by(by_rate);
        let before = std::mem::take(&mut self.by_slot);
        for (rank, (rate, slot, service)) in busiest.into_iter().enumerate() {
            // The check uses the previous rate, because peers rely on it until the new one is published.
            let promised = before.get(&slot).filter(|before| before.service == service.name);
            let promised = promised.map_or(rate, |before| before.rate);
            let is_kept = is_kept(now, promised, &service.evidence.spans);
            self.by_slot.insert(slot, Promise { service: service.name.clone(), rate, is_kept, rank });
        }
    }

    /// Whether the service may rank too low for its rate to be published. Peers are likely to omit it too, so this host
    /// may not know all its callers.
    pub(super) fn may_be_unknown(&self, slot: SlotId) -> bool {
        let is_reported = self.by_slot.get(&slot).is_some_and(|promise| promise.rank < PUBLISHED_MIN);
        !is_reported && self.by_slot.len() >= PUBLISHED_MIN
    }

    /// The rates that still hold, in order of name.
    pub(super) fn rates(&self) -> Vec<(ServiceName, u32)> {
        let kept = self.by_slot.values().filter(|promise| promise.is_kept);
        let mut rates: Vec<_> = kept.map(|promise| (promise.service.clone(), promise.rate)).collect();
        rates.sort();
        rates
    }
}

/// Whether the spans support `rate`, in calls per 1,000 s. Time before the first call is excluded, or a new host would
/// withdraw its rate until its longest span had filled.
fn is_kept(now: MonoTime, rate: u32, own: &OwnSpans) -> bool {
    let (spans, calling_for) = (own.counted(now), own.calling_for(now));
    let promised = |index: usize| {
        let time = span(index).min(calling_for);
        u64::from(rate) * u64::try_from(time.as_millis()).unwrap_or(0) / 1_000_000
    };
    let Some(index) = (0..SPANS).find(|index| promised(*index) >= PROMISED_MIN) else { return true };
    let good = spans[index].calls.saturating_sub(spans[index].failed);
    u64::from(good) * 4 >= promised(index)
}

/// This many rates fit into a host's status, unless names are very long.
const PUBLISHED_MIN: usize = 100;

/// How often rates are recomputed: they are means over a minute.
const PROMISE_EVERY: Duration = Duration::from_secs(1);

/// Fewest promised calls by which a promise is judged: with fewer, a quarter of them is a matter of chance.
const PROMISED_MIN: u64 = 32;
