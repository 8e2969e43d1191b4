//! Schedules writes to the state plane: at most four a second, the most important first.
//!
//! Every write reaches every host, so two hundred failing services must not be written at once, nor counts on every
//! call. The agent's own condition, keys and drills go first, then urgent changes of the host's status, and pings. Failure
//! digests follow that are withdrawn, new or in another state; then new counts, one a second, the stalest first. Otherwise the
//! host's status is written twice a minute, and more often just after a start.
//!
//! This module does no I/O: `now` is an argument.

mod each;
mod host;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{ProxyKind, ProxyState};

use self::each::TrackedMap;
use self::host::{HostWriting, Need};
use super::wire::host_status::RoundedStatus;
use super::wire::pings::lists;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::Spans;
use crate::core::checks::Pings;
use crate::core::digest::{FailureDigest, Flags, Participation, Phase};
use crate::core::drill::DrillStatus;
use crate::core::fleet::RegionReport;
use crate::core::members::AgentInfo;
use crate::core::name::ServiceName;
use crate::core::recovery::probes::Probes;
use crate::core::time::MonoTime;
use crate::core::warnings::Waits;
use crate::mail::{ClaimHashes, Published};
use crate::seal::keyring::KeyringStatus;

/// The values to publish, and those already written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Publisher {
    wanted: BTreeMap<ServiceName, WantedDigest>,
    written: BTreeMap<ServiceName, WrittenDigest>,
    host: HostWriting,
    agent: TrackedValue<AgentInfo>,
    /// When `agent` was last written.
    agent_at: Option<MonoTime>,
    settings: TrackedValue<Arc<str>>,
    keys: TrackedValue<KeyringStatus>,
    pings: TrackedMap<ServiceName, Pings>,
    /// Lists of what this host pings.
    checks: TrackedMap<usize, Vec<u8>>,
    proxies: TrackedValue<BTreeMap<ProxyKind, ProxyState>>,
    waits: TrackedValue<Waits>,
    claims: TrackedValue<ClaimHashes>,
    pool: TrackedValue<RegionReport>,
    drill: TrackedValue<Option<DrillStatus>>,
    /// When the last writes were made, the newest last.
    recent: VecDeque<MonoTime>,
    /// When counts alone were last written.
    counted: Option<MonoTime>,
}

/// A value that is written whenever it changes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct TrackedValue<T> {
    wanted: Option<T>,
    written: Option<T>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Write {
    /// A digest, and how long ago it was made.
    Digest {
        digest: FailureDigest,
        held: Duration,
    },
    /// Withdraws a service's failure digest.
    Delete(ServiceName),
    Agent(AgentInfo),
    Host(RoundedStatus),
    Keys(KeyringStatus),
    /// The settings that should be the same on all hosts.
    Settings(Arc<str>),
    /// A service's ping results; `None` withdraws them.
    Pings(ServiceName, Option<Pings>),
    /// A list of what this host pings.
    Checks(usize, Vec<u8>),
    Proxies(BTreeMap<ProxyKind, ProxyState>),
    /// Which services wait for which others.
    Waits(Waits),
    Claims(ClaimHashes),
    Pool(RegionReport),
    Drill(Option<DrillStatus>),
}

