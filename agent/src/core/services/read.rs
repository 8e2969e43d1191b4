//! Looking at services. Nothing here changes anything.

use super::{Rulings, Services, Unserved, served};
use crate::core::calls::durations::Durations;
use crate::core::latency::Exceeded;
use crate::core::name::ServiceName;
use crate::core::services::service::Service;
use crate::core::time::MonoTime;

impl Services {
    pub fn view(&self, service: &str) -> Option<&Service> {
        self.store.find(service).map(|place| self.store.at(place))
    }

    pub fn place(&self, service: &str) -> Option<u32> {
        self.store.find(service)
    }

    /// Services whose name sorts after `after`, in order.
    pub fn views_after(&self, after: Option<&ServiceName>) -> impl Iterator<Item = &Service> + use<'_> {
        self.store.after(after).map(|place| self.store.at(place))
    }

    /// A service, if it is tracked, and all below it.
    pub fn views_from(&self, service: &str) -> impl Iterator<Item = &Service> + use<'_> {
        let places = self.store.find(service).into_iter();
        places.flat_map(|own| std::iter::once(own).chain(self.store.below(own))).map(|place| self.store.at(place))
    }

    /// How long the calls of the last minute or two to a service and all below it took.
    pub fn latency_of(&self, now: MonoTime, service: &ServiceName) -> Durations {
        let mut sum = Durations::default();
        self.views_from(service.as_str()).for_each(|slot| slot.latency.add_to(now, &mut sum));
        sum
    }

    pub fn tracked(&self) -> usize {
        self.store.len()
    }

    /// Whether the calls of this host to a service take longer than its policy says.
    pub fn exceeded(&self, now: MonoTime, service: &ServiceName) -> Option<Exceeded> {
        let policy = self.store.at(self.store.find(service.as_str())?).breaker.policy();
        let limits = [(policy.latency_critical, true), (policy.latency_warn, false)];
        let mut limits = limits.into_iter().filter_map(|(limit, is_critical)| Some((limit?, is_critical))).peekable();
        limits.peek()?;
        let calls = self.latency_of(now, service);
        limits.find_map(|(limit, is_critical)| {
            limit.exceeded_by(&calls).map(|found| Exceeded { limit, is_critical, found })
        })
    }

    pub fn name_at(&self, place: u32) -> &ServiceName {
        &self.store.at(place).name
    }

    /// The place of a service or of its nearest tracked ancestor.
    pub(crate) fn nearest(&self, service: &str, rulings: &dyn Rulings) -> Result<Option<u32>, Unserved> {
        if let Some(place) = self.store.find(service) {
            return served(self.store.at(place).is_admitted).map(|()| Some(place));
        }
        let name = ServiceName::parse(service).map_err(Unserved::Name)?;
        served(rulings.ruling(&name).is_admitted)?;
        let above = std::iter::successors(name.parent(), ServiceName::parent);
        Ok(above.into_iter().find_map(|name| self.store.find(name.as_str())))
    }
}
