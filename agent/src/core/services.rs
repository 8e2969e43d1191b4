//! All services of one agent: what is done with calls to each, by this host alone, by an operator or by all together.
//!
//! A call to `payments/10.0.0.5:8080` needs a grant from the breakers of that instance and of `payments`: every level
//! is asked first, without effect, and only if all would grant, all do. Outcomes are told to the deepest first; when it
//! trips, its outcomes leave the windows above, this one included, so that one dead instance does not open the service.
//!
//! What hosts do together is carried out in `together`. An agent that is alone is a cluster of one: nobody else speaks, and one
//! voice decides nothing.

mod admitting;
mod blame;
mod changes;
mod health_checks;
pub mod index;
pub mod level;
pub mod opening;
mod operating;
mod outlook;
mod path;
pub mod permits;
mod read;
mod restart;
mod service;
mod settings;
mod settling;
pub mod store;
pub mod testimony;
mod together;
pub mod users;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use rand_core::Rng;

use super::breaker::Refusal;
use super::digest::Alert;
use super::name::{NameError, ServiceName};
use super::outcome::{Call, Outcome};
use super::policy::Ruling;
use super::time::MonoTime;
use crate::core::breaker::notice::{HostNotice, Notice};
use crate::core::calls::answer_times::AnswerTimes;
use permits::{Holder, PermitId};
use store::Store;
use users::Caller;

pub use outlook::{Located, Outlook};
pub use service::Service;
pub use settings::{Authority, ClusterSettings, OpenEnds, Settings};
use together::Cluster;
pub use together::{ClusterView, OpeningView};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Services {
    store: Store,
    cluster: Cluster,
    open_ends: OpenEnds,
    /// Places of services that may have something to tell peers.
    unwell: BTreeSet<u32>,
    pub effects: Effects,
}

/// What every operation needs from outside.
pub struct Turn<'a> {
    pub now: MonoTime,
    /// On whose behalf it is done.
    pub caller: Caller,
    pub rng: &'a mut dyn Rng,
    pub rulings: &'a dyn Rulings,
}

impl Turn<'_> {
    /// The same at another time, on somebody else's behalf.
    pub(super) fn of(&mut self, now: MonoTime, caller: Caller) -> Turn<'_> {
        Turn { now, caller, rng: &mut *self.rng, rulings: self.rulings }
    }
}

/// What the configuration says of services. Each is asked for once, when it is first tracked.
pub trait Rulings {
    fn ruling(&self, service: &ServiceName) -> Ruling;
}

/// What happened, and what follows for others. Whoever carries it out takes it away.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// What happened to services, in order.
    pub notices: Vec<(ServiceName, Notice)>,
    /// News for peers, in order.
    pub alerts: Vec<Alert>,
    /// What happened to the host itself, in order.
    pub host: Vec<HostNotice>,
    /// Places of services whose calls may be dealt with differently now, and of services that are gone.
    pub decided: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Granted(Granted),
    Rejected(Rejected),
    /// It may go ahead, and the agent does not know of it: it is at a limit.
    Untracked,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Granted {
    pub permit: PermitId,
    pub how: super::breaker::Admission,
    pub lease: Duration,
    /// How long the policy lets the call take.
    pub timeout: Option<Duration>,
    /// After how long it counts as slow, if anything judges how long it takes.
    pub slow: Option<Duration>,
    /// Whether the call may be tried again.
    pub may_retry: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// The service that refuses: the one asked for or an ancestor.
    pub service: ServiceName,
    pub refusal: Refusal,
}

/// Why a service cannot be asked for at all. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    Name(NameError),
    /// The configuration admits only named services, and this is none.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportFate {
    Counted,
    /// It was dropped: late, or without a permit in a state that takes none.
    Dropped,
    /// The agent is at a limit and does not know the service.
    Untracked,
}

#[derive(Clone, Copy, Debug)]
pub struct Ask<'a> {
    pub service: &'a str,
    pub holder: Holder,
    /// How long the call may take, where the client says so.
    pub timeout: Option<Duration>,
    /// Whether the client has picked this call, by the share it was told, where only a share goes.
    pub is_picked: bool,
}

impl Services {
    pub fn new(settings: Settings) -> Self {
        Self {
            store: Store::new(settings.services_max, settings.index_seed),
            cluster: Cluster::new(settings.cluster),
            open_ends: settings.open_ends,
            unwell: BTreeSet::new(),
            effects: Effects::default(),
        }
    }

    /// The place of a service, which is created if need be; `None` if there is no room.
    #[inline]
    pub(super) fn resolve(&mut self, turn: &mut Turn<'_>, service: &str) -> Result<Option<u32>, Unserved> {
        match self.store.find(service) {
            Some(place) => served(self.store.at(place).is_admitted).map(|()| Some(place)),
            None => self.create(turn, service),
        }
    }

    #[cold]
    fn create(&mut self, turn: &mut Turn<'_>, service: &str) -> Result<Option<u32>, Unserved> {
        let name = ServiceName::parse(service).map_err(Unserved::Name)?;
        served(turn.rulings.ruling(&name).is_admitted)?;
        let created = self.store.create(turn.now, &name, turn.rulings);
        self.effects.decided.append(&mut self.store.vacated);
        if let Some(place) = created {
            // What peers say of it may open it at once.
            let path = self.store.path(place);
            path.places().iter().for_each(|place| self.consider(turn, *place));
        }
        Ok(created)
    }

    /// A call as its service takes it: one that was abandoned was a timeout, or did not happen, and so was one that took longer than
    /// any may. `out` is how long it was out, where the report does not say.
    pub fn understood<'c>(&self, now: MonoTime, service: &str, call: &'c Call, out: Duration) -> Cow<'c, Call> {
        match self.store.find(service) {
            Some(place) => self.store.at(place).understood(now, call, out),
            None if call.outcome == Outcome::Abandoned => Cow::Owned(AnswerTimes::default().understood(call, out)),
            None => Cow::Borrowed(call),
        }
    }

    /// When something happens by itself next.
    #[inline]
    pub(super) fn deadline(&self) -> Option<MonoTime> {
        [self.store.deadline().map(|(at, _)| at), self.cluster.deadline()].into_iter().flatten().min()
    }

    /// Does the first thing that is due.
    pub(super) fn expire(&mut self, turn: &mut Turn<'_>) {
        match self.store.deadline() {
            Some((at, place)) if at <= turn.now => self.expire_at(turn, place),
            _ => self.look_around(turn),
        }
    }
}

fn served(is_admitted: bool) -> Result<(), Unserved> {
    if is_admitted { Ok(()) } else { Err(Unserved::Unknown) }
}

/// For how many seconds a call counts as demand: a service asked for so lately is probed when its Open is over, and
/// one nobody asks for waits.
pub const DEMAND_SECONDS: u64 = 10;

/// Most services one agent tracks: 10,000 of about 1.5 KB each stay within the memory a guest may take.
pub const SERVICES_MAX: usize = 10_000;

/// Most calls of one report that are taken in one by one; what is beyond that is dropped. No client may report more that were no
/// successes, but a million successes may have taken too long, and would hold up everybody else.
const ONE_BY_ONE_MAX: u32 = 16_384;
