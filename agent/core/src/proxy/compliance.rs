//! Whether a proxy does what the agent says.
//!
//! A proxy counts as obeying only once that has been observed: nginx has logged a rejection, HAProxy's statistics show
//! the agent's replies, or a proxy that logs its calls had one rejected and then made none to that service.
//!
//! HAProxy and Envoy poll every second or two, so they are out of touch when they stop. nginx is out of touch when it
//! calls without asking or reading the gates. A proxy whose questions get no decision is out of touch too. A proxy that
//! keeps calling a service whose calls have long been rejected disobeys.

use std::time::Duration;

use super::values::ProxyKind;
use crate::name::ServiceName;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyState {
    Obeys,
    OutOfTouch,
    Disobeys,
}

/// What one proxy was last seen to do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Compliance {
    asked: Option<MonoTime>,
    called: Option<MonoTime>,
    disobeyed: Option<MonoTime>,
    turned_away: Option<MonoTime>,
    /// Whether it was seen to obey since it last disobeyed.
    has_obeyed: bool,
    /// A rejection that no call to its service has followed so far.
    rejected: Option<(ServiceName, MonoTime)>,
}

impl Compliance {
    pub(super) fn asked(&mut self, now: MonoTime) {
        self.asked = Some(now);
    }

    pub(super) fn turned_away(&mut self, now: MonoTime) {
        self.turned_away = Some(now);
    }

    pub(super) fn obeyed(&mut self) {
        self.has_obeyed = true;
    }

    /// Records that the proxy was told not to forward a call.
    pub(super) fn rejected(&mut self, now: MonoTime, service: &ServiceName) {
        self.rejected.get_or_insert_with(|| (service.clone(), now));
    }

    /// Records a call. `is_rejected` means that calls to the service had been rejected for at least [`KNOWN_AFTER`].
    pub(super) fn called(&mut self, now: MonoTime, service: &ServiceName, began: MonoTime, is_rejected: bool) {
        self.has_obeyed |= self.is_rejection_confirmed(now);
        self.called = Some(now);
        if is_rejected {
            (self.disobeyed, self.has_obeyed) = (Some(now), false);
        }
        self.rejected.take_if(|(rejected, at)| is_rejected || rejected == service && began >= *at);
    }

    /// Returns `None` if nothing has been observed yet, or the proxy has not been seen for [`REMEMBERED_FOR`].
    pub(super) fn state(&self, now: MonoTime, proxy: ProxyKind) -> Option<ProxyState> {
        let within = |at: Option<MonoTime>, time| at.is_some_and(|at| now.since(at) < time);
        let is_silent = match proxy {
            ProxyKind::HaProxy | ProxyKind::Envoy => !within(self.asked, IN_TOUCH_FOR),
            ProxyKind::Nginx => within(self.called, IN_TOUCH_FOR) && !within(self.asked, IN_TOUCH_FOR),
        };
        if !within(self.asked, REMEMBERED_FOR) && !within(self.called, REMEMBERED_FOR) {
            None
        } else if is_silent || within(self.turned_away, IN_TOUCH_FOR) {
            Some(ProxyState::OutOfTouch)
        } else if within(self.disobeyed, IN_TOUCH_FOR) {
            Some(ProxyState::Disobeys)
        } else {
            (self.has_obeyed || self.is_rejection_confirmed(now)).then_some(ProxyState::Obeys)
        }
    }

    fn is_rejection_confirmed(&self, now: MonoTime) -> bool {
        self.called.is_some() && self.rejected.as_ref().is_some_and(|(_, at)| now.since(*at) >= LOGGED_WITHIN)
    }
}

/// A proxy that is silent for this long has missed several polls.
const IN_TOUCH_FOR: Duration = Duration::from_secs(10);

/// A proxy that is not seen for this long is assumed to be removed.
const REMEMBERED_FOR: Duration = Duration::from_secs(3_600);

/// A call that was forwarded in spite of a rejection is in the log by then.
const LOGGED_WITHIN: Duration = Duration::from_secs(3);

/// This long after a trip, every proxy has polled again and earlier calls have ended.
pub(super) const KNOWN_AFTER: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::from_millis(seconds * 1_000)
    }

    fn call(compliance: &mut Compliance, second: u64, is_rejected: bool) {
        compliance.called(at(second), &ServiceName::parse("payments").unwrap(), at(second), is_rejected);
    }

    #[test]
    fn a_proxy_is_in_touch_while_it_asks_and_is_forgotten_after_an_hour() {
        let mut compliance = Compliance::default();
        compliance.asked(at(1));
        assert_eq!(compliance.state(at(10), ProxyKind::Envoy), None, "asking is not obeying");
        compliance.obeyed();
        assert_eq!(compliance.state(at(10), ProxyKind::Envoy), Some(ProxyState::Obeys));
        assert_eq!(compliance.state(at(11), ProxyKind::Envoy), Some(ProxyState::OutOfTouch));
        assert_eq!(compliance.state(at(11), ProxyKind::Nginx), Some(ProxyState::Obeys), "nobody calls");
        call(&mut compliance, 12, false);
        assert_eq!(compliance.state(at(12), ProxyKind::Nginx), Some(ProxyState::OutOfTouch));
        assert_eq!(compliance.state(at(4_000), ProxyKind::Envoy), None);
    }

    #[test]
    fn proxy_that_disobeys_must_be_observed_again() {
        let mut compliance = Compliance::default();
        compliance.obeyed();
        compliance.asked(at(1));
        call(&mut compliance, 2, true);
        assert_eq!(compliance.state(at(3), ProxyKind::HaProxy), Some(ProxyState::Disobeys));
        compliance.asked(at(12));
        assert_eq!(compliance.state(at(12), ProxyKind::HaProxy), None);
    }

    #[test]
    fn a_rejection_is_confirmed_by_a_log_without_later_calls() {
        for (calls, state) in [(&[][..], None), (&[1], Some(ProxyState::Obeys)), (&[1, 3], None)] {
            let mut compliance = Compliance::default();
            compliance.asked(at(2));
            compliance.rejected(at(2), &ServiceName::parse("payments").unwrap());
            calls.iter().for_each(|second| call(&mut compliance, *second, false));
            assert_eq!([4, 6].map(|second| compliance.state(at(second), ProxyKind::Envoy)), [None, state], "{calls:?}");
        }
    }
}
