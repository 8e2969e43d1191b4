//! Expands a scenario's faults into a timeline of single acts.
//!
//! A fault begins and ends, and may stop and start hosts in between. An agent's counters are read one step before it
//! dies, because they are lost afterwards.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::fabric::{STEP, host_name};
use crate::plan::{FabricKind, Fault, FaultKind, HostEffect, Run};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// The fault with this index begins.
    Begin(usize),
    /// It ends.
    End(usize),
    /// A host's counters are read.
    Ask(usize),
    /// A fault acts on a host.
    Host { fault: usize, host: usize, act: HostAct },
}

/// What happens to a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostAct {
    /// It dies without shutting down.
    Crash,
    /// It starts again.
    Start,
    /// It stops, to go on later.
    Pause,
    /// It goes on.
    Resume,
    /// Its agent is told to stop, and started again.
    Restart,
    /// Its agent is told to stop for good.
    Stop,
    /// An operator runs the fault's command on it.
    Operate,
}

/// All acts of a run that are still to come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    /// By time, then in the order in which they were written.
    acts: BTreeMap<(Duration, usize), Act>,
}

/// Why a run cannot be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Impossible {
    /// A pause, where hosts cannot be paused.
    PauseUnderTurmoil,
    /// More hosts than the fabric supports.
    TooManyHosts {
        /// How many there are.
        hosts: usize,
        /// How many there can be.
        most: usize,
    },
}

/// Whether a run can be made at all.
pub fn check(run: &Run) -> Result<(), Impossible> {
    let (hosts, most) = (run.scenario.hosts(), hosts_max(run.fabric));
    let pauses = run.scenario.faults.iter().any(|fault| matches!(fault.what, FaultKind::Pause { .. }));
    match run.fabric {
        _ if hosts > most => Err(Impossible::TooManyHosts { hosts, most }),
        FabricKind::Turmoil if pauses => Err(Impossible::PauseUnderTurmoil),
        FabricKind::Turmoil | FabricKind::Memory => Ok(()),
    }
}

impl Timeline {
    /// Builds the timeline of these faults for `hosts` hosts.
    pub fn of(faults: &[Fault], hosts: usize) -> Self {
        let mut timeline = Self::default();
        for (index, fault) in faults.iter().enumerate() {
            timeline.add(fault.at, Act::Begin(index));
            if let Some(end) = timeline.add_host_acts(index, fault, hosts) {
                timeline.add(end, Act::End(index));
            }
        }
        timeline
    }

    /// Takes the next act that is due.
    pub fn next(&mut self, now: Duration) -> Option<Act> {
        let first = self.acts.first_entry().filter(|entry| entry.key().0 <= now)?;
        Some(first.remove())
    }

    /// When the first act is due.
    pub fn begins(&self) -> Option<Duration> {
        self.acts.keys().next().map(|(at, _)| *at)
    }

    /// Adds a fault's acts on hosts, and returns when the fault ends.
    fn add_host_acts(&mut self, index: usize, fault: &Fault, hosts: usize) -> Option<Duration> {
        let act = |host, act| Act::Host { fault: index, host, act };
        let end = fault.lasts.map(|lasts| fault.at + lasts);
        match &fault.what {
            FaultKind::Crash { hosts, restart_after } => {
                let dies = fault.at + STEP;
                let starts = restart_after.map(|after| fault.at + after.max(2 * STEP));
                for host in hosts {
                    self.add(fault.at, Act::Ask(*host));
                    self.add(dies, act(*host, HostAct::Crash));
                    starts.into_iter().for_each(|starts| self.add(starts, act(*host, HostAct::Start)));
                }
                starts
            }
            FaultKind::Pause { hosts } => {
                for host in hosts {
                    self.add(fault.at, act(*host, HostAct::Pause));
                    end.into_iter().for_each(|end| self.add(end, act(*host, HostAct::Resume)));
                }
                end
            }
            FaultKind::RollingRestart { every } => {
                let turns = (0..hosts).zip(0_u32..).map(|(host, edge)| (host, fault.at + *every * edge));
                let mut last = fault.at;
                for (host, at) in turns {
                    self.add(at, Act::Ask(host));
                    self.add(at + STEP, act(host, HostAct::Restart));
                    last = at;
                }
                Some(last + RESTART_MAX)
            }
            FaultKind::Operator { host, .. } => {
                self.add(fault.at, act(*host, HostAct::Operate));
                end.or(Some(fault.at))
            }
            FaultKind::Leave { hosts } => {
                for host in hosts {
                    self.add(fault.at, Act::Ask(*host));
                    self.add(fault.at + STEP, act(*host, HostAct::Stop));
                    self.add(fault.at + RESTART_MAX, act(*host, HostAct::Crash));
                }
                Some(fault.at + RESTART_MAX)
            }
            // Hosts know their start time and their clock from the beginning.
            FaultKind::Join { .. } | FaultKind::ClockSkew { .. } => Some(fault.at),
            FaultKind::ServiceDown { .. }
            | FaultKind::ServiceErrors { .. }
            | FaultKind::NotFound { .. }
            | FaultKind::RateLimit { .. }
            | FaultKind::PerHost { .. }
            | FaultKind::ServiceSlow { .. }
            | FaultKind::Capacity { .. }
            | FaultKind::Demand { .. }
            | FaultKind::Partition { .. }
            | FaultKind::OneWay { .. }
            | FaultKind::SickHost { .. }
            | FaultKind::Liar { .. }
            | FaultKind::Loss { .. }
            | FaultKind::Duplicate { .. }
            | FaultKind::Reorder { .. }
            | FaultKind::Delay { .. }
            | FaultKind::GossipDead { .. } => end,
        }
    }

