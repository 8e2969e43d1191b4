//! The one path of a rejected call, whether the agent, a library, a proxy or a drill has rejected it.
//!
//! It finds the cause, and feeds the counters, the warnings and the recorder. Rejections with one cause form a period,
//! which the views show.

mod cause;

use breaker_client::views::{RejectionPeriod, Rejections};

use super::{Asker, Driver};
use crate::core::name::ServiceName;
use crate::core::reason::Reason;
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
        let (recorder, host) = self.recording(now);
        if matches!(by, RejectedBy::Drill) {
            recorder.record_drilled(host, service, calls);
        } else if matches!(by, RejectedBy::Rule(_, Reason::RateLimited(_))) {
            self.engine.registry.count_rate_limited(service, calls);
        } else {
            let spared_ppm = recorder.record_rejections(host, service, calls);
            self.engine.counters.failures_spared_ppm.add(spared_ppm);
            self.watch_rejections(now, asker, service, calls);
        }
        let unix_ms = self.engine.unix_ms(now);
        let Some(cause) = Cause::find(self.engine.services(), service, by) else { return };
        let ongoing = cause.is_guess().then(|| self.recorder.rejections().ongoing_on_path(service)).flatten();
        // A client reports a moment late, when the cause may have just ended.
        if let Some((name, code)) = ongoing.map(|period| (period.service.clone(), period.code.clone())) {
            self.recorder.extend_period(unix_ms, &name, &code, calls);
        } else if !self.recorder.extend_period(unix_ms, cause.by.name.as_str(), cause.code(), calls) {
            let (name, is_limit, cause) = (cause.by.name.clone(), cause.is_limit(), self.describe_cause(now, &cause));
            let setting = cause.settings.first().map(|of| format!("{}: {} ({})", of.key, of.value, of.source));
            tracing::info!(service = %name, code = cause.code, reason = cause.text, setting, "rejecting calls");
            if let Some(event) = self.recorder.begin_period(unix_ms, name.as_str(), cause, is_limit, calls) {
                self.flush_effects(now);
                self.announce(now, &[event]);
            }
        }
    }

    /// The retained periods of a service, and the cause of the rejection that a call would get now.
    pub(super) fn rejections_of(&self, now: MonoTime, service: &str) -> Rejections {
        let cause = Cause::find(self.engine.services(), service, RejectedBy::Client).filter(Cause::rejects_next_calls);
        Rejections {
            current: cause.map(|cause| self.describe_cause(now, &cause)),
            periods: self.recorder.rejections().of(service).cloned().collect(),
            gaps: self.recorder.rejections().gaps().to_vec(),
            complete_since_ms: self.recorder.rejections().complete_since_ms(self.engine.unix_ms(now)),
        }
    }

    /// A service's latest periods for a cluster view. All hosts' reports share a budget, so only a few have a cause.
    pub(super) fn periods_for_host_report(&self, service: &str) -> Vec<RejectionPeriod> {
        let mut periods: Vec<_> = self.recorder.rejections().of(service).take(REPORT_PERIODS_MAX).cloned().collect();
        periods.iter_mut().skip(PERIODS_WITH_CAUSE_MAX).for_each(|period| period.cause = None);
        periods
    }
}

const REPORT_PERIODS_MAX: usize = 32;
const PERIODS_WITH_CAUSE_MAX: usize = 2;
