//! Decides whether a bad call is the fault of its instance, or of the process that made it.
//!
//! A process can fail on every instance, as one over its quota does. Each failure retires its connection, so it visits
//! the instances that no other process uses, and those seem to fail all their calls. A bad call is therefore *blamed*
//! on its instance only once the same process gets an answer, and has failed on no other instance in between.

use std::collections::BTreeMap;
use std::time::Duration;

use super::evidence::Instance;
use super::record::{HUNG_AFTER, Observation};
use crate::time::MonoTime;

/// Identifies a library's connection to the agent.
pub type Process = u64;

/// The proxies of a host count as one process.
pub const PROXIES: Process = Process::MAX;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Processes {
    by_id: BTreeMap<Process, Caller>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Caller {
    called_at: MonoTime,
    /// The share of its recent calls that failed. Consecutive failures on one instance count once.
    failure_share: f64,
    /// The instances with bad calls since its latest prompt answer.
    pending: BTreeMap<Instance, Pending>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Pending {
    /// The first bad call that has not been blamed yet.
    since: Option<MonoTime>,
    has_failed: bool,
    /// Whether the instance answers, but slowly.
    is_slow: bool,
}

impl Processes {
    /// Records identical calls, and returns the instances that are now blamed. `is_good` holds for a prompt answer.
    pub(super) fn record(
        &mut self,
        now: MonoTime,
        process: Process,
        (instance, seen, calls): (&Instance, Observation, u32),
        is_good: bool,
    ) -> Vec<Instance> {
        if self.by_id.len() >= PROCESSES_MAX && !self.by_id.contains_key(&process) {
            let idlest = self.by_id.iter().min_by_key(|(_, of)| of.called_at).map(|(id, _)| *id);
            self.by_id.retain(|id, _| Some(*id) != idlest);
        }
        let is_excused = self.is_at_fault(process);
        let caller = self.by_id.entry(process).or_default();
        caller.called_at = now;
        if !matches!(seen, Observation::Answered { .. }) {
            caller.add_unanswered(now, instance, matches!(seen, Observation::Failed { .. }));
            return Vec::new();
        }
        caller.failure_share *= (1.0 - SHARE_WEIGHT).powf(calls.into());
        let may_blame = !is_excused && !caller.has_failed_on_several();
        let pending = std::mem::take(&mut caller.pending);
        if !is_good {
            caller
                .pending
                .insert(Instance::clone(instance), Pending { since: Some(now), has_failed: false, is_slow: true });
        }
        // A slow answer is evidence only against instances that gave no answer at all.
        let is_worse = |name: &Instance, of: &Pending| is_good || of.has_failed || !of.is_slow && name != instance;
        pending.into_iter().filter(|(name, of)| may_blame && is_worse(name, of)).map(|(name, _)| name).collect()
    }

    /// Returns the instances that are blamed because their process has made no further call. It may hang, or have
    /// exited.
    pub(super) fn review(&mut self, now: MonoTime) -> Vec<Instance> {
        self.by_id.retain(|_, of| now.since(of.called_at) < FORGOTTEN_AFTER);
        let credible: Vec<_> = self.credible().map(|(id, _)| id).collect();
        let mut blamed = Vec::new();
        for (_, caller) in self.by_id.iter_mut().filter(|(id, _)| credible.contains(id)) {
            for (name, of) in caller.pending.iter_mut().filter(|(_, of)| !of.is_slow) {
                blamed.extend(of.since.take_if(|at| now.since(*at) >= HUNG_AFTER).map(|_| Instance::clone(name)));
            }
        }
        blamed
    }

    /// Whether a call that has failed or hangs may still be blamed on this instance.
    pub(super) fn suspects(&self, instance: &str) -> bool {
        self.credible().any(|(_, of)| of.pending.get(instance).is_some_and(|of| of.since.is_some() && !of.is_slow))
    }

    /// Whether a process fails on several instances, while another one of this host hardly fails.
    pub(super) fn is_at_fault(&self, process: Process) -> bool {
        let fails = |of: &Caller| of.has_failed_on_several() || of.failure_share > FAILING_SHARE;
        let works = |of: &Caller| !of.has_failed_on_several() && of.failure_share < WORKING_SHARE;
        self.by_id.get(&process).is_some_and(fails) && self.by_id.values().any(works)
    }

    /// The processes whose pending calls can be blamed.
    fn credible(&self) -> impl Iterator<Item = (Process, &Caller)> {
        let pending = self.by_id.iter().filter(|(_, of)| !of.pending.is_empty() && !of.has_failed_on_several());
        pending.filter(|(id, _)| !self.is_at_fault(**id)).map(|(id, of)| (*id, of))
    }
}

impl Caller {
    fn add_unanswered(&mut self, now: MonoTime, instance: &Instance, has_failed: bool) {
        if self.pending.len() < PENDING_MAX || self.pending.contains_key(instance) {
            let pending = self.pending.entry(Instance::clone(instance)).or_default();
            pending.since.get_or_insert(now);
            if has_failed && !pending.has_failed {
                (pending.has_failed, pending.is_slow) = (true, false);
                self.failure_share += (1.0 - self.failure_share) * SHARE_WEIGHT;
            }
        }
    }

    fn has_failed_on_several(&self) -> bool {
        self.pending.values().filter(|of| of.has_failed).count() > 1
    }
}

/// The failure share covers about ten calls. After two failures in a row a process still counts as working, and after
/// four as failing.
const SHARE_WEIGHT: f64 = 0.1;
const WORKING_SHARE: f64 = 0.2;
const FAILING_SHARE: f64 = 0.3;

/// The most processes of one service, and the most pending instances of each process.
const PROCESSES_MAX: usize = 128;
const PENDING_MAX: usize = 16;

const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
