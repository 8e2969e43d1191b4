//! One command of an operator, and what it does to a breaker.

use std::sync::Arc;
use std::time::Duration;

use crate::breaker::state::{Action, LocalOverride};
use crate::name::{HostId, ServiceName};
use crate::time::{Moment, MonoTime};

/// An override of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterOverride {
    pub service: ServiceName,
    /// Its stamp: the cluster time at which it was issued, in milliseconds since 1970, or the previous stamp of its
    /// subject plus one if that is higher. Agents without the register count from one.
    pub number: u64,
    /// The host where it was issued.
    pub host: HostId,
    /// The user who issued it.
    pub uid: u32,
    pub command: Command,
    /// Whether it also applies to all names below the service.
    pub is_recursive: bool,
    pub reason: Option<Arc<str>>,
    /// How long ago it was issued.
    pub age: Duration,
    /// How long it lasts from being issued; `None` until it is replaced.
    pub lasting: Option<Duration>,
    /// Whether some host has known it for its whole duration. It has then ended, whatever its age says.
    pub is_expired: bool,
    /// The cluster time at which it was issued, if a majority of the sampled clocks agreed on it.
    pub issued_ms: Option<u64>,
    /// Whether its age includes a downtime, which only a wall clock can measure.
    pub is_estimated: bool,
}

/// The key of an override. A later override replaces an earlier one with the same subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub service: ServiceName,
    /// Whether it announces a deploy rather than overrides the state.
    pub is_deploy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Command {
    /// Reject every call.
    ForceOpen,
    /// Allow every call, and record nothing.
    Disable,
    /// Allow every call, but record and report the outcomes.
    MetricsOnly,
    /// Close the breaker now, and return to automatic operation.
    ForceClose,
    /// Like `ForceClose`, and also reset the backoff.
    Reset,
    /// The service is being deployed: it trips sooner where detection is adaptive.
    Deploy,
}

/// An override with its times on this host's monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// Its `age` is not maintained; see [`Entry::override_at`].
    pub(super) cluster_override: ClusterOverride,
    pub(super) issued: Moment,
    /// When this host may mark it as expired. This ignores the override's age, which a restart with a wrong clock
    /// falsifies, so that no such host can end an override for the others.
    pub(super) expires: Option<MonoTime>,
}

impl Command {
    /// Whether it stays in force until it expires or is revoked.
    pub fn is_lasting(self) -> bool {
        matches!(self, Self::ForceOpen | Self::Disable | Self::MetricsOnly | Self::Deploy)
    }

    /// Returns the matching breaker action.
    pub fn action(self, local_override: LocalOverride) -> Action {
        match self {
            Self::ForceOpen => Action::ForceOpen(local_override),
            Self::Disable => Action::Disable(local_override),
            Self::MetricsOnly => Action::MetricsOnly(local_override),
            Self::ForceClose => Action::ForceClose(Some(local_override.operator())),
            Self::Reset => Action::Reset(Some(local_override.operator())),
            Self::Deploy => Action::Deploy(local_override),
        }
    }
}

impl ClusterOverride {
    pub fn subject(&self) -> Subject {
        Subject { service: self.service.clone(), is_deploy: self.command == Command::Deploy }
    }

    /// Returns the `host` field for a fleet-wide override that `node` issues. The prefix is unambiguous because no node
    /// id has a colon, and agents without fleet support pass it on unchanged.
    pub fn host_for_fleet(node: &str) -> HostId {
        HostId::new(&format!("{FLEET_PREFIX}{node}"))
    }

    /// The host where it was issued, if it is for all pools.
    pub fn fleet_host(&self) -> Option<&str> {
        self.host.as_str().strip_prefix(FLEET_PREFIX)
    }

    /// The higher stamp wins. The other fields only break ties, in the same way on all hosts.
    pub(super) fn rank(&self) -> (u64, &HostId, Command, Option<Duration>, bool) {
        (self.number, &self.host, self.command, self.lasting, self.is_recursive)
    }

    /// Whether all hosts agree that it has no effect any more.
    pub(super) fn has_ended(&self) -> bool {
        self.is_expired || !self.command.is_lasting()
    }

    /// Returns the action that applies it on a host, as a cluster-wide override.
    pub fn action(&self, now: MonoTime) -> Action {
        let given = self.reason.as_deref().map(|reason| format!("{reason} ")).unwrap_or_default();
        let (scope, host) = self.fleet_host().map_or(("cluster", self.host.as_str()), |host| ("fleet", host));
        let reason = Some(Arc::from(format!("{given}({scope}-wide, from {host})")));
        self.command.action(LocalOverride { reason, ..self.local_override(now) })
    }

    pub fn local_override(&self, now: MonoTime) -> LocalOverride {
        let until = self.lasting.map(|lasting| now + lasting.saturating_sub(self.age));
        LocalOverride { uid: self.uid, reason: self.reason.clone(), until }
    }

    /// Whether it is a lasting command that has not expired.
    pub fn is_in_force(&self) -> bool {
        !self.has_ended() && self.lasting.is_none_or(|lasting| self.age < lasting)
    }
}

impl Entry {
    pub(super) fn new(now: MonoTime, cluster_override: ClusterOverride) -> Self {
        let expires = cluster_override.lasting.map(|lasting| now + lasting + EXPIRY_MARGIN);
        Self { issued: Moment::before(now, cluster_override.age), expires, cluster_override }
    }

    /// Returns the override with its current age.
    pub(super) fn override_at(&self, now: MonoTime) -> ClusterOverride {
        ClusterOverride { age: self.issued.age(now), ..self.cluster_override.clone() }
    }

    pub(super) fn is_in_force(&self, now: MonoTime) -> bool {
        !self.cluster_override.has_ended()
            && self.cluster_override.lasting.is_none_or(|lasting| self.issued.age(now) < lasting)
    }
}

/// The delay before an override is marked as expired. It lets each host end the override on its own timer first.
const EXPIRY_MARGIN: Duration = Duration::from_secs(2);

const FLEET_PREFIX: &str = "fleet:";