    fn add(&mut self, at: Duration, act: Act) {
        self.acts.insert((at, self.acts.len()), act);
    }
}

/// A fault in words: `partition at 30 s for 20 s`.
pub fn in_words(fault: &Fault) -> String {
    let what = match &fault.what {
        FaultKind::ServiceDown { service, .. } => format!("service_down {service}"),
        FaultKind::ServiceErrors { service, .. }
        | FaultKind::PerHost { service, effect: HostEffect::Errors { .. }, .. } => format!("service_errors {service}"),
        FaultKind::RateLimit { service, .. } | FaultKind::PerHost { service, effect: HostEffect::Quota { .. }, .. } => {
            format!("rate_limit {service}")
        }
        FaultKind::NotFound { service } => format!("not_found {service}"),
        FaultKind::ServiceSlow { service, .. } => format!("service_slow {service}"),
        FaultKind::Capacity { service, .. } => format!("capacity {service}"),
        FaultKind::Demand { .. } => "demand".to_owned(),
        FaultKind::Partition { .. } => "partition".to_owned(),
        FaultKind::OneWay { .. } => "one_way".to_owned(),
        FaultKind::SickHost { .. } => "sick_host".to_owned(),
        FaultKind::Liar { .. } => "liar".to_owned(),
        FaultKind::Loss { .. } => "loss".to_owned(),
        FaultKind::Duplicate { .. } => "duplicate".to_owned(),
        FaultKind::Reorder { .. } => "reorder".to_owned(),
        FaultKind::Delay { .. } => "delay".to_owned(),
        FaultKind::Crash { .. } => "crash".to_owned(),
        FaultKind::Pause { .. } => "pause".to_owned(),
        FaultKind::RollingRestart { .. } => "rolling_restart".to_owned(),
        FaultKind::GossipDead { .. } => "gossip_dead".to_owned(),
        FaultKind::Operator { host, command } => format!("{command} on {}", host_name(*host)),
        FaultKind::Join { .. } => "join".to_owned(),
        FaultKind::Leave { .. } => "leave".to_owned(),
        FaultKind::ClockSkew { .. } => "clock_skew".to_owned(),
    };
    let lasting = fault.lasts.map(|lasts| format!(" for {} s", lasts.as_secs_f64())).unwrap_or_default();
    format!("{what} at {} s{lasting}", fault.at.as_secs_f64())
}

/// Returns the most hosts that a fabric supports.
pub const fn hosts_max(fabric: FabricKind) -> usize {
    match fabric {
        // It looks at every pair of hosts in every millisecond: 50 hosts take a second of the real world for each
        // simulated one, a hundred take seven.
        FabricKind::Turmoil => 50,
        // What the targets ask for; each host is an agent of some megabytes.
        FabricKind::Memory => 1_000,
    }
}

impl fmt::Display for Impossible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PauseUnderTurmoil => crate::fabric::Unpausable.fmt(f),
            Self::TooManyHosts { hosts, most } => write!(f, "{hosts} hosts, at most {most} on this fabric"),
        }
    }
}

impl std::error::Error for Impossible {}

/// Longest time an agent takes to stop and start again: its goodbye takes half a second.
pub(crate) const RESTART_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
