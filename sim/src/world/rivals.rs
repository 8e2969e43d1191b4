//! Simple per-host rules that an engineer could use instead of breakerd. They are models of published rules, not of the
//! libraries that implement them.

use std::collections::VecDeque;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use crate::plan::Mode;

/// One host's rule for one service.
pub(super) enum Rival {
    Unguarded,
    ShortBreaker(ShortBreaker),
    Throttle(Throttle),
    Aimd(Aimd),
}

/// What a rival knows about a call that it has allowed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    sent: Duration,
    timeout: Duration,
    is_probe: bool,
}

/// The outcome of a call, as its caller reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Success,
    Failure,
    Throttled,
    Timeout,
}

/// Ten failures among the last twenty calls open it for 0.5 to 1.5 s. One successful probe closes it.
#[derive(Default)]
pub(super) struct ShortBreaker {
    failures: VecDeque<bool>,
    open_until: Option<Duration>,
    is_probing: bool,
}

/// Client-side throttling from Google's SRE book, with K = 2 over 10 s. Envoy's admission control has the same form.
#[derive(Default)]
pub(super) struct Throttle {
    requests: VecDeque<Duration>,
    successes: VecDeque<Duration>,
}

/// A limit on calls in flight. It grows while calls succeed, and falls by a tenth after a call that was throttled or
/// took 70 % of its timeout.
pub(super) struct Aimd {
    limit: f64,
    in_flight: f64,
}

impl Rival {
    pub(super) fn of(mode: Mode) -> Self {
        match mode {
            Mode::ShortBreaker => Self::ShortBreaker(ShortBreaker::default()),
            Mode::Throttle => Self::Throttle(Throttle::default()),
            Mode::Aimd => Self::Aimd(Aimd { limit: 20.0, in_flight: 0.0 }),
            Mode::Unguarded | Mode::Gossip | Mode::Local | Mode::Steps | Mode::Oracle => Self::Unguarded,
        }
    }

    /// Returns `None` if the call is rejected.
    pub(super) fn acquire(&mut self, now: Duration, timeout: Duration, rng: &mut StdRng) -> Option<Ticket> {
        let is_probe = matches!(self, Self::ShortBreaker(ShortBreaker { open_until: Some(_), .. }));
        let is_allowed = match self {
            Self::Unguarded => true,
            Self::ShortBreaker(breaker) => breaker.allows(now),
            Self::Throttle(throttle) => throttle.allows(now, rng),
            Self::Aimd(aimd) => aimd.allows(),
        };
        is_allowed.then_some(Ticket { sent: now, timeout, is_probe })
    }

    /// Takes back the ticket of a call that has no outcome.
    pub(super) fn cancel(&mut self, ticket: Ticket) {
        match self {
            Self::Unguarded | Self::Throttle(_) => {}
            Self::ShortBreaker(breaker) => breaker.is_probing &= !ticket.is_probe,
            Self::Aimd(aimd) => aimd.in_flight -= 1.0,
        }
    }

    pub(super) fn report(&mut self, now: Duration, ticket: Ticket, ending: Ending, rng: &mut StdRng) {
        match self {
            Self::Unguarded => {}
            Self::ShortBreaker(breaker) => breaker.report(now, ticket, ending != Ending::Success, rng),
            Self::Throttle(throttle) => {
                throttle.requests.push_back(now);
                throttle.successes.extend((ending == Ending::Success).then_some(now));
            }
            Self::Aimd(aimd) => aimd.report(now, ticket, ending),
        }
    }
}

impl ShortBreaker {
    fn allows(&mut self, now: Duration) -> bool {
        self.open_until.is_none_or(|until| now >= until && !std::mem::replace(&mut self.is_probing, true))
    }

    fn report(&mut self, now: Duration, ticket: Ticket, has_failed: bool, rng: &mut StdRng) {
        let opens = if ticket.is_probe {
            self.is_probing = false;
            has_failed
        } else if self.open_until.is_none() {
            self.failures.push_front(has_failed);
            self.failures.truncate(20);
            self.failures.iter().filter(|failed| **failed).count() >= 10
        } else {
            return;
        };
        self.open_until = opens.then(|| now + Duration::from_secs_f64(rng.random_range(0.5..1.5)));
        if opens {
            self.failures.clear();
        }
    }
}

impl Throttle {
    fn allows(&mut self, now: Duration, rng: &mut StdRng) -> bool {
        for times in [&mut self.requests, &mut self.successes] {
            times.drain(..times.partition_point(|at| *at + Duration::from_secs(10) < now));
        }
        let (requests, successes) = (self.requests.len() as f64, self.successes.len() as f64);
        let is_rejected = rng.random::<f64>() < ((requests - 2.0 * successes) / (requests + 1.0)).min(0.95);
        self.requests.extend(is_rejected.then_some(now));
        !is_rejected
    }
}

impl Aimd {
    fn allows(&mut self) -> bool {
        let has_room = self.in_flight < self.limit.floor();
        self.in_flight += f64::from(has_room);
        has_room
    }

    fn report(&mut self, now: Duration, ticket: Ticket, ending: Ending) {
        if ending == Ending::Throttled || now.saturating_sub(ticket.sent) > ticket.timeout.mul_f64(0.7) {
            self.limit = (self.limit * 0.9).max(1.0);
        } else if ending == Ending::Success && 2.0 * self.in_flight >= self.limit {
            self.limit += 1.0 / self.limit.sqrt();
        }
        self.in_flight -= 1.0;
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(500);

    /// Makes a call every 10 ms during these seconds, and returns how many were allowed.
    fn allowed(rival: &mut Rival, seconds: std::ops::Range<u64>, ending: Ending) -> usize {
        let rng = &mut StdRng::seed_from_u64(1);
        let call = |now: &Duration| {
            rival.acquire(*now, TIMEOUT, rng).map(|ticket| rival.report(*now, ticket, ending, rng)).is_some()
        };
        (seconds.start * 100..seconds.end * 100).map(|tick| Duration::from_millis(tick * 10)).filter(call).count()
    }

    #[test]
    fn the_short_breaker_probes_about_once_a_second_and_closes_after_one_success() {
        let mut rival = Rival::of(Mode::ShortBreaker);
        assert!((25..35).contains(&allowed(&mut rival, 0..20, Ending::Failure)));
        assert!(allowed(&mut rival, 20..22, Ending::Success) >= 50);
        assert_eq!(allowed(&mut rival, 22..23, Ending::Success), 100);
    }

    #[test]
    fn the_throttle_allows_a_twentieth_of_the_calls_to_a_dead_service() {
        let mut rival = Rival::of(Mode::Throttle);
        assert_eq!(allowed(&mut rival, 0..10, Ending::Success), 1_000);
        allowed(&mut rival, 10..20, Ending::Failure);
        assert!((30..70).contains(&allowed(&mut rival, 20..30, Ending::Failure)));
    }

    #[test]
    fn the_aimd_limit_falls_when_calls_are_throttled_but_not_when_they_fail() {
        for (ending, limit) in [(Ending::Failure, 20), (Ending::Throttled, 1)] {
            let (mut rival, rng) = (Rival::of(Mode::Aimd), &mut StdRng::seed_from_u64(1));
            allowed(&mut rival, 0..1, ending);
            assert_eq!((0..50).filter_map(|_| rival.acquire(TIMEOUT * 2, TIMEOUT, rng)).count(), limit);
        }
    }
}
