//! Records rejected calls in incidents and in periods. A limit changes no state, so the start and the end of its period
//! are events too.

use breaker_client::text::{brief, plural};
use breaker_client::views::{RejectionCause, RejectionPeriod};
use breaker_client::wire::{DRILL, Event, LIMIT_OVER, Reason};

use super::{Host, Recorder};
use crate::core::breaker::state::StateKind;
use crate::core::services::{Service, SlotId};

impl Recorder {
    /// Returns the failures that the rejections are estimated to have avoided, in millionths.
    pub(crate) fn record_rejections(&mut self, host: Host<'_>, service: &str, calls: u32) -> u64 {
        self.ledger.record_rejected(host.state(&self.failures, &self.symptoms), host.now, service, calls)
            + self.ledger.record_limited(host.services(), host.now, service, calls)
    }

    pub(crate) fn record_drilled(&mut self, host: Host<'_>, service: &str, calls: u32) {
        self.ledger.record_drilled(host.services(), service, calls);
    }

    pub(crate) fn record_unenforced_by_pool(&mut self, host: Host<'_>, slot: SlotId, calls: u32) {
        let state = host.state(&self.failures, &self.symptoms);
        self.ledger.record_unenforced_by_pool(state, host.now, host.services().at(slot), calls);
    }

    /// Adds calls to the ongoing period with this code. Returns whether there is one.
    pub(crate) fn extend_period(&mut self, unix_ms: u64, service: &str, code: &str, calls: u32) -> bool {
        self.rejections.extend(unix_ms, service, code, calls)
    }

    pub(crate) fn begin_period(
        &mut self,
        unix_ms: u64,
        service: &str,
        cause: RejectionCause,
        is_limit: bool,
        calls: u32,
    ) -> Option<Event> {
        let reason = Reason { code: cause.code.clone(), text: cause.text.clone() };
        self.rejections.begin(unix_ms, service, cause, is_limit, calls);
        is_limit.then(|| Event::Exceeded { service: service.to_owned(), reason })
    }

    /// Ends the periods that have had no rejection for a while.
    pub(crate) fn review_rejections(&mut self, host: Host<'_>) -> Vec<Event> {
        let (unix_ms, services) = (host.unix_ms, host.services());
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
        end_events(ended)
    }

    /// Ends the periods of limits, because a new configuration may have changed their settings.
    pub(crate) fn end_limit_periods(&mut self) -> Vec<Event> {
        end_events(self.rejections.end(|period| period.is_limit))
    }
}

fn end_events(ended: Vec<RejectionPeriod>) -> Vec<Event> {
    let event = |period: RejectionPeriod| {
        let (calls, lasted) = (plural(period.calls, "call"), brief(period.last_ms.saturating_sub(period.first_ms)));
        let text = format!("{} rejected {calls} in {lasted}", period.code);
        Event::Exceeded { service: period.service, reason: Reason { code: LIMIT_OVER.to_owned(), text } }
    };
    ended.into_iter().filter(|period| period.is_limit).map(event).collect()
}

/// Rejections that are further apart belong to separate periods. The longer gap applies while their cause lasts.
const GAP_MS: u64 = 5_000;
const QUIET_GAP_MS: u64 = 60_000;
