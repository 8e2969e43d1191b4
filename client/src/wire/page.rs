//! The page: what the agent has decided about each service, in memory that every client can read and only the agent writes.
//!
//! The page consists of native-endian 64-bit words. The header has eight: a magic word, the layout version, the number
//! of slots, a heartbeat that changes at least twice a second, the agent's monotonic clock at that beat, and feature
//! bits; the rest are 0. Each slot (`place` in the API) has two: the decision ([`Word`]), and the retry time in
//! nanoseconds of the host's monotonic clock, or 0 if unknown. The agent assigns slots ([`Located`]) and may reuse
//! them, so each decision carries its service's number ([`Decision::tenant`]) for readers to check.
//!
//! | bits of a decision | meaning |
//! |---|---|
//! | 0..20 | the share of calls let go, in parts per million |
//! | 20 | a call of that share needs a permit of the agent |
//! | 21 | a call may not be tried again |
//! | 22..25 | the state, as [`State`] numbers it |
//! | 25..27 | whose evidence that rests on, as [`Evidence`] numbers it |
//! | 27..38 | a number that changes with the state |
//! | 38..40 | what a permit is for ([`Purpose`]) |
//! | 40..64 | the number of the service; 0 for none |

use std::sync::atomic::{AtomicU64, Ordering, fence};

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use super::{Evidence, Retry, State};

/// What the first word of a page holds.
#[doc(hidden)]
pub const PAGE_MAGIC: u64 = u64::from_le_bytes(*b"BRKDPAGE");

/// The version of the layout, in the second word.
#[doc(hidden)]
pub const PAGE_VERSION: u64 = 1;

/// Words before those of the first slot.
#[doc(hidden)]
pub const PAGE_HEADER: usize = 8;

/// Which word of the header is the beat.
#[doc(hidden)]
pub const PAGE_BEAT: usize = 3;

/// The header word with the agent's clock at the last beat ([`page_nanos`]). A reader in another
/// time namespace needs it, because its own clock differs.
#[doc(hidden)]
pub const PAGE_CLOCK: usize = 4;

/// The header word with feature bits.
#[doc(hidden)]
pub const PAGE_FEATURES: usize = 5;

/// The feature bit that says that decisions carry a [`Purpose`]. The libraries of 0.2.5 ignore purposes without it.
#[doc(hidden)]
pub const FEATURE_PURPOSE: u64 = 1;

/// The header word that is not 0 while the agent may reject a call to some service.
#[doc(hidden)]
pub const PAGE_RESTRICTS: usize = 6;

/// Words of a slot: the decision, and when calls may be tried again.
#[doc(hidden)]
pub const SLOT_WORDS: usize = 2;

/// Most slots a page has. Services beyond are asked for over the socket.
#[doc(hidden)]
pub const SLOTS_MAX: usize = 16_384;

/// Bytes of the largest page.
#[doc(hidden)]
pub const PAGE_MAX: usize = (PAGE_HEADER + SLOTS_MAX * SLOT_WORDS) * size_of::<u64>();

/// A service's slot on the page, and the limits that apply to all its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Located {
    /// The index of the service's slot.
    pub place: u32,
    /// The number its decisions bear.
    pub tenant: u32,
    /// How long the policy lets a call take at most, in microseconds, where it says so.
    pub timeout_us: Option<u64>,
    /// The slow-call threshold in microseconds; `None` if the policy does not judge latency.
    pub slow_us: Option<u64>,
}

/// Calls to one service that the page decided since the client's last report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Used {
    /// Path of the service.
    pub service: String,
    /// Calls that were allowed.
    pub granted: u32,
    /// Calls that were rejected.
    pub rejected: u32,
    /// All admitted calls still in flight; at most [`CALLS_IN_FLIGHT_MAX`].
    pub under_way: u32,
}

/// The maximum number of calls in flight that a client may report for a service. No process has that many, and a larger
/// value would only distort the displayed sum.
pub const CALLS_IN_FLIGHT_MAX: u32 = 1 << 20;

