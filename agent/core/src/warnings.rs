//! Warns when calls to a service take longer or fail more often than usual, and finds the service that is the first
//! cause.
//!
//! A call is slow if it exceeds both the service's baseline and its caller's daily history (`baseline`). A service has
//! two scores, one for slow calls and one for failed ones (`link`). Each half second in which a caller makes calls adds
//! the share of such calls, minus 35 %. A warning begins when a score reaches three. The calls of one half second count
//! as one piece of evidence, because they are slow together: a request that waits for a lock makes its ten calls wait.
//!
//! `blame` distinguishes a slow service from a slow caller, and `chain` finds the first cause of any trouble.

mod baseline;
mod blame;
mod chain;
mod course;
mod link;
mod losses;
mod observe;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cluster::peers::Peers;
use super::latency::Exceeded;
use super::name::{HostId, top_of};
use super::time::MonoTime;
use chain::Chains;
use course::Course;
use link::{CallLink, Score};

/// Maps each caller to the dependency that it waits for, or to itself if none explains its trouble. Hosts send this to
/// their peers.
pub type Waits = BTreeMap<Box<str>, Box<str>>;

/// The call graph, with baselines and active warnings.
#[derive(Clone, Debug, Default)]
pub struct Warnings {
    services: BTreeMap<Box<str>, WatchedService>,
    /// Which services each caller calls.
    called: BTreeMap<Box<str>, BTreeSet<Box<str>>>,
    warned: BTreeSet<Box<str>>,
    /// The number of links, each a pair of a caller and a service.
    links: usize,
    /// When idle links were last forgotten.
    tidied_at: MonoTime,
    /// The waits that each peer has reported.
    of_peers: BTreeMap<HostId, Waits>,
    chains: Chains,
    /// When the chains were last updated.
    traced_at: MonoTime,
}

/// Completed calls with the same outcome.
#[derive(Clone, Copy, Debug)]
pub struct Observation<'a> {
    /// The calling service; empty if it does not identify itself.
    pub caller: &'a str,
    pub service: &'a str,
    /// How long each took, as the caller saw it, where known.
    pub took: Option<Duration>,
    /// The 90th percentile of the service's baseline; zero if unknown.
    pub usual: Duration,
    pub failed: bool,
    pub calls: u32,
}

/// A process on this host, and the services whose calls it handles.
#[derive(Clone, Copy, Debug)]
pub struct Server<'a> {
    /// The name under which it makes its own calls.
    pub caller: &'a str,
    pub services: &'a [Box<str>],
}

/// A warning begins or ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WarningChange {
    /// The service whose calls are unusual.
    pub service: Box<str>,
    /// Whether that is over: calls are as usual again, or there are none.
    pub over: bool,
    pub warning: Warning,
}

#[derive(Clone, Debug, Default)]
struct WatchedService {
    /// The link from each caller. Boxed, because a map node has room for eleven, and most services have one or two.
    callers: BTreeMap<Box<str>, Box<CallLink>>,
    score: Score,
    course: Course,
    last_called: MonoTime,
    warning: Option<Warning>,
}

/// Calls to a service are unusual.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    pub since: MonoTime,
    /// Whether the calls fail. Otherwise they are slow.
    pub failing: bool,
    /// The service where the trouble began: this one, or one that it calls.
    pub first_cause: Box<str>,
    /// The policy's latency limit, if exceeding it caused the warning.
    pub exceeded: Option<Exceeded>,
}

impl Warnings {
    /// Records calls that ended at `now`. Returns the warning that begins or ends, if any.
    pub fn ended(&mut self, now: MonoTime, calls: &Observation<'_>) -> Option<WarningChange> {
        let name = calls.service;
        let service = self.linked(now, calls.caller, name)?;
        if now.since(service.last_called) > SILENCE {
            service.score = Score::default();
        }
        service.last_called = now;
        let learns = service.warning.as_ref().is_none_or(|warning| warning.exceeded.is_some());
        service.callers.get_mut(calls.caller)?.note(now, calls, learns, &mut service.score);
        let score = service.score;
        match &service.warning {
            None if score.strongest() >= WARN_AT => {
                let is_to_blame = self.is_to_blame(name, now);
                is_to_blame.then(|| self.begin(now, name, score.failing > score.slow, None))
            }
            // A warning for a policy limit is ended by `limit`.
            None | Some(Warning { exceeded: Some(_), .. }) => None,
            Some(_) if score == Score::default() => self.end(name),
            Some(warning) if now.since(warning.since) > NEW_BASELINE => {
                service.callers.values_mut().for_each(|link| link.baseline.begin_anew());
                self.end(name)
            }
            // Failures have given way to slow calls, or the reverse.
            Some(warning) if score.strongest() >= WARN_AT && score.of(warning.failing) == 0 => {
                let failing = !warning.failing;
                Some(self.begin(now, name, failing, None))
            }
            Some(_) => None,
        }
    }

    /// Records whether a service exceeds its latency limit. Returns the warning that begins or ends, if any.
    pub fn limit(&mut self, now: MonoTime, name: &str, exceeded: Option<Exceeded>) -> Option<WarningChange> {
        let service = self.services.get_mut(name)?;
        let is_unusual = service.score.strongest() >= WARN_AT;
        match (&mut service.warning, exceeded) {
            (None, None) | (Some(Warning { exceeded: None, .. }), None) => None,
            (Some(warning), None) if is_unusual => {
                warning.exceeded = None;
                None
            }
            (Some(_), None) => self.end(name),
            (Some(Warning { exceeded: Some(before), .. }), Some(now)) if before.is_critical == now.is_critical => {
                *before = now;
                None
            }
            (_, Some(_)) => Some(self.begin(now, name, false, exceeded)),
        }
    }

