//! Health checks of real services: each is known dead before anybody calls it, and comes back by a real call.

use std::fs;

use breaker_client::wire::State;
use breaker_tests::stage::{Agent, Folder, Web, WebHealth, wait_for};
use tonic_health::ServingStatus;

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_nobody_calls_is_known_dead_and_comes_back_by_real_calls() {
    let (web, folder) = (Web::start(), Folder::new());
    let (reporter, health) = tonic_health::server::health_reporter();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("loopback is there");
    let grpc = listener.local_addr().expect("it is bound");
    let incoming = tonic::transport::server::TcpIncoming::from(listener);
    tokio::spawn(tonic::transport::Server::builder().add_service(health).serve_with_incoming(incoming));
    reporter.set_service_status("pay.v1.Pay", ServingStatus::Serving).await;
    let file = folder.write("is-well", "");
    let check = |check: String| {
        format!("{{circuit_breaker: {{ramp: off, health_check: {{{check}, interval: 200ms, timeout: 100ms}}}}}}")
    };
    let agent = Agent::alone(&format!(
        "services:\n  by-http: {}\n  by-grpc: {}\n  by-command: {}\n",
        check(format!("http: \"{}health\"", web.url())),
        check(format!("grpc: \"{grpc}/pay.v1.Pay\"")),
        check(format!("command: [test, -e, \"{}\"]", file.display())),
    ));
    let services = ["by-http", "by-grpc", "by-command"];
    wait_for("pings", || (agent.counter("health_checks") >= 9).then_some(()));
    assert_eq!(agent.counter("health_checks_failed"), 0);

    web.be(WebHealth::Failing);
    reporter.set_service_status("pay.v1.Pay", ServingStatus::NotServing).await;
    fs::remove_file(&file).expect("it is there");
    for service in services {
        wait_for(service, || (agent.service(service).state == State::Open).then_some(()));
        let refused = agent.ctl(&["run", service, "--", "true"]);
        assert!(refused.err.contains("failed health checks in a row"), "{refused:?}");
    }

    web.be(WebHealth::Well);
    reporter.set_service_status("pay.v1.Pay", ServingStatus::Serving).await;
    folder.write("is-well", "");
    for service in services {
        // Long before the 30 seconds of Open are over; but only real calls close it.
        wait_for(service, || (agent.ctl(&["run", service, "--", "true"]).code == 0).then_some(()));
        assert_ne!(agent.service(service).state, State::Closed);
        (0..2).for_each(|_| drop(agent.ctl(&["run", service, "--", "true"]).well()));
        assert_eq!(agent.service(service).state, State::Closed);
    }
}
