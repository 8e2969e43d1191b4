//! Two eventful minutes on real agents: each event must show on a host that calls nothing, and in the end every view
//! and metric must agree with the callers' own log.
//!
//! `agent/src/views/tests.rs` checks the verdicts without a clock, and `system/cluster/totals.rs` the numbers.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use breaker_client::views::{CallCounts, ServiceSummary, Verdict};
use breaker_client::wire::{CallReport, Outcome};
use breaker_client::{Client, Connector, Options};
use breaker_tests::harness::{Agent, Cluster, PATIENCE, flush, wait_for, wait_until};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

const CONFIG: &str = "drills: on\nservices: {ads: {circuit_breaker: {enforce: 0%}}}";

const CALLED: [&str; 5] = ["pay", "search", "db/a", "db/b", "ads"];

/// For each failing service: how many of ten calls fail, and how.
type Faults = Mutex<BTreeMap<&'static str, (u64, CallReport)>>;

/// The calls to each top-level service.
type Log = BTreeMap<&'static str, CallCounts>;

/// Calls each service forty times a second, and returns its log.
#[tokio::main(flavor = "current_thread")]
async fn application(agent: &Agent, faults: &Faults, stop: &CancellationToken) -> Log {
    let client = Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let (mut log, mut turns) = (Log::new(), tokio::time::interval(Duration::from_millis(25)));
    for turn in (0_u64..).take_while(|_| !stop.is_cancelled()) {
        turns.tick().await;
        for name in CALLED {
            let counts = log.entry(name.split_once('/').map_or(name, |(top, _)| top)).or_default();
            let service = client.service(name);
            let Ok(permit) = service.acquire().await else {
                counts.rejected += 1;
                continue;
            };
            let fault = faults.lock().expect("no thread has panicked").get(name).cloned();
            let failure = fault.filter(|(of_ten, _)| turn * 3 % 10 < *of_ten).map(|(_, call)| call);
            *if failure.is_some() { &mut counts.failed } else { &mut counts.succeeded } += 1;
            permit.report(failure.unwrap_or_else(CallReport::success).took(Duration::from_millis(10)));
        }
    }
    flush(&client).await;
    log
}

fn wait_for_verdict(observer: &Agent, service: &str, verdict: Verdict, cause: &str) -> ServiceSummary {
    wait_until(&format!("{service} to be {verdict:?} with {cause:?}"), Duration::from_secs(60), || {
        let summary = observer.service_view(service).summary;
        let text = [&summary.cause, &summary.progress].map(|text| text.as_deref().unwrap_or_default()).join("; ");
        (summary.verdict == verdict && text.contains(cause)).then_some(summary)
    })
}

/// Plays the events in turn until each has happened and two minutes have passed.
fn play(observer: &Agent, caller: &Agent, faults: &Faults) {
    let fail = |name, of_ten, call, shown, verdict, cause| {
        faults.lock().expect("no thread has panicked").insert(name, (of_ten, call));
        wait_for_verdict(observer, shown, verdict, cause);
        faults.lock().expect("no thread has panicked").clear();
        wait_for_verdict(observer, shown, Verdict::Healthy, "");
    };
    let command = |words: &[&str], cause| {
        std::thread::scope(|scope| {
            // `drill` returns only when it is over.
            scope.spawn(|| caller.ctl(words).well());
            wait_for_verdict(observer, "pay", Verdict::Overridden, cause);
        });
        wait_for_verdict(observer, "pay", Verdict::Healthy, "");
    };
    let events: [&dyn Fn(); 6] = [
        &|| fail("pay", 10, CallReport::failure("http_503"), "pay", Verdict::Down, "HTTP 503; probes are failing"),
        &|| fail("search", 3, CallReport::of(Outcome::Throttled), "search", Verdict::Degraded, "throttled calls"),
        &|| fail("db/b", 10, CallReport::of(Outcome::Timeout), "db", Verdict::Degraded, "timeouts; 1 of 2 endpoints"),
        &|| fail("ads", 10, CallReport::failure("connect"), "ads", Verdict::Down, "calls; probes are failing"),
        &|| command(&["drill", "pay", "--hosts", "100%", "--for", "3s"], "drill: 100% of calls fail"),
        &|| command(&["force-open", "pay", "--cluster", "--for", "3s", "--reason", "audit"], "audit"),
    ];
    let began = Instant::now();
    let is_due = |(played, _): &(usize, _)| *played < events.len() || began.elapsed() < Duration::from_secs(120);
    events.iter().cycle().enumerate().take_while(is_due).for_each(|(_, event)| event());
    assert!(began.elapsed() < Duration::from_secs(290), "a view covers five minutes");
}

