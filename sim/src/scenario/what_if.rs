//! The faults of a what-if. Each replaces the faults of a scenario, and all run for the same time.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::plan::application::Step;
use crate::plan::routing::is_at_or_below;
use crate::plan::{Cuts, Down, Endpoint, Fault, FaultKind, Scenario};

/// One thing that could go wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Case {
    /// The baseline.
    NoFault,
    /// The service refuses connections.
    Dies(String),
    Hangs(String),
    /// Its calls take `SLOWDOWN` times their usual mean. Its capacity stays, because no capture knows that.
    Slow(String),
    LosesHalf(String),
    /// The zone is cut off from all other hosts, and from the services.
    CutOff(String),
}

/// A case, and how long its fault lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WhatIf {
    pub case: Case,
    pub lasts: Duration,
}

impl Case {
    /// Returns the baseline, four cases for each service, and one for each of several zones.
    pub fn all(scenario: &Scenario) -> Vec<Self> {
        let of_service =
            |name: &str| [Self::Dies, Self::Hangs, Self::Slow, Self::LosesHalf].map(|case| case(name.to_owned()));
        let zones = scenario.zones.iter().filter_map(|zone| zone.name.clone()).filter(|_| scenario.zones.len() > 1);
        let services = scenario.named_services().into_iter().flat_map(of_service);
        [Self::NoFault].into_iter().chain(services).chain(zones.map(Self::CutOff)).collect()
    }

    pub fn service(&self) -> Option<&str> {
        match self {
            Self::Dies(service) | Self::Hangs(service) | Self::Slow(service) | Self::LosesHalf(service) => {
                Some(service)
            }
            Self::NoFault | Self::CutOff(_) => None,
        }
    }

    /// Returns its service or its zone.
    pub fn subject(&self) -> Option<&str> {
        if let Self::CutOff(zone) = self { Some(zone) } else { self.service() }
    }

    /// Returns the case as a clause, such as `payments hangs`.
    pub fn in_words(&self) -> String {
        match self {
            Self::NoFault => "nothing fails".to_owned(),
            Self::Dies(service) => format!("{service} dies"),
            Self::Hangs(service) => format!("{service} hangs"),
            Self::Slow(service) => format!("{service} is {SLOWDOWN} times as slow"),
            Self::LosesHalf(service) => format!("{service} loses half of its capacity"),
            Self::CutOff(zone) => format!("zone {zone} is cut off"),
        }
    }

    /// Returns the key of the value that decides the size of its fault, if that value is assumed.
    pub fn assumed_key(&self, scenario: &Scenario) -> Option<String> {
        let (service, key) = match self {
            Self::Slow(service) => (service, "latency"),
            Self::LosesHalf(service) => (service, "workers"),
            Self::NoFault | Self::Dies(_) | Self::Hangs(_) | Self::CutOff(_) => return None,
        };
        let mut keys = ["services", "applications"].into_iter().map(|section| format!("{section}.{service}.{key}"));
        keys.find(|key| scenario.assumed.keys.contains(key))
    }

    /// Returns the warning of a run, if the case has an [assumed key](Self::assumed_key).
    pub fn warning(&self, scenario: &Scenario) -> Option<String> {
        self.assumed_key(scenario).map(|key| format!("this result follows from the assumed value of {key}"))
    }

    fn faults(&self, scenario: &Scenario) -> Result<Vec<FaultKind>, String> {
        let each = |name: &str, fault: &dyn Fn(String) -> FaultKind| {
            let faults: Vec<_> = scenario.instances_of(name).cloned().map(fault).collect();
            if faults.is_empty() { Err(format!("the scenario has no service '{name}'")) } else { Ok(faults) }
        };
        match self {
            Self::NoFault => Ok(Vec::new()),
            Self::Dies(name) => each(name, &|service| FaultKind::ServiceDown { service, mode: Down::Refuse }),
            Self::Hangs(name) => each(name, &|service| FaultKind::ServiceDown { service, mode: Down::Hang }),
            Self::Slow(name) => {
                let usual = mean_latencies(scenario);
                each(name, &|service| {
                    let by = usual[service.as_str()] * f64::from(SLOWDOWN - 1);
                    let by = Duration::try_from_secs_f64(by).unwrap_or(DELAY_MAX).min(DELAY_MAX);
                    FaultKind::ServiceSlow { service, by }
                })
            }
            Self::LosesHalf(name) => each(name, &|service| FaultKind::Capacity { service, to: 0.5 }),
            Self::CutOff(zone) => cut_off(scenario, zone).map(|fault| vec![fault]),
        }
    }
}