impl Write {
    /// Whether peers should get it before the next turn: entry into a cluster trip, keys or a drill.
    pub(super) fn is_urgent(&self) -> bool {
        match self {
            Self::Digest { digest, held } => is_entry(digest, *held),
            Self::Keys(_) | Self::Drill(_) => true,
            Self::Agent(_) | Self::Delete(_) | Self::Host(_) | Self::Settings(_) => false,
            Self::Pings(..) | Self::Checks(..) | Self::Proxies(_) | Self::Waits(_) | Self::Pool(_) => false,
            Self::Claims(_) => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct WantedDigest {
    digest: FailureDigest,
    /// When it was made.
    made: MonoTime,
    /// When the breaker entered its state, on our clock.
    entered: MonoTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct WrittenDigest {
    decisive: Decisive,
    counts: DigestCounts,
    entered: MonoTime,
    at: MonoTime,
}

/// The fields that peers base decisions on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Decisive {
    state: StateKind,
    flags: Flags,
    participation: Option<(u64, Phase, Probes)>,
}

/// The fields that change with every call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DigestCounts {
    total: u64,
    failed: u64,
    spans: Spans,
    is_wanted: bool,
}

impl Publisher {
    /// Sets the values to publish. Returns the number of services left out.
    pub(super) fn want(&mut self, published: &Published, now: MonoTime) -> usize {
        self.host.want(RoundedStatus::of(&published.host));
        self.agent.wanted.clone_from(&published.agent);
        self.settings.wanted = Some(Arc::clone(&published.settings)).filter(|settings| !settings.is_empty());
        self.pings.wanted.clone_from(&published.pings);
        self.checks.wanted = lists(&published.checks).into_iter().enumerate().collect();
        self.proxies.wanted =
            Some(published.proxies.clone()).filter(|proxies| !proxies.is_empty() || self.proxies.written.is_some());
        self.waits.wanted =
            Some(published.waits.clone()).filter(|waits| !waits.is_empty() || self.waits.written.is_some());
        self.claims.wanted =
            Some(published.claims.clone()).filter(|claims| !claims.is_empty() || self.claims.written.is_some());
        self.drill.wanted =
            Some(published.drill.clone()).filter(|drill| drill.is_some() || self.drill.written.is_some());
        self.pool.wanted.clone_from(&published.pool);
        self.keys.wanted = published.keys.as_ref().map(|keys| keys.ring.status(keys.passes_on));
        let chosen = self.choose(published);
        let left_out = published.digests.len() - chosen.len();
        let entered = |digest: &FailureDigest| now.since(MonoTime::START).saturating_sub(digest.age);
        let wanted = |digest: &FailureDigest| WantedDigest {
            digest: digest.clone(),
            made: now,
            entered: MonoTime::START + entered(digest),
        };
        self.wanted = chosen.into_iter().map(|digest| (digest.service.clone(), wanted(digest))).collect();
        left_out
    }

    /// Returns the next write that the rate limit allows, and marks it as done.
    pub(super) fn next(&mut self, now: MonoTime) -> Option<Write> {
        let is_early = self.recent.front().is_some_and(|first| now.since(*first) < Duration::from_secs(1));
        if self.recent.len() >= WRITES_PER_SECOND && is_early {
            return None;
        }
        let write = self
            .next_agent(now)
            .or_else(|| self.keys.next().map(Write::Keys))
            .or_else(|| self.drill.next().map(Write::Drill))
            .or_else(|| self.pool.next().map(Write::Pool))
            .or_else(|| self.host_if(Need::Urgent, now))
            .or_else(|| self.pings.next().map(|(service, pings)| Write::Pings(service, pings)))
            .or_else(|| self.withdrawal())
            .or_else(|| self.next_digest(now));
        let write = write
            .or_else(|| self.host_if(Need::Regular, now))
            .or_else(|| self.checks.next().map(|(list, marks)| Write::Checks(list, marks.unwrap_or_default())))
            .or_else(|| self.proxies.next().map(Write::Proxies))
            .or_else(|| self.waits.next().map(Write::Waits))
            .or_else(|| self.claims.next().map(Write::Claims))
            .or_else(|| self.settings.next().map(Write::Settings))?;
        self.recent.push_back(now);
        while self.recent.len() > WRITES_PER_SECOND {
            self.recent.pop_front();
        }
        Some(write)
    }

    /// Forgets what was written, for a new incarnation.
    pub(super) fn restart(&mut self, now: MonoTime) {
        self.written.clear();
        self.host.restart(now);
        (self.agent.written, self.agent_at) = (None, None);
        self.settings.written = None;
        self.keys.written = None;
        self.pings.restart();
        self.checks.restart();
        self.proxies.written = None;
        self.waits.written = None;
        self.claims.written = None;
        self.pool.written = None;
        self.drill.written = None;
    }

    /// Writes at most once a second, so that a burst of overrides does not starve the failure digests.
    fn next_agent(&mut self, now: MonoTime) -> Option<Write> {
        if self.agent_at.is_some_and(|at| now.since(at) < Duration::from_secs(1)) {
            return None;
        }
        let info = self.agent.next()?;
        self.agent_at = Some(now);
        Some(Write::Agent(info))
    }

    fn host_if(&mut self, need: Need, now: MonoTime) -> Option<Write> {
        (self.host.need(now)? == need).then(|| Write::Host(self.host.write(now)))
    }

    fn withdrawal(&mut self) -> Option<Write> {
        let gone = self.written.keys().find(|service| !self.wanted.contains_key(*service)).cloned()?;
        self.written.remove(&gone);
        Some(Write::Delete(gone))
    }

    fn next_digest(&mut self, now: MonoTime) -> Option<Write> {
        let urgency = |(service, wanted): (&ServiceName, &WantedDigest)| {
            let class = wanted.urgency(self.written.get(service), now)?;
            Some((class, service.clone()))
        };
        let (urgency, service) = self.wanted.iter().filter_map(urgency).min()?;
        if matches!(urgency, WritePriority::DigestCounts { .. }) {
            if self.counted.is_some_and(|last| now.since(last) < COUNTS_PAUSE) {
                return None;
            }
            self.counted = Some(now);
        }
        let WantedDigest { digest, made, entered } = self.wanted.get(&service)?;
        let written = WrittenDigest {
            decisive: Decisive::of(digest),
            counts: DigestCounts::of(digest),
            entered: *entered,
            at: now,
        };
        self.written.insert(service, written);
        Some(Write::Digest { digest: digest.clone(), held: now.since(*made) })
    }

    /// Selects at most [`PUBLISHED_MAX`], preferring breakers that are not Closed, then those already written.
    fn choose<'a>(&self, published: &'a Published) -> Vec<&'a FailureDigest> {
        let mut digests: Vec<_> = published.digests.values().collect();
        if digests.len() > PUBLISHED_MAX {
            digests
                .sort_by_key(|digest| (digest.state == StateKind::Closed, !self.written.contains_key(&digest.service)));
            digests.truncate(PUBLISHED_MAX);
        }
        digests
    }
}

