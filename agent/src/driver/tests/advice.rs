//! Advice from an agent's recorded history, checked against the real calls.

use breaker_client::views::{HistoryView, Outage, Period, ShadowCalls};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::history::host_report::{Cursor, Scope};
use crate::history::incidents::merge_hosts;
use crate::replay::advice::{Advice, Candidate, Evidence, NoAdvice, ScoredCalls, ServiceCalls, SyntheticCalls};
use crate::views::history::summary;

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

/// Runs the calls through an agent, which rejects some, and reconstructs them from its history.
fn remembered(mut fixture: Fixture, calls: &[(u64, bool)]) -> Result<SyntheticCalls, NoAdvice> {
    play(&mut fixture, calls);
    SyntheticCalls::of(&service(), &fixture.history(), &[])
}

fn play(fixture: &mut Fixture, calls: &[(u64, bool)]) {
    let mut client = fixture.connect(Some(1));
    for (at_ms, fails) in calls {
        fixture.pass((MonoTime::START + Duration::from_millis(*at_ms)).since(fixture.now));
        if let Response::Granted(Permit { id: Some(permit), .. }) = fixture.acquire(&mut client, S) {
            let call = if *fails { CallReport::failure("http_503") } else { CallReport::success() };
            fixture.report(&mut client, permit, call.took(TOOK));
        }
    }
}

impl Fixture {
    /// The stretches and the incidents of this host's view.
    pub(super) fn history(&mut self) -> HistoryView {
        let scope = Scope::History { service: Some(S.into()), period: Period::of(0), itemized: Vec::new() };
        let history = self.report_page(scope, Cursor::default()).history.unwrap();
        let incidents = merge_hosts([history.incidents].into_iter(), &[]).into_iter().map(summary).collect();
        HistoryView { stretches: history.figures, incidents, ..HistoryView::default() }
    }
}

fn service() -> ServiceName {
    ServiceName::parse(S).unwrap()
}

fn config(policy: &str) -> Config {
    Config::load(&format!("circuit_breaker: {policy}"), "test.yaml").unwrap()
}

/// The advice for a service whose policy is `base`.
fn advice(base: &str, evidence: &Evidence<'_>) -> Advice {
    Advice::of(evidence, &Candidate::layered(&config(base), &service()), &mut |_| {})
}

fn made(calls: &[(u64, bool)]) -> ServiceCalls {
    ServiceCalls::made(S, calls.iter().map(|(at_ms, fails)| (*at_ms, TOOK, *fails)))
}

/// Five calls a second for 100 s. From the 40th second, this share of them fails for this many seconds.
fn outage(share: f64, seconds: u64, seed: u64) -> Vec<(u64, bool)> {
    let mut rng = StdRng::seed_from_u64(seed);
    (0..500).map(|call| (call * 200, (200..200 + seconds * 5).contains(&call) && rng.random_bool(share))).collect()
}

