//! What operators say for the whole cluster: one word a service, numbered; the newest holds.
//!
//! A word that holds (force-open, disable, metrics-only) is followed by each host once, also by one that starts later. A
//! word that lets go (force-close, reset) is followed by hosts that lived when it was said, and by those that still have
//! what it takes back. What an operator does on one host afterwards stands, until a newer word for all comes.
//!
//! That a service is being deployed is a word beside these: it changes no state, and takes nothing back.
//!
//! Words are passed on by the host where they were said and by three others, so that they outlive it and hundreds of hosts need
//! not carry each. They are remembered for a week after they ended: a host that was cut off for so long would else bring back
//! what was taken back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::carriers::is_carrier;
use crate::core::breaker::state::{Action, Hold};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::{Moment, MonoTime};

/// An operator's word on a service, for the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    pub service: ServiceName,
    /// Its number among those on this service.
    pub number: u64,
    /// The host where it was said.
    pub host: HostId,
    /// The user who said it there.
    pub uid: u32,
    pub command: Command,
    pub reason: Option<Arc<str>>,
    /// How long ago it was said.
    pub age: Duration,
    /// How long it holds from when it was said; `None` until another.
    pub lasting: Option<Duration>,
}

/// What a word is on: of two words on the same the newer holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub service: ServiceName,
    /// Whether it says that the service is being deployed, or what is done with its calls.
    pub is_deploy: bool,
}

/// What can be said for the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Refuse every call.
    ForceOpen,
    /// Let every call through and record nothing.
    Disable,
    /// Record and report, never refuse.
    MetricsOnly,
    /// Close now, automatic from then on.
    ForceClose,
    /// As force-close, and forget the backoff.
    Reset,
    /// The service is being deployed: it trips sooner where detection is adaptive.
    Deploy,
}

/// There are as many words as there may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooMany;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Orders {
    known: BTreeMap<Subject, StoredOrder>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredOrder {
    order: Order,
    said: Moment,
}

impl Command {
    /// Whether it holds until it is taken back.
    pub fn holds(self) -> bool {
        matches!(self, Self::ForceOpen | Self::Disable | Self::MetricsOnly | Self::Deploy)
    }

    /// What is done where that is said.
    pub fn action(self, hold: Hold) -> Action {
        match self {
            Self::ForceOpen => Action::ForceOpen(hold),
            Self::Disable => Action::Disable(hold),
            Self::MetricsOnly => Action::MetricsOnly(hold),
            Self::ForceClose => Action::ForceClose(Some(hold.word())),
            Self::Reset => Action::Reset(Some(hold.word())),
            Self::Deploy => Action::Deploy(hold),
        }
    }
}

impl Order {
    pub fn subject(&self) -> Subject {
        Subject { service: self.service.clone(), is_deploy: self.command == Command::Deploy }
    }

    /// Which of two words on a service holds: that with the higher number; of two said at once on two hosts, that of the host
    /// whose name comes later.
    fn rank(&self) -> (u64, &HostId) {
        (self.number, &self.host)
    }

    /// When it ends, if it was said then.
    fn until(&self, said: Moment) -> Option<MonoTime> {
        self.lasting.map(|lasting| said.after(lasting))
    }

    /// What a host does that follows it.
    fn action(&self, said: Moment) -> Action {
        let told = self.reason.as_deref().map(|reason| format!("{reason} ")).unwrap_or_default();
        let reason = Some(Arc::from(format!("{told}(for the whole cluster, said on {})", self.host)));
        self.command.action(Hold { uid: self.uid, reason, until: self.until(said) })
    }
}

impl Orders {
    /// Takes in a word that is said here, now; its number is given to it. What is to be done.
    pub fn say(&mut self, now: MonoTime, order: Order) -> Result<Action, TooMany> {
        self.forget(now);
        let number = self.known.get(&order.subject()).map_or(0, |known| known.order.number) + 1;
        let order = Order { number, age: Duration::ZERO, ..order };
        let said = Moment::before(now, Duration::ZERO);
        let action = order.action(said);
        self.keep(StoredOrder { order, said }).map(|()| action)
    }

