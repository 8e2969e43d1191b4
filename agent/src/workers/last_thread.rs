//! Protects the last thread of a process that has its own queue of requests, as gunicorn's threaded workers do.
//!
//! Idle threads elsewhere cannot serve that queue, so a process must not get stuck before the pool has noticed a hang.
//! A call does not get the thread while the pool rejects calls to its name. It waits for it, and is then rejected, if:
//!
//! - Two calls of the pool have begun since their name last answered, and that concerns this name or several.
//! - The process has three or more calls to this name, and one is late. That wait counts from the middle one.

use std::time::Duration;

use super::requests::HeldCall;
use crate::core::time::MonoTime;

/// Another request's call to the same service.
pub(super) struct OtherCall<'a> {
    pub(super) call: &'a HeldCall,
    pub(super) is_in_process: bool,
    /// Whether it began after the latest answer of its name.
    pub(super) is_unanswered: bool,
}

/// Returns since when calls wait for that thread, if they do.
pub(super) fn waits_since(now: MonoTime, name: &str, others: &[OtherCall<'_>], late: Duration) -> Option<MonoTime> {
    let select = |is_wanted: &dyn Fn(&OtherCall<'_>) -> bool| {
        let mut calls: Vec<&HeldCall> = others.iter().filter(|of| is_wanted(of)).map(|of| of.call).collect();
        calls.sort_by_key(|call| call.began);
        calls
    };
    let unanswered = select(&|of| of.is_unanswered);
    let is_concerned = unanswered.iter().any(|call| call.name == name || call.name != unanswered[0].name);
    let silent_since = unanswered.get(1).filter(|_| is_concerned).map(|call| call.began);
    let own = select(&|of| of.is_in_process && of.call.name == name);
    let stuck_since = (own.len() >= 3 && now.since(own[0].began) >= late).then(|| own[own.len() / 2].began);
    silent_since.into_iter().chain(stuck_since).min()
}
