//! Follows a chain of failing services to its root.
//!
//! A caller *waits* for a dependency that is slow, hangs, fails or is rejected. The caller's host sees that and
//! publishes it. Whether it explains the caller's own trouble is seen one step up, by the hosts that call the caller
//! (`course`). If it does not, they publish that the caller waits for itself, which ends the chain there on all hosts.
//!
//! Each service that a caller serves inherits its waits, and is judged on its own in the same way.
//!
//! Open breakers leave the services below them nearly idle. So a wait ends when calls succeed, not when they stop. It
//! then explains its caller's recovery, and nothing after that.
//!
//! **Invariant:** a host never publishes a peer's wait, so hosts cannot keep an outdated one alive between them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::course::{PERIOD, Spell};
use super::link::CallLink;
use super::{LINKS_MAX, SILENCE, Server, Waits, Warnings};
use crate::cluster::peers::Peers;
use crate::name::for_peers;
use crate::time::MonoTime;

/// The present and recent waits that this host and its peers have seen.
#[derive(Clone, Debug, Default)]
pub(super) struct Chains {
    /// Each caller's waits: ongoing ones before those that have ended, and then the oldest first.
    waits: BTreeMap<Box<str>, Vec<Wait>>,
    /// The services whose trouble a peer finds to be their own.
    roots: BTreeSet<Box<str>>,
    /// The services whose calls hang or are rejected on this host.
    blocked: BTreeSet<Box<str>>,
}

#[derive(Clone, Debug)]
struct Wait {
    dependency: Box<str>,
    /// The root behind the dependency while the wait lasted. A chain recovers from its root, so by the time that the
    /// caller does, the waits below it may be forgotten.
    root: Box<str>,
    spell: Spell,
    /// When it was last seen here or published by a peer.
    seen_at: MonoTime,
    /// Whether this host's calls show it.
    is_local: bool,
    /// Whether it no longer counts: it explained nothing and there is a later wait, or the caller has recovered from
    /// it.
    is_superseded: bool,
}

