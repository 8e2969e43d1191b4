//! Finds the decision behind a rejection, and describes it with the settings that govern it.

use breaker_client::summary::drill_faults;
use breaker_client::views::{GoverningSetting, RejectionCause, WorkerUse};
use breaker_client::wire::DRILL;
use breaker_client::wire::workers::SizeSource;

use super::RejectedBy;
use crate::core::breaker::state::StateKind;
use crate::core::name::levels;
use crate::core::policy::Rate;
use crate::core::reason::Reason;
use crate::core::rule::Rule;
use crate::core::services::{Service, Services};
use crate::core::time::MonoTime;
use crate::driver::Driver;
use crate::driver::convert::drills;

/// The level of a path that rejects calls, and why.
pub(super) struct Cause<'a> {
    pub(super) by: &'a Service,
    kind: CauseKind,
}

enum CauseKind {
    /// The reason for which the breaker left Closed, or its ramp.
    State(Reason),
    Limit(Reason),
    Drill,
    /// Nothing rejects calls now. A client rejects a call that needs a permit if the agent answers late.
    Unconfirmed,
}

impl<'a> Cause<'a> {
    /// Returns `None` if no level of the path is tracked.
    pub(super) fn find(services: &'a Services, service: &str, by: RejectedBy<'_>) -> Option<Self> {
        let path = || levels(service).filter_map(|level| services.view(level));
        let unexplained = |kind| path().next().map(|by| Self { by, kind });
        match by {
            RejectedBy::Rule(name, reason) => {
                let by = services.view(name.as_str())?;
                let limit = Self { by, kind: CauseKind::Limit(reason.clone()) };
                Some(if reason.is_limit() { limit } else { Self::of_state(by).unwrap_or(limit) })
            }
            RejectedBy::Drill => unexplained(CauseKind::Drill),
            RejectedBy::Client => {
                let is_enforced = |view: &&Service| !view.is_shadowed();
                let open = || path().filter(is_enforced).filter(|view| view.state() != StateKind::Ramping);
                let limited = |by: &'a Service| Some(Self { by, kind: CauseKind::Limit(by.backlog_reason()?) });
                (open().filter_map(Self::of_state).last())
                    .or_else(|| path().filter(is_enforced).find_map(Self::of_state))
                    .or_else(|| path().filter(is_enforced).find_map(limited))
                    .or_else(|| unexplained(CauseKind::Unconfirmed))
            }
        }
    }

    /// A recovery has a period of its own, because another key governs it. The ramp of an overload has not.
    fn of_state(by: &'a Service) -> Option<Self> {
        let reason = match (by.breaker.cause()?, by.breaker.ramp()) {
            (cause @ Reason::Overloaded(_), _) | (cause, None) => cause.clone(),
            (_, Some(ramp)) => Reason::Ramping { share: ramp.share() },
        };
        Some(Self { by, kind: CauseKind::State(reason) })
    }

    pub(super) fn code(&self) -> &'static str {
        match &self.kind {
            CauseKind::State(reason) | CauseKind::Limit(reason) => reason.code(),
            CauseKind::Drill => DRILL,
            CauseKind::Unconfirmed => "unconfirmed",
        }
    }

    pub(super) fn is_limit(&self) -> bool {
        !matches!(self.kind, CauseKind::State(_))
    }

    pub(super) fn rejects_next_calls(&self) -> bool {
        !self.is_guess() && self.by.breaker.ramp().is_none_or(|ramp| ramp.allowed_share() < Rate::ALL)
    }

    pub(super) fn is_guess(&self) -> bool {
        matches!(self.kind, CauseKind::Unconfirmed)
    }
}

impl Driver {
    pub(super) fn describe_cause(&self, now: MonoTime, cause: &Cause<'_>) -> RejectionCause {
        let by = cause.by;
        let (text, Rule { measured, limit, keys }) = match &cause.kind {
            CauseKind::State(reason) | CauseKind::Limit(reason) => {
                let cluster_trip = self.engine.services().cluster_trip_view(now, by.name.as_str());
                let judged = cluster_trip.as_ref().map(|cluster_trip| &cluster_trip.entered_by);
                (by.breaker.explain(reason), reason.rule(by, judged))
            }
            CauseKind::Drill => {
                let faults = self.drills.summaries(now).next().map(|drill| drill_faults(&drills::report(now, drill)));
                let rule = Rule { keys: vec!["drills".to_owned()], ..Rule::default() };
                (format!("a drill, in which {}", faults.unwrap_or_default()), rule)
            }
            CauseKind::Unconfirmed => ("the agent did not grant a permit in time".to_owned(), Rule::default()),
        };
        let mut settings = self.engine.config.governing(&by.name, &keys);
        let pools = || self.queries().workers(now, Some(by.name.as_str())).into_iter();
        let pool = match cause.kind {
            CauseKind::Limit(Reason::PoolFull { workers, is_service_pool, .. }) => {
                pools().find(|pool| pool.workers == workers && pool.is_service_pool == is_service_pool)
            }
            CauseKind::Limit(Reason::CallsOverdue { .. }) => pools().find(|pool| pool.source == SizeSource::Assumed),
            _ => None,
        };
        settings.splice(..0, pool.map(pool_size));
        settings.extend((by.state() == StateKind::ForcedOpen).then(|| GoverningSetting {
            key: "override".to_owned(),
            value: "force-open".to_owned(),
            source: format!("an operator's command; breakerctl force-close {} removes it", by.name),
            layer: None,
        }));
        RejectionCause { code: cause.code().to_owned(), text, measured, limit, settings }
    }
}

fn pool_size(WorkerUse { caller, workers, source, is_service_pool, .. }: WorkerUse) -> GoverningSetting {
    let caller = caller.as_deref().unwrap_or("the caller");
    let source = match source {
        _ if is_service_pool => format!("the service's own pool in {caller}"),
        SizeSource::Assumed => "assumed from the rate of calls; set BREAKERD_WORKERS in the caller".to_owned(),
        SizeSource::Default => format!("the library's default; set BREAKERD_WORKERS in {caller}"),
        SizeSource::Server => format!("from the server of {caller}"),
        SizeSource::Option => format!("BREAKERD_WORKERS or the client's option in {caller}"),
    };
    let key = if is_service_pool { "pool" } else { "workers" };
    GoverningSetting { key: key.to_owned(), value: workers.to_string(), source, layer: None }
}
