//! What this host tells its peers: digests, alerts, and its word on itself.
//!
//! A digest says what is done with calls, and beside it only what the host saw itself; nothing told by peers gets into
//! its testimony. An alert is a digest that should not wait. A lone failure is told too, for the budget of the whole
//! cluster to carry or not, and further ones of a service no more often than they can be told apart.
//!
//! Rates are promises: from a silent host that promised calls peers conclude that they go well. So a promise that is not
//! kept is withdrawn at once: when, in the shortest span in which enough calls were promised, under a quarter came back
//! good.

use std::time::Duration;

use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::{OwnSpans, SPANS, Spans, coarse, span};
use crate::core::digest::{Alert, FailureDigest, Flags, HostStatus, RATES_MAX, RampStatus, Urgency};
use crate::core::name::ServiceName;
use crate::core::reason::Reason;
use crate::core::services::service::Service;
use crate::core::services::store::Store;
use crate::core::services::together::Cluster;
use crate::core::services::{Services, Turn};
use crate::core::time::MonoTime;

use crate::core::services::settings::Authority;

/// A rate that is told: so many calls peers may count as good while this host says nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Promise {
    service: ServiceName,
    rate: u32,
    is_kept: bool,
    /// How many services are called more often.
    rank: usize,
}

impl Services {
    /// What to tell peers: the services that are not plainly healthy, in order of name, `most` of them. Operators'
    /// states are this host's own affair and are not among them.
    pub fn digests(&mut self, now: MonoTime, most: usize) -> Vec<FailureDigest> {
        let (store, cluster, mut digests) = (&self.store, &mut self.cluster, Vec::new());
        self.unwell.retain(|place| {
            let told = store.get(*place).and_then(|slot| cluster.digest(now, slot, store.seen(now, slot)));
            let ill = told.is_some();
            digests.extend(told);
            ill
        });
        digests.sort_by(|a: &FailureDigest, b| (trouble(a), &a.service).cmp(&(trouble(b), &b.service)));
        digests.truncate(most);
        digests.iter_mut().for_each(|digest| digest.sequence = cluster.next_sequence());
        cluster.promise(now, store);
        digests
    }

    /// Tells peers of a failed own call.
    pub(crate) fn alert_failure(&mut self, turn: &mut Turn<'_>, place: u32) {
        let slot = self.store.at_mut(place);
        // Open, it has told its place, or its trip.
        if slot.state() == StateKind::Open || slot.cluster.alerted.is_some_and(|at| turn.now.since(at) < ALERT_EVERY) {
            return;
        }
        slot.cluster.alerted = Some(turn.now);
        let urgency = if slot.cluster.row > 1 { Urgency::Failing } else { Urgency::Lone };
        self.alert(turn, place, urgency);
    }

    /// Tells peers of a service now.
    pub(crate) fn alert(&mut self, turn: &mut Turn<'_>, place: u32, urgency: Urgency) {
        self.unwell.insert(place);
        let (cluster, slot) = (&mut self.cluster, self.store.at(place));
        if let Some(mut digest) = cluster.digest(turn.now, slot, self.store.seen(turn.now, slot)) {
            digest.sequence = cluster.next_sequence();
            if cluster.settings.guards.alerts {
                self.effects.alerts.push(Alert { urgency, digest });
            }
        }
    }
}

impl Cluster {
    /// Looks at the promise for a service, after a failure: it may have to be withdrawn.
    pub(crate) fn keep_promise(&mut self, now: MonoTime, place: u32, slot: &Service) {
        // The place may have been another service's when the promise was made.
        if let Some(promise) = self.promises.get_mut(&place).filter(|promise| promise.service == slot.name) {
            promise.is_kept = is_kept(now, promise.rate, &slot.cluster.spans);
        }
    }

