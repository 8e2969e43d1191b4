//! Applies recursive overrides to the names below their services, including names that appear later.

use super::Registry;
use crate::breaker::state::{Action, LocalOverride};
use crate::name::ServiceName;
use crate::reason::Operator;
use crate::services::inheritance::Inheritance;
use crate::services::{Context, SlotId};

impl Registry {
    /// Replaces the recursive overrides. Returns the services to which that has applied an action.
    pub fn set_inheritance(&mut self, context: &mut Context<'_>, inheritance: Inheritance) -> Vec<ServiceName> {
        self.advance(context);
        let previous = std::mem::replace(&mut self.inheritance, inheritance);
        let roots = previous.recursive.keys().chain(self.inheritance.recursive.keys());
        let roots = roots.filter_map(|root| self.services.find(root.as_str()));
        let slots: Vec<SlotId> = roots.flat_map(|root| self.services.below(root)).collect();
        let mut changed = Vec::new();
        for slot in slots {
            let service = self.services.at_mut(slot);
            let inherited = self.inheritance.of(&service.name);
            if service.inherited.as_ref() == inherited {
                continue;
            }
            service.inherited = inherited.cloned();
            let action = inherited.and_then(|inherited| inherited.action.clone());
            if let Some(action) = action.or_else(|| service.breaker.state().local_override().map(lift)) {
                changed.push(service.name.clone());
                self.operate_at(context, slot, action);
            }
        }
        changed
    }

    /// Gives a new service the override that is in force above it. One that already follows it is left alone.
    pub(super) fn inherit_at_creation(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let service = self.services.at_mut(slot);
        if service.inherited.is_none() && service.breaker.state().local_override().is_none() {
            service.inherited = self.inheritance.of(&service.name).cloned();
            if let Some(action) = service.inherited.as_ref().and_then(|inherited| inherited.in_force(context.now)) {
                self.operate_at(context, slot, action);
            }
        }
    }
}

fn lift(current: &LocalOverride) -> Action {
    Action::ForceClose(Some(Operator { uid: current.uid, comment: Some("ended with its parent's override".into()) }))
}
