//! Converts between the ledger's incidents, which have points in time, and those of views and the state file, which have ages.

use std::time::Duration;

use breaker_client::views::{Outage, ShadowCalls};

use crate::core::name::ServiceName;
use crate::core::outage::{CallCount, FailingPeriod, Incident, ShadowCost, Trigger};
use crate::core::time::{Moment, MonoTime};
use crate::encoding::millis;
use crate::history::incidents::{HostIncident, Origin};

pub(super) fn with_ages(now: MonoTime, service: &ServiceName, incident: Incident) -> HostIncident {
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
    let (noticed_by, noticed_before) = noticed.unzip();
    let to_trip = noticed_before.unwrap_or_default();
    let shadow = shadow.map(|ShadowCost { failed, waited, pool_full }| ShadowCalls {
        would_avoid: failed,
        would_save_ms: millis(waited),
        pool_full,
    });
    let outage = failing.map(|period| Outage {
        lasted_ms: millis(period.lasted),
        calls: period.count.calls,
        failed: period.count.failed,
        rejected: period.rejected,
        failure_ms: period.failure_took.map(millis),
        is_shared: period.is_shared,
    });
    HostIncident {
        service: service.to_string(),
        ago_ms: millis(at.age(now)).saturating_sub(millis(to_trip)),
        noticed_by,
        noticed_ms: noticed_before.map(millis),
        lasted_ms: lasted.map(|lasted| millis(lasted).saturating_sub(millis(to_trip))),
        undetected_ms: millis(undetected),
        recovered,
        is_retired,
        is_end_unknown: false,
        origin: trigger.map(Origin::from),
        first_cause,
        cost,
        unenforced,
        shadow,
        outage,
    }
}

/// Reads an incident that was saved `away` before the agent's start.
pub(super) fn restored(incident: HostIncident, away: Duration) -> Incident {
    let to_trip = Duration::from_millis(incident.noticed_ms.unwrap_or_default());
    Incident {
        undetected: Duration::from_millis(incident.undetected_ms),
        at: Moment::before(MonoTime::START, away + to_trip + Duration::from_millis(incident.ago_ms)),
        noticed: incident.noticed_by.zip(incident.noticed_ms.map(Duration::from_millis)),
        lasted: incident.lasted_ms.map(|ms| to_trip + Duration::from_millis(ms)),
        recovered: incident.recovered,
        is_retired: incident.is_retired,
        first_cause: incident.first_cause,
        cost: incident.cost,
        trigger: incident.origin.map(|Origin { code, text, kind }| Trigger { code, text, kind }),
        unenforced: incident.unenforced,
        shadow: incident.shadow.map(|ShadowCalls { would_avoid, would_save_ms, pool_full }| ShadowCost {
            failed: would_avoid,
            waited: Duration::from_millis(would_save_ms),
            pool_full,
        }),
        failing: incident.outage.map(|outage| FailingPeriod {
            lasted: Duration::from_millis(outage.lasted_ms),
            count: CallCount { calls: outage.calls, failed: outage.failed },
            rejected: outage.rejected,
            failure_took: outage.failure_ms.map(Duration::from_millis),
            is_shared: outage.is_shared,
            calls_before: None,
        }),
    }
}