/// Returns the mean latency of each service without load, in seconds. That of an application includes its calls.
fn mean_latencies(scenario: &Scenario) -> BTreeMap<&str, f64> {
    let mut means: BTreeMap<&str, f64> =
        scenario.services.iter().map(|(name, service)| (name.as_str(), service.shape.mean(service.latency))).collect();
    for application in scenario.applications.iter().rev() {
        let of_call = |step: &Step| step.share * means.get(step.callers().service.as_str()).unwrap_or(&0.0);
        let handling = application.latency.as_secs_f64() + application.calls.iter().map(of_call).sum::<f64>();
        means.entry(&application.name).and_modify(|mean| *mean += handling);
    }
    means
}

/// A zone that is a whole pool keeps the services of that pool.
fn cut_off(scenario: &Scenario, zone: &str) -> Result<FaultKind, String> {
    let (inside, outside): (Vec<_>, Vec<_>) =
        (0..scenario.hosts()).partition(|host| scenario.zone_of(*host) == Some(zone));
    if inside.is_empty() || outside.is_empty() {
        return Err(format!("expected one of several zones, got '{zone}'"));
    }
    let pools = scenario.topology.pools.iter().filter(|pool| pool.hosts.clone().eq(inside.iter().copied()));
    let services = pools.flat_map(|pool| &pool.services).cloned().map(Endpoint::Service);
    let inside = inside.iter().copied().map(Endpoint::Host).chain(services).collect();
    Ok(FaultKind::Partition {
        groups: vec![outside.into_iter().map(Endpoint::Host).collect(), inside],
        cuts: Cuts::All,
    })
}

impl WhatIf {
    /// The time before the fault, in which the agents meet and learn their baselines.
    pub const BEFORE: Duration = Duration::from_secs(15);

    /// The default length of the fault.
    pub const LASTS: Duration = Duration::from_secs(30);

    /// Returns the time after a fault of this length. It covers calls that time out after 30 s, and a recovery.
    pub fn after(lasts: Duration) -> Duration {
        lasts.max(Duration::from_secs(45))
    }

    /// Replaces a scenario's faults, duration and expectations.
    ///
    /// # Errors
    /// If the scenario lacks the service or the zone.
    pub fn apply(&self, scenario: &mut Scenario) -> Result<(), String> {
        let fault = |what| Fault { at: Self::BEFORE, lasts: Some(self.lasts), what };
        scenario.faults = self.case.faults(scenario)?.into_iter().map(fault).collect();
        scenario.duration = Self::BEFORE + self.lasts + Self::after(self.lasts);
        (scenario.measured_from, scenario.may_end_early) = (Self::BEFORE, false);
        scenario.has_fixed_requests = true;
        scenario.expect.clear();
        Ok(())
    }
}

impl Scenario {
    /// Returns the services as the scenario defines them: one with instances stands for all of those.
    pub fn named_services(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.services.keys().map(|service| self.named_service(service)).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Returns the service of which this is an instance, or else itself.
    pub fn named_service<'a>(&'a self, service: &'a str) -> &'a str {
        let parent = service.rsplit_once('/').map(|(parent, _)| parent);
        parent.filter(|parent| self.balanced.contains(*parent)).unwrap_or(service)
    }

    fn instances_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a String> {
        let is_balanced = self.balanced.contains(name);
        self.services.keys().filter(move |service| *service == name || is_balanced && is_at_or_below(service, name))
    }
}

impl fmt::Display for Case {
    /// The value of `--what-if`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoFault => f.write_str("none"),
            Self::Dies(service) => write!(f, "die:{service}"),
            Self::Hangs(service) => write!(f, "hang:{service}"),
            Self::Slow(service) => write!(f, "slow:{service}"),
            Self::LosesHalf(service) => write!(f, "half:{service}"),
            Self::CutOff(zone) => write!(f, "cut:{zone}"),
        }
    }
}

impl FromStr for Case {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            None if text == "none" => Ok(Self::NoFault),
            Some(("die", service)) => Ok(Self::Dies(service.to_owned())),
            Some(("hang", service)) => Ok(Self::Hangs(service.to_owned())),
            Some(("slow", service)) => Ok(Self::Slow(service.to_owned())),
            Some(("half", service)) => Ok(Self::LosesHalf(service.to_owned())),
            Some(("cut", zone)) => Ok(Self::CutOff(zone.to_owned())),
            _ => Err("expected die:SERVICE, hang:SERVICE, slow:SERVICE, half:SERVICE, cut:ZONE or none".to_owned()),
        }
    }
}

/// The factor by which the mean latency of a slow service rises.
const SLOWDOWN: u32 = 10;

/// The longest duration that a scenario can state.
const DELAY_MAX: Duration = Duration::from_secs(24 * 3_600);

#[cfg(test)]
mod tests;
