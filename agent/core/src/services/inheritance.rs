//! Which recursive override each name inherits from its ancestors, whether or not the name is tracked yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::breaker::state::Action;
use crate::name::{ServiceName, levels};
use crate::time::{Moment, MonoTime};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inheritance {
    /// The recursive overrides, by the service that each was issued for. A deeper one is always later than those above
    /// it.
    pub recursive: BTreeMap<ServiceName, Arc<RecursiveOverride>>,
    /// The names that follow a later command of their own.
    pub exempt: BTreeSet<ServiceName>,
}

/// A command for all names below a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecursiveOverride {
    pub issued: Moment,
    /// `None` once it has expired, or is too old to close a breaker that opened by itself.
    pub action: Option<Action>,
}

impl Inheritance {
    pub fn of(&self, name: &ServiceName) -> Option<&Arc<RecursiveOverride>> {
        let nearest = levels(name.as_str()).skip(1).find_map(|ancestor| self.recursive.get(ancestor));
        nearest.filter(|_| !self.exempt.contains(name))
    }
}

impl RecursiveOverride {
    /// The action for a name that appears now.
    pub fn in_force(&self, now: MonoTime) -> Option<Action> {
        self.action.clone().filter(|action| match action {
            Action::ForceOpen(held) | Action::Disable(held) | Action::MetricsOnly(held) => {
                held.until.is_none_or(|until| now < until)
            }
            Action::ForceClose(_) | Action::Reset(_) | Action::Deploy(_) => false,
        })
    }
}
