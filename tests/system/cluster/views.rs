//! Cluster views on real agents: every host shows the same, also one that calls nothing.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use breaker_client::views::{CallCounts, ServiceSummary, ServicesView, Verdict};
use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, Cluster, policy, wait_for};

/// What must be the same everywhere.
fn facts(view: &ServicesView) -> Vec<String> {
    let row = |of: &ServiceSummary| {
        format!("{} {:?} {:?} {:?} {:?}", of.service, of.verdict, of.since, of.cause, of.affected_hosts)
    };
    view.services.iter().map(row).collect()
}

#[test]
fn every_host_shows_the_same_start_and_cause_in_every_form() {
    let mut cluster =
        Cluster::start(4, &format!("cluster: {{recovery_timeout: 10m}}\n{}", policy("recovery_timeout: 10m")));
    let [a, b, idle, doomed] = &mut cluster.agents[..] else { panic!("there are four") };
    for agent in [&*a, &*b] {
        agent.report(&["catalog"], &CallReport::success(), 50);
        agent.report(&["pay"], &CallReport::failure("http_503"), 20);
    }
    a.ctl(&["force-open", "ads", "--reason", "wrong prices"]).well();
    let view = wait_for("all hosts to answer", || {
        Some(idle.cluster_view()).filter(|view| view.coverage.answered == 4 && view.services.len() == 3)
    });
    let causes: Vec<_> = view.services.iter().map(|of| (of.service.as_str(), of.verdict, of.affected)).collect();
    assert_eq!(causes, [("pay", Verdict::Down, 2), ("ads", Verdict::Overridden, 1), ("catalog", Verdict::Healthy, 0)]);
    assert!(view.services[1].cause.as_ref().is_some_and(|cause| cause.ends_with(": wrong prices")), "{view:?}");
    let since = view.services[0].since.clone().expect("an outage has a start");

    for agent in [&*a, &*b, &*idle] {
        wait_for("the same view", || (facts(&agent.cluster_view()) == facts(&view)).then_some(()));
        let http = agent.http_socket();
        // Any one answer may lack a host that was late.
        wait_for("the same view over HTTP", || {
            let listed = serde_json::from_value(http.get("/v1/cluster/services").send().json()).unwrap();
            let overview = serde_json::from_value(http.get("/v1/overview").send().json()["cluster"].take()).unwrap();
            (facts(&listed) == facts(&view) && facts(&overview) == facts(&view)).then_some(())
        });
        wait_for("the start in top", || {
            Some(agent.ctl(&["top"]).well().out)
                .filter(|top| top.contains(&since[11..]) && top.contains("HTTP 503 for "))
        });
        let explanation = format!("since {since}.\nCause: HTTP 503.\nAffected: 2 of 2");
        wait_for(&explanation, || agent.ctl(&["explain", "pay"]).well().out.find(&explanation));
        wait_for("the start over HTTP", || {
            (http.get("/v1/services/pay").send().json()["summary"]["since"] == *since).then_some(())
        });
    }
    assert!(idle.ctl(&["explain", "catalog"]).well().err.is_empty(), "other hosts know the name");

    doomed.kill();
    wait_for("the dead host to be missing", || {
        Some(idle.ctl(&["status", "--cluster"]).well().out).filter(|text| text.contains("3 of 4 hosts (no answer from"))
    });
}

#[test]
fn shadow_mode_counts_what_enforcing_would_have_changed_across_a_restart() {
    let mut agent = Agent::alone(&policy("enforce: 0%, recovery_timeout: 10m"));
    let took = Duration::from_millis(1);
    agent.report(&["pay"], &CallReport::failure("http_503"), 10);
    assert_eq!(agent.service("pay").state, State::Open);
    wait_for("later calls to begin after the trip", || (agent.service("pay").since_ms > 2).then_some(()));
    // These were in flight at the trip, so enforcing would not have rejected them.
    agent.report(&["pay"], &CallReport::failure("http_503").took(Duration::from_secs(60)), 5);
    agent.report(&["pay"], &CallReport::failure("http_503").took(took), 160);
    agent.report(&["pay"], &CallReport::success().took(took), 14);
    agent.ctl(&["run", "pay", "--", "true"]).well();
    for _ in 0..2 {
        let total = agent.ctl(&["--format", "json", "report"]).well().json()["shadow"][0].take();
        let figures = ["would_reject", "would_avoid", "would_lose", "would_save_ms"].map(|key| total[key].as_u64());
        assert_eq!(figures, [175, 160, 15, 160].map(Some), "{total}");
        assert_eq!(agent.service("pay").would_refuse, 175);
        let incident = agent.ctl(&["--format", "json", "incidents"]).well().json()["incidents"][0].take();
        assert_eq!(["would_avoid", "would_save_ms"].map(|key| incident["shadow"][key].as_u64()), [Some(160); 2]);
        for verb in ["incidents", "top"] {
            let text = agent.ctl(&[verb]).well().out;
            assert!(text.contains("HTTP 503") && text.contains("would have rejected 175 calls"), "{text}");
        }
        agent.signal(rustix::process::Signal::TERM);
        agent.wait_end();
        agent.start_again();
    }
    assert_eq!(agent.service_view("pay").totals, CallCounts::default(), "restored totals are not recent calls");
}

#[test]
fn the_socket_answers_a_request_for_a_view_with_one_line() {
    let agent = Agent::alone("http: off");
    let ask = |request: &[u8]| {
        let mut stream = UnixStream::connect(agent.socket()).unwrap();
        stream.write_all(&[b"BRKD\x01\x80\x01\x80", request].concat()).unwrap();
        let mut hello = [0; 8];
        stream.read_exact(&mut hello).unwrap();
        assert_eq!(&hello, b"BRKD\x01\x80\0\0");
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line).unwrap();
        serde_json::from_str::<serde_json::Value>(&line).unwrap()
    };
    assert_eq!(ask(b"{\"view\": \"services\", \"limit\": 5}\n")["Ok"]["coverage"]["answered"], 1);
    assert_eq!(ask(b"{\"view\": \"service\", \"service\": \"\"}\n")["Err"]["code"], "invalid_name");
    for invalid in [&b"{\"view\": \"services\", \"limit\": 0}\n"[..], b"\xff\n", &[b'['; 5_000]] {
        assert_eq!(ask(invalid)["Err"]["code"], "invalid_argument");
    }
}