impl<T> Default for TrackedValue<T> {
    fn default() -> Self {
        Self { wanted: None, written: None }
    }
}

impl<T: Clone + PartialEq> TrackedValue<T> {
    /// Returns the value if it changed, and marks it as written.
    fn next(&mut self) -> Option<T> {
        let status = self.wanted.clone().filter(|status| self.written.as_ref() != Some(status))?;
        self.written = Some(status.clone());
        Some(status)
    }
}

/// The smallest goes first: state changes, then counts by when they were last written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum WritePriority {
    /// New services first, then the stalest, so that states that change every second do not starve the rest.
    State {
        written: Option<MonoTime>,
    },
    DigestCounts {
        written: MonoTime,
    },
}

impl WantedDigest {
    fn urgency(&self, written: Option<&WrittenDigest>, now: MonoTime) -> Option<WritePriority> {
        let Some(written) = written else { return Some(WritePriority::State { written: None }) };
        if Decisive::of(&self.digest) != written.decisive || self.entered.since(written.entered) >= REENTRY {
            return Some(WritePriority::State { written: Some(written.at) });
        }
        let is_due = DigestCounts::of(&self.digest) != written.counts && now.since(written.at) >= COUNTS_EVERY;
        is_due.then_some(WritePriority::DigestCounts { written: written.at })
    }
}

impl Decisive {
    fn of(digest: &FailureDigest) -> Self {
        let participation = |Participation { number, phase, probes, .. }: Participation| (number, phase, probes);
        let flags = Flags { wanted: false, ..digest.flags };
        Self { state: digest.state, flags, participation: digest.participation.map(participation) }
    }
}

impl DigestCounts {
    fn of(digest: &FailureDigest) -> Self {
        let FailureDigest { total, failed, spans, flags, .. } = *digest;
        Self { total, failed, spans, is_wanted: flags.wanted }
    }
}

/// Whether a failure digest of this age shows that its host has just entered a cluster trip.
pub(super) fn is_entry(digest: &FailureDigest, age: Duration) -> bool {
    digest.participation.is_some_and(|participation| {
        participation.phase == Phase::Open && participation.age.saturating_add(age) < ENTERED_WITHIN
    })
}

/// A host that has been in a cluster trip for longer has already published that.
const ENTERED_WITHIN: Duration = Duration::from_millis(500);

/// Most writes in any second: five hundred hosts in trouble at once then make two thousand writes a second in all,
/// some 200 KB/s at each host.
pub(super) const WRITES_PER_SECOND: usize = 4;

/// Most services published: what one reply of chitchat's can carry, with names of the longest kind.
pub(super) const PUBLISHED_MAX: usize = 512;

/// The shortest time between writes of one service's counts. Peers decide from alerts; these writes only repair losses
/// and arrive a second or two late anyway.
pub(super) const COUNTS_EVERY: Duration = Duration::from_secs(2);

/// The shortest time between any two writes of counts. A hundred hosts with a trickle of calls to two hundred services
/// then make a hundred writes a second, about 10 KB/s at each host.
pub(super) const COUNTS_PAUSE: Duration = Duration::from_secs(1);

/// A state entered this much later than the written one counts as re-entered. The margin covers rounding and delay.
const REENTRY: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests;