/// The sum of the series of a metric whose labels contain all of `labels`.
fn metric(text: &str, name: &str, labels: &[&str]) -> u64 {
    let series = text.lines().filter(|line| line.starts_with(&format!("breakerd_{name}{{")));
    let series = series.filter(|line| labels.iter().all(|label| line.contains(label)));
    series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>() as u64
}

fn total(list: &Value, pointer: &str) -> u64 {
    list.as_array().into_iter().flatten().filter_map(|item| item.pointer(pointer)?.as_u64()).sum()
}

fn assert_views(agent: &Agent, service: &str, [succeeded, failed, rejected]: [u64; 3]) {
    let view = wait_for("the views to have the last calls", || {
        Some(agent.service_view(service)).filter(|view| view.coverage.answered == 3 && view.coverage.age_ms < 100)
    });
    assert_eq!(
        [view.totals.succeeded, view.totals.failed, view.totals.rejected],
        [succeeded, failed, rejected],
        "{service}"
    );
    assert!(view.latency.is_some_and(|latency| latency.p95_us.abs_diff(10_000) <= 200), "{:?}", view.latency);

    let expected = [succeeded + failed, failed, rejected];
    let history = agent.http_socket().get(&format!("/v1/cluster/history?service={service}")).send().json();
    let figures = ["calls", "failed", "refused"].map(|name| total(&history["steps"], &format!("/figures/{name}")));
    assert_eq!(figures, expected, "the history of {service}");
    assert_eq!(total(&history["steps"], "/impact/would_reject"), view.totals.would_reject);

    let report = agent.ctl(&["--format", "json", "report", service]).well().json();
    let figures = ["calls", "failed", "refused"].map(|name| report["services"][0][name].as_u64().unwrap_or_default());
    assert_eq!(figures, [succeeded + failed + rejected, failed, rejected], "the report of {service}");

    let incidents = agent.ctl(&["--format", "json", "incidents", service]).well().json();
    assert_eq!(total(&incidents["incidents"], "/would_reject"), view.totals.would_reject, "{incidents}");
    assert_eq!(view.totals.would_reject > 0, service == "ads");
    // A drill is no incident.
    if service != "pay" {
        assert_eq!(total(&incidents["incidents"], "/cost/refused"), rejected, "{incidents}");
    }
}

#[test]
fn every_event_is_shown_and_every_number_agrees_with_the_callers() {
    let cluster = Cluster::start(3, CONFIG);
    let [a, b, observer] = &cluster.agents[..] else { panic!("there are three") };
    let (faults, stop) = (&Faults::default(), &CancellationToken::new());
    let logs = std::thread::scope(|scope| {
        let applications = [a, b].map(|agent| scope.spawn(move || application(agent, faults, stop)));
        let stopping = stop.clone().drop_guard();
        play(observer, a, faults);
        drop(stopping);
        applications.map(|application| application.join().unwrap())
    });
    for service in ["pay", "search", "db", "ads"] {
        let [of_a, of_b] =
            logs.each_ref().map(|log| [log[service].succeeded, log[service].failed, log[service].rejected]);
        for (agent, logged) in [(a, of_a), (b, of_b)] {
            let (text, name) = (agent.http_socket().get("/metrics").send().body, format!("service=\"{service}"));
            let succeeded = metric(&text, "calls_total", &[&name, "outcome=\"success"]);
            let failed = metric(&text, "calls_total", &[&name]) - succeeded;
            assert_eq!([succeeded, failed, metric(&text, "not_permitted_calls_total", &[&name])], logged, "{service}");
        }
        for agent in &cluster.agents {
            assert_views(agent, service, std::array::from_fn(|index| of_a[index] + of_b[index]));
        }
    }
}
