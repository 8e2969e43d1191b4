//! Tests the costs of incidents and the failures avoided, as they are reported to Prometheus.

use breaker_client::wire::{FallbackKind, FallbackUse, Used};

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::outage::{CAUSES, OutageStats, STATES};
use crate::history::metrics::MeasuresPage;

fn outage_stats(fixture: &Fixture, service: &str) -> OutageStats {
    let page = fixture.driver.queries().measures(fixture.now, None);
    page.services.iter().find(|measures| measures.service.as_str() == service).expect("it is tracked").outage_stats
}

fn entered(outage_stats: &OutageStats, state: StateKind) -> u64 {
    outage_stats.entered[STATES.iter().position(|one| *one == state).unwrap()]
}

#[test]
fn rejected_calls_count_as_spared_until_the_service_comes_back() {
    let mut fixture = Fixture::with("circuit_breaker: {ramp: off, recovery_timeout: 10s, backoff: {jitter: none}}");
    let mut client = fixture.connect(Some(USER));
    fixture.trip(&mut client, S);
    for _ in 0..3 {
        assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(_)));
    }
    let used = vec![Used { service: S.into(), granted: 0, rejected: 4, under_way: 0 }];
    fixture.ask(&mut client, Request::TellUsed { services: used });
    fixture.pass(10 * SECOND);
    for _ in 0..3 {
        let permit = fixture.granted(&mut client, S);
        fixture.report(&mut client, permit, CallReport::success());
    }
    let seen = outage_stats(&fixture, S);
    assert_eq!(seen.rejected[0], 7, "{} evidence", CAUSES[0]);
    assert_eq!(seen.prevented_ppm, 3_500_000, "all calls had failed, and nobody knows when it came back");
    assert_eq!((seen.recovered, seen.recovering), (1, 10 * SECOND));
    assert_eq!((entered(&seen, StateKind::Open), entered(&seen, StateKind::Closed)), (1, 1));
}

#[test]
fn an_operators_word_spares_nothing_and_is_no_recovery() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    fixture.trip(&mut root, S);
    fixture.ask(&mut root, operate(S, WireAction::ForceOpen));
    assert!(matches!(fixture.acquire(&mut root, S), Response::Rejected(_)));
    fixture.ask(&mut root, operate(S, WireAction::ForceClose));
    let seen = outage_stats(&fixture, S);
    assert_eq!((seen.rejected[3], seen.prevented_ppm, seen.recovered), (1, 0, 0));
}

#[test]
fn the_pages_have_every_service_once() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    for hundred in 0..10 {
        let entries = (0..100).map(|n| entry(&format!("s{}", hundred * 100 + n), CallReport::success(), 2)).collect();
        fixture.ask(&mut client, Request::ReportBatch { entries });
    }
    let (mut seen, mut after) = (Vec::new(), None);
    loop {
        let MeasuresPage { services, next } = fixture.driver.queries().measures(fixture.now, after.as_ref());
        seen.extend(services.into_iter().map(|measures| (measures.service, measures.totals.ended.succeeded)));
        after = next;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(seen.len(), 1_000);
    assert!(seen.windows(2).all(|pair| pair[0].0 < pair[1].0) && seen.iter().all(|(_, calls)| *calls == 2));
}

#[test]
fn avoided_calls_are_still_counted_after_a_restart() {
    let mut fixture = Fixture::with("circuit_breaker: {backoff: {jitter: none}}");
    let mut client = fixture.connect(Some(USER));
    fixture.trip(&mut client, S);
    let saved = fixture.saved();
    let mut fixture = Fixture::with("circuit_breaker: {backoff: {jitter: none}}");
    fixture.driver = fixture.driver.restored(saved, SECOND);
    let mut client = fixture.connect(Some(USER));
    let reject = |fixture: &mut Fixture, client: &mut Client| {
        (0..4).for_each(|_| assert!(matches!(fixture.acquire(client, S), Response::Rejected(_))));
        outage_stats(fixture, S).prevented_ppm
    };
    assert_eq!(reject(&mut fixture, &mut client), 2_000_000, "as long as nothing else is known, all would fail");
    fixture.pass(60 * SECOND);
    let permit = fixture.granted(&mut client, S);
    fixture.report(&mut client, permit, CallReport::failure("http_503"));
    assert_eq!(reject(&mut fixture, &mut client), 6_000_000, "the probe has failed: those before it were spared");
}

#[test]
fn the_figures_of_all_have_the_last_calls_of_a_service_that_was_opened() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(Some(USER));
    fixture.trip(&mut client, S);
    let mut calls = |service: Option<&str>| {
        let request = Request::Past { service: service.map(str::to_owned), cluster: false };
        let Response::Past(page) = fixture.ask(&mut client, request) else { panic!("no figures") };
        page.stretches.iter().map(|stretch| stretch.figures.calls).collect::<Vec<_>>()
    };
    assert_eq!(calls(None), [10; 4]);
    assert_eq!(calls(Some(S)), [10; 4]);
}

/// Neither a rejection nor a fallback changes a state, and instances come and go without end.
#[test]
#[ignore = "needs an optimized build"]
fn accounts_of_evicted_instances_are_dropped_though_no_state_changes() {
    for is_rejected in [true, false] {
        let mut fixture = Fixture::new();
        let mut root = fixture.connect(Some(0));
        if is_rejected {
            fixture.ask(&mut root, operate(S, WireAction::ForceOpen));
        }
        let names: Vec<String> = (0..3 * SERVICES_MAX).map(|instance| format!("{S}/{instance}")).collect();
        for name in &names {
            if is_rejected {
                assert!(matches!(fixture.acquire(&mut root, name), Response::Rejected(_)));
            } else {
                fixture.ask(&mut root, Request::ReportBatch { entries: vec![entry(name, CallReport::success(), 1)] });
                let uses =
                    vec![FallbackUse { service: name.clone(), kind: FallbackKind::Cached, tried: 1, answered: 1 }];
                fixture.ask(&mut root, Request::TellFallbacks { uses });
            }
        }
        let has_account = |name: &&String| {
            fixture.driver.recorder.ledger().outage_stats_of(&ServiceName::parse(name).unwrap()).is_some()
        };
        let accounts = names.iter().filter(has_account).count();
        assert!((SERVICES_MAX - 1..=2 * SERVICES_MAX).contains(&accounts), "{accounts}, rejected: {is_rejected}");
    }
}

#[test]
fn an_open_breaker_is_reported_as_unused_until_it_is_asked_again() {
    let mut fixture = Fixture::with("circuit_breaker: {recovery_timeout: 1m}");
    let mut client = fixture.connect(Some(USER));
    let is_unused = |fixture: &Fixture| fixture.driver.queries().measures(fixture.now, None).services[0].is_unused;
    fixture.trip(&mut client, S);
    assert!(!is_unused(&fixture));
    fixture.pass(10 * SECOND);
    assert!(is_unused(&fixture));
    assert!(matches!(fixture.acquire(&mut client, S), Response::Rejected(_)));
    assert!(!is_unused(&fixture));
}