/// Which side samples the calls when only a share is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[doc(hidden)]
pub enum Pick {
    /// The agent.
    Agent,
    /// The client has, by the share on the page.
    Client,
}

/// What is done with the calls to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Decision {
    /// The share of calls let go, in parts per million.
    pub share_ppm: u32,
    /// Whether those need a permit of the agent.
    pub permits: Permits,
    /// Whether a call may be tried again.
    pub retry: Retry,
    /// The state that decides: its own, or that of an ancestor that lets less through.
    pub state: State,
    /// Whose evidence it rests on.
    pub evidence: Evidence,
    /// Changes with the state; wraps around.
    pub generation: u16,
    /// Whose decision it is.
    pub tenant: u32,
}

/// Whether a call needs a permit of the agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Permits {
    /// It goes without.
    Needless,
    /// The agent has to be asked: few go, or each is watched.
    Needed,
}

/// What a permit is for. It tells a client what to do while the agent's answer is pending or late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(hidden)]
pub enum Purpose {
    /// The agent only observes the call, so the call may go ahead without an answer.
    Tracking,
    /// The agent enforces a limit on calls in flight, so the call must not go ahead without an answer.
    Limit,
    /// As [`Purpose::Limit`], and so few calls are allowed that one call of a process asks at a time.
    Probe,
}

/// A decision as encoded on the page. It changes atomically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Word(pub u64);

impl Word {
    /// The content of an unused slot.
    pub const NOBODY: Self = Self(0);

    /// The word of a decision. What is too large for its bits is cut.
    #[must_use]
    pub fn new(decision: &Decision) -> Self {
        let Decision { share_ppm, permits, retry, state, evidence, generation, tenant } = *decision;
        let state = STATES.iter().position(|known| *known == state).unwrap_or_default() as u64;
        let evidence = EVIDENCE.iter().position(|known| *known == evidence).unwrap_or_default() as u64;
        Self(
            u64::from(share_ppm.min(ALL))
                | if permits == Permits::Needed { PERMIT } else { 0 }
                | if retry == Retry::No { NO_RETRY } else { 0 }
                | state << STATE_AT
                | evidence << EVIDENCE_AT
                | (u64::from(generation) & GENERATION_MAX) << GENERATION_AT
                | u64::from(tenant) << TENANT_AT,
        )
    }

    /// What it says; `None` if no service has the slot, or a later agent means something we do not know.
    #[must_use]
    pub fn decision(self) -> Option<Decision> {
        let bits = |at: u32, mask: u64| self.0 >> at & mask;
        let decision = Decision {
            share_ppm: u32::try_from(self.0 & SHARE).ok()?,
            permits: if self.0 & PERMIT == 0 { Permits::Needless } else { Permits::Needed },
            retry: if self.0 & NO_RETRY == 0 { Retry::Yes } else { Retry::No },
            state: *STATES.get(usize::try_from(bits(STATE_AT, 7)).ok()?)?,
            evidence: *EVIDENCE.get(usize::try_from(bits(EVIDENCE_AT, 3)).ok()?)?,
            generation: u16::try_from(bits(GENERATION_AT, GENERATION_MAX)).ok()?,
            tenant: u32::try_from(self.0 >> TENANT_AT).ok()?,
        };
        (decision.tenant != 0).then_some(decision)
    }

    /// Sets the purpose, in place of the two highest bits of the generation.
    #[must_use]
    pub fn with_purpose(self, purpose: Purpose) -> Self {
        let bits = match purpose {
            Purpose::Tracking => 0,
            Purpose::Limit => 1,
            Purpose::Probe => PURPOSE_PROBE,
        };
        Self(self.0 & !(PURPOSE_MAX << PURPOSE_AT) | bits << PURPOSE_AT)
    }

    /// Returns the purpose. The unassigned value is a limit.
    #[inline]
    #[must_use]
    pub fn purpose(self) -> Purpose {
        match self.0 >> PURPOSE_AT & PURPOSE_MAX {
            0 => Purpose::Tracking,
            PURPOSE_PROBE => Purpose::Probe,
            _ => Purpose::Limit,
        }
    }

