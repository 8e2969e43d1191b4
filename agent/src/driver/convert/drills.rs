//! Converts drills between the core's types and the protocol's. The state file stores the protocol's.

use std::time::Duration;

use breaker_client::wire::{DRILL, DrillHost, DrillReport, DrillState, Evidence, Faults, Reason, Rejection, State};

use crate::core::drill::{DrillCounts, DrillRequest, DrillStage, DrillSummary, HostSummary};
use crate::core::name::ServiceName;
use crate::core::time::{Moment, MonoTime};
use crate::encoding::millis;

pub(crate) fn request(service: ServiceName, faults: Faults) -> DrillRequest {
    let Faults { fail_ppm, delay_ms, hosts_ppm, for_ms } = faults;
    let (delay, lasting) = (Duration::from_millis(delay_ms), Duration::from_millis(for_ms));
    DrillRequest { service, fail_ppm, delay, hosts_ppm, lasting }
}

pub(crate) fn report(now: MonoTime, summary: DrillSummary) -> DrillReport {
    let DrillSummary { number, service, started_on, uid, fail_ppm, hosts_ppm, drilled, .. } = summary;
    let host = |HostSummary { node, is_drilled, seen }| {
        let DrillCounts { calls, failed, rejected: refused, opened, back } = seen;
        DrillHost { node, is_drilled, calls, failed, refused, opened_ms: opened.map(millis), back_ms: back.map(millis) }
    };
    DrillReport {
        number,
        service,
        started_on,
        uid,
        faults: Faults { fail_ppm, delay_ms: millis(summary.delay), hosts_ppm, for_ms: millis(summary.lasting) },
        ago_ms: millis(summary.began.age(now)),
        state: match summary.stage {
            DrillStage::Failing => DrillState::Failing,
            DrillStage::Recovering => DrillState::Recovering,
            DrillStage::Over => DrillState::Over,
            DrillStage::Broken(why) => DrillState::Broken { why },
        },
        drilled,
        hosts: summary.hosts.into_iter().map(host).collect(),
    }
}

/// Reads a report that was saved `away` before the agent's start.
pub(crate) fn restored(report: DrillReport, away: Duration) -> DrillSummary {
    let DrillReport { number, service, started_on, uid, faults, ago_ms, state, drilled, hosts } = report;
    let host = |DrillHost { node, is_drilled, calls, failed, refused, opened_ms, back_ms }| {
        let (opened, back) = (opened_ms.map(Duration::from_millis), back_ms.map(Duration::from_millis));
        HostSummary { node, is_drilled, seen: DrillCounts { calls, failed, rejected: refused, opened, back } }
    };
    DrillSummary {
        number,
        service,
        started_on,
        uid,
        fail_ppm: faults.fail_ppm,
        delay: Duration::from_millis(faults.delay_ms),
        hosts_ppm: faults.hosts_ppm,
        lasting: Duration::from_millis(faults.for_ms),
        began: Moment::before(MonoTime::START, away + Duration::from_millis(ago_ms)),
        stage: match state {
            DrillState::Failing => DrillStage::Failing,
            DrillState::Recovering => DrillStage::Recovering,
            DrillState::Over => DrillStage::Over,
            DrillState::Broken { why } => DrillStage::Broken(why),
        },
        drilled,
        hosts: hosts.into_iter().map(host).collect(),
    }
}

/// Marks a rejection that a drill has caused.
pub(crate) fn rejected(rejection: Rejection) -> Rejection {
    let text = format!("drill in progress: {}", rejection.reason.text);
    Rejection { reason: Reason { code: DRILL.to_owned(), text }, ..rejection }
}

/// An injected failure. It is sent as a rejection, the only error that every application understands.
pub(crate) fn failed(service: &str) -> Rejection {
    Rejection {
        service: service.to_owned(),
        state: State::Closed,
        reason: Reason { code: DRILL.to_owned(), text: "failure injected by a drill".to_owned() },
        evidence: Evidence::Operator,
        retry_after_ms: None,
        number: None,
        judged: None,
    }
}

const _: () = assert!(crate::core::drill::DRILLED_MAX == breaker_client::wire::DRILLED_MAX);
