//! Whether a proxy does what the agent says.
//!
//! HAProxy and Envoy poll every second or two, so they are out of touch when they stop. nginx asks with each call, so
//! it is out of touch when it calls without asking. A proxy that keeps calling a long-refused service either disobeys
//! or has too few instances left to choose from. A proxy whose questions get no decision is out of touch too.

use std::time::Duration;

use breaker_client::wire::ProxyState;

use crate::core::time::MonoTime;
use crate::mail::ProxyKind;

/// What one proxy was last seen to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Compliance {
    asked: Option<MonoTime>,
    called: Option<MonoTime>,
    disobeyed: Option<MonoTime>,
    turned_away: Option<MonoTime>,
}

impl Compliance {
    pub(super) fn asked(&mut self, now: MonoTime) {
        self.asked = Some(now);
    }

    pub(super) fn turned_away(&mut self, now: MonoTime) {
        self.turned_away = Some(now);
    }

    /// Records a call. `is_refused` means that the service has been refused for at least [`KNOWN_AFTER`].
    pub(super) fn called(&mut self, now: MonoTime, is_refused: bool) {
        self.called = Some(now);
        if is_refused {
            self.disobeyed = Some(now);
        }
    }

    /// The proxy's state; `None` if it has not been seen for [`REMEMBERED_FOR`].
    pub(super) fn state(&self, now: MonoTime, proxy: ProxyKind) -> Option<ProxyState> {
        let within = |at: Option<MonoTime>, time| at.is_some_and(|at| now.since(at) < time);
        let is_silent = match proxy {
            ProxyKind::HaProxy | ProxyKind::Envoy => !within(self.asked, IN_TOUCH_FOR),
            ProxyKind::Nginx => within(self.called, IN_TOUCH_FOR) && !within(self.asked, IN_TOUCH_FOR),
        };
        let is_known = within(self.asked, REMEMBERED_FOR) || within(self.called, REMEMBERED_FOR);
        is_known.then_some(if is_silent || within(self.turned_away, IN_TOUCH_FOR) {
            ProxyState::OutOfTouch
        } else if within(self.disobeyed, IN_TOUCH_FOR) {
            ProxyState::Disobeys
        } else {
            ProxyState::Obeys
        })
    }
}

/// A proxy that is silent for this long has missed several polls.
const IN_TOUCH_FOR: Duration = Duration::from_secs(10);

/// A proxy that is not seen for this long is assumed to be removed.
const REMEMBERED_FOR: Duration = Duration::from_secs(3_600);

/// This long after a trip, every proxy has polled again and earlier calls have ended.
pub(super) const KNOWN_AFTER: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::from_millis(seconds * 1_000)
    }

    #[test]
    fn a_proxy_is_in_touch_while_it_asks_and_is_forgotten_after_an_hour() {
        let mut compliance = Compliance::default();
        assert_eq!(compliance.state(at(0), ProxyKind::Envoy), None);
        compliance.asked(at(1));
        assert_eq!(compliance.state(at(10), ProxyKind::Envoy), Some(ProxyState::Obeys));
        assert_eq!(compliance.state(at(11), ProxyKind::Envoy), Some(ProxyState::OutOfTouch));
        assert_eq!(compliance.state(at(11), ProxyKind::Nginx), Some(ProxyState::Obeys), "nobody calls");
        compliance.called(at(12), false);
        assert_eq!(
            compliance.state(at(12), ProxyKind::Nginx),
            Some(ProxyState::OutOfTouch),
            "it calls and does not ask"
        );
        assert_eq!(compliance.state(at(4_000), ProxyKind::Envoy), None);
    }

    #[test]
    fn one_that_calls_what_is_refused_does_not_obey() {
        let mut compliance = Compliance::default();
        compliance.asked(at(1));
        compliance.called(at(2), true);
        assert_eq!(compliance.state(at(3), ProxyKind::HaProxy), Some(ProxyState::Disobeys));
        compliance.asked(at(12));
        assert_eq!(compliance.state(at(12), ProxyKind::HaProxy), Some(ProxyState::Obeys));
    }
}
