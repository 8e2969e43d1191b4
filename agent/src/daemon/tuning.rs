//! Tunes policies from recorded incidents, where the configuration allows it (`tune`).
//!
//! After an incident, the service's recent incidents are replayed against the policies that `breakerctl advise` shows.
//! That takes seconds, so it runs on its own thread. The result applies until another incident favours a different
//! policy. After a restart it is derived again from the saved incidents.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{DrillReport, DrillState, IncidentReport, IncidentsPage, PastPage, Request, Response};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::upkeep::ask;
use crate::advice::{self, ServiceCalls, Verdict};
use crate::config::Config;
use crate::core::name::ServiceName;
use crate::mail::Mail;

/// Checks periodically for new incidents and tunes their services.
pub(super) async fn tune(config: watch::Receiver<Arc<Config>>, mailbox: mpsc::Sender<Mail>, stop: CancellationToken) {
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
            let Some((past, incidents, drills)) = remembered(&mailbox, &service).await else { return };
            let is_over = |report: &IncidentReport| report.incident.lasted_ms.is_some();
            let is_known = learned.get(&service).is_some_and(|known| is_alike(known, &incidents.incidents));
            if is_known || !incidents.incidents.iter().all(is_over) {
                continue;
            }
            learned.insert(service.clone(), incidents.incidents.clone());
            let (config, name) = (Arc::clone(&config), service.clone());
            let chosen = tokio::task::spawn_blocking(move || {
                let calls = ServiceCalls::remembered(name.as_str(), &past, &incidents.incidents, &drills)?;
                best(&config, &name, &calls)
            });
            if let Ok(Some(policy)) = chosen.await
                && mailbox.send(Mail::Tune { service, policy }).await.is_err()
            {
                return;
            }
        }
    }
}

/// Returns the best policy for these calls within the configured bounds, if it cuts the cost by over 10 %.
fn best(config: &Config, service: &ServiceName, calls: &ServiceCalls) -> Option<&'static str> {
    let bounds = config.tuning_for(service)?;
    let now = Verdict::of(config, service, calls).ok()?.cost();
    let (least, policy) = advice::best(config, service, calls, |policy| bounds.allows(policy))?;
    (least * 10 < now * 9).then_some(policy)
}

/// Whether both lists hold the same incidents, ignoring their ages.
fn is_alike(known: &[IncidentReport], now: &[IncidentReport]) -> bool {
    let alike =
        |(a, b): (&IncidentReport, &IncidentReport)| (a.cost, a.incident.lasted_ms) == (b.cost, b.incident.lasted_ms);
    known.len() == now.len() && known.iter().zip(now).all(alike)
}

async fn remembered(
    mailbox: &mpsc::Sender<Mail>,
    service: &ServiceName,
) -> Option<(PastPage, IncidentsPage, Vec<DrillReport>)> {
    let name = || Some(service.to_string());
    let past = ask(mailbox, Request::Past { service: name(), cluster: false }).await;
    let incidents = ask(mailbox, Request::Incidents { service: name(), cluster: false }).await;
    let drills = ask(mailbox, Request::Drills).await;
    match (past, incidents, drills) {
        (Some(Response::Past(past)), Some(Response::Incidents(incidents)), Some(Response::Drills(mut drills))) => {
            drills.retain(|drill| drill.state == DrillState::Over);
            Some((past, incidents, drills))
        }
        _ => None,
    }
}

/// How often to check for new incidents. A few minutes is soon enough for the next one.
const CHECK_EVERY: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use super::*;

    /// Ten calls a second, of which all fail for half a minute.
    fn calls() -> ServiceCalls {
        let call = |call: u64| (call * 100, Duration::from_millis(20), (600..900).contains(&call));
        ServiceCalls::made("pay", (0..3_000).map(call))
    }

    #[test]
    fn the_best_policy_is_one_within_the_bounds() {
        let service = ServiceName::parse("pay").unwrap();
        let best = |tune: &str| {
            let yaml = format!("circuit_breaker: {{tune: {tune}}}");
            best(&Config::load(&yaml, "test.yaml").unwrap(), &service, &calls())
        };
        assert_eq!(best("auto"), Some("{detection: adaptive}"), "early probes beat every fixed wait");
        let free = best("auto, recovery_mode: fixed").unwrap();
        assert!(free.contains("5s"), "a short trouble needs a short time: {free}");
        let bound = best("{recovery_timeout: 10s..1m}").unwrap();
        assert!(bound.contains("recovery_timeout: 10s"), "{bound}");
        assert_eq!(
            best("{failure_threshold: 10..10, recovery_timeout: 30s..30s}"),
            None,
            "nothing is better by a tenth"
        );
        assert_eq!(best("off"), None);
        assert_eq!(best("{failure_threshold: 100..200}"), None, "no policy is within these");
    }
}
