//! Writes the world's events to the trace, in the columns that `trace` documents.

use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, HostNotice, Notice, WayIn};
use breaker_agent::core::judgement::{Judgement, Scope};

use crate::fabric::host_name;
use crate::trace::{Event, Recorder};

use super::{FaultEdge, HostChange};

pub(super) fn notice(recorder: &Recorder, at: Duration, host: &str, service: &str, notice: &Notice) {
    match notice {
        Notice::Changed(changed) => {
            let (from, to, reason) = (changed.from.as_str(), changed.to.as_str(), changed.reason.code());
            recorder.record(at, host, Event::Transition { service, from, to, reason });
        }
        Notice::Share { share, why } => {
            recorder.record(at, host, Event::Share { service, ppm: share.ppm(), why: why.as_str() });
        }
        Notice::Exceeded(reason) => recorder.record(at, host, Event::Exceeded { service, reason: reason.code() }),
        Notice::Cluster(step) => {
            let (step, number, why) = describe(step);
            recorder.record(at, host, Event::Cluster { service, step, number, why: &why });
        }
    }
}

fn describe(notice: &ClusterNotice) -> (&'static str, u64, String) {
    match notice {
        ClusterNotice::Entered { number, from, how, on_peer_reports, judged } => {
            let how = match how {
                WayIn::Started => "started",
                WayIn::Joined => "joined",
                WayIn::Adopted => "adopted",
            };
            let whose = if *on_peer_reports { "on hearsay" } else { "with own evidence" };
            let from = from.map(|from| format!(" from {from}")).unwrap_or_default();
            ("entered", *number, format!("{how}{from} {whose}: {}", judgement(judged)))
        }
        ClusterNotice::HalfOpen { number } => ("half_open", *number, String::from("-")),
        ClusterNotice::Probe { number, probe } => ("probe", *number, probe.to_string()),
        ClusterNotice::ExtraProbe { number } => ("extra_probe", *number, String::from("-")),
        ClusterNotice::Probed { number, probe, good } => {
            ("probed", *number, format!("{probe} {}", if *good { "good" } else { "failed" }))
        }
        ClusterNotice::Left { number, reason } => ("left", *number, reason.code().to_owned()),
    }
}

fn judgement(judged: &Judgement) -> String {
    let scope = match judged.scope {
        Scope::Zone => "zone",
        Scope::All => "all",
    };
    let Judgement { failed, calls, failed_needed, failing_hosts, tripped_hosts, hosts_needed, callers, .. } = judged;
    let span = judged.span.as_millis();
    format!(
        "{failed}/{calls} failed in {span} ms ({failed_needed} needed) on {failing_hosts}/{callers} hosts \
         ({tripped_hosts} standing, {hosts_needed} needed) of {scope}"
    )
}

pub(super) fn host(recorder: &Recorder, at: Duration, host: usize, notice: HostNotice) {
    let condition = match notice {
        HostNotice::Isolated(true) => "deaf",
        HostNotice::Isolated(false) => "hears",
        HostNotice::Outlier(true) => "sick",
        HostNotice::Outlier(false) => "well",
    };
    recorder.record(at, &host_name(host), Event::Host { condition });
}

pub(super) fn lives(recorder: &Recorder, at: Duration, host: usize, lives: HostChange) {
    let edge = match lives {
        HostChange::Started => "started",
        HostChange::Crashed => "crashed",
        HostChange::Paused => "paused",
        HostChange::Resumed => "resumed",
    };
    recorder.record(at, &host_name(host), Event::HostChange { edge });
}

pub(super) fn fault(recorder: &Recorder, at: Duration, index: usize, edge: FaultEdge) {
    let edge = match edge {
        FaultEdge::Begins => "begins",
        FaultEdge::Ends => "ends",
    };
    recorder.record(at, NOBODY, Event::Fault { index, edge });
}

/// The host column of an event that has no host.
const NOBODY: &str = "-";
