//! Advice from an agent's recorded history, checked against the real calls.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::advice::{POLICIES, ServiceCalls, Verdict};

/// The calls of a service with some outages: when each began, and whether it would fail.
fn lived(rng: &mut StdRng) -> Vec<(u64, bool)> {
    let (gap_ms, usually): (u64, f64) = (rng.random_range(100..500), rng.random_range(0.0..0.03));
    let (mut calls, mut now_ms) = (Vec::new(), 0);
    for _ in 0..rng.random_range(1..4) {
        let outage_ms = 3_000.0 * 100_f64.powf(rng.random_range(0.0..1.0));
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
fn remembered(calls: &[(u64, bool)]) -> Option<ServiceCalls> {
    let mut stand = Stand::new();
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

/// Returns the costs of the base policy, of the advised one and of the best one, for twenty services.
fn costs(base: &str) -> [u64; 3] {
    let service = ServiceName::parse(S).unwrap();
    let cost = |calls: &ServiceCalls| {
        POLICIES.map(|policy| {
            let config = Config::load(&format!("circuit_breaker: {base}"), "test.yaml").unwrap();
            Verdict::of(&config.tuned(&service, policy).unwrap(), &service, calls).unwrap().cost()
        })
    };
    let best = |costs: [u64; POLICIES.len()]| (0..costs.len()).min_by_key(|place| costs[*place]).unwrap();
    let (mut rng, mut sums) = (StdRng::seed_from_u64(1), [0; 3]);
    for _ in 0..20 {
        let calls = lived(&mut rng);
        let Some(known) = remembered(&calls) else { continue };
        let truly = cost(&ServiceCalls::made(S, calls.iter().map(|(at_ms, fails)| (*at_ms, TOOK, *fails))));
        let advised = truly[best(cost(&known))];
        sums.iter_mut().zip([truly[0], advised, truly[best(truly)]]).for_each(|(sum, cost)| *sum += cost);
    }
    sums
}

#[test]
fn the_advised_policy_costs_less_than_the_usual_one_and_little_more_than_the_best() {
    for (base, percent) in [("{}", 100), ("{recovery_mode: fixed}", 80)] {
        let [usual, advised, least] = costs(base);
        assert!(
            advised * 100 <= usual * percent && advised * 100 <= least * 130,
            "{base}: {usual}, {advised}, {least}"
        );
    }
}

const TOOK: Duration = Duration::from_millis(20);