impl Warnings {
    /// Updates the waits. `blocked` has the services whose calls hang or are rejected on this host.
    pub(super) fn trace<'a>(
        &mut self,
        now: MonoTime,
        blocked: &BTreeSet<&str>,
        peers: &Peers,
        servers: impl Iterator<Item = Server<'a>>,
    ) {
        let callers = self.called.keys().filter(|caller| !caller.is_empty());
        let awaited = callers.map(|caller| (&**caller, self.awaited_by(caller, blocked, now)));
        let local: BTreeMap<_, _> = awaited.filter(|(_, dependencies)| !dependencies.is_empty()).collect();
        let waiting = servers.filter(|server| local.contains_key(server.caller));
        let names = self.waiting_names(local.keys().copied(), waiting);
        self.chains.roots.clear();
        self.chains.waits.values_mut().flatten().for_each(|wait| wait.is_local = false);
        for (caller, name) in names {
            for dependency in &local[caller] {
                if let Some(wait) = self.chains.renew(now, name, dependency) {
                    wait.is_local = true;
                }
            }
        }
        let is_silent = |host| peers.is_member(host) && !peers.is_live(host);
        for (caller, dependency) in self.of_peers.iter().filter(|(host, _)| !is_silent(host)).flat_map(|(_, all)| all) {
            if caller == dependency {
                self.chains.roots.insert(caller.clone());
            } else {
                self.chains.renew(now, caller, dependency);
            }
        }
        self.chains.blocked = blocked.iter().map(|name| Box::from(*name)).collect();
        self.chains.expire(now);
        self.supersede();
        self.end_aftermaths(now);
        self.remember_roots(now);
    }

    /// Pairs each caller with the names that share its waits: its own, and those that it serves. A proxy also calls the
    /// services that it serves, and those do not wait for each other.
    fn waiting_names<'a, 's: 'a>(
        &self,
        callers: impl Iterator<Item = &'a str>,
        servers: impl Iterator<Item = Server<'s>>,
    ) -> BTreeSet<(&'a str, &'a str)> {
        let mut names: BTreeSet<_> = callers.map(|caller| (caller, caller)).collect();
        let pairs = servers.flat_map(|server| server.services.iter().map(move |service| (server.caller, &**service)));
        for (caller, service) in pairs.take(LINKS_MAX) {
            if self.called.get(caller).is_some_and(|called| called.contains(service)) {
                names.remove(&(caller, service));
            } else {
                names.insert((caller, service));
            }
        }
        names
    }

    /// The root of the chain that starts at `service`. A cycle without a way out has no root among its members.
    pub(super) fn first_cause<'a>(&'a self, service: &'a str, now: MonoTime) -> &'a str {
        let reached = self.reached_from(service, now);
        let root = reached.iter().find(|(_, causes)| causes.is_empty());
        let is_in_cycle = |name| self.leads_to(name, name, now);
        root.or_else(|| reached.iter().find(|(name, _)| is_in_cycle(name))).map_or(service, |(name, _)| name)
    }

    /// Returns what this host publishes about each caller, as many as fit in one message to peers.
    pub fn waits(&self, now: MonoTime) -> Waits {
        let mut room = WAITS_MAX;
        let fits = |(caller, dependency): &(Box<str>, Box<str>)| {
            let bytes = for_peers(caller).len() + for_peers(dependency).len();
            let has_room = bytes <= room;
            room = room.saturating_sub(bytes);
            has_room
        };
        // One program's many services could fill the message, so those that nobody is known to depend on come last.
        let awaited: BTreeSet<_> = self.chains.waits.values().flatten().map(|wait| &wait.dependency).collect();
        let (needed, others): (Vec<_>, Vec<_>) =
            self.chains.waits.keys().partition(|name| {
                self.called.contains_key(*name) || awaited.contains(name) || self.is_unwell(name, now)
            });
        let callers = needed.into_iter().chain(others);
        let waits = callers.filter_map(|caller| Some((caller.clone(), self.to_publish(caller, now)?.into())));
        waits.take_while(fits).collect()
    }

    /// The dependency to publish for a caller. A message has only one for each caller, so one that leads out of a cycle
    /// is preferred.
    fn to_publish<'a>(&'a self, caller: &'a str, now: MonoTime) -> Option<&'a str> {
        if self.is_unwell(caller, now) && self.causes(caller, &[], now).is_empty() {
            return Some(caller);
        }
        let local = self.chains.of(caller).iter().filter(|wait| wait.is_local && !wait.is_superseded);
        local.map(|wait| &*wait.dependency).min_by_key(|dependency| self.leads_to(dependency, caller, now))
    }

    fn leads_to(&self, start: &str, goal: &str, now: MonoTime) -> bool {
        self.reached_from(start, now).iter().any(|(_, causes)| causes.contains(&goal))
    }

    /// The services of the chains from `start`, depth first, each with its direct causes.
    fn reached_from<'a>(&'a self, start: &'a str, now: MonoTime) -> Vec<(&'a str, Vec<&'a str>)> {
        let (mut passed, mut reached, mut pending) = (Vec::new(), Vec::new(), vec![start]);
        while let Some(service) = pending.pop().filter(|_| passed.len() < REACHED_MAX) {
            if !passed.contains(&service) {
                passed.push(service);
                let causes = self.causes(service, &passed, now);
                pending.extend(causes.iter().rev());
                reached.push((service, causes));
            }
        }
        reached
    }

    /// The dependencies that explain the trouble of a service, the likeliest first.
    fn causes<'a>(&'a self, service: &'a str, passed: &[&str], now: MonoTime) -> Vec<&'a str> {
        if self.chains.roots.contains(service) && !self.is_troubled(service, now) {
            return Vec::new();
        }
        let fits = |spell| self.services.get(service).is_none_or(|watched| watched.course.fits(spell));
        match self.chains.of(service) {
            // A warning names its cause as it begins, which can be before the next trace.
            [] => Vec::from_iter(self.waits_here(service, passed, now).filter(|_| fits(Spell::starting(now)))),
            waits => {
                let fitting = waits.iter().filter(|wait| !wait.is_superseded && fits(wait.spell));
                fitting.map(|wait| if wait.spell.ended.is_some() { &*wait.root } else { &*wait.dependency }).collect()
            }
        }
    }

    /// Whether this host's recent calls to a service are lost or slow.
    fn is_troubled(&self, service: &str, now: MonoTime) -> bool {
        let mut links = self.services.get(service).into_iter().flat_map(|watched| watched.callers.values());
        self.is_warned(service) || links.any(|link| link.losses.is_losing() && now.since(link.last_call) <= SILENCE)
    }

    /// Whether it is troubled, or its calls hang or are rejected. A hang shows before any call is lost.
    fn is_unwell(&self, service: &str, now: MonoTime) -> bool {
        self.is_troubled(service, now) || self.chains.blocked.contains(service)
    }

    /// The dependencies that a caller on this host waits for.
    fn awaited_by(&self, caller: &str, blocked: &BTreeSet<&str>, now: MonoTime) -> Vec<Box<str>> {
        let was_awaited =
            |name: &str| self.chains.of(caller).iter().any(|wait| wait.is_local && *wait.dependency == *name);
        let is_current = |(name, link): &(&str, &CallLink)| {
            let serves_others = self.services.get(*name).is_some_and(|it| it.course.was_healthy_after(link.last_call));
            let idle_max = match (was_awaited(name), blocked.contains(name)) {
                (true, true) => Duration::MAX,
                (true, false) => IDLE_MAX,
                (false, _) => SILENCE,
            };
            *name != caller && now.since(link.last_call) <= idle_max && !serves_others
        };
        let is_lost = |name: &str, link: &CallLink| blocked.contains(name) || link.losses.is_losing();
        let is_still_slow = |name: &str, link: &CallLink| was_awaited(name) && link.was_last_unusual();
        let suspects = self.calls_of(caller).filter(is_current).filter(|(name, link)| {
            is_lost(name, link) || is_still_slow(name, link) || self.is_suspect(name, link, now)
        });
        let awaited = suspects.take(DEPENDENCIES_MAX).filter(|(name, link)| {
            let is_to_blame = || is_still_slow(name, link) || self.is_to_blame(name, now);
            is_lost(name, link) || is_to_blame() && !self.is_slow_itself(caller, name, now)
        });
        awaited.map(|(name, _)| name.into()).collect()
    }

    fn remember_roots(&mut self, now: MonoTime) {
        let lasting = self.chains.waits.values().flatten().filter(|wait| wait.spell.ended.is_none());
        let roots: Vec<Box<str>> = lasting.map(|wait| self.first_cause(&wait.dependency, now).into()).collect();
        let lasting = self.chains.waits.values_mut().flatten().filter(|wait| wait.spell.ended.is_none());
        lasting.zip(roots).for_each(|(wait, root)| wait.root = root);
    }

    /// Supersedes the waits that ended before the last call to their caller, if that caller is healthy.
    fn end_aftermaths(&mut self, now: MonoTime) {
        let called =
            self.chains.waits.keys().map(|caller| self.last_called(caller).filter(|_| !self.is_unwell(caller, now)));
        let well_at: Vec<_> = called.collect();
        for (waits, well_at) in self.chains.waits.values_mut().zip(well_at) {
            for wait in waits {
                wait.is_superseded |= wait.spell.ended.is_some_and(|ended| well_at > Some(ended));
            }
        }
    }

    /// Supersedes old waits that explain nothing, such as one for an optional dependency, once there is a later one.
    fn supersede(&mut self) {
        for (caller, waits) in &mut self.chains.waits {
            let latest = waits.iter().filter(|wait| wait.is_local).map(|wait| wait.spell.began).max();
            let course = self.services.get(caller).map(|watched| &watched.course);
            for wait in waits.iter_mut().filter(|wait| latest.is_some_and(|at| at.since(wait.spell.resumed) > PERIOD)) {
                wait.is_superseded |=
                    self.chains.roots.contains(caller) || course.is_some_and(|course| !course.fits(wait.spell));
            }
        }
    }
}

