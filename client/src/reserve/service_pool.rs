//! The rule that keeps one name from taking all connections of its service's own pool.
//!
//! This header is the specification for all five libraries. Each call in flight holds one connection. A call that this
//! rule allows still needs a worker, and the reserve's modes apply to both. Here, an *answer* must not be slow.
//!
//! 1. **A name may hold three connections for each spare one**: 7 of 10. It has no limit unless another name has
//!    answered within a minute.
//! 2. **Beyond that, a call waits**, and an answer of its name shortens that wait as it does the reserve's.
//! 3. **It is rejected while other names answer**, once they have done so for the reserve's patience. A single
//!    answer is not enough, because one name is the last before a restart, and one the first after it.
//! 4. **Waiting calls hold workers.** After the reserve's wait, requests beyond the service's share of the workers are rejected.
//! 5. **After 10 s without any answer, all calls are allowed.** They wait in the pool itself, where its timeout and the
//!    agent's limit on a total hang apply.

use std::time::Duration;

use super::{Admission, PROMPT_FOR, Reserve, SILENCE_MAX, Usage};

#[derive(Clone, Debug, Default)]
pub(crate) struct ServicePool {
    /// Zero if the application has stated none.
    pub(crate) size: u32,
    /// The `answered_at` of the last two names that answered, the latest first.
    answered_at: [Option<Duration>; 2],
}

/// What a service's pool knows about one name.
#[derive(Clone, Debug, Default)]
pub(crate) struct PooledName {
    answered_at: Option<Duration>,
    waits_since: Option<Duration>,
    /// When another name first answered a call that began during that wait.
    overtaken_at: Option<Duration>,
}

/// The other calls in flight, whichever request they belong to: to the service, and to the name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Connections {
    pub(crate) own: u32,
    pub(crate) endpoint: u32,
}

impl PooledName {
    pub(crate) fn is_beyond_share(&self) -> bool {
        self.waits_since.is_some()
    }
}

impl ServicePool {
    /// Decides a call. It must see every call of the service.
    pub(crate) fn admit(
        &self,
        name: &mut PooledName,
        now: Duration,
        held: Connections,
        usage: Usage,
        reserve: &mut Reserve,
    ) -> Admission {
        let connections = Usage { workers: self.size, total: held.own, own: held.endpoint, ..Usage::default() };
        // The next waiting call takes a single free connection, so that does not end the wait.
        if held.endpoint == 0 || connections.with_more(1).has_room() {
            (name.waits_since, name.overtaken_at) = (None, None);
        }
        let sibling = self.sibling_answered_at(name).filter(|at| now < *at + PROMPT_FOR && !connections.has_room());
        let Some(sibling) = sibling else { return Admission::Allow };
        let (since, patience) = (*name.waits_since.get_or_insert(now), reserve.patience());
        if sibling >= since + reserve.slow() {
            name.overtaken_at.get_or_insert(sibling);
        }
        let is_stuck = name.overtaken_at.is_some_and(|at| sibling >= at + patience) && now < sibling + patience;
        let has_worker = usage.has_call || usage.with_more(usage.own_waiting).has_room();
        let deadline = since.max(sibling) + SILENCE_MAX;
        if now < since + reserve.wait(now) {
            Admission::WaitUntil(since + reserve.wait(now))
        } else if now >= deadline {
            Admission::Allow
        } else if is_stuck || !has_worker {
            reserve.reject(now)
        } else {
            Admission::WaitUntil(deadline)
        }
    }

    /// Records a success or an ignored answer.
    pub(crate) fn record_answer(&mut self, name: &mut PooledName, now: Duration, took: Duration, reserve: &Reserve) {
        if took <= reserve.slow() {
            self.answered_at = [Some(now), self.sibling_answered_at(name)];
            let waits_since = name.waits_since.and_then(|since| reserve.after_answer(since, now, took, self.size));
            *name = PooledName { answered_at: Some(now), waits_since, overtaken_at: None };
        }
    }

    fn sibling_answered_at(&self, name: &PooledName) -> Option<Duration> {
        self.answered_at[usize::from(self.answered_at[0] == name.answered_at)]
    }
}
