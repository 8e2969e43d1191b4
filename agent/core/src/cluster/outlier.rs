//! Detects that this host is an outlier: its calls fail where others' succeed. An outlier's evidence is excluded.
//!
//! A broken network card, a full disk or a wrong clock makes every call of one host fail, so its report is honest but
//! useless. The host diagnoses itself: for five seconds, at least three services and half of those it calls fail here
//! but not on its peers. The rule is slow on purpose. Below 30 % of the callers such hosts cannot cause a cluster trip
//! anyway, and a faster rule would discount the first hosts that see a real outage.
//!
//! Instances count as their top-level service, or one dead instance with breakers on three levels would count three
//! times. A service that no peer calls is no symptom, because it may really be down.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Cluster;
use super::peers::Cutoff;
use crate::breaker::notice::HostNotice;
use crate::calls::spans::{Span, aged, span};
use crate::policy::{DEFAULT_ERROR_RATE, Rate};
use crate::services::{Service, Services};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    #[default]
    Well,
    /// This host's calls fail where others' succeed, but not yet for long enough.
    Ailing { since: MonoTime },
    Outlier {
        /// When this host last had the symptoms.
        seen: MonoTime,
    },
}

/// The evidence that this host is an outlier, as counts of services.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Symptoms {
    /// The number of services that fail on this host but not on its peers.
    pub alone: usize,
    pub called: usize,
}

impl Cluster {
    /// Checks whether this host is an outlier, if that is due.
    pub fn examine(&mut self, now: MonoTime, services: &Services) -> Option<HostNotice> {
        self.examine_at.filter(|at| *at <= now)?;
        let symptoms = self.symptoms(now, services);
        let notice = self.health.look(now, symptoms);
        self.examine_at = (symptoms.alone > 0 || self.health != Health::Well).then(|| now + LOOK_EVERY);
        notice
    }

    fn symptoms(&self, now: MonoTime, services: &Services) -> Symptoms {
        let top = |slot| services.at(slot).name.top();
        let ill = self.unwell.iter().filter(|slot| {
            let service = services.get(**slot).filter(|service| is_called(now, service) && fails(now, service));
            service.is_some_and(|service| self.others_are_well(now, service))
        });
        let alone: BTreeSet<&str> = ill.map(|slot| top(*slot)).collect();
        if alone.len() < SERVICES_MIN {
            return Symptoms { alone: alone.len(), called: alone.len() };
        }
        let called = services.taken().filter(|(_, service)| is_called(now, service)).map(|(slot, _)| top(slot));
        Symptoms { alone: alone.len(), called: called.collect::<BTreeSet<&str>>().len() }
    }

    /// Whether others call a service, and at most a quarter of them find it failing.
    pub(crate) fn others_are_well(&self, now: MonoTime, service: &Service) -> bool {
        let callers = || self.fit_callers(now, &service.name);
        let failing = callers().filter(|caller| {
            let (spans, age) = caller.spans(Cutoff::NONE);
            let seen = aged(&spans, age)[SEEN_IN];
            caller.is_tripped(Cutoff::NONE) || caller.participation().is_some() || too_many(service, seen)
        });
        let (failing, all) = (failing.count(), callers().count());
        all > 0 && failing * 4 <= all
    }
}

impl Health {
    /// Updates the state from the symptoms. Returns a notice if the host became an outlier or ceased to be one.
    pub fn look(&mut self, now: MonoTime, symptoms: Symptoms) -> Option<HostNotice> {
        let was = self.is_outlier();
        *self = match (*self, symptoms.indicate_outlier()) {
            (Self::Well, true) => Self::Ailing { since: now },
            (Self::Ailing { since }, true) if now.since(since) >= OUTLIER_AFTER => Self::Outlier { seen: now },
            (Self::Ailing { since }, true) => Self::Ailing { since },
            (Self::Outlier { .. }, true) => Self::Outlier { seen: now },
            (Self::Outlier { seen }, false) if now.since(seen) < WELL_AFTER => Self::Outlier { seen },
            (Self::Well | Self::Ailing { .. } | Self::Outlier { .. }, false) => Self::Well,
        };
        (was != self.is_outlier()).then(|| HostNotice::Outlier(self.is_outlier()))
    }

    pub fn is_outlier(self) -> bool {
        matches!(self, Self::Outlier { .. })
    }
}

impl Symptoms {
    fn indicate_outlier(self) -> bool {
        self.alone >= SERVICES_MIN && self.alone * 2 >= self.called
    }
}

/// Whether the service fails here and is in no cluster trip. HalfOpen after failures still counts, or an outlier would
/// seem well whenever its breakers probe.
fn fails(now: MonoTime, service: &Service) -> bool {
    let part = &service.evidence;
    let seen = || part.spans.counted(now)[SEEN_IN];
    let is_failing = || part.tripped || seen().failed >= FAILURES_MIN && too_many(service, seen());
    service.cluster_trip().is_none() && is_failing()
}

pub(super) fn too_many(service: &Service, seen: Span) -> bool {
    let threshold: Rate = service.breaker.policy().conditions.error_rate.unwrap_or(DEFAULT_ERROR_RATE);
    seen.failed > 0 && threshold.is_reached_by(seen.failed.into(), seen.calls.into())
}

fn is_called(now: MonoTime, service: &Service) -> bool {
    let asked = service.last_asked.is_some_and(|at| now.since(at) < span(CALLED_IN));
    asked || service.evidence.spans.counted(now)[CALLED_IN].calls > 0
}

/// The 4 s span: recent, yet long enough for a service that is called once a second.
pub(super) const SEEN_IN: usize = 4;

/// The one-minute span, in which a service must have been called to count. An unused breaker stays Open for an hour,
/// and would keep the host an outlier for as long.
const CALLED_IN: usize = 6;

/// The fewest local failures for a service to count as failing on this host.
const FAILURES_MIN: u32 = 2;

/// How long the symptoms must last.
pub const OUTLIER_AFTER: Duration = Duration::from_secs(5);

/// How long the symptoms must be absent.
pub const WELL_AFTER: Duration = Duration::from_secs(1);

/// The interval between checks while local calls fail.
pub const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Fewest failing services. With one or two, the fault more likely lies with them or the route to them.
pub const SERVICES_MIN: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    const ILL: Symptoms = Symptoms { alone: 3, called: 6 };

    fn at(ms: u64) -> MonoTime {
        MonoTime::from_millis(ms)
    }

    #[test]
    fn it_takes_three_services_and_half_of_those_called() {
        let cases = [((2, 2), false), ((3, 6), true), ((3, 7), false), ((4, 8), true)];
        for ((alone, called), outlier) in cases {
            assert_eq!(Symptoms { alone, called }.indicate_outlier(), outlier, "{alone} of {called}");
        }
    }

    #[test]
    fn outlier_status_begins_after_five_seconds_and_ends_after_one() {
        let mut health = Health::default();
        assert_eq!(health.look(at(0), ILL), None);
        assert_eq!(health.look(at(4_000), Symptoms::default()), None);
        assert_eq!(health.look(at(5_000), ILL), None);
        assert_eq!(health.look(at(9_999), ILL), None);
        assert_eq!(health.look(at(10_000), ILL), Some(HostNotice::Outlier(true)));
        assert_eq!(health.look(at(10_999), Symptoms::default()), None);
        assert_eq!(health.look(at(11_000), Symptoms::default()), Some(HostNotice::Outlier(false)));
    }
}
