//! Decides when the host's status is rewritten.
//!
//! The value is long and reaches every host, so it is normally written at most twice a minute. Changes that would
//! mislead peers are urgent: a withdrawn rate, or an outlier or an isolated host. A new host's status fills up quickly,
//! so it is also written after 1, 2, 4, 8 and 16 s.

use std::time::Duration;

use crate::core::time::MonoTime;
use crate::gossip::wire::host_status::RoundedStatus;

/// The status to publish, and the last one written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HostWriting {
    wanted: RoundedStatus,
    written: Option<(RoundedStatus, MonoTime)>,
    began: MonoTime,
}

/// Why to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// The published status is misleading.
    Urgent,
    /// The regular interval has passed.
    Regular,
}

impl HostWriting {
    pub(super) fn want(&mut self, wanted: RoundedStatus) {
        self.wanted = wanted;
    }

    /// Forgets what was written, for a new incarnation.
    pub(super) fn restart(&mut self, now: MonoTime) {
        (self.written, self.began) = (None, now);
    }

    /// Whether it is to be written now.
    pub(super) fn need(&self, now: MonoTime) -> Option<Need> {
        let Some((written, at)) = &self.written else { return Some(Need::Urgent) };
        if *written == self.wanted || now.since(*at) < PAUSE {
            return None;
        }
        if self.wanted.is_urgent_after(written) {
            return Some(Need::Urgent);
        }
        (now >= self.next_after(*at)).then_some(Need::Regular)
    }

    /// Returns the status and marks it as written.
    pub(super) fn write(&mut self, now: MonoTime) -> RoundedStatus {
        self.written = Some((self.wanted.clone(), now));
        self.wanted.clone()
    }

    /// Returns the time of the next regular write after the one at `written`.
    fn next_after(&self, written: MonoTime) -> MonoTime {
        let early = (0..YOUNG_WRITES).map(|turn| self.began + Duration::from_secs(1 << turn));
        early.into_iter().find(|at| *at > written).unwrap_or(written + REGULAR)
    }
}

/// Time between regular writes.
const REGULAR: Duration = Duration::from_secs(30);

/// Between any two writes: rates are withdrawn one after the other while a service dies, and one in four of the writes
/// a host may make is enough for that.
const PAUSE: Duration = Duration::from_secs(1);

/// Writes of a young host, after 1, 2, 4, 8 and 16 s.
const YOUNG_WRITES: u32 = 5;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::digest::HostStatus;
    use crate::core::name::ServiceName;

    fn status(rates: &[(&str, u32)]) -> RoundedStatus {
        let rates = rates.iter().map(|(name, rate)| (ServiceName::parse(name).unwrap(), *rate)).collect();
        RoundedStatus::of(&HostStatus { rates, ..HostStatus::default() })
    }

    fn at(millis: u64) -> MonoTime {
        MonoTime::from_millis(millis)
    }

    /// The seconds at which a constantly changing status is written.
    fn seconds(life: impl Fn(u64) -> RoundedStatus) -> Vec<u64> {
        let mut writing = HostWriting::default();
        writing.restart(at(0));
        let mut written = Vec::new();
        for second in 0..=120 {
            writing.want(life(second));
            if writing.need(at(second * 1_000)).is_some() {
                writing.write(at(second * 1_000));
                written.push(second);
            }
        }
        written
    }

    #[test]
    fn a_young_host_writes_often_and_later_twice_a_minute() {
        let grows = |second: u64| status(&[("a", 1 << (second % 20 + 1))]);
        assert_eq!(seconds(grows), [0, 1, 2, 4, 8, 16, 46, 76, 106]);
    }

    #[test]
    fn an_unchanged_status_is_written_once() {
        assert_eq!(seconds(|_| status(&[("a", 7)])), [0]);
        let hardly = |second: u64| status(&[("a", 100 + u32::try_from(second).unwrap() % 5)]);
        assert_eq!(seconds(hardly), [0], "a few calls more or less are no news");
    }

    #[test]
    fn withdrawn_rates_and_outlier_or_isolated_flags_are_written_at_once() {
        let taken_back = |second: u64| if second < 50 { status(&[("a", 7), ("b", 9)]) } else { status(&[("a", 7)]) };
        assert_eq!(seconds(taken_back), [0, 50]);
        for fall in [RoundedStatus { outlier: true, ..status(&[]) }, RoundedStatus { isolated: true, ..status(&[]) }] {
            assert_eq!(seconds(|second| if second < 50 { status(&[]) } else { fall.clone() }), [0, 50]);
        }
        let added = |second: u64| if second < 50 { status(&[("a", 7)]) } else { status(&[("a", 7), ("b", 9)]) };
        assert_eq!(seconds(added), [0, 50], "nothing was written for half a minute");
    }

    #[test]
    fn constant_urgent_changes_are_written_once_a_second() {
        let mut writing = HostWriting::default();
        writing.restart(at(0));
        let mut written = 0;
        for turn in 0..100 {
            writing.want(RoundedStatus { outlier: turn % 2 == 0, ..RoundedStatus::default() });
            if writing.need(at(turn * 100)).is_some() {
                writing.write(at(turn * 100));
                written += 1;
            }
        }
        assert!((9..=10).contains(&written), "{written}");
    }
}