#[test]
fn an_outage_keeps_its_failure_rate_and_its_length() {
    for (policy, share) in [("{}", 0.2), ("{}", 0.5), ("{}", 0.8), ("{}", 1.0), ("{enforce: 0%}", 0.5)] {
        let calls = outage(share, 45, 1);
        let known = remembered(Fixture::with(&format!("circuit_breaker: {policy}")), &calls).unwrap();
        let (config, made) = (config(policy), made(&calls));
        let (evidence, truly) = (known.evidence(&config, None), ScoredCalls::new(&service(), &made, &config, None));
        let (bad, true_bad) = (evidence.bad().total(), truly.bad.total());
        assert!(bad.abs_diff(true_bad) <= true_bad / 5, "{policy} at {share}: {bad} failures for {true_bad}");
        let (cost, true_cost) = (evidence.verdict(&config).cost, Evidence::from(truly).verdict(&config).cost);
        assert!((cost - true_cost).abs() <= true_cost / 3.0, "{policy} at {share}: a cost of {cost} for {true_cost}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
#[expect(clippy::print_stdout, reason = "the manual quotes these figures")]
fn the_advised_policy_is_no_worse_when_a_partial_outage_recurs() {
    let config = Config::default();
    for share in [0.2, 0.45, 0.8, 1.0] {
        let Ok(known) = remembered(Fixture::new(), &outage(share, 45, 2)) else { panic!("no calls at {share}") };
        let advice = advice("{}", &known.evidence(&config, None));
        let advised = advice.change().unwrap_or(advice.present);
        let costs = [advice.present, advised].map(|policy| {
            let config = config.tuned(&service(), policy).unwrap();
            let cost = |seed| {
                let calls = made(&outage(share, 45, seed));
                Evidence::from(ScoredCalls::new(&service(), &calls, &config, None)).verdict(&config).cost
            };
            (advice.verdict(policy).unwrap().cost, (10..15).map(cost).sum::<f64>() / 5.0)
        });
        println!("{share}: promised and real costs of the default and of {advised}: {costs:.0?}");
        assert!(costs[1].1 <= costs[0].1, "{share}");
    }
}

#[test]
fn thin_records_give_no_advice() {
    let why = |history: &HistoryView| SyntheticCalls::of(&service(), history, &[]).err();
    assert_eq!(why(&Fixture::new().history()), Some(NoAdvice::NoIncident));
    let strict = Fixture::with("circuit_breaker: {failure_threshold: 5}");
    assert_eq!(remembered(strict, &outage(1.0, 1, 1)).err(), Some(NoAdvice::FewFailures));

    let mut fixture = Fixture::new();
    play(&mut fixture, &outage(1.0, 20, 1));
    let history = fixture.history();
    let recorded = history.incidents[0].outage.unwrap();
    for (outage, expected) in [
        (Some(recorded), None),
        (None, Some(NoAdvice::Uncounted)),
        (Some(Outage { failure_ms: Some(10_000), ..recorded }), Some(NoAdvice::Hang)),
        (Some(Outage { failed: 5, calls: 5, ..recorded }), Some(NoAdvice::Uneven)),
    ] {
        let mut history = history.clone();
        history.incidents[0].outage = outage;
        assert_eq!(why(&history), expected);
    }

    let mut restarted = Fixture::new();
    restarted.driver = restarted.driver.restored(fixture.saved(), SECOND);
    assert_eq!(restarted.history().incidents[0].outage, Some(recorded));
}

#[test]
fn a_cluster_s_incident_gives_advice_only_if_one_host_reproduces_it() {
    let mut fixture = Fixture::new();
    play(&mut fixture, &outage(1.0, 20, 1));
    let mut history = fixture.history();
    let mut withheld = |failed: Option<u64>| {
        let summary = &mut history.incidents[0];
        let outage = summary.outage.as_mut().unwrap();
        outage.is_shared = true;
        if let Some(failed) = failed {
            (outage.failed, outage.calls, outage.rejected, summary.report.cost.failed) =
                (failed, failed, 3_000, failed);
        }
        let (known, config) = (SyntheticCalls::of(&service(), &history, &[]).unwrap(), Config::default());
        Advice::of(&known.evidence(&config, None), &[Candidate::yours(&config)], &mut |_| {}).withheld
    };
    assert_eq!(withheld(None), None);
    assert_eq!(withheld(Some(10)), Some(NoAdvice::Cluster), "other hosts sent the probes");
}

#[test]
fn an_incident_in_shadow_mode_counts_the_good_calls_that_enforcing_would_lose() {
    let mut fixture =
        Fixture::with("circuit_breaker: {enforce: 0%, recovery_timeout: 20s, backoff: {jitter: none}, ramp: off}");
    play(&mut fixture, &outage(1.0, 10, 1));
    let summary = fixture.history().incidents.remove(0);
    assert_eq!(summary.shadow, Some(ShadowCalls { would_avoid: 40, would_save_ms: 800, pool_full: 0 }));
    assert_eq!((summary.would_reject, summary.is_overload), (99, false));
}

/// Returns the costs of the base policy, of the advised one and of the best one, summed over four services.
#[expect(clippy::print_stdout, reason = "the manual quotes these figures")]
fn costs(base: &str) -> [f64; 3] {
    let (mut rng, mut sums) = (StdRng::seed_from_u64(1), [0.0; 3]);
    for _ in 0..4 {
        let calls = lived(&mut rng);
        let (known, config) = (remembered(Fixture::new(), &calls), config(base));
        let given = known.map(|known| advice(base, &known.evidence(&config, None)));
        let withheld = given.as_ref().map_or_else(|why| Some(*why), |given| given.withheld);
        let advised = given.ok().and_then(|given| given.change());
        let truly = advice(base, &ScoredCalls::new(&service(), &made(&calls), &config, None).into());
        let cost = |policy: Option<&str>| truly.verdict(policy.unwrap_or(truly.present)).unwrap().cost;
        let least = truly.verdicts.iter().map(|(_, verdict)| verdict.cost).fold(f64::MAX, f64::min);
        let costs = [cost(None), cost(advised), least];
        println!("{base}: {advised:?}, withheld: {withheld:?}, costs: {costs:.0?}");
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
    let mut metrics_only = Fixture::new();
    let mut root = metrics_only.connect(Some(0));
    metrics_only.ask(&mut root, operate(S, WireAction::MetricsOnly));
    let fixtures = [
        ("enforced", Fixture::new()),
        ("enforce: 0%", Fixture::with("circuit_breaker: {enforce: 0%}")),
        ("a long wait", Fixture::with("circuit_breaker: {enforce: 0%, recovery_timeout: 1m}")),
        ("metrics only", metrics_only),
    ];
    for (mode, fixture) in fixtures {
        let known = remembered(fixture, &calls).unwrap();
        let evidence = known.evidence(&config("{enforce: 0%}"), None);
        assert!((45..=60).contains(&evidence.bad().failed), "{mode}: {:?}", evidence.bad());
        assert_eq!(advice("{enforce: 0%}", &evidence).best, Some("{detection: adaptive}"), "{mode}");
    }
}

#[test]
fn a_metrics_only_incident_ends_when_calls_succeed_and_is_no_trip() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    fixture.ask(&mut root, operate(S, WireAction::MetricsOnly));
    let mut incidents_after = |call: CallReport, repeat: u32| {
        fixture.ask(&mut root, Request::ReportBatch { entries: vec![entry(S, call, repeat)] });
        fixture.pass(2 * SECOND);
        let Response::Incidents(page) = fixture.ask(&mut root, Request::Incidents { service: None, cluster: false })
        else {
            panic!("no incidents")
        };
        let told = page.incidents.iter().map(|report| (report.cost.failed, report.incident.lasted_ms.is_some()));
        told.collect::<Vec<_>>()
    };
    assert_eq!(incidents_after(CallReport::failure("connect"), 30), [(30, false)]);
    assert_eq!(incidents_after(CallReport::success(), 100), [(30, true)]);
    let outage_stats = fixture.driver.recorder.ledger().outage_stats_of(&ServiceName::parse(S).unwrap()).unwrap();
    assert_eq!((outage_stats.trips, outage_stats.recovered), (0, 0));
}

const TOOK: Duration = Duration::from_millis(20);
