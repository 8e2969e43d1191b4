//! Judges a library's choice of instances. The [twin](super::twin) takes a random instance, or the first of an ordered
//! list.
//!
//! - T6: from the first fault on, a run loses at most 1.2 times the requests of its twin, plus 10 in 1,000. With an
//!   ordered list, it loses at most as many as its twin, plus 10 in 1,000: leaving the first entry must not do harm.
//! - T7: while the others have room, dead instances get only a trickle. That is a tenth of the calls that the twin would
//!   send them, plus 12 calls a minute from each host to each. It applies once that state has lasted for 10 s.
//! - T8: unless the list is ordered, such an instance gets only single calls from 20 s after its first lost one. That is
//!   six, one more from each host, and two a minute.
//! - T9: such an instance gets a call within 30 s of its repair, or within 90 s after a fault of a minute or more.
//!
//! **Invariant:** the bounds here are what a user may expect. None derives from a constant of the agent.

use std::time::Duration;

use super::InvariantOutcome;
use super::judgement::{Judgement, check};
use super::totals::{Totals, TwinTotals};

/// What the checks need of one run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ChoiceFigures {
    /// Whether every list is ordered.
    pub is_ordered: bool,
    /// One for each service that had dead instances beside others with room.
    pub trickles: Vec<Trickle>,
    pub broken: Vec<BrokenInstance>,
    pub repairs: Vec<Repair>,
}

/// The calls to one dead instance, once its callers have had time to give it up.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokenInstance {
    pub name: String,
    pub calls: u64,
    pub lasted: Duration,
    pub hosts: usize,
}

/// The end of a fault that has cost calls.
#[derive(Clone, Debug, PartialEq)]
pub struct Repair {
    pub name: String,
    pub fault: Duration,
    /// Until the instance's next call, or until the end of the run.
    pub waited: Duration,
}

/// The calls to a service while some of its instances were dead, and the others had room.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Trickle {
    pub all: u64,
    pub to_dead: u64,
    /// How many a choice without evidence would have sent to the dead.
    pub blind: f64,
    /// The length of that time, summed over each pair of a host and a dead instance.
    pub pair_seconds: f64,
}

impl ChoiceFigures {
    /// Returns the verdicts on this run.
    pub fn compare(&self, totals: TwinTotals) -> [InvariantOutcome; 4] {
        [
            check("T6", "choosing loses hardly more requests than not choosing", self.losses(totals)),
            check(
                "T7",
                "dead instances get only a trickle while others have room",
                self.trickles.iter().map(Trickle::judge),
            ),
            check(
                "T8",
                "an instance that stays dead gets only single calls",
                self.broken.iter().map(BrokenInstance::judge),
            ),
            check("T9", "a repaired instance gets calls again", self.repairs.iter().map(Repair::judge)),
        ]
    }

    fn losses(&self, totals: TwinTotals) -> Option<Judgement> {
        let lost = |totals: Totals| totals.requests - totals.served;
        let (own, twin, all) =
            (lost(totals.with_breakerd), lost(totals.without_breakerd), totals.with_breakerd.requests);
        let (factor, rule) = if self.is_ordered { (1.0, "the first entry") } else { (LOSS_FACTOR, "a random choice") };
        let most = (factor * twin as f64 + LOSS_MARGIN * all as f64) as u64;
        (all > 0).then(|| {
            if own <= most {
                return Ok(());
            }
            Err(format!("{own} of {all} requests were lost, against {twin} with {rule}; the bound is {most}"))
        })
    }
}

impl Trickle {
    fn judge(&self) -> Judgement {
        let most = (TRICKLE_SHARE * self.blind + TRICKLE_RATE * self.pair_seconds) as u64;
        if self.to_dead <= most {
            return Ok(());
        }
        Err(format!("{} of {} calls went to dead instances; the bound is {most}", self.to_dead, self.all))
    }
}

impl BrokenInstance {
    fn judge(&self) -> Judgement {
        let Self { name, calls, lasted, hosts } = self;
        let most = SINGLE_CALLS + *hosts as u64 + lasted.as_secs() / SECONDS_PER_CALL;
        if *calls <= most {
            return Ok(());
        }
        Err(format!("{name} got {calls} calls in {} s; the bound is {most}", lasted.as_secs()))
    }
}

impl Repair {
    fn judge(&self) -> Judgement {
        let Self { name, fault, waited } = self;
        if *waited <= repair_time(*fault) {
            return Ok(());
        }
        Err(format!("{name} got no call for {} s after a fault of {} s", waited.as_secs(), fault.as_secs()))
    }
}

/// Returns how long callers may need to notice the end of an instance's fault.
pub fn repair_time(fault: Duration) -> Duration {
    Duration::from_secs(if fault < Duration::from_secs(60) { 30 } else { 90 })
}

/// The seconds that callers have to notice a dead instance, and to give it up.
pub const NOTICE_S: usize = 10;
pub const GIVE_UP_S: usize = 20;

/// The calls after that, and the time for each further one.
const SINGLE_CALLS: u64 = 6;
const SECONDS_PER_CALL: u64 = 30;

/// The most losses, as a multiple of those of a random choice, and beyond that as a share of all requests.
const LOSS_FACTOR: f64 = 1.2;
const LOSS_MARGIN: f64 = 0.01;

/// A trickle, as a share of a blind choice's calls, and beyond that in calls a second of each host to each instance.
const TRICKLE_SHARE: f64 = 0.1;
const TRICKLE_RATE: f64 = 0.2;

#[cfg(test)]
mod tests {
    use super::*;

    fn losing(own: u64, twin: u64) -> TwinTotals {
        let totals = |lost| Totals { requests: 1_000, served: 1_000 - lost, failed_calls: lost };
        TwinTotals::new(totals(own), totals(twin))
    }

    #[test]
    fn only_an_unordered_list_may_lose_a_fifth_more_than_its_twin() {
        for (is_ordered, twin, most) in [(false, 0, 10), (false, 500, 610), (true, 0, 10), (true, 500, 510)] {
            let figures = ChoiceFigures { is_ordered, ..ChoiceFigures::default() };
            let held = [most, most + 1].map(|own| figures.compare(losing(own, twin))[0].held);
            assert_eq!(held, [true, false], "{is_ordered} {twin}");
        }
    }

    #[test]
    fn a_trickle_grows_with_the_calls_and_with_the_time() {
        let verdict =
            |trickles| ChoiceFigures { trickles, ..ChoiceFigures::default() }.compare(losing(0, 0))[1].verdict();
        let trickle = |to_dead| vec![Trickle { all: 900, to_dead, blind: 300.0, pair_seconds: 60.0 }];
        assert_eq!([vec![], trickle(42), trickle(43)].map(verdict), ["not applicable", "held", "broken"]);
    }
}
