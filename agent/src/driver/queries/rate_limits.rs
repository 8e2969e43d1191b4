//! Lists rate limits with their use. A host knows its peers' use even of a name that it does not track.

use breaker_client::views::{RateLimitUse, RateShare};

use super::Queries;
use crate::core::admission::enforcement::RATE;
use crate::core::name::{ServiceName, levels};
use crate::core::policy::Scope;
use crate::core::time::MonoTime;
use crate::encoding::millis;

impl Queries<'_> {
    /// The limits of a service and its ancestors, or else of all tracked services. In order of name.
    pub(crate) fn rate_limits(&self, now: MonoTime, service: Option<&str>) -> Vec<RateLimitUse> {
        let Some(service) = service else {
            let limited = self.engine.services().views_after(None).filter(|view| view.rate_limit().is_some());
            return limited.filter_map(|view| self.rate_limit(now, &view.name)).collect();
        };
        let mut limits: Vec<_> =
            levels(service).filter_map(|level| self.rate_limit(now, &ServiceName::parse(level).ok()?)).collect();
        limits.reverse();
        limits
    }

    /// The limit that is set on the name itself.
    pub(crate) fn rate_limit(&self, now: MonoTime, name: &ServiceName) -> Option<RateLimitUse> {
        let services = self.engine.services();
        let (limit, is_enforced) = if let Some(slot) = services.find(name.as_str()) {
            (services.at(slot).rate_limit()?, RATE.applies(services, services.path(slot), 0))
        } else {
            let policy = self.engine.config.policy_of(name);
            (policy.rate_limit_of(name)?, policy.enforce.ppm() > 0)
        };
        let (usage, mut of) = (services.rate_limits.usage(now, name), RateLimitUse::default());
        (of.service, of.limit, of.is_enforced) = (name.to_string(), limit.to_string(), is_enforced);
        (of.calls, of.per_ms, of.is_per_host) = (limit.calls, millis(limit.per), limit.scope == Scope::Host);
        of.used = usage.all_calls;
        if !of.is_per_host {
            let share = of.share.insert(RateShare::default());
            share.calls = f64::from(limit.calls) * f64::from(usage.share.ppm()) / 1e6;
            (share.used, of.hosts) = (usage.own_calls, usage.hosts as u64);
        }
        Some(of)
    }
}
