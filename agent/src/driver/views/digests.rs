//! Derives reports from failure digests, for live peers that are too busy to answer.
//!
//! A digest has no traffic and no kinds of failure, and only the time in the current state. So views show
//! the duration of such a host's incident as a lower bound.

use std::collections::BTreeSet;
use std::time::Duration;

use breaker_client::wire::Recovery;

use super::ReportClock;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::index_of;
use crate::core::digest::FailureDigest;
use crate::core::name::{HostId, ServiceName};
use crate::core::policy::Rate;
use crate::core::time::{Moment, MonoTime};
use crate::driver::Driver;
use crate::encoding::{millis, state};
use crate::history::host_report::{Condition, ServiceReport, Trouble, is_failing};
use crate::history::incidents::Origin;

impl Driver {
    pub(super) fn digest_reports(
        &self,
        now: MonoTime,
        hosts: &BTreeSet<HostId>,
        service: Option<&ServiceName>,
    ) -> Vec<(HostId, ServiceReport)> {
        let (clock, peers) = (self.clock(now), self.engine.registry.peers());
        let is_wanted = |name: &&ServiceName| service.is_none_or(|service| *name == service || service.is_above(name));
        let services = peers.services_after(None).filter(is_wanted).filter_map(|name| peers.of(name));
        let latest = services.flat_map(|reports| reports.peer_reports());
        let latest = latest.filter(|latest| hosts.contains(&latest.peer_report.host)).take(REPORTS_MAX);
        latest.map(|of| (of.peer_report.host.clone(), report(clock, of.made, &of.peer_report.digest))).collect()
    }
}

fn report(clock: ReportClock, made: Moment, digest: &FailureDigest) -> ServiceReport {
    let age = made.age(clock.now);
    let span = digest.spans[usize::from(index_of(RECENT))];
    let window = if age < RECENT { (span.calls.into(), span.failed.into()) } else { (0, 0) };
    let in_state = age.saturating_add(digest.age);
    let condition = match digest.state {
        StateKind::Open | StateKind::HalfOpen => Some((Condition::Open, in_state)),
        StateKind::Closed | StateKind::Ramping if digest.flags.overdue => Some((Condition::Hanging(0), age)),
        StateKind::Ramping if digest.flags.overloaded => Some((Condition::Slow, in_state)),
        StateKind::Ramping => Some((Condition::Ramping, in_state)),
        StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => {
            Some((Condition::Overridden(None), in_state))
        }
        // Below a quarter, the rate may be the usual one.
        StateKind::Closed => (is_failing(window) && window.1 * 4 >= window.0).then_some((Condition::Failing, age)),
    };
    let overload = || Origin { code: "overloaded".to_owned(), text: "overloaded".to_owned(), kind: None };
    let trouble = |(condition, lasted)| Trouble {
        condition,
        since: clock.ago(millis(lasted)),
        origin: (digest.flags.overloaded && digest.state != StateKind::Closed).then(overload),
        failures: Vec::new(),
        dependency: None,
        recovery: digest.ramp.as_ref().map(|ramp| Recovery::Ramping { share_ppm: ramp.share.ppm(), next_ms: 0 }),
        last_failure_ms: None,
        idle_ms: if digest.flags.wanted { 0 } else { millis(in_state) },
        unenforced: 0,
        undetected_ms: 0,
    };
    ServiceReport {
        service: digest.service.to_string(),
        state: state(digest.state),
        buckets: None,
        window,
        is_outlier: digest.flags.outlier,
        enforced_ppm: Rate::ALL.ppm(),
        trouble: condition.map(trouble).map(Box::new),
        recovered: None,
        is_retired: None,
        balance: None,
    }
}

/// The span of a digest that is closest to a breaker's default window.
const RECENT: Duration = Duration::from_millis(16_384);

/// Most reports in one answer, which keeps the driver busy for about a millisecond.
const REPORTS_MAX: usize = 4_096;
