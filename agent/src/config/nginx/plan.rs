//! Decides which locations are guarded, given that they share files and inherit from each other.

use std::collections::{BTreeMap, BTreeSet};

use super::Selection;
use super::cache_key::inherits_key;
use super::location::{self, Guard, included_log_that_is_off, is_log_off};
use super::pass::Pass;
use super::report::{Guarded, Note, Report};
use super::server::Server;
use super::tree::{Block, Position};

#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub(super) servers: Vec<Server<'a>>,
    /// By the index of the location.
    pub(super) guards: BTreeMap<usize, (Block<'a>, Guard<'a>)>,
    /// The blocks that each block in a file yields.
    instances: BTreeMap<Position, Vec<usize>>,
    not_guarded: BTreeSet<Note>,
}

impl<'a> Plan<'a> {
    pub(super) fn of(http: Block<'a>, selection: &Selection) -> Result<Self, Note> {
        check_not_guarded_by_hand(http)?;
        let servers: Vec<_> = http.children("server").map(Server::of).collect();
        let mut plan = Self {
            servers: Vec::new(),
            guards: BTreeMap::new(),
            instances: BTreeMap::new(),
            not_guarded: BTreeSet::new(),
        };
        let mut unused: BTreeSet<&str> = selection.upstreams.keys().map(String::as_str).collect();
        for (server, location) in servers.iter().flat_map(|server| server.locations().map(move |block| (server, block)))
        {
            plan.instances.entry(location.head.position()).or_default().push(location.index);
            let branches = location.children("if").chain(location.children("limit_except"));
            let Some(pass) = std::iter::once(location).chain(branches).find_map(Pass::of) else { continue };
            unused.remove(pass.upstream);
            let service = match selection.upstreams.get(pass.upstream) {
                None if !selection.upstreams.is_empty() => continue,
                chosen => chosen.and_then(Option::as_deref).unwrap_or(pass.default_service()),
            };
            match location::guard(server, location, &pass, service, &selection.log_socket) {
                Ok(guard) => drop(plan.guards.insert(location.index, (location, guard))),
                Err(cause) => plan.refuse(location, &cause),
            }
        }
        if let Some(upstream) = unused.first() {
            return Err(http.head.note(format!("no location passes requests to the upstream {upstream}")));
        }
        plan.servers = servers;
        while plan.refuse_conflicts() {}
        Ok(plan)
    }

    /// Whether a location is in a file that is included more than once.
    pub(super) fn is_shared(&self, location: Block<'_>) -> bool {
        self.instances.get(&location.head.position()).is_some_and(|instances| instances.len() > 1)
    }

    pub(super) fn guarded_servers(&self) -> impl Iterator<Item = &Server<'a>> {
        self.servers
            .iter()
            .filter(|server| server.locations().any(|location| self.guards.contains_key(&location.index)))
    }

    /// Names the internal locations to which the agent's log cannot be added.
    fn unlogged(&self) -> Vec<Note> {
        let is_unlogged = |location: &Block<'_>| match location.defining_block("access_log") {
            Some(level) if level.index == location.index => included_log_that_is_off(*location).is_some(),
            Some(_) => is_log_off(*location) && self.is_shared(*location) && !self.guards.contains_key(&location.index),
            None => true,
        };
        let of = |server: &Server<'a>| {
            let is_target = |at: &Block<'_>| {
                server.redirect_targets.contains(&at.index) && !server.subrequests.contains_key(&at.index)
            };
            server.locations().filter(is_target).filter(is_unlogged).collect::<Vec<_>>()
        };
        let text = "a call that is redirected here is not counted; give this location an access_log of its own";
        self.guarded_servers().flat_map(of).map(|location| location.head.note(text)).collect()
    }

    pub(super) fn report(&self) -> Report {
        let guarded = self.guards.values().map(|(location, guard)| {
            let Note { file, line, .. } = location.head.note("");
            Guarded { file, line, service: guard.service.clone() }
        });
        let differences = self.guards.values().flat_map(|(_, guard)| guard.differences.iter().cloned());
        Report {
            changes: Vec::new(),
            guarded: guarded.collect::<BTreeSet<_>>().into_iter().collect(),
            not_guarded: self.not_guarded.iter().cloned().collect(),
            differences: differences.chain(self.unlogged()).collect::<BTreeSet<_>>().into_iter().collect(),
        }
    }

    /// Returns whether there were any. One refusal can cause another.
    fn refuse_conflicts(&mut self) -> bool {
        let lines = |index: &usize| self.guards.get(index).map(|(_, guard)| &guard.lines);
        let differing = self.instances.values().filter(|all| all.iter().any(|index| lines(index) != lines(&all[0])));
        let differing = differing.flatten().filter_map(|index| self.guards.get(index)).map(|(location, _)| {
            (*location, location.head.note("its file is included in several places, which need different lines"))
        });
        let with_key = self.guards.values().filter(|(_, guard)| guard.cache_key.is_some());
        let inherited = with_key.filter_map(|(outer, _)| {
            let has_key =
                |inner: &Block<'_>| self.guards.get(&inner.index).is_some_and(|(_, own)| own.cache_key.is_some());
            let inner = outer.subtree().find(|inner| inherits_key(*inner, *outer) && !has_key(inner))?;
            Some((*outer, inner.head.note("this nested location would inherit the cache key; set proxy_cache_key")))
        });
        let conflicts: Vec<_> = differing.chain(inherited).collect();
        for (location, cause) in &conflicts {
            self.guards.remove(&location.index);
            self.refuse(*location, cause);
        }
        !conflicts.is_empty()
    }

    fn refuse(&mut self, location: Block<'_>, cause: &Note) {
        let name = location.head.values().collect::<Vec<_>>().join(" ");
        let mut note = location.head.note(format!("location {name}: "));
        let is_here = (&note.file, note.line) == (&cause.file, cause.line);
        note.reason += &if is_here { cause.reason.clone() } else { cause.to_string() };
        self.not_guarded.insert(note);
    }
}

/// A second guard would define the same names, and take a second permit for each probe.
fn check_not_guarded_by_hand(http: Block<'_>) -> Result<(), Note> {
    let names = ["breakerd", "breakerd_refused", "/.breakerd", "$breaker_service"];
    let defines = ["log_format", "upstream", "location", "map", "set"];
    let mut entries = http.subtree().flat_map(Block::entries).filter(|entry| defines.contains(&entry.name.as_str()));
    match entries.find(|entry| entry.values().take(2).any(|value| names.contains(&value))) {
        Some(entry) => Err(entry.note("this belongs to a guard without the mark #b; remove that guard first")),
        None => Ok(()),
    }
}
