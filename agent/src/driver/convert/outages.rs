//! Converts failures and incidents between the core's types and the protocol's. The state file stores the protocol's.
//!
//! Between hosts and in the state file, an incident is timed from its trip, if it has one, as all releases expect.

use std::time::Duration;

use breaker_client::views::{Outage, ShadowCalls};
use breaker_client::wire::{self, IncidentReport, KindCount};

use super::encoding::millis;
use crate::core::name::ServiceName;
use crate::core::outage::{CallCount, Cost, FailingPeriod, FirstFailure, Incident, KindFailures, ShadowCost, Trigger};
use crate::core::time::{Moment, MonoTime};
use crate::history::incidents::{IncidentNote, NotedIncident, Origin};

pub(crate) fn kind_count(now: MonoTime, of: &KindFailures) -> KindCount {
    KindCount { kind: of.kind.clone(), calls: of.calls, last_ms: millis(now.since(of.last)), counts: of.counts }
}

pub(crate) fn first_failure(FirstFailure { node, kind, ago }: FirstFailure) -> wire::FirstFailure {
    wire::FirstFailure { node, kind, ago_ms: millis(ago) }
}

pub(crate) fn origin(Trigger { code, text, kind }: Trigger) -> Origin {
    Origin { code, text, kind }
}

pub(crate) fn noted(now: MonoTime, service: &ServiceName, incident: Incident) -> NotedIncident {
    let Incident {
        at,
        undetected,
        noticed,
        lasted,
        recovered,
        is_retired,
        first_cause,
        cost,
        trigger,
        unenforced,
        shadow,
        failing,
    } = incident;
    let Cost { failed, refused, spared_ppm } = cost;
    let (noticed_by, noticed_before) = noticed.unzip();
    let to_trip = noticed_before.unwrap_or_default();
    let incident = wire::Incident {
        service: service.to_string(),
        ago_ms: millis(at.age(now)).saturating_sub(millis(to_trip)),
        noticed_by,
        noticed_ms: noticed_before.map(millis),
        lasted_ms: lasted.map(|lasted| millis(lasted).saturating_sub(millis(to_trip))),
        recovered,
        hosts: 1,
    };
    let report = IncidentReport { incident, first_cause, cost: wire::Cost { failed, refused, spared_ppm } };
    let shadow = shadow.map(|ShadowCost { failed, waited, pool_full }| ShadowCalls {
        would_avoid: failed,
        would_save_ms: millis(waited),
        pool_full,
    });
    let outage = failing.map(|period| Outage {
        lasted_ms: millis(period.lasted),
        calls: period.count.calls,
        failed: period.count.failed,
        rejected: period.refused,
        failure_ms: period.failure_took.map(millis),
        is_shared: period.is_shared,
    });
    NotedIncident {
        report,
        note: IncidentNote {
            origin: trigger.map(origin),
            unenforced,
            shadow,
            outage,
            is_end_unknown: false,
            is_retired,
        },
        undetected_ms: millis(undetected),
    }
}

/// Reads a report that was saved `away` before the agent's start.
pub(crate) fn restored(NotedIncident { report, note, undetected_ms }: NotedIncident, away: Duration) -> Incident {
    let IncidentReport { incident, first_cause, cost: wire::Cost { failed, refused, spared_ppm } } = report;
    let to_trip = Duration::from_millis(incident.noticed_ms.unwrap_or_default());
    Incident {
        undetected: Duration::from_millis(undetected_ms),
        at: Moment::before(MonoTime::START, away + to_trip + Duration::from_millis(incident.ago_ms)),
        noticed: incident.noticed_by.zip(incident.noticed_ms.map(Duration::from_millis)),
        lasted: incident.lasted_ms.map(|ms| to_trip + Duration::from_millis(ms)),
        recovered: incident.recovered,
        is_retired: note.is_retired,
        first_cause,
        cost: Cost { failed, refused, spared_ppm },
        trigger: note.origin.map(|Origin { code, text, kind }| Trigger { code, text, kind }),
        unenforced: note.unenforced,
        shadow: note.shadow.map(|ShadowCalls { would_avoid, would_save_ms, pool_full }| ShadowCost {
            failed: would_avoid,
            waited: Duration::from_millis(would_save_ms),
            pool_full,
        }),
        failing: note.outage.map(|outage| FailingPeriod {
            lasted: Duration::from_millis(outage.lasted_ms),
            count: CallCount { calls: outage.calls, failed: outage.failed },
            refused: outage.rejected,
            failure_took: outage.failure_ms.map(Duration::from_millis),
            is_shared: outage.is_shared,
            calls_before: None,
        }),
    }
}
