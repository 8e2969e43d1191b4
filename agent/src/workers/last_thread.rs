//! Protects the last thread of a process that has its own queue of requests, as gunicorn's threaded workers do.
//!
//! Idle threads elsewhere cannot serve that queue, so a process must not get stuck before the pool has noticed a hang.
//! A call does not get the thread while the pool rejects calls to its name. It waits for it, and is then rejected, if:
//!
//! - Two calls of the pool have begun since their name last answered, and that concerns this name or several.
//! - The process has three or more calls to this name, and one is late.

use std::time::Duration;

use breaker_client::reserve::Admission;

use super::requests::HeldCall;
use crate::core::time::MonoTime;

/// Another request's call to the same service.
pub(super) struct OtherCall<'a> {
    pub(super) call: &'a HeldCall,
    pub(super) is_in_process: bool,
    /// Whether it began after the latest answer of its name.
    pub(super) is_unanswered: bool,
}

/// Decides a call that would take that thread. `patience` is the time after which a call is late.
pub(super) fn admit(now: MonoTime, name: &str, others: &[OtherCall<'_>], patience: Duration) -> Admission {
    let select = |is_wanted: &dyn Fn(&OtherCall<'_>) -> bool| {
        let mut calls: Vec<&HeldCall> = others.iter().filter(|of| is_wanted(of)).map(|of| of.call).collect();
        calls.sort_by_key(|call| call.began);
        calls
    };
    let unanswered = select(&|of| of.is_unanswered);
    let is_concerned = unanswered.iter().any(|call| call.name == name || call.name != unanswered[0].name);
    let silent_since = unanswered.get(1).filter(|_| is_concerned).map(|call| call.began);
    let stuck_since = match select(&|of| of.is_in_process && of.call.name == name)[..] {
        [oldest, _, .., newest] if now.since(oldest.began) >= patience => Some(newest.began),
        _ => None,
    };
    match silent_since.into_iter().chain(stuck_since).min().map(|since| since + patience.max(LONGEST_WAIT)) {
        None => Admission::Allow,
        Some(until) if now < until => Admission::WaitUntil(until.since(MonoTime::START)),
        Some(_) => Admission::Reject,
    }
}

/// A pause or a slowdown of 2.5 s loses no call while the server has room.
const LONGEST_WAIT: Duration = Duration::from_millis(2_750);
