//! Computes the weight sent to HAProxy: the percentage of a service's calls to let through.
//!
//! HAProxy asks every two seconds and keeps the answer until then, but a ramp adjusts to its calls' results several
//! times a second. So a recovering service starts with a small weight that doubles every two checks and never exceeds
//! the ramp's share. If the ramp ends first, the steps continue. The weight also grows while probes are awaited, or a
//! service with few calls would wait long for its first probe.
//!
//! HAProxy's weights are relative: instances that all have 10 % would still get all calls. So a service's weight is
//! capped by that of its best checked instance, and it stays down until the first instance is back. An instance that
//! is ejected softly can still be called, so it sets no cap.
//!
//! The share of calls for which the policy is not enforced passes in every state.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::core::breaker::state::StateKind;
use crate::core::policy::Rate;
use crate::core::proxy::Guidance;
use crate::core::services::SERVICES_MAX;

/// The last answer for each name that HAProxy checks.
#[derive(Debug, Default)]
pub(super) struct Weights {
    sent: BTreeMap<String, SentWeight>,
}

#[derive(Clone, Copy, Debug)]
struct SentWeight {
    weight: u32,
    /// The current step, during recovery.
    step: Option<WeightStep>,
    asked: Instant,
}

#[derive(Clone, Copy, Debug)]
struct WeightStep {
    weight: u32,
    since: Instant,
}

impl Weights {
    /// Returns the weight to send now; 0 if calls are rejected. `guidance` is `None` for an unknown service.
    pub(super) fn next(&mut self, now: Instant, service: &str, guidance: Option<&Guidance>) -> u32 {
        let last = self.sent.get(service).copied().filter(|sent| sent.is_fresh(now));
        let step = last.and_then(|sent| sent.step);
        let (weight, step) = guidance.map_or((ALL, None), |guidance| by_itself(now, guidance, step));
        self.remember(service, SentWeight { weight, step, asked: now });
        let instances = format!("{service}/");
        if weight == ALL && last.is_some_and(|sent| sent.weight == 0) {
            // Calls to the instances were rejected only because of their service, so the instances return at once with
            // it.
            self.sent.retain(|name, _| !name.starts_with(&instances));
        }
        let instances = self.sent.range(instances.clone()..).take_while(|(name, _)| name.starts_with(&instances));
        let weights = instances.filter(|(_, sent)| sent.is_fresh(now)).map(|(_, sent)| sent.weight);
        weight.min(weights.max().map_or(ALL, |best| best.max(FIRST)))
    }

    /// Like [`Self::next`], for an instance that sets no cap.
    pub(super) fn next_soft(&mut self, now: Instant, instance: &str, guidance: Option<&Guidance>) -> u32 {
        // No name begins with a space, so this one is below no service.
        self.next(now, &format!(" {instance}"), guidance)
    }

    fn remember(&mut self, service: &str, sent: SentWeight) {
        if self.sent.len() >= SERVICES_MAX {
            self.sent.retain(|_, other| other.is_fresh(sent.asked));
        }
        if self.sent.len() < SERVICES_MAX {
            self.sent.insert(service.to_owned(), sent);
        }
    }
}

impl SentWeight {
    /// Whether HAProxy still asks. Otherwise it may have been restarted, and have another weight.
    fn is_fresh(&self, now: Instant) -> bool {
        now - self.asked < FORGOTTEN_AFTER
    }
}

/// Returns a service's weight and recovery step, ignoring its instances.
fn by_itself(now: Instant, guidance: &Guidance, last: Option<WeightStep>) -> (u32, Option<WeightStep>) {
    let (share, enforced) = (percent(guidance.share), percent(guidance.enforced));
    let spared = ALL - enforced;
    let is_coming = match (guidance.state, &guidance.rejection) {
        (StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen, Some(_)) => return (share.min(spared), None),
        // There was no trip, so the weight does not start small.
        (StateKind::Closed | StateKind::Ramping, _) if guidance.is_limited => false,
        // A ramp rejects only the calls beyond its share.
        (StateKind::HalfOpen | StateKind::Ramping, _) => true,
        // Its wait is over, so the next calls are probes.
        (StateKind::Open, None) if share == ALL => true,
        (StateKind::Closed, _) => last.is_some_and(|step| step.weight < ALL),
        (StateKind::Open | StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly, _) => false,
    };
    if !is_coming {
        return (share, None);
    }
    let step = match last {
        None => WeightStep { weight: FIRST.min(share), since: now },
        Some(step) => {
            let grown = if now - step.since >= STEP { step.weight * 2 } else { step.weight };
            let weight = grown.max(1).min(share);
            WeightStep { weight, since: if weight == step.weight { step.since } else { now } }
        }
    };
    (share.min(spared + step.weight * enforced / ALL), Some(step))
}

/// Converts to whole percent. A nonzero rate gives at least 1.
pub(super) fn percent(rate: Rate) -> u32 {
    (rate.ppm() / Rate::percent(1).ppm()).max(u32::from(rate.ppm() > 0))
}

const ALL: u32 = 100;

/// The first weight. If the service is still down, a tenth of the calls of one interval fail. Of five calls a
/// second, the three probes that most policies want are there in the second step.
const FIRST: u32 = 10;

/// How long a weight lasts at least: two checks at HAProxy's default interval, so that it has lasted for a whole one.
const STEP: Duration = Duration::from_secs(4);

/// An older answer says nothing about HAProxy's current weight.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests;