    /// Whether every call goes, without a permit.
    #[inline]
    #[must_use]
    pub fn lets_all_go(self) -> bool {
        self.0 & (SHARE | PERMIT) == ALL as u64
    }

    /// Whether no call goes.
    #[inline]
    #[must_use]
    pub fn lets_none_go(self) -> bool {
        self.0 & SHARE == 0
    }

    /// The share of calls let go, in parts per million.
    #[inline]
    #[must_use]
    pub fn share_ppm(self) -> u64 {
        self.0 & SHARE
    }

    /// Whether a call that goes needs a permit of the agent.
    #[inline]
    #[must_use]
    pub fn needs_permit(self) -> bool {
        self.0 & PERMIT != 0
    }

    /// Returns whether both belong to the same service and generation, so that a call granted by one counts in the
    /// other.
    #[inline]
    #[must_use]
    pub fn is_as(self, other: Self) -> bool {
        (self.0 ^ other.0) >> GENERATION_AT == 0
    }

    /// Returns a number that identifies the service and the generation of its state. It is equal for two words if
    /// [`Word::is_as`] is true for them.
    #[must_use]
    pub fn stay(self) -> u64 {
        self.0 >> GENERATION_AT
    }

    /// Returns whether the decision belongs to this tenant.
    #[inline]
    #[must_use]
    pub fn is_of(self, tenant: u32) -> bool {
        self.0 >> TENANT_AT == tenant as u64
    }
}

/// A word of shared memory. It is a trait so that `loom` can test every order of reads and writes.
#[doc(hidden)]
pub trait SharedWord {
    /// Loads the word with acquire semantics.
    fn read(&self) -> u64;
    /// Stores the word with release ordering.
    fn write(&self, value: u64);
}

impl SharedWord for AtomicU64 {
    #[inline(always)]
    fn read(&self) -> u64 {
        read_shared(|order| self.load(order), fence)
    }

    #[inline(always)]
    fn write(&self, value: u64) {
        write_shared(|order| self.store(value, order));
    }
}

/// The orderings of [`SharedWord::read`], shared with its `loom` model.
///
/// Clients map the page read-only, and Rust defines only relaxed atomic loads on read-only memory. The fence provides
/// the acquire semantics.
#[doc(hidden)]
#[inline(always)]
#[doc(hidden)]
pub fn read_shared(load: impl FnOnce(Ordering) -> u64, fence: impl FnOnce(Ordering)) -> u64 {
    let value = load(Ordering::Relaxed);
    fence(Ordering::Acquire);
    value
}

/// The ordering of [`SharedWord::write`], shared with its `loom` model.
#[doc(hidden)]
#[inline(always)]
#[doc(hidden)]
pub fn write_shared(store: impl FnOnce(Ordering)) {
    store(Ordering::Release);
}

/// Writes a slot so that a reader of the decision also sees its time, or that of a later one.
#[doc(hidden)]
pub fn write_slot<S: SharedWord>([decision, time]: [&S; SLOT_WORDS], word: Word, until: u64) {
    time.write(until);
    decision.write(word.0);
}

/// Reads both words of a slot.
#[inline(always)]
#[must_use]
#[doc(hidden)]
pub fn read_slot<S: SharedWord>([decision, time]: [&S; SLOT_WORDS]) -> (Word, u64) {
    let word = Word(decision.read());
    (word, time.read())
}

/// Reads the page's clock: the host's monotonic clock, in nanoseconds.
#[must_use]
#[doc(hidden)]
pub fn page_nanos() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
    seconds.saturating_mul(1_000_000_000).saturating_add(u64::try_from(now.tv_nsec).unwrap_or_default())
}

/// All calls, in parts per million.
const ALL: u32 = 1_000_000;

