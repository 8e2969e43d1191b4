//! Tells a proxy that polls what to do with the next calls to a service or instance.

use super::values::{Guidance, ProxyId, ProxyKind, ProxyRejection};
use super::{ProxyHandler, has_overdue_limit, is_unaffected, top};
use crate::backlog::CallSource;
use crate::breaker::state::StateKind;
use crate::name::{ServiceName, levels};
use crate::policy::Rate;
use crate::reason::Reason;
use crate::services::SERVICES_MAX;
use crate::time::MonoTime;

impl ProxyHandler<'_> {
    /// Returns the guidance for a service, or else for its nearest known ancestor.
    pub fn guide(&mut self, now: MonoTime, proxy: ProxyId, service: &ServiceName) -> Option<Guidance> {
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
        let (service, caller) = (name.as_str(), proxy.caller());
        let is_known = self.breakers.services().view(service).is_some()
            || self.breakers.registry().peers().report_on(name)
            || self.breakers.is_configured(name);
        // The question counts as demand, so that a service that rejects calls gets probed.
        if !is_known || !self.breakers.record_demand(now, proxy, service, 0) {
            return None;
        }
        let services = self.breakers.services();
        let outlook = services.outlook_of(now, service)?;
        let rejected = self.breakers.query(now, caller, service)?.err();
        let view = services.view(service)?;
        let is_overdue = has_overdue_limit(caller, view);
        let is_limited = is_overdue && outlook.state == StateKind::Closed
            || matches!(view.breaker.reason(), Some(Reason::Overloaded(_)));
        let mut share = outlook.share;
        if is_overdue && proxy.kind == ProxyKind::HaProxy {
            let is_due = view
                .backlogs
                .get(caller, false)
                .is_none_or(|backlog| backlog.admits(now, CallSource::default()).is_ok());
            let trial = self.proxies.stalls.trial_share(now, proxy, name, is_due).unwrap_or(Rate::ALL);
            share = share.min(trial.rest().times(outlook.enforced).rest());
        }
        let rejection = rejected.map(|rejected| ProxyRejection {
            reason: self.breakers.services().explain(&rejected),
            retry_after: rejected.refusal.retry_after,
        });
        let guidance = Guidance {
            state: outlook.state,
            own_state: view.state(),
            share,
            weight: Rate::ALL,
            spread: Rate::percent(0),
            enforced: outlook.enforced,
            is_limited,
            rejection,
        };
        let views = levels(service).filter_map(|name| services.view(name));
        let mut tripped = views.filter(|view| view.state() != StateKind::Closed).peekable();
        if guidance.rejection.is_none()
            && tripped.peek().is_some()
            && tripped.all(|view| is_unaffected(now, caller, view))
        {
            let state = StateKind::Closed;
            return Some(Guidance { state, own_state: state, share: Rate::ALL, ..guidance });
        }
        Some(guidance)
    }
}