    /// Makes the rates of the busiest services anew.
    fn promise(&mut self, now: MonoTime, store: &Store) {
        if self.promised_at.is_some_and(|at| now.since(at) < PROMISE_EVERY) {
            return;
        }
        self.promised_at = Some(now);
        let own =
            store.taken().filter(|(_, slot)| !matches!(slot.state(), StateKind::ForcedOpen | StateKind::Disabled));
        let rated = own.map(|(place, slot)| (slot.cluster.spans.rate(now), place, slot));
        let mut busiest: Vec<(u32, u32, &Service)> = rated.filter(|(rate, ..)| *rate > 0).collect();
        busiest.sort_by(|(a, _, one), (b, _, other)| (b, &one.name).cmp(&(a, &other.name)));
        busiest.truncate(RATES_MAX);
        let before = std::mem::take(&mut self.promises);
        for (rank, (rate, place, slot)) in busiest.into_iter().enumerate() {
            // What was promised is what has to be kept, until the next promise is made.
            let promised = before.get(&place).filter(|before| before.service == slot.name);
            let promised = promised.map_or(rate, |before| before.rate);
            let is_kept = is_kept(now, promised, &slot.cluster.spans);
            self.promises.insert(place, Promise { service: slot.name.clone(), rate, is_kept, rank });
        }
    }

    /// Whether peers may not know that this host calls a service, because it calls too many others more often. Then it does
    /// not know all callers either, for others are like it.
    pub(crate) fn may_be_unknown(&self, place: u32) -> bool {
        let is_told = self.promises.get(&place).is_some_and(|promise| promise.rank < TOLD_SURELY);
        !is_told && self.promises.len() >= TOLD_SURELY
    }

    pub(crate) fn word(&self) -> HostStatus {
        let kept = self.promises.values().filter(|promise| promise.is_kept);
        let mut rates: Vec<(ServiceName, u32)> = kept.map(|promise| (promise.service.clone(), promise.rate)).collect();
        rates.sort();
        HostStatus { zone: self.settings.zone.clone(), rates, sick: self.health.is_sick(), deaf: self.is_deaf }
    }

    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// What to tell of a service; nothing of one that is plainly healthy or that an operator decides for.
    fn digest(&self, now: MonoTime, slot: &Service, spans: Spans) -> Option<FailureDigest> {
        let state = match slot.state() {
            StateKind::ForcedOpen | StateKind::Disabled => return None,
            // It lets calls through and its testimony is as good as any; the operator's word is its own affair.
            StateKind::MetricsOnly | StateKind::Closed => StateKind::Closed,
            state @ (StateKind::Open | StateKind::HalfOpen | StateKind::Ramping) => state,
        };
        let counts = *slot.breaker.tally(now).counts();
        let failed = counts.failed - counts.host_faults;
        let since = slot.breaker.since();
        let stay = slot.told_opening().map(|opening| opening.told(now, (slot.breaker.state(), since)));
        // What rests on health checks peers know from the pings, and no call of this host says it.
        let by_checks = state == StateKind::Open && matches!(slot.breaker.reason(), Some(Reason::ChecksFail { .. }));
        let is_quiet = state == StateKind::Closed || by_checks;
        if is_quiet && failed == 0 && spans[SPANS - 1].failed == 0 && stay.is_none() {
            return None;
        }
        Some(FailureDigest {
            age: now.since(since),
            total: counts.total,
            failed,
            flags: Flags {
                standing: slot.cluster.is_standing(&slot.breaker),
                sick: self.health.is_sick(),
                deaf: self.is_deaf,
                advisory: self.settings.authority == Authority::Advisory,
                wanted: slot.is_wanted(now),
            },
            spans,
            stay,
            demand: if state == StateKind::Closed { 0 } else { coarse(slot.breaker.demand.rate(now)) },
            ramp: slot
                .breaker
                .ramp()
                .map(|ramp| Box::new(RampStatus { share: ramp.share(), seen: ramp.seen(now), usual: ramp.usual() })),
            ..FailureDigest::of(slot.name.clone(), state)
        })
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

/// Services that stopped calls come first where there is no room for all.
fn trouble(digest: &FailureDigest) -> u8 {
    match digest.state {
        StateKind::Open => 0,
        StateKind::HalfOpen | StateKind::Ramping => 1,
        StateKind::Closed | StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => 2,
    }
}

/// Least time between two alerts about failures of one service: they are gathered into datagrams for a millisecond or
/// two, and of one service the newest says all.
const ALERT_EVERY: Duration = Duration::from_millis(5);

/// So many rates fit into what a host tells of itself, unless names are very long.
const TOLD_SURELY: usize = 100;

/// How often rates are made anew: they are means over a minute.
const PROMISE_EVERY: Duration = Duration::from_secs(1);

/// Fewest promised calls by which a promise is judged: with fewer, a quarter of them is a matter of chance.
const PROMISED_MIN: u64 = 32;
