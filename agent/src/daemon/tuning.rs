//! Tunes policies from recorded incidents, where the configuration allows it (`tune`).
//!
//! After an incident, the service's recent incidents are replayed against the policies that `breakerctl advise` shows.
//! That takes seconds, so it runs on its own thread. The result applies until another policy is clearly
//! better. After a restart it is derived again from the saved incidents.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{IncidentReport, Request, Response};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::upkeep::ask;
use crate::config::Config;
use crate::core::name::ServiceName;
use crate::mail::Mail;
use crate::replay::advice::{Advice, Candidate, Evidence, SyntheticCalls};
use crate::views::Views;

/// Checks periodically for new incidents and tunes their services.
pub(super) async fn tune(
    config: watch::Receiver<Arc<Config>>,
    mailbox: mpsc::Sender<Mail>,
    views: Views,
    stop: CancellationToken,
) {
    // The incidents already evaluated, by service.
    let mut learned: BTreeMap<ServiceName, Vec<IncidentReport>> = BTreeMap::new();
    while stop.run_until_cancelled(sleep(CHECK_EVERY)).await.is_some() {
        let config = Arc::clone(&config.borrow());
        if !config.tunes() {
            continue;
        }
        let wanted = Request::Incidents { service: None, cluster: false };
        let Some(Response::Incidents(page)) = ask(&mailbox, wanted).await else { return };
        let mut services: Vec<ServiceName> =
            page.incidents.iter().filter_map(|report| ServiceName::parse(&report.incident.service).ok()).collect();
        services.sort();
        services.dedup();
        for service in services.into_iter().filter(|service| config.tuning_for(service).is_some()) {
            let Ok(history) = views.history(Some(service.as_str()), 0, false).await else { continue };
            let Some(Response::Drills(drills)) = ask(&mailbox, Request::Drills).await else { return };
            let incidents = history.incidents_page().incidents;
            let is_over = |report: &IncidentReport| report.incident.lasted_ms.is_some();
            let is_known = learned.get(&service).is_some_and(|known| is_alike(known, &incidents));
            let mut own = incidents.iter().filter(|report| report.incident.service == service.as_str());
            if is_known || !own.all(is_over) {
                continue;
            }
            learned.insert(service.clone(), incidents);
            let (config, name) = (Arc::clone(&config), service.clone());
            let chosen = tokio::task::spawn_blocking(move || {
                let calls = SyntheticCalls::of(&name, &history, &drills).ok()?;
                best(&config, &calls.evidence(&config, None))
            });
            if let Ok(Some(policy)) = chosen.await
                && mailbox.send(Mail::Tune { service, policy }).await.is_err()
            {
                return;
            }
        }
    }
}

/// Returns a policy within the configured bounds that is clearly better than the one in effect.
fn best(config: &Config, evidence: &Evidence<'_>) -> Option<&'static str> {
    let service = evidence.service();
    let bounds = config.tuning_for(service)?;
    let mut candidates = Candidate::layered(config, service);
    candidates.retain(|candidate| bounds.allows(&candidate.config.policy_of(service)));
    candidates.push(Candidate::yours(config));
    Advice::of(evidence, &candidates, &mut |_| {}).change()
}

/// Whether both lists hold the same incidents, ignoring their ages.
fn is_alike(known: &[IncidentReport], now: &[IncidentReport]) -> bool {
    let alike =
        |(a, b): (&IncidentReport, &IncidentReport)| (a.cost, a.incident.lasted_ms) == (b.cost, b.incident.lasted_ms);
    known.len() == now.len() && known.iter().zip(now).all(alike)
}

/// How often to check for new incidents. A few minutes is soon enough for the next one.
const CHECK_EVERY: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replay::advice::{ScoredCalls, ServiceCalls};

    fn service() -> ServiceName {
        ServiceName::parse("pay").unwrap()
    }

    /// The choice after an outage of four seconds, at ten calls a second.
    fn chosen(config: &Config) -> Option<&'static str> {
        let call = |call: u64| (call * 100, Duration::from_millis(20), (600..640).contains(&call));
        let calls = ServiceCalls::made("pay", (0..1_200).map(call));
        best(config, &ScoredCalls::new(&service(), &calls, config, None).into())
    }

    fn config(keys: &str) -> Config {
        Config::load(&format!("circuit_breaker: {{{keys}}}"), "test.yaml").unwrap()
    }

    #[test]
    #[ignore = "needs an optimized build"]
    fn the_chosen_policy_is_within_the_bounds() {
        let bound = chosen(&config("tune: {recovery_timeout: 10s..1m}")).unwrap();
        assert!(bound.contains("recovery_timeout: 10s"), "{bound}");
        assert_eq!(chosen(&config("tune: {failure_threshold: 10..10, recovery_timeout: 30s..30s}")), None);
        assert_eq!(chosen(&config("tune: {failure_threshold: 100..200}")), None, "no policy is within these");
        assert_eq!(chosen(&config("tune: off")), None);
    }

    #[test]
    #[ignore = "needs an optimized build"]
    fn tuning_works_in_shadow_mode_and_then_keeps_its_choice() {
        let shadow = config("tune: auto, enforce: 0%");
        assert_eq!(chosen(&shadow), Some("{detection: adaptive}"));
        let tuned = shadow.tuned(&service(), "{detection: adaptive}").unwrap();
        assert_eq!(tuned.policy_of(&service()).enforce.ppm(), 0);
        assert_eq!(chosen(&tuned), None);
    }
}