/// Returns the next tenant number, wrapping from [`TENANT_MAX`] to 1.
#[must_use]
#[doc(hidden)]
pub fn next_tenant(tenant: u32) -> u32 {
    if tenant >= TENANT_MAX { 1 } else { tenant + 1 }
}

/// The largest tenant number. The next one also fits but is never assigned, so readers can use it to match nothing.
#[doc(hidden)]
pub const TENANT_MAX: u32 = (1 << (u64::BITS - TENANT_AT)) - 2;

const SHARE: u64 = (1 << 20) - 1;
const PERMIT: u64 = 1 << 20;
const NO_RETRY: u64 = 1 << 21;
const STATE_AT: u32 = 22;
const EVIDENCE_AT: u32 = 25;
const GENERATION_AT: u32 = 27;
const GENERATION_MAX: u64 = (1 << 13) - 1;
const PURPOSE_AT: u32 = 38;
const PURPOSE_MAX: u64 = 3;
const PURPOSE_PROBE: u64 = 2;
const TENANT_AT: u32 = 40;

const STATES: [State; 7] = [
    State::Closed,
    State::Open,
    State::HalfOpen,
    State::ForcedOpen,
    State::Disabled,
    State::MetricsOnly,
    State::Ramping,
];

const EVIDENCE: [Evidence; 4] = [Evidence::Own, Evidence::Operator, Evidence::Cluster, Evidence::Hearsay];

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decisions() -> impl Strategy<Value = Decision> {
        let permits = prop::sample::select(vec![Permits::Needless, Permits::Needed]);
        let retry = prop::sample::select(vec![Retry::Yes, Retry::No]);
        let (state, evidence) = (prop::sample::select(STATES.to_vec()), prop::sample::select(EVIDENCE.to_vec()));
        (0..=ALL, permits, retry, state, evidence, 0..1_u16 << 13, 1..=TENANT_MAX).prop_map(
            |(share_ppm, permits, retry, state, evidence, generation, tenant)| Decision {
                share_ppm,
                permits,
                retry,
                state,
                evidence,
                generation,
                tenant,
            },
        )
    }

    proptest! {
        #[test]
        fn a_word_says_what_was_decided(decision in decisions()) {
            let word = Word::new(&decision);
            prop_assert_eq!(word.decision(), Some(decision));
            prop_assert_eq!(word.lets_all_go(), decision.share_ppm == ALL && decision.permits == Permits::Needless);
            prop_assert_eq!(word.lets_none_go(), decision.share_ppm == 0);
            prop_assert!(word.is_of(decision.tenant) && !word.is_of(next_tenant(decision.tenant)));
        }

        #[test]
        fn words_are_alike_for_one_service_in_one_state_only(a in decisions(), b in decisions()) {
            let same = (a.tenant, a.generation) == (b.tenant, b.generation);
            prop_assert_eq!(Word::new(&a).is_as(Word::new(&b)), same);
            let moved = Decision { share_ppm: b.share_ppm, retry: b.retry, ..a };
            prop_assert!(Word::new(&a).is_as(Word::new(&moved)));
        }

        #[test]
        fn a_purpose_changes_only_the_generation(decision in decisions()) {
            for purpose in [Purpose::Tracking, Purpose::Limit, Purpose::Probe] {
                let word = Word::new(&decision).with_purpose(purpose);
                prop_assert_eq!(word.purpose(), purpose);
                let read = word.decision().map(|read| Decision { generation: decision.generation, ..read });
                prop_assert_eq!(read, Some(decision));
            }
        }

        #[test]
        fn no_word_is_misread(word: u64) {
            if let Some(decision) = Word(word).decision() {
                prop_assert!(decision.share_ppm > ALL || Word::new(&decision) == Word(word));
            }
        }
    }

    #[test]
    fn empty_slot_has_no_decision_and_allows_no_call() {
        assert_eq!(Word::NOBODY.decision(), None);
        assert!(!Word::NOBODY.lets_all_go());
        assert_eq!((next_tenant(TENANT_MAX), next_tenant(0), next_tenant(7)), (1, 1, 8));
    }
}
