//! Tracks, logs and announces when an instance becomes an outlier, and when it stops being one.
//!
//! The end is announced 30 s late, because a sick instance with few calls regains its full weight now and then.

use breaker_client::text::brief;
use breaker_client::wire::{Event, OUTLIER, OUTLIER_OVER, Reason};

use super::Driver;
use crate::core::instances::Unlisted;
use crate::core::name::ServiceName;
use crate::core::outage::FirstFailure;
use crate::core::time::MonoTime;
use crate::encoding::millis;
use crate::history::reductions::{Ended, OVER_AFTER};

impl Driver {
    pub(super) fn update_reductions(&mut self, now: MonoTime, service: &ServiceName) {
        let Some(siblings) = self.instances.of(service.as_str()) else { return };
        if siblings.outliers.names().is_empty() || !self.engine.config.policy_of(service).instance_weights {
            return;
        }
        let begun = self.reductions.update(now, service, siblings);
        let (failures, node) = (self.recorder.failures(), &self.engine.identity.node);
        self.reductions.keep_first_failures(now, service.as_str(), |instance| {
            let run = siblings.outliers.health.run(instance).filter(|run| run.calls().failed > 0.0)?;
            let of_run = FirstFailure {
                node: run.first_host.as_ref().map_or_else(|| node.clone(), ToString::to_string),
                kind: run.first_kind.clone(),
                ago: now.since(run.began),
            };
            // A partial fault has begun before its latest run.
            let of_service = failures.first(&self.engine.registry, now, node, service);
            [of_run].into_iter().chain(of_service).max_by_key(|first| first.ago)
        });
        for instance in begun {
            if let Some((_, reduced)) = self.queries().reduced_instance(now, service, &instance) {
                tracing::warn!(%service, %instance, "outlier instance: {reduced}");
                self.announce(now, &[event(service, &instance, OUTLIER, reduced.evidence())]);
            }
        }
    }

    pub(super) fn end_reductions(&mut self, now: MonoTime) {
        for Ended { service, instance, since, lasted } in self.reductions.end(now) {
            let [lasted, ago] = [lasted, OVER_AFTER].map(millis).map(brief);
            let health = self.instances.of(service.as_str()).map(|of| &of.outliers.health);
            let cause = match health.and_then(|of| of.unlisted(&instance)) {
                Some(Unlisted::Left) => "has left the DNS answer",
                Some(Unlisted::Alone) => "is the only address in the DNS answer",
                None if health.is_some_and(|of| of.has_answered_since(&instance, since)) => "answers again",
                None => "is no longer called",
            };
            tracing::info!(%service, %instance, "instance is no longer an outlier, after {lasted}: it {cause}");
            let text = format!("it {cause}, and was one for {lasted} until {ago} ago");
            self.announce(now, &[event(&service, &instance, OUTLIER_OVER, text)]);
        }
    }
}

fn event(service: &ServiceName, instance: &str, code: &str, text: String) -> Event {
    Event::Exceeded { service: format!("{service}/{instance}"), reason: Reason { code: code.to_owned(), text } }
}
