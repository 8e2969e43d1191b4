//! Drills on real agents with a real service: the breakers of the drilled hosts act, nobody else is touched, and a real failure ends
//! it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use breaker_client::wire::{CallReport, DrillReport, DrillState, Faults, State};
use breaker_client::{CallError, Client, Connector, Options};
use breaker_tests::harness::{Agent, Cluster, PATIENCE, Web, WebHealth, eventually};

/// Calls the service for as long as the test lasts, and counts the rejections that no drill has caused.
async fn app(client: Client, url: String, real_rejections: Arc<std::sync::atomic::AtomicU64>) {
    let service = client.service("pay");
    let http = reqwest::Client::builder().no_proxy().build().expect("a client");
    let mut turns = tokio::time::interval(Duration::from_millis(20));
    turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        turns.tick().await;
        let call = service
            .call(async { http.get(&url).send().await?.error_for_status() }, |ended| match ended {
                Ok(_) => CallReport::success(),
                Err(_) => CallReport::failure("http"),
            })
            .await;
        if let Err(CallError::Rejected(rejected)) = call
            && !rejected.is_drill()
        {
            real_rejections.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
    }
}

/// The newest drill, once the agent has heard of one.
async fn newest(client: &Client) -> Option<DrillReport> {
    client.drills().await.expect("an answer").into_iter().next()
}

#[tokio::test]
async fn drill_trips_one_host_of_four_and_real_failures_end_a_drill() {
    let web = Web::start();
    let cluster = Cluster::start(
        4,
        "drills: on\ncircuit_breaker: {recovery_timeout: 1s, ramp: off, adaptive_concurrency: false}",
    );
    // A busy machine is no part of this.
    let options = Options::with_deadline(PATIENCE);
    let connect = |agent: &Agent| Client::connect_with(Connector::path(&agent.socket()), &options);
    let clients: Vec<Client> = cluster.agents.iter().map(connect).collect();
    let real_rejections = Arc::default();
    let apps: Vec<_> = clients
        .iter()
        .map(|client| tokio::spawn(app(client.clone(), web.url(), Arc::clone(&real_rejections))))
        .collect();
    let faults = Faults { fail_ppm: 1_000_000, delay_ms: 0, hosts_ppm: 250_000, for_ms: 8_000 };
    eventually("the drill to begin", || async { clients[0].drill("pay", faults).await.ok() }).await;
    let report = eventually("the drill to end", || async {
        let report = newest(&clients[3]).await?;
        (report.state == DrillState::Over && report.hosts.iter().any(|host| host.back_ms.is_some())).then_some(report)
    });
    let report = report.await;
    assert_eq!((report.has_passed(), report.hosts.len()), (Some(true), 1), "{report:?}");
    assert_eq!(real_rejections.load(std::sync::atomic::Ordering::Relaxed), 0, "only the drill rejected calls");
    let statuses = cluster.agents.iter().map(|agent| agent.service("pay"));
    let (states, rejected): (Vec<State>, Vec<u64>) = statuses.map(|status| (status.state, status.rejected)).unzip();
    assert!(states.iter().all(|state| *state == State::Closed), "{states:?}");
    assert_eq!(rejected.iter().filter(|calls| **calls > 0).count(), 1, "only the drilled host rejects: {rejected:?}");

    let faults = Faults { for_ms: 600_000, ..faults };
    clients[1].drill("pay", faults).await.expect("nothing is in its way");
    web.be(WebHealth::Failing);
    for client in &clients {
        let why = eventually("all to end it", || async {
            match newest(client).await? {
                DrillReport { state: DrillState::Broken { why }, faults, .. } if faults.for_ms == 600_000 => Some(why),
                _ => None,
            }
        });
        let why = why.await;
        assert!(why.contains("real calls to") || why.contains("pay is"), "{why}");
    }
    apps.iter().for_each(tokio::task::JoinHandle::abort);
}

#[tokio::test]
async fn a_detached_permit_waits_for_the_delay_of_a_drill() {
    let cluster = Cluster::start(1, "drills: on");
    let options = Options::with_deadline(PATIENCE);
    let client = Client::connect_with(Connector::path(&cluster.agents[0].socket()), &options);
    client.report_unasked_and_wait("pay", CallReport::success()).await.expect("an answer");
    let faults = Faults { fail_ppm: 0, delay_ms: 100, hosts_ppm: 1_000_000, for_ms: 600_000 };
    client.drill("pay", faults).await.expect("nothing is in its way");
    let asked = Instant::now();
    let permit = client.acquire_detached("pay").await.expect("an answer").expect("a permit");
    assert!(asked.elapsed() >= Duration::from_millis(100));
    let receipt = client.report_detached(permit.id.expect("it is tracked"), CallReport::success()).await;
    assert_eq!(receipt.expect("an answer").counted, 1);
}
