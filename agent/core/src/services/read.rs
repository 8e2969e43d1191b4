//! Read-only queries on services.

use std::time::Duration;

use super::service::Service;
use super::{ClusterTripView, Rejected, Services, SlotId, Unserved};
use crate::baseline::UsualLatency;
use crate::calls::durations::Durations;
use crate::latency::Exceeded;
use crate::name::{ServiceName, levels};
use crate::policy::PolicyResolver;
use crate::time::MonoTime;

impl Services {
    /// The text of a rejection, with its cause.
    pub fn explain(&self, Rejected { service, refusal }: &Rejected) -> String {
        let view = self.view(service.as_str());
        view.map_or_else(|| refusal.reason.to_string(), |view| view.breaker.explain(&refusal.reason))
    }

    pub fn view(&self, name: &str) -> Option<&Service> {
        self.find(name).map(|slot| self.at(slot))
    }

    /// Services whose name sorts after `after`, in order.
    pub fn views_after(&self, after: Option<&ServiceName>) -> impl Iterator<Item = &Service> + use<'_> {
        self.after(after).map(|slot| self.at(slot))
    }

    /// A service, if it is tracked, and all below it.
    pub fn views_from(&self, name: &str) -> impl Iterator<Item = &Service> + use<'_> {
        let slots = self.find(name).into_iter();
        slots.flat_map(|own| std::iter::once(own).chain(self.below(own))).map(|slot| self.at(slot))
    }

    /// Returns the latency histogram of a service and its descendants over the last minute or two.
    pub fn latency_of(&self, now: MonoTime, name: &ServiceName) -> Durations {
        let mut sum = Durations::default();
        self.views_from(name.as_str()).for_each(|service| service.latency.add_to(now, &mut sum));
        sum
    }

    /// Returns a service's usual latency, or else its parent's: a proxy's calls to an instance count for its service.
    pub fn usual_latency(&self, service: &Service) -> Option<UsualLatency> {
        let is_balanced = |_: &SlotId| service.backlogs.is_empty();
        service
            .backlogs
            .usual_latency()
            .or_else(|| self.at(service.parent.filter(is_balanced)?).backlogs.usual_latency())
    }

    /// Whether the delay lies with the caller: the user who waits `latency` for this service waits as long for at least
    /// half of its other services.
    pub(crate) fn is_caller_delayed(&self, now: MonoTime, service: &Service, latency: Duration) -> bool {
        let Some(caller) = service.backlogs.delayed_user(now) else { return false };
        let others = self.taken().filter(|(_, other)| other.name.top() != service.name.top());
        let others = others.filter_map(|(_, other)| other.backlogs.get(caller, false)?.shares_delay(now, latency));
        let (delayed, all) =
            others.fold((0, 0), |(delayed, all), is_delayed| (delayed + u32::from(is_delayed), all + 1));
        delayed > 0 && delayed * 2 >= all
    }

    /// Returns the policy's latency limit that this host's calls to a service exceed, if any.
    pub fn exceeded(&self, now: MonoTime, name: &ServiceName) -> Option<Exceeded> {
        let policy = self.at(self.find(name.as_str())?).breaker.policy();
        let limits = [(policy.latency_critical, true), (policy.latency_warn, false)];
        let mut limits = limits.into_iter().filter_map(|(limit, is_critical)| Some((limit?, is_critical))).peekable();
        limits.peek()?;
        let calls = self.latency_of(now, name);
        limits.find_map(|(limit, is_critical)| {
            limit.exceeded_by(&calls).map(|found| Exceeded { limit, is_critical, found })
        })
    }

    pub fn name_at(&self, slot: SlotId) -> &ServiceName {
        &self.at(slot).name
    }

    /// Returns the cluster trip that a service is in; `None` if this host or an operator decides alone.
    pub fn cluster_trip_view(&self, now: MonoTime, name: &str) -> Option<ClusterTripView> {
        let service = self.view(name)?;
        service.cluster_trip().map(|cluster_trip| cluster_trip.view(now, &service.breaker))
    }

    /// The slot of a service or of its nearest tracked ancestor.
    pub(crate) fn nearest(&self, name: &str, policies: &dyn PolicyResolver) -> Result<Option<SlotId>, Unserved> {
        if let Some(slot) = self.find(name) {
            return Unserved::unless(self.at(slot).is_admitted).map(|()| Some(slot));
        }
        let name = ServiceName::parse(name).map_err(Unserved::Name)?;
        Unserved::unless(policies.resolve_policy(&name).is_admitted)?;
        Ok(levels(name.as_str()).skip(1).find_map(|name| self.find(name)))
    }
}
