//! Queries for per-service metrics: those for Prometheus, latency, and the baseline.

use breaker_client::wire::{
    BaselinePage, FRAME_MAX, Failure, LatencyPage, Quantiles, Response, ServiceBaseline, ServiceLatency, WarningStatus,
};
use serde::Serialize;

use super::Queries;
use crate::core::calls::durations::Durations;
use crate::core::name::ServiceName;
use crate::core::services::Service;
use crate::core::time::MonoTime;
use crate::driver::convert::answers;
use crate::driver::{overrides, warnings};
use crate::encoding::{PAGE_RESERVE, micros, millis, page};
use crate::history::metrics::{Measures, MeasuresPage};

/// Selects one `service`, or up to `limit` services whose names sort after `after`.
pub(crate) struct Selection<'a> {
    pub(crate) service: Option<&'a str>,
    pub(crate) after: Option<&'a str>,
    pub(crate) limit: u32,
}

impl Queries<'_> {
    /// The next page of metrics.
    pub(crate) fn measures(&self, now: MonoTime, after: Option<&ServiceName>) -> MeasuresPage {
        let mut page = MeasuresPage::default();
        for (index, view) in self.engine.services().views_after(after).enumerate() {
            if index == MEASURED {
                return page;
            }
            page.next = Some(view.name.clone());
            page.services.push(self.measures_of(now, view));
        }
        page.next = None;
        page
    }

    fn measures_of(&self, now: MonoTime, view: &Service) -> Measures {
        let (state, ramp) = (view.breaker.state(), view.breaker.ramp());
        let held_until = state.local_override().and_then(|hold| hold.until);
        let next = ramp.map(|ramp| ramp.next_step()).or(state.open_until()).or(held_until);
        let window = answers::window(now, &view.breaker);
        let latency = self.latency_of(now, &view.name);
        let services = self.engine.services();
        let mut path = std::iter::successors(Some(view), |view| Some(services.at(view.parent?)));
        let has_rate_limit = path.any(|level| level.rate_limit().is_some());
        Measures {
            service: view.name.clone(),
            state: view.state(),
            since: now.since(view.breaker.since()),
            next: next.map(|next| next.since(now)),
            share_ppm: ramp.map(|ramp| ramp.allowed_share().ppm()),
            is_degraded: view.breaker.degradation(now).is_some(),
            limit: answers::limit(view).map(|reason| reason.code()),
            overdue: view.backlogs.overdue(),
            rate_limit: view.rate_limit().and_then(|_| self.rate_limit(now, &view.name)),
            rate_limited: (has_rate_limit || view.rate_limited > 0).then_some(view.rate_limited),
            waiting: self.waiting_for(view),
            workers: self.workers_of(now, view).into_iter().max_by_key(|pool| (pool.held_percent(), pool.source)),
            is_unused: view.is_unused(now),
            is_retired: self.recorder.ledger().is_retired(view),
            is_shadow: view.breaker.policy().enforce.ppm() == 0,
            failed_ppm: window.failure_rate_ppm,
            slow_ppm: window.slow_rate_ppm,
            latency: latency.as_ref().and_then(|latency| latency.quantiles),
            warning: latency.and_then(|latency| latency.warning),
            first_cause: self.warnings.cause(now, view.name.as_str()).map(str::to_owned),
            in_flight: view.in_flight.saturating_add(self.in_flight.of(&view.name)),
            has_endpoints: view.children > 0,
            reduced_instances: self
                .reduced_instances(now, &view.name)
                .into_iter()
                .map(|(_, instance)| instance)
                .collect(),
            totals: view.totals,
            outage_stats: self.recorder.ledger().outage_stats_of(&view.name).unwrap_or_default(),
            monitoring: self.engine.config.monitoring_for(&view.name),
        }
    }

    pub(crate) fn latency(&self, now: MonoTime, which: Selection<'_>) -> Result<Response, Failure> {
        let (services, next) = self.known_of(which, |name| self.latency_of(now, name), |latency| &latency.service)?;
        Ok(Response::Latency(LatencyPage { services, next }))
    }

    /// The service's latency quantiles and warning, if it has either.
    pub(crate) fn latency_of(&self, now: MonoTime, name: &ServiceName) -> Option<ServiceLatency> {
        let quantiles = quantiles(&self.engine.services().latency_of(now, name));
        let warning = self.warnings.warning(now, name.as_str()).map(|warning| WarningStatus {
            ago_ms: millis(now.since(warning.since)),
            failing: warning.failing,
            first_cause: warning.first_cause.into(),
        });
        let is_known = quantiles.is_some() || warning.is_some();
        is_known.then(|| ServiceLatency { service: name.to_string(), quantiles, warning })
    }

    pub(crate) fn baseline(&self, now: MonoTime, which: Selection<'_>) -> Result<Response, Failure> {
        let (services, next) =
            self.known_of(which, |name| self.baseline_of(now, name), |baseline| &baseline.service)?;
        Ok(Response::Usual(BaselinePage { services, next }))
    }

    /// The service's baseline failure rate, exceeded latency limit and deploy, if it has any of them.
    fn baseline_of(&self, now: MonoTime, name: &ServiceName) -> Option<ServiceBaseline> {
        let breaker = &self.engine.services().view(name.as_str())?.breaker;
        let failing_ppm = breaker.baseline.as_ref().and_then(|baseline| baseline.failing(now)).map(|rate| rate.ppm());
        let exceeded = self
            .warnings
            .warning(now, name.as_str())
            .and_then(|warning| warning.exceeded)
            .map(warnings::limit_exceeded);
        let deploy = breaker.deployed(now).and_then(|hold| overrides::deploy_status(now, hold));
        let is_known = failing_ppm.is_some() || exceeded.is_some() || deploy.is_some();
        is_known.then(|| ServiceBaseline { service: name.to_string(), failing_ppm, exceeded, deploy })
    }

    /// Collects `known` for as many selected services as fit in a frame. Also returns the cursor of the next page.
    fn known_of<T: Serialize>(
        &self,
        Selection { service, after, limit }: Selection<'_>,
        known: impl Fn(&ServiceName) -> Option<T>,
        name: impl Fn(&T) -> &String,
    ) -> Result<(Vec<T>, Option<String>), Failure> {
        let limit = answers::page_limit(limit)?;
        if let Some(service) = service {
            return Ok((known(&answers::name(service)?).into_iter().collect(), None));
        }
        let after = after.map(answers::name).transpose()?;
        let names = || self.engine.services().views_after(after.as_ref()).map(|view| &view.name);
        let (services, has_more) = page(names().take(SCANNED).filter_map(known), FRAME_MAX - PAGE_RESERVE, limit);
        let next = if has_more {
            services.last().map(|last| name(last).clone())
        } else {
            let mut rest = names().skip(SCANNED - 1);
            rest.next().filter(|_| rest.next().is_some()).map(ToString::to_string)
        };
        Ok((services, next))
    }
}

fn quantiles(durations: &Durations) -> Option<Quantiles> {
    let quantile = |per_mille| durations.quantile(per_mille).map(micros);
    Some(Quantiles { p50_us: quantile(500)?, p95_us: quantile(950)?, p99_us: quantile(990)? })
}

/// Services per page, which keeps the driver busy for a fraction of a millisecond.
const MEASURED: usize = 256;

/// Most services examined for one page of latencies or baselines. A page can be empty and still have a successor.
const SCANNED: usize = 1_024;
