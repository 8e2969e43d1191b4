//! Orders the calls of a host while a ramp, `max_concurrent` or the [pace of jobs](super::job_pace) refuses some
//! attempts.
//!
//! - An earlier [class](WaitClass) goes first. In a ramp, the calls of later classes do not count against its limit.
//!   `max_concurrent` is strict, so later classes leave the slots that earlier ones have needed in the last 10 s.
//! - A class that nine calls have overtaken gets the next permit.
//! - A queue that has been refused for a second goes before those that have waited half as long. Otherwise the process
//!   that frees a slot would always take it again.

use std::time::Duration;

use super::job_pace::JobPace;
use crate::calls::trailing::Trailing;
use crate::calls::wait::{ASKS_WITHIN, Wait, WaitClass};
use crate::recovery::ramp::Priority;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Waiters {
    /// The state of each [`WaitClass`]. The first stays empty.
    classes: [Class; 3],
    pub pace: JobPace,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Class {
    in_flight: u64,
    /// Until when the class counts as asking for permits, and as being refused.
    asks_until: MonoTime,
    refused_until: MonoTime,
    /// The permits granted to earlier classes while this class was being refused.
    passed_by: u32,
    /// Since when the oldest queue of this class has been refused, and until when that record is valid.
    oldest: (MonoTime, MonoTime),
    /// The most slots that earlier classes needed in each second.
    needed: Trailing<u64, 10>,
}

impl Class {
    fn is_owed(&self, now: MonoTime) -> bool {
        self.passed_by >= PASSED_MAX && now < self.refused_until
    }

    /// Returns the slots to leave free for earlier classes. The busiest second is left out, so that one burst does not
    /// idle the service.
    fn reserved(&self, now: MonoTime) -> u64 {
        let seconds = self.needed.left(now.count_of(SECOND)).iter();
        let (most, next) = seconds.fold((0, 0), |(most, next), slots| (most.max(*slots), next.max(most.min(*slots))));
        next.max(most.min(1))
    }
}

impl Waiters {
    /// Records an acquire while `in_flight` calls of all classes are in flight. Returns its priority, or `None` if
    /// neither this call nor one of a later class can wait.
    pub fn asked(&mut self, now: MonoTime, wait: Wait, in_flight: u64) -> Option<Priority> {
        let own = wait.class as usize;
        for later in own + 1..self.classes.len() {
            let slots = in_flight.saturating_sub(self.in_flight_from(later)) + 1;
            let most = self.classes[later].needed.at(now.count_of(SECOND));
            *most = slots.max(*most);
        }
        if wait.is_attempt() {
            self.classes[own].asks_until = now + SECOND;
        }
        let has_later = self.classes[own + 1..].iter().any(|class| now < class.asks_until || class.in_flight > 0);
        (wait.is_attempt() || has_later).then(|| Priority {
            waits: wait.is_attempt(),
            is_owed: self.is_owed(now, wait),
            later_in_flight: has_later.then(|| self.in_flight_from(own + 1)),
        })
    }

    pub fn is_owed(&self, now: MonoTime, wait: Wait) -> bool {
        self.classes[wait.class as usize].is_owed(now)
    }

    /// Whether a call must leave the next permit to another call.
    pub fn yields(&self, now: MonoTime, wait: Wait, in_flight: u64, max_concurrent: Option<u64>) -> bool {
        let (own, waited) = (wait.class as usize, now.since(wait.since));
        let class = &self.classes[own];
        if now < class.oldest.1 && now.since(class.oldest.0) > SECOND.max(waited * 2) {
            return true;
        }
        let is_starved = wait.is_attempt() && class.in_flight == 0 && waited >= STARVED_AFTER;
        let Some(most) = max_concurrent.filter(|_| !class.is_owed(now) && !is_starved) else { return false };
        let owed = self.classes[own + 1..].iter().any(|later| later.is_owed(now));
        in_flight.max(self.in_flight_from(own) + class.reserved(now)) + u64::from(owed) >= most
    }

    /// Records an attempt that was refused for lack of capacity.
    pub fn refused(&mut self, now: MonoTime, wait: Wait) {
        let class = &mut self.classes[wait.class as usize];
        class.refused_until = now + ASKS_WITHIN;
        if now >= class.oldest.1 || wait.since <= class.oldest.0 {
            class.oldest = (wait.since, class.refused_until);
        }
    }

    pub fn granted(&mut self, now: MonoTime, wait: Wait) {
        let own = wait.class as usize;
        for later in self.classes[own + 1..].iter_mut().filter(|later| now < later.refused_until) {
            later.passed_by = later.passed_by.saturating_add(1);
        }
        let class = &mut self.classes[own];
        class.passed_by = 0;
        if wait.since <= class.oldest.0 {
            class.oldest = Default::default();
        }
    }

    pub fn began(&mut self, class: WaitClass) {
        self.classes[class as usize].in_flight += u64::from(class != WaitClass::Immediate);
    }

    pub fn ended(&mut self, class: WaitClass) {
        self.classes[class as usize].in_flight -= u64::from(class != WaitClass::Immediate);
    }

    fn in_flight_from(&self, first: usize) -> u64 {
        self.classes[first..].iter().map(|class| class.in_flight).sum()
    }
}

const SECOND: Duration = Duration::from_secs(1);

/// Waiting calls get at least a tenth of the permits.
const PASSED_MAX: u32 = 9;

/// After this long, a class without a call in flight may take a reserved slot.
const STARVED_AFTER: Duration = Duration::from_secs(2);
