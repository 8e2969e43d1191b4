//! Tells a proxy that polls what to do with the next calls to a service or instance.

use super::{as_user, is_unaffected, top};
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::policy::Rate;
use crate::core::services::SERVICES_MAX;
use crate::core::time::MonoTime;
use crate::driver::Driver;
use crate::mail::{Guidance, ProxyId, ProxyKind, ProxyRefusal};

impl Driver {
    /// Returns the guidance for a service, or else for its nearest known ancestor.
    pub(super) fn guide(&mut self, now: MonoTime, proxy: ProxyId, service: &ServiceName) -> Option<Guidance> {
        self.proxies.compliance(proxy).asked(now);
        if proxy.kind == ProxyKind::HaProxy {
            let checked = &mut self.proxies.checked;
            if checked.len() >= 2 * SERVICES_MAX {
                checked.clear();
            }
            checked.insert(top(service.clone()), now);
        }
        let mut path = std::iter::successors(Some(service.clone()), ServiceName::parent);
        path.find_map(|name| {
            let guidance = self.guidance(now, proxy, &name)?;
            Some(if name == *service { guidance } else { Guidance { own_state: StateKind::Closed, ..guidance } })
        })
    }

    /// Returns `None` for a service that is not tracked, reported by peers, or configured.
    fn guidance(&mut self, now: MonoTime, proxy: ProxyId, name: &ServiceName) -> Option<Guidance> {
        let (engine, service) = (&mut self.engine, name.as_str());
        let is_known = engine.services().view(service).is_some()
            || engine.registry.peers().report_on(name)
            || engine.config.lists(name);
        if !is_known {
            return None;
        }
        let caller = as_user(proxy).caller();
        let (registry, mut context) = engine.context_for(now, caller);
        // The question counts as demand, so that a refused service gets probed.
        registry.used(&mut context, service, 0, 0).ok()?;
        let outlook = registry.services().outlook_of(now, service)?;
        let refused = registry.query(now, caller, service, context.policies).ok()?.err();
        let refusal = refused.map(|refused| ProxyRefusal {
            reason: refused.refusal.reason.to_string(),
            retry_after: refused.refusal.retry_after,
        });
        let own_state = registry.services().view(service)?.state();
        let guidance =
            Guidance { state: outlook.state, own_state, share: outlook.share, enforced: outlook.enforced, refusal };
        let path = std::iter::successors(Some(name.clone()), ServiceName::parent);
        let views = path.filter_map(|name| registry.services().view(name.as_str()));
        let mut tripped = views.filter(|view| view.state() != StateKind::Closed).peekable();
        if guidance.refusal.is_none()
            && tripped.peek().is_some()
            && tripped.all(|view| is_unaffected(now, caller, view))
        {
            let state = StateKind::Closed;
            return Some(Guidance { state, own_state: state, share: Rate::ALL, ..guidance });
        }
        Some(guidance)
    }
}
