//! Health checks of real services: each is known dead before anybody calls it, and comes back by a real call.

use std::fs;

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Folder, Plan, Web, WebHealth, wait_for};
use tonic_health::ServingStatus;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs many seconds"]
async fn health_check_trips_an_idle_service_and_real_calls_close_it() {
    let (web, folder) = (Web::start(), Folder::new());
    let (reporter, health) = tonic_health::server::health_reporter();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("loopback is there");
    let grpc = listener.local_addr().expect("it is bound");
    let incoming = tonic::transport::server::TcpIncoming::from(listener);
    tokio::spawn(tonic::transport::Server::builder().add_service(health).serve_with_incoming(incoming));
    reporter.set_service_status("pay.v1.Pay", ServingStatus::Serving).await;
    let file = folder.write("is-well", "");
    let check = |check: String| {
        format!(
            "{{circuit_breaker: {{recovery_timeout: 5m, ramp: off, health_check: {{{check}, interval: 2s, timeout: 1900ms}}}}}}"
        )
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
        let rejected = agent.ctl(&["run", service, "--", "true"]);
        assert!(rejected.err.contains("failed health checks in a row"), "{rejected:?}");
    }

    web.be(WebHealth::Well);
    reporter.set_service_status("pay.v1.Pay", ServingStatus::Serving).await;
    folder.write("is-well", "");
    for service in services {
        // Long before the five minutes of Open are over; but only real calls close it.
        wait_for(service, || (agent.ctl(&["run", service, "--", "true"]).code == 0).then_some(()));
        assert_ne!(agent.service(service).state, State::Closed);
        (0..2).for_each(|_| drop(agent.ctl(&["run", service, "--", "true"]).well()));
        assert_eq!(agent.service(service).state, State::Closed);
    }
}

fn checked(service: &str, check: &str) -> String {
    format!("  {service}: {{circuit_breaker: {{health_check: {{{check}, interval: 200ms, timeout: 100ms}}}}}}\n")
}

#[test]
fn checks_that_cannot_start_are_reported_and_open_nothing() {
    let (web, folder) = (Web::start(), Folder::new());
    let https = format!("http: '{}'", web.url().replace("http:", "https:"));
    let cases = [
        ("no-program", "command: [/no/such/program, hunter2]".to_owned(), "No such file"),
        ("no-ca-file", format!("{https}, tls: {{ca_file: /no/such/file}}"), "cannot use the CA file"),
        ("no-roots", https, "no root certificates"),
    ];
    let services: String = cases.iter().map(|(service, check, _)| checked(service, check)).collect();
    let agent = Plan::new("alone", &format!("gossip: off\nservices:\n{services}"))
        .variable("SSL_CERT_FILE", &folder.write("roots.pem", "").display().to_string())
        .variable("SSL_CERT_DIR", &folder.path().display().to_string())
        .start();
    wait_for("attempts", || (agent.counter("health_checks_not_started") >= 15).then_some(()));
    for (service, _, why) in cases {
        agent.ctl(&["run", service, "--", "true"]).well();
        let status = agent.ctl(&["--format", "json", "status", service]).json();
        assert!(status["checks"][0]["wrong"].as_str().unwrap().contains(why), "{status}");
        assert!(agent.log().contains(why));
    }
    wait_for("the notice", || agent.notices().into_iter().find(|notice| notice.code == "health_check_cannot_start"));
    assert_eq!(agent.counter("health_checks_failed"), 0);
    assert!(!agent.log().contains("hunter2"));
}

/// The orphan leaves its process group, and records its parent once the command has exited.
#[test]
fn the_agent_adopts_and_reaps_the_orphans_of_a_command() {
    let folder = Folder::new();
    let orphan = "while [ -e /proc/$1 ]; do :; done\nread -r pid _ _ parent _ </proc/$$/stat\necho $pid $parent >>$2\n";
    let (orphan, record) = (folder.write("orphan", orphan), folder.join("record"));
    let command = format!("command: [bash, -c, 'set -m; sh {} $$ {} &']", orphan.display(), record.display());
    let agent = Agent::alone(&format!("services:\n{}", checked("db", &command)));
    let line = wait_for("an orphan", || Some(fs::read_to_string(&record).ok()?.split_once('\n')?.0.to_owned()));
    let (pid, parent) = line.split_once(' ').unwrap();
    assert_eq!(parent, agent.pid().to_string());
    wait_for("the orphan to be reaped", || (!fs::exists(format!("/proc/{pid}")).unwrap()).then_some(()));
}
