//! The client's copy of a service's weights, and the offers that keep it current.

use std::time::Duration;

use foldhash::HashMap;
use tokio::time::Instant;

use crate::wire::instances::{self, Weights};

/// The connection to the agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Link {
    #[default]
    Down,
    /// For the test double, and for a name that the agent does not weigh.
    WithoutWeights,
    WithWeights,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Guidance {
    pub(super) weight: f64,
    pub(super) is_failing: bool,
    pub(super) is_guarded: bool,
    /// Whether a balancer that makes tests calls it only for those.
    pub(super) is_out: bool,
}

#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) slow_after: Option<Duration>,
    spread: f64,
    guards_all: bool,
    guards_some: bool,
    instances: HashMap<String, Guidance>,
    to_test: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct WeightFeed {
    pub(super) link: Link,
    /// `None` while the process judges alone.
    pub(super) current: Option<Snapshot>,
    /// Counts the changes of `current`.
    pub(super) version: u64,
    arriving: Snapshot,
    /// The last offer on this connection.
    stated: Option<(Instant, usize)>,
    /// The longest list since then.
    longest: usize,
    is_offer_due: bool,
    /// When a choice last waited for the weights until its deadline.
    pub(super) late_at: Option<Instant>,
}

impl WeightFeed {
    pub(super) fn set_link(&mut self, link: Link) {
        let Self { version, longest, is_offer_due, .. } = *self;
        *self = Self { link, version: version + 1, longest, is_offer_due, ..Self::default() };
    }

    /// Records the length of a list. Returns whether the agent must be told.
    pub(super) fn offer(&mut self, now: Instant, len: usize) -> bool {
        self.longest = self.longest.max(len);
        if self.stated.is_none_or(|(at, stated)| len > stated || now - at >= RESTATED_AFTER) {
            self.is_offer_due = true;
            self.expire(now);
        }
        self.is_offer_due
    }

    pub(super) fn expire(&mut self, now: Instant) {
        if self.stated.is_some_and(|(at, _)| now - at >= VALID_FOR) {
            self.set_link(self.link);
        }
    }

    /// Returns the length to state, or zero.
    pub(super) fn take_offer(&mut self, now: Instant) -> u32 {
        if !std::mem::take(&mut self.is_offer_due) {
            return 0;
        }
        self.stated = Some((now, self.longest));
        std::mem::take(&mut self.longest).try_into().unwrap_or(u32::MAX)
    }

    pub(super) fn is_worth_awaiting(&self, now: Instant) -> bool {
        self.current.is_none() && self.link != Link::WithoutWeights && self.late_at.is_none_or(|at| now - at >= PAUSE)
    }

    pub(super) fn receive(&mut self, weights: Weights) {
        let share = |ppm: u32| (f64::from(ppm) / 1e6).min(1.0);
        let next = &mut self.arriving;
        for of in weights.instances.into_iter().take(LISTED_MAX - next.instances.len()) {
            if let Some(name) = of.instance.strip_suffix(instances::TEST_SUFFIX) {
                next.to_test.extend((next.to_test.len() < TESTS_MAX).then(|| name.to_owned()));
            } else if let Some(name) = of.instance.strip_suffix(instances::OUT_SUFFIX) {
                next.instances.entry(name.to_owned()).or_insert(HEALTHY).is_out = true;
            } else {
                let (weight, is_guarded) = (share(of.weight_ppm), of.is_guarded || of.weight_ppm == 0);
                next.guards_some |= is_guarded;
                next.instances
                    .insert(of.instance, Guidance { weight, is_failing: of.is_failing, is_guarded, ..HEALTHY });
            }
        }
        if !weights.has_more {
            next.slow_after = (weights.slow_after_us > 0).then(|| Duration::from_micros(weights.slow_after_us));
            (next.spread, next.guards_all) = (share(weights.spread_ppm), weights.guards_all);
            self.current = Some(std::mem::take(next));
            self.version += 1;
        }
    }

    pub(super) fn of(&self, name: &str) -> Guidance {
        let listed = self.current.as_ref().and_then(|current| current.instances.get(name)).copied();
        let guidance = listed.unwrap_or(HEALTHY);
        Guidance { is_guarded: guidance.is_guarded || self.guards_all(), ..guidance }
    }

    /// The instances that the agent asks this process to test.
    pub(super) fn to_test(&self) -> &[String] {
        self.current.as_ref().map_or(&[], |current| &current.to_test)
    }

    pub(super) fn spread(&self) -> f64 {
        self.current.as_ref().map_or(0.0, |current| current.spread)
    }

    pub(super) fn guards_any(&self) -> bool {
        self.guards_all() || self.current.as_ref().is_some_and(|current| current.guards_some)
    }

    /// Without weights, only an instance's own breaker shows that it is forced open.
    fn guards_all(&self) -> bool {
        self.current.as_ref().map_or(self.link != Link::Down, |current| current.guards_all)
    }
}

const HEALTHY: Guidance = Guidance { weight: 1.0, is_failing: false, is_guarded: false, is_out: false };

const RESTATED_AFTER: Duration = Duration::from_secs(5);

/// The agent pushes changes for a minute after an offer.
const VALID_FOR: Duration = Duration::from_secs(50);

/// A stopped agent must not cost every choice a second deadline.
const PAUSE: Duration = Duration::from_secs(1);

const LISTED_MAX: usize = 100_000;
const TESTS_MAX: usize = 256;
