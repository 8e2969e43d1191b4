//! Cluster-wide overrides, called orders. They are numbered per service, and the newest wins.
//!
//! Each host applies a lasting order (force-open, disable, metrics-only) once, even if it starts later. A releasing
//! order (force-close, reset) is applied by hosts that were running when it was issued, and by those that still have
//! the order it revokes. A later local override stands until a newer order arrives.
//!
//! A deploy announcement is numbered separately. It changes no state and revokes nothing.
//!
//! The issuing host and three others relay each order, so it outlives its origin without hundreds of hosts carrying it.
//! Orders are kept for a week after they end. Otherwise a host that was cut off could bring back a revoked one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::carriers::is_carrier;
use crate::core::breaker::state::{Action, Hold};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::{Moment, MonoTime};

/// A cluster-wide override of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    pub service: ServiceName,
    /// Its sequence number within its subject.
    pub number: u64,
    /// The host where it was issued.
    pub host: HostId,
    /// The user who issued it.
    pub uid: u32,
    pub command: Command,
    pub reason: Option<Arc<str>>,
    /// How long ago it was issued.
    pub age: Duration,
    /// How long it lasts from being issued; `None` until it is replaced.
    pub lasting: Option<Duration>,
}

/// The key of an order. A newer order replaces an older one with the same subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    pub service: ServiceName,
    /// Whether it announces a deploy rather than overrides the state.
    pub is_deploy: bool,
}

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

/// The limit of [`ORDERS_MAX`] is reached.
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
    /// Whether it stays in force until it expires or is revoked.
    pub fn holds(self) -> bool {
        matches!(self, Self::ForceOpen | Self::Disable | Self::MetricsOnly | Self::Deploy)
    }

    /// Returns the matching breaker action.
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

    /// The higher number wins. Between concurrent orders, the host whose name sorts later wins.
    fn rank(&self) -> (u64, &HostId) {
        (self.number, &self.host)
    }

    /// Returns its expiry, given when it was issued.
    fn until(&self, said: Moment) -> Option<MonoTime> {
        self.lasting.map(|lasting| said.after(lasting))
    }

    /// Returns the action that applies it on a host.
    fn action(&self, said: Moment) -> Action {
        let told = self.reason.as_deref().map(|reason| format!("{reason} ")).unwrap_or_default();
        let reason = Some(Arc::from(format!("{told}(for the whole cluster, said on {})", self.host)));
        self.command.action(Hold { uid: self.uid, reason, until: self.until(said) })
    }
}

impl Orders {
    /// Numbers and stores an order issued on this host. Returns the action to apply.
    pub fn say(&mut self, now: MonoTime, order: Order) -> Result<Action, TooMany> {
        self.forget(now);
        let number = self.known.get(&order.subject()).map_or(0, |known| known.order.number) + 1;
        let order = Order { number, age: Duration::ZERO, ..order };
        let said = Moment::before(now, Duration::ZERO);
        let action = order.action(said);
        self.keep(StoredOrder { order, said }).map(|()| action)
    }

    /// Stores an order relayed by a peer. Returns the action to apply, if any.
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
        // If the store is full, the order is still applied, and other hosts relay it.
        self.keep(known).ok();
        follows.then_some(action)
    }

    /// Returns the orders to relay, with their current ages: those issued here, and those this host is a carrier of.
    pub fn passed_on(&self, now: MonoTime, me: &HostId, others: &[HostId]) -> BTreeMap<Subject, Order> {
        let passes = |order: &Order| order.host == *me || is_carrier(CARRIERS, order.service.as_str(), me, others);
        let known = self.known.values().filter(|known| passes(&known.order) && !known.is_old(now));
        let told = known.map(|StoredOrder { order, said }| Order { age: said.age(now), ..order.clone() });
        told.map(|order| (order.subject(), order)).collect()
    }

    /// Returns the orders to save, with their current ages. Deploys are left out, because peers send them again.
    pub fn kept(&self, now: MonoTime) -> Vec<Order> {
        let kept = self.known.values().filter(|known| known.order.command != Command::Deploy);
        kept.map(|StoredOrder { order, said }| Order { age: said.age(now), ..order.clone() }).collect()
    }

    /// Restores the orders that the previous incarnation had already applied.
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
    /// Whether it ended long enough ago to be forgotten.
    fn is_old(&self, now: MonoTime) -> bool {
        let remembered = if self.order.command == Command::Deploy { DEPLOY_REMEMBERED } else { REMEMBERED };
        let age = self.said.age(now);
        let ended = if self.order.command.holds() { self.order.lasting } else { Some(Duration::ZERO) };
        ended.and_then(|lasting| age.checked_sub(lasting)).is_some_and(|ago| ago >= remembered)
    }
}

/// Most orders kept, including those that have ended: nobody overrides hundreds of services by hand, and each is
/// carried by four hosts.
pub const ORDERS_MAX: usize = 256;

/// Hosts that relay an order, besides the one that issued it.
const CARRIERS: usize = 3;

/// How long an order is kept after it has ended.
const REMEMBERED: Duration = Duration::from_secs(7 * 24 * 3_600);

/// The same for a deploy: it ends by itself, and a busy cluster has hundreds in a week.
const DEPLOY_REMEMBERED: Duration = Duration::from_secs(60);

/// The highest number accepted. No real cluster reaches it.
const NUMBER_MAX: u64 = 1 << 48;

#[cfg(test)]
mod tests;
