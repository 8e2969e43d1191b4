//! The one path of a rejected call, whether the agent, a library, a proxy or a drill has rejected it.
//!
//! It feeds the counters, incidents and warnings, and the log of periods from which `explain` and the views answer. A
//! limit changes no state, so the start and the end of its period are events too.

mod cause;

use breaker_client::text::{brief, plural};
use breaker_client::views::{RejectionPeriod, Rejections};
use breaker_client::wire::{DRILL, Event, LIMIT_OVER, Reason as WireReason};

use super::{Asker, Driver};
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::reason::Reason;
use crate::core::services::Service;
use crate::core::time::MonoTime;
use cause::Cause;

/// Who has rejected calls.
#[derive(Clone, Copy, Debug)]
pub(super) enum RejectedBy<'a> {
    /// The breaker or a limit of this service, which may be an ancestor of the called one.
    Rule(&'a ServiceName, &'a Reason),
    /// A library or a proxy, by the decision that the agent has published.
    Client,
    Drill,
}

impl Driver {
    /// Records rejected calls to `service`.
    pub(super) fn record_rejections(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        service: &str,
        calls: u32,
        by: RejectedBy<'_>,
    ) {
        if calls == 0 {
            return;
        }
        self.engine.counters.calls_rejected.add(calls.into());
        if matches!(by, RejectedBy::Drill) {
            self.ledger.record_drilled(self.engine.services(), service, calls);
        } else {
            self.record_refused(now, service, calls);
            self.watch_rejections(now, asker, service, calls);
        }
        let unix_ms = self.engine.unix_ms(now);
        let Some(cause) = Cause::find(self.engine.services(), service, by) else { return };
        let ongoing = cause.is_guess().then(|| self.rejections.ongoing_on_path(service)).flatten();
        // A client reports a moment late, when the cause may have just ended.
        if let Some((name, code)) = ongoing.map(|period| (period.service.clone(), period.code.clone())) {
            self.rejections.extend(unix_ms, &name, &code, calls);
        } else if !self.rejections.extend(unix_ms, cause.by.name.as_str(), cause.code(), calls) {
            let (name, is_limit, cause) = (cause.by.name.clone(), cause.is_limit(), self.describe_cause(now, &cause));
            let setting = cause.settings.first().map(|of| format!("{}: {} ({})", of.key, of.value, of.source));
            tracing::info!(service = %name, code = cause.code, reason = cause.text, setting, "rejecting calls");
            let reason = WireReason { code: cause.code.clone(), text: cause.text.clone() };
            self.rejections.begin(unix_ms, name.as_str(), cause, is_limit, calls);
            if is_limit {
                self.flush_effects(now);
                self.announce(now, &[Event::Exceeded { service: name.to_string(), reason }]);
            }
        }
    }

    /// Ends the periods that have had no rejection for a while.
    pub(super) fn review_rejections(&mut self, now: MonoTime) {
        let (unix_ms, services) = (self.engine.unix_ms(now), self.engine.services());
        let is_open =
            |view: &Service| matches!(view.state(), StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen);
        let ended = self.rejections.end(|period| {
            let view = services.view(&period.service);
            let continues = match period.code.as_str() {
                "ramping" | DRILL => false,
                _ if period.is_limit => {
                    view.and_then(Service::backlog_reason).is_some_and(|of| of.code() == period.code)
                }
                code => {
                    view.is_some_and(|view| is_open(view) && view.breaker.cause().is_some_and(|of| of.code() == code))
                }
            };
            period.last_ms.abs_diff(unix_ms) >= if continues { QUIET_GAP_MS } else { GAP_MS }
        });
        self.rejections.expire(unix_ms);
        self.announce_ends(now, ended);
    }

    /// Ends the periods of limits, because a new configuration may have changed their settings.
    pub(super) fn end_limit_periods(&mut self, now: MonoTime) {
        let ended = self.rejections.end(|period| period.is_limit);
        self.announce_ends(now, ended);
    }

    fn announce_ends(&mut self, now: MonoTime, ended: Vec<RejectionPeriod>) {
        let event = |period: RejectionPeriod| {
            let (calls, lasted) = (plural(period.calls, "call"), brief(period.last_ms.saturating_sub(period.first_ms)));
            let text = format!("{} rejected {calls} in {lasted}", period.code);
            Event::Exceeded { service: period.service, reason: WireReason { code: LIMIT_OVER.to_owned(), text } }
        };
        let events: Vec<Event> = ended.into_iter().filter(|period| period.is_limit).map(event).collect();
        if !events.is_empty() {
            self.announce(now, &events);
        }
    }

    /// The retained periods of a service, and the cause of the rejection that a call would get now.
    pub(super) fn rejections_of(&self, now: MonoTime, service: &str) -> Rejections {
        let cause = Cause::find(self.engine.services(), service, RejectedBy::Client).filter(Cause::rejects_next_calls);
        Rejections {
            current: cause.map(|cause| self.describe_cause(now, &cause)),
            periods: self.rejections.of(service).cloned().collect(),
            gaps: self.rejections.gaps().to_vec(),
            complete_since_ms: self.rejections.complete_since_ms(self.engine.unix_ms(now)),
        }
    }

    /// A service's latest periods for a cluster view. All hosts' reports share a budget, so only a few have a cause.
    pub(super) fn reported_rejections(&self, service: &str) -> Vec<RejectionPeriod> {
        let mut periods: Vec<_> = self.rejections.of(service).take(REPORTED_MAX).cloned().collect();
        periods.iter_mut().skip(REPORTED_CAUSES).for_each(|period| period.cause = None);
        periods
    }
}

/// Rejections that are further apart belong to separate periods. The longer gap applies while their cause lasts.
const GAP_MS: u64 = 5_000;
const QUIET_GAP_MS: u64 = 60_000;

const REPORTED_MAX: usize = 32;
const REPORTED_CAUSES: usize = 2;
