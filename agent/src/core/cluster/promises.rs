//! The call rates that this host publishes.
//!
//! A rate is a promise: while the host is silent, its peers count that many good calls. So a rate is withdrawn at once
//! when under a quarter of the promised calls succeed, in the shortest span that promises enough of them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::{OwnSpans, SPANS, span};
use crate::core::digest::RATES_MAX;
use crate::core::name::ServiceName;
use crate::core::services::{Service, Services};
use crate::core::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Promises {
    by_place: BTreeMap<u32, Promise>,
    renewed: Option<MonoTime>,
}

/// A rate that is told: so many calls peers may count as good while this host says nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Promise {
    service: ServiceName,
    rate: u32,
    is_kept: bool,
    /// How many services are called more often.
    rank: usize,
}

impl Promises {
    /// Looks at the promise for a service, after a failure: it may have to be withdrawn.
    pub(super) fn check(&mut self, now: MonoTime, place: u32, service: &Service) {
        // The place may have been another service's when the promise was made.
        if let Some(promise) = self.by_place.get_mut(&place).filter(|promise| promise.service == service.name) {
            promise.is_kept = is_kept(now, promise.rate, &service.evidence.spans);
        }
    }

    /// Makes the rates of the busiest services anew.
    pub(super) fn renew(&mut self, now: MonoTime, services: &Services) {
        if self.renewed.is_some_and(|at| now.since(at) < PROMISE_EVERY) {
            return;
        }
        self.renewed = Some(now);
        let own = services
            .taken()
            .filter(|(_, service)| !matches!(service.state(), StateKind::ForcedOpen | StateKind::Disabled));
        let rated = own.map(|(place, service)| (service.evidence.spans.rate(now), place, service));
        let mut busiest: Vec<(u32, u32, &Service)> = rated.filter(|(rate, ..)| *rate > 0).collect();
        busiest.sort_by(|(a, _, one), (b, _, other)| (b, &one.name).cmp(&(a, &other.name)));
        busiest.truncate(RATES_MAX);
        let before = std::mem::take(&mut self.by_place);
        for (rank, (rate, place, service)) in busiest.into_iter().enumerate() {
            // What was promised is what has to be kept, until the next promise is made.
            let promised = before.get(&place).filter(|before| before.service == service.name);
            let promised = promised.map_or(rate, |before| before.rate);
            let is_kept = is_kept(now, promised, &service.evidence.spans);
            self.by_place.insert(place, Promise { service: service.name.clone(), rate, is_kept, rank });
        }
    }

    /// Whether peers may not know that this host calls a service, because it calls too many others more often. Then it does
    /// not know all callers either, for others are like it.
    pub(super) fn may_be_unknown(&self, place: u32) -> bool {
        let is_told = self.by_place.get(&place).is_some_and(|promise| promise.rank < TOLD_SURELY);
        !is_told && self.by_place.len() >= TOLD_SURELY
    }

    /// The rates that still hold, in order of name.
    pub(super) fn rates(&self) -> Vec<(ServiceName, u32)> {
        let kept = self.by_place.values().filter(|promise| promise.is_kept);
        let mut rates: Vec<_> = kept.map(|promise| (promise.service.clone(), promise.rate)).collect();
        rates.sort();
        rates
    }
}

/// Whether a rate, in calls per 1,000 s, is what these spans show. What lies before the first call is no part of them: a
/// host that has just begun would take its word back for as long as its longest span is not full.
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

/// So many rates fit into what a host tells of itself, unless names are very long.
const TOLD_SURELY: usize = 100;

/// How often rates are made anew: they are means over a minute.
const PROMISE_EVERY: Duration = Duration::from_secs(1);

/// Fewest promised calls by which a promise is judged: with fewer, a quarter of them is a matter of chance.
const PROMISED_MIN: u64 = 32;