    /// The services whose warning is for a limit of their policy.
    pub fn limited(&self) -> Vec<Box<str>> {
        let warned = self.warned.iter().filter_map(|name| Some((name, self.services.get(name)?.warning.as_ref()?)));
        warned.filter(|(_, warning)| warning.exceeded.is_some()).map(|(name, _)| name.clone()).collect()
    }

    /// The services that have named themselves when calling this one, each with the time of its last call.
    pub fn callers(&self, service: &str) -> impl Iterator<Item = (&str, MonoTime)> {
        let links = self.services.get(service).into_iter().flat_map(|service| &service.callers);
        links.filter(|(caller, _)| !caller.is_empty()).map(|(caller, link)| (&**caller, link.last_call))
    }

    /// The calls of each caller in the last few minutes, including rejected ones. An unnamed caller has the empty name.
    pub fn recent_calls(&self, now: MonoTime, service: &str) -> impl Iterator<Item = (&str, u64)> {
        let links = self.services.get(service).into_iter().flat_map(|service| &service.callers);
        links.map(move |(caller, link)| (&**caller, link.recent_calls(now))).filter(|(_, calls)| *calls > 0)
    }

    pub fn is_warned(&self, service: &str) -> bool {
        self.warned.contains(service)
    }

    /// The warning of a service, if there is one, with the first cause as far as it is known now.
    pub fn warning(&self, now: MonoTime, service: &str) -> Option<Warning> {
        let warning = self.services.get(service)?.warning.clone()?;
        Some(Warning { first_cause: self.first_cause(service, now).into(), ..warning })
    }

    /// When a call to the service last ended.
    pub fn last_called(&self, service: &str) -> Option<MonoTime> {
        self.services.get(service).map(|service| service.last_called)
    }

    /// The services that have a warning.
    pub fn warned(&self) -> impl Iterator<Item = &str> {
        self.warned.iter().map(|name| &**name)
    }

    /// The dependency at the root of a service's trouble, if there is one. An instance has the cause of its service.
    pub fn cause<'a>(&'a self, now: MonoTime, service: &'a str) -> Option<&'a str> {
        let service = top_of(service);
        Some(self.first_cause(service, now)).filter(|cause| *cause != service)
    }

    /// Replaces a peer's reported waits.
    pub fn receive(&mut self, host: HostId, waits: Waits) {
        if waits.is_empty() {
            self.of_peers.remove(&host);
        } else {
            self.of_peers.insert(host, waits);
        }
    }

    pub fn retain_members(&mut self, peers: &Peers) {
        self.of_peers.retain(|host, _| peers.is_member(host));
    }

    fn begin(&mut self, now: MonoTime, name: &str, failing: bool, exceeded: Option<Exceeded>) -> WarningChange {
        let warning = Warning { since: now, failing, first_cause: self.first_cause(name, now).into(), exceeded };
        if let Some(service) = self.services.get_mut(name) {
            service.warning = Some(warning.clone());
        }
        self.warned.insert(name.into());
        WarningChange { service: name.into(), over: false, warning }
    }

    /// Ends the warnings of services that nobody calls any more.
    pub fn silenced(&mut self, now: MonoTime) -> Vec<WarningChange> {
        let called = |name: &str| self.services.get(name).map_or(MonoTime::START, |service| service.last_called);
        let silent: Vec<_> = self.warned.iter().filter(|name| now.since(called(name)) > SILENCE).cloned().collect();
        silent.iter().filter_map(|name| self.end(name)).collect()
    }

    fn end(&mut self, name: &str) -> Option<WarningChange> {
        self.warned.remove(name);
        let service = self.services.get_mut(name)?;
        service.score = Score::default();
        Some(WarningChange { service: name.into(), over: true, warning: service.warning.take()? })
    }

    /// Returns a service after linking it with its caller; `None` if there is no room for a new link.
    fn linked(&mut self, now: MonoTime, caller: &str, name: &str) -> Option<&mut WatchedService> {
        if self.services.get(name).is_some_and(|service| service.callers.contains_key(caller)) {
            return self.services.get_mut(name);
        }
        // The cleanup scans all links, so a flood of new names must not trigger it each time.
        if self.links >= LINKS_MAX && now.since(self.tidied_at) > SILENCE {
            self.tidied_at = now;
            self.forget_idle(now);
        }
        if self.links >= LINKS_MAX {
            return None;
        }
        self.links += 1;
        self.called.entry(caller.into()).or_default().insert(name.into());
        let service = self.services.entry(name.into()).or_default();
        service.callers.insert(caller.into(), Box::default());
        Some(service)
    }

    /// Forgets links that have had no call for an hour.
    fn forget_idle(&mut self, now: MonoTime) {
        self.called.clear();
        self.services.retain(|name, service| {
            service.callers.retain(|_, link| now.since(link.last_call) < NEW_BASELINE);
            for caller in service.callers.keys() {
                self.called.entry(caller.clone()).or_default().insert(name.clone());
            }
            !service.callers.is_empty()
        });
        self.links = self.services.values().map(|service| service.callers.len()).sum();
    }
}

/// The score of a warning, in thousandths: five half seconds in which all calls are unusual.
const WARN_AT: i32 = 3_000;

/// The score rises no further, so that a warning ends a few seconds after its cause.
const SCORE_MAX: i32 = WARN_AT * 3 / 2;

/// Most pairs of a caller and a service: as many as an agent tracks services.
const LINKS_MAX: usize = 10_000;

/// A service's score and warning expire after this long without a call.
const SILENCE: Duration = Duration::from_secs(60);

/// A change that lasts this long becomes the new baseline.
const NEW_BASELINE: Duration = Duration::from_secs(60 * 60);

#[cfg(test)]
mod tests;
