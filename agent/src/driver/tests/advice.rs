//! Advice from an agent's recorded history, checked against the real calls.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::replay::advice::{Advice, Candidate, ScoredCalls, ServiceCalls};

/// The calls of a service with some outages: when each began, and whether it would fail.
fn lived(rng: &mut StdRng) -> Vec<(u64, bool)> {
    let (gap_ms, usually): (u64, f64) = (rng.random_range(250..500), rng.random_range(0.0..0.03));
    let (mut calls, mut now_ms) = (Vec::new(), 0);
    for _ in 0..rng.random_range(1..4) {
        let outage_ms = 3_000.0 * 30_f64.powf(rng.random_range(0.0..1.0));
        let stretches = [(120_000, usually), (outage_ms as u64, rng.random_range(0.6..1.0)), (60_000, usually)];
        for (lasts_ms, failing) in stretches {
            let ends_ms = now_ms + lasts_ms;
            while now_ms < ends_ms {
                calls.push((now_ms, rng.random_bool(failing)));
                now_ms += gap_ms;
            }
        }
    }
    calls
}

/// Runs the calls through an agent, which refuses some, and reconstructs them from its history.
fn remembered(mut stand: Stand, calls: &[(u64, bool)]) -> Option<ServiceCalls> {
    let mut client = stand.connect(Some(1));
    for (at_ms, fails) in calls {
        stand.pass((MonoTime::START + Duration::from_millis(*at_ms)).since(stand.now));
        if let Response::Granted(Permit { id: Some(permit), .. }) = stand.acquire(&mut client, S) {
            let call = if *fails { CallReport::failure("http_503") } else { CallReport::success() };
            stand.report(&mut client, permit, call.took(TOOK));
        }
    }
    let service = Some(S.to_owned());
    let past = match stand.ask(&mut client, Request::Past { service: service.clone(), cluster: false }) {
        Response::Past(past) => past,
        other => panic!("{other:?}"),
    };
    match stand.ask(&mut client, Request::Incidents { service, cluster: false }) {
        Response::Incidents(page) => ServiceCalls::remembered(S, &past, &page.incidents, &[]),
        other => panic!("{other:?}"),
    }
}

/// The advice for a service whose policy is `base`.
fn advice(base: &str, calls: &ServiceCalls) -> Advice {
    let service = ServiceName::parse(S).unwrap();
    let config = Config::load(&format!("circuit_breaker: {base}"), "test.yaml").unwrap();
    let scored = ScoredCalls::new(&service, calls, &config);
    Advice::of(&scored, &Candidate::layered(&config, &service), &mut |_| {})
}

/// Returns the costs of the base policy, of the advised one and of the best one, summed over four services.
#[expect(clippy::print_stdout, reason = "the manual quotes these figures")]
fn costs(base: &str) -> [f64; 3] {
    let (mut rng, mut sums) = (StdRng::seed_from_u64(1), [0.0; 3]);
    for _ in 0..4 {
        let calls = lived(&mut rng);
        let Some(known) = remembered(Stand::new(), &calls) else { continue };
        let truly = advice(base, &ServiceCalls::made(S, calls.iter().map(|(at_ms, fails)| (*at_ms, TOOK, *fails))));
        let cost = |policy: Option<&str>| truly.verdict(policy.unwrap_or(truly.present)).unwrap().cost;
        let least = truly.verdicts.iter().map(|(_, verdict)| verdict.cost).fold(f64::MAX, f64::min);
        let costs = [cost(None), cost(advice(base, &known).change()), least];
        sums.iter_mut().zip(costs).for_each(|(sum, cost)| *sum += cost);
    }
    println!("{base}: the default, the advised and the best policy cost {sums:.0?}");
    sums
}

#[test]
#[ignore = "needs an optimized build"]
fn the_advised_policy_costs_little_more_than_the_default_or_the_best() {
    let [default, advised, least] = costs("{}");
    assert!(advised <= default * 1.05 && advised <= least * 1.3);
}

#[test]
#[ignore = "needs an optimized build"]
fn the_advised_policy_costs_much_less_than_a_fixed_wait() {
    let [default, advised, least] = costs("{recovery_mode: fixed}");
    assert!(advised <= default * 0.8 && advised <= least * 1.3);
}

#[test]
#[ignore = "needs an optimized build"]
fn shadow_mode_gets_the_same_advice_as_enforcement() {
    // Five calls a second for five minutes, with an outage of ten seconds.
    let calls: Vec<(u64, bool)> = (0..1_500).map(|call| (call * 200, (1_000..1_050).contains(&call))).collect();
    let mut metrics_only = Stand::new();
    let mut root = metrics_only.connect(Some(0));
    metrics_only.ask(&mut root, operate(S, WireAction::MetricsOnly));
    let stands = [
        ("enforced", Stand::new()),
        ("enforce: 0%", Stand::with("circuit_breaker: {enforce: 0%}")),
        ("a long wait", Stand::with("circuit_breaker: {enforce: 0%, recovery_timeout: 1m}")),
        ("metrics only", metrics_only),
    ];
    for (mode, stand) in stands {
        let known = remembered(stand, &calls).unwrap();
        assert!((45..=60).contains(&known.failed), "{mode}: {} failed", known.failed);
        assert_eq!(advice("{enforce: 0%}", &known).best, Some("{detection: adaptive}"), "{mode}");
    }
}

#[test]
fn a_metrics_only_incident_ends_when_calls_succeed_and_is_no_trip() {
    let mut stand = Stand::new();
    let mut root = stand.connect(Some(0));
    stand.ask(&mut root, operate(S, WireAction::MetricsOnly));
    let mut incidents_after = |call: CallReport, repeat: u32| {
        stand.ask(&mut root, Request::ReportBatch { entries: vec![entry(S, call, repeat)] });
        stand.pass(2 * SECOND);
        let Response::Incidents(page) = stand.ask(&mut root, Request::Incidents { service: None, cluster: false })
        else {
            panic!("no incidents")
        };
        let told = page.incidents.iter().map(|report| (report.cost.failed, report.incident.lasted_ms.is_some()));
        told.collect::<Vec<_>>()
    };
    assert_eq!(incidents_after(CallReport::failure("connect"), 30), [(30, false)]);
    assert_eq!(incidents_after(CallReport::success(), 100), [(30, true)]);
    let outage_stats = stand.driver.ledger.outage_stats_of(&ServiceName::parse(S).unwrap()).unwrap();
    assert_eq!((outage_stats.trips, outage_stats.recovered), (0, 0));
}

const TOOK: Duration = Duration::from_millis(20);