impl Chains {
    pub(super) fn is_waiting(&self, caller: &str) -> bool {
        self.of(caller).iter().any(|wait| wait.spell.ended.is_none())
    }

    fn of(&self, caller: &str) -> &[Wait] {
        self.waits.get(caller).map_or(&[], Vec::as_slice)
    }

    /// Records that a wait lasts. Returns `None` if there is no room for it.
    fn renew(&mut self, now: MonoTime, caller: &str, dependency: &str) -> Option<&mut Wait> {
        if !self.waits.contains_key(caller) && self.waits.len() < LINKS_MAX {
            self.waits.insert(caller.into(), Vec::new());
        }
        let waits = self.waits.get_mut(caller)?;
        if waits.len() < DEPENDENCIES_MAX && waits.iter().all(|wait| *wait.dependency != *dependency) {
            let (dependency, root, spell) = (dependency.into(), dependency.into(), Spell::starting(now));
            waits.push(Wait { dependency, root, spell, seen_at: now, is_local: false, is_superseded: false });
        }
        let wait = waits.iter_mut().find(|wait| *wait.dependency == *dependency)?;
        wait.seen_at = now;
        if wait.spell.ended.take().is_some() {
            wait.spell.resumed = now;
            wait.is_superseded = false;
        }
        Some(wait)
    }

    /// Ends the waits that were not renewed at `now`, and forgets old ones.
    fn expire(&mut self, now: MonoTime) {
        self.waits.retain(|_, waits| {
            waits.retain(|wait| now.since(wait.seen_at) <= AFTERMATH);
            for wait in waits.iter_mut().filter(|wait| wait.seen_at < now) {
                wait.spell.ended = Some(wait.seen_at);
            }
            waits.sort_by_key(|wait| (wait.spell.ended.map(std::cmp::Reverse), wait.spell.began));
            !waits.is_empty()
        });
    }
}

/// How long a wait lasts without a call, unless its dependency is blocked: twice the longest wait for a trial call.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// How long a wait that has ended still explains its caller's open breaker and ramp.
const AFTERMATH: Duration = Duration::from_secs(60);

/// Most waits of one caller. Only one is named, so the others are just alternatives.
const DEPENDENCIES_MAX: usize = 8;

/// Most services visited in search of a root; far more than real chains have.
const REACHED_MAX: usize = 32;

/// Most bytes of names in one message to peers.
const WAITS_MAX: usize = 1_200;
