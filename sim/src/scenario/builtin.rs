//! The scenarios that come with the program: files of the same kind as users write, and one drawn from the seed.
//!
//! Each opens with a comment whose first line is what `list` shows. Hosts are named by shares, and sizes relative to the
//! demand, so that all of them work with 10 to 100 hosts.

use super::swarm::{self, Draw};
use super::{month, pods, replicas, systems};

/// A scenario that comes with the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BuiltIn {
    pub name: &'static str,
    content: Content,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    File(&'static str),
    /// The seed draws it.
    Swarm,
    /// It draws the incidents of a month.
    Month,
    /// It draws an ordinary system.
    Systems,
    /// It draws a service with instances.
    Replicas,
    /// It draws processes that keep connections to instances.
    Pods,
}

impl BuiltIn {
    /// The one of that name.
    pub fn named(name: &str) -> Option<&'static Self> {
        BUILT_IN.iter().find(|built_in| built_in.name == name)
    }

    /// Its text, the same for the same draw.
    pub fn text(&self, draw: Draw) -> String {
        match self.content {
            Content::File(text) => text.to_owned(),
            Content::Swarm => swarm::text(draw),
            Content::Month => month::text(draw.seed),
            Content::Systems => systems::text(draw),
            Content::Replicas => replicas::text(draw),
            Content::Pods => pods::text(draw),
        }
    }

    /// Returns whether the scenario is generated from the seed.
    pub fn is_drawn(&self) -> bool {
        !matches!(self.content, Content::File(_))
    }

    /// What it shows, in a line.
    pub fn about(&self) -> &'static str {
        match self.content {
            Content::File(text) => text.lines().next().unwrap_or_default().trim_start_matches(['#', ' ']),
            Content::Swarm => swarm::ABOUT,
            Content::Month => month::ABOUT,
            Content::Systems => systems::ABOUT,
            Content::Replicas => replicas::ABOUT,
            Content::Pods => pods::ABOUT,
        }
    }
}

/// How the names of the scenarios for the rivals begin.
pub const RIVALS_PREFIX: &str = "rivals-";

macro_rules! files {
    ($($name:literal)+; $($case:literal)+) => {
        &[
            $(BuiltIn { name: $name, content: Content::File(include_str!(concat!("../../scenarios/", $name, ".yaml"))) },)+
            $(BuiltIn {
                name: concat!("rivals-", $case),
                content: Content::File(include_str!(concat!("../../scenarios/rivals/", $case, ".yaml"))),
            },)+
            BuiltIn { name: "swarm", content: Content::Swarm },
            BuiltIn { name: "month", content: Content::Month },
            BuiltIn { name: "systems", content: Content::Systems },
            BuiltIn { name: "replicas", content: Content::Replicas },
            BuiltIn { name: "pods", content: Content::Pods },
        ]
    };
}

/// All of them. Those after the semicolon compare breakerd with its rivals.
pub const BUILT_IN: &[BuiltIn] = files! {
    "spread" "outage" "outage-hang" "brownout" "errors" "sick-host" "liars" "cold-recovery" "warm-recovery" "flapping"
    "partition" "partition-during-recovery" "one-way" "zone-outage" "zone-cut-cold"
    "mass-outage" "rolling-restart" "gossip-dead" "checks"
    "slow-callers" "two-hosts" "lone-host" "pause" "sick-in-outage" "quiet-caller" "recovery-lossy" "recovery-no-alerts" "recovery-split"
    "recovery-sick-host" "recovery-errors" "recovery-doubled" "recovery-mixed" "recovery-two" "recovery-impatient"
    "recovery-patient" "recovery-hang" "override-late-joiner" "override-partition" "override-idle-host" "override-restarts"
    "key-rotation" "retry-after" "regional-outage" "global-outage" "cut-link"
    "fan-out" "nested-guards" "quiet-streams" "host-quota" "busy-hosts-fail" "hang-impatient" "cascade" "parallel-hang"
    "climbing-errors" "lasting-overload" "usual-errors" "thin-errors" "two-speeds" "slow-leaf"
    "tier-errors" "tier-recovery" "job-outage" "job-overload" "job-quota" "fan-out-overload"
    "pages-overload" "pages-surge" "pages-freeze" "pages-cold"
    "half-cut-off" "two-sick-hosts" "join-in-hang" "override-slow-gossip"
    "instance-errors" "instance-slow" "instance-dead" "instance-all-bad" "instance-bad-link" "instance-partition"
    "instance-liar" "instance-most-hang" "instance-distant-backup" "instance-full-hang" "instance-long-hang"
    "instance-growing-slowdown" "instance-brief-queue" "instance-full-slow" "instance-most-dead" "instance-full-trip"
    "repeat-stalls" "repeat-overload" "failing-bursts"
    "rate-limit-users" "rate-limit-partition" "rate-limit-loss" "rate-limit-crash" "rate-limit-leave" "rate-limit-join"
    "rate-limit-restart" "rate-limit-reload" "rate-limit-many-hosts";
    "outage" "hang" "blip" "brownout" "cold" "mild-overload" "errors-35"
    "errors-60" "hang-30" "quota" "slower-after" "cache-hits" "long-calls"
    "one-host-glitch" "one-caller-blip" "lone-blip" "lone-brownout" "busy-errors-40"
};