    /// Takes in a word that a peer passes on. What is to be done, if anything is.
    pub fn hear(&mut self, now: MonoTime, order: Order) -> Option<Action> {
        self.forget(now);
        let said = Moment::before(now, order.age);
        let known = StoredOrder { said, order };
        let before = self.known.get(&known.order.subject());
        let is_known = before.is_some_and(|before| before.order.rank() >= known.order.rank());
        if is_known || known.is_old(now) || known.order.number > NUMBER_MAX {
            return None;
        }
        let is_held = before.is_some_and(|before| before.order.command.holds());
        let is_over = known.order.until(said).is_some_and(|until| until <= now);
        let is_of_this_life = said.age(now) <= now.since(MonoTime::START);
        let follows = if known.order.command.holds() { !is_over } else { is_of_this_life || is_held };
        let action = known.order.action(said);
        // One that finds no room is followed all the same, and passed on by others.
        self.keep(known).ok();
        follows.then_some(action)
    }

    /// What this host passes on, with its age now: what was said here, and what it is among the first for of all that are there.
    pub fn passed_on(&self, now: MonoTime, me: &HostId, others: &[HostId]) -> BTreeMap<Subject, Order> {
        let passes = |order: &Order| order.host == *me || is_carrier(CARRIERS, order.service.as_str(), me, others);
        let known = self.known.values().filter(|known| passes(&known.order) && !known.is_old(now));
        let told = known.map(|StoredOrder { order, said }| Order { age: said.age(now), ..order.clone() });
        told.map(|order| (order.subject(), order)).collect()
    }

    /// What is to be remembered, with the ages of now. Which services are being deployed peers will say.
    pub fn kept(&self, now: MonoTime) -> Vec<Order> {
        let kept = self.known.values().filter(|known| known.order.command != Command::Deploy);
        kept.map(|StoredOrder { order, said }| Order { age: said.age(now), ..order.clone() }).collect()
    }

    /// Knows again what the last life knew and has followed.
    pub fn restore(&mut self, now: MonoTime, orders: Vec<Order>) {
        for order in orders {
            let known = StoredOrder { said: Moment::before(now, order.age), order };
            if !known.is_old(now) {
                self.keep(known).ok();
            }
        }
    }

    fn keep(&mut self, known: StoredOrder) -> Result<(), TooMany> {
        let subject = known.order.subject();
        if self.known.len() >= ORDERS_MAX && !self.known.contains_key(&subject) {
            return Err(TooMany);
        }
        self.known.insert(subject, known);
        Ok(())
    }

    fn forget(&mut self, now: MonoTime) {
        self.known.retain(|_, known| !known.is_old(now));
    }
}

impl StoredOrder {
    /// Whether it ended so long ago that nobody needs to know.
    fn is_old(&self, now: MonoTime) -> bool {
        let remembered = if self.order.command == Command::Deploy { DEPLOY_REMEMBERED } else { REMEMBERED };
        let age = self.said.age(now);
        let ended = if self.order.command.holds() { self.order.lasting } else { Some(Duration::ZERO) };
        ended.and_then(|lasting| age.checked_sub(lasting)).is_some_and(|ago| ago >= remembered)
    }
}

/// Most words kept, with those that have ended: nobody overrides hundreds of services by hand, and each is carried by four hosts.
pub const ORDERS_MAX: usize = 256;

/// Hosts that pass a word on beside the one where it was said.
const CARRIERS: usize = 3;

/// How long a word is remembered that has ended.
const REMEMBERED: Duration = Duration::from_secs(7 * 24 * 3_600);

/// The same of a deploy: it ends by itself, and a busy cluster has hundreds in a week.
const DEPLOY_REMEMBERED: Duration = Duration::from_secs(60);

/// Highest number that is believed: no cluster comes to it.
const NUMBER_MAX: u64 = 1 << 48;

#[cfg(test)]
mod tests;
