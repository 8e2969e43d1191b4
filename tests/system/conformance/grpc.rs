//! The gRPC interceptors. Each language has a second application for them, whose messages are raw bytes.
//!
//! | command | does | answer |
//! |---|---|---|
//! | `call ADDRESS METHOD KIND DEADLINE_MS WAIT_MS CANCEL_MS TEXT` | sends one message, reads to the end, and flushes; a time of 0 means none | the status, the number of messages, and the rejection's code or `-` |
//! | `serve ADDRESS` | serves `/shop.Orders/Get` and `/grpc.health.v1.Health/Check`, which pass their request to `/shop.Stock/Get` twice, or until it fails | the port |

mod server;
mod stage;

use std::time::{Duration, Instant};

use breaker_client::CallReport;
use breaker_tests::harness::{free_address, wait_for};
use breaker_tests::tidy::root;
use serde_json::Value;

use super::application::NO_TRIPS;
use super::calls::create_demand;
use super::http::assert_has_kind;
use stage::{Adapter, PLAIN, Stage, Times};

macro_rules! suite {
    ($($module:ident: $adapter:ident),*) => {$(
        mod $module {
            suite!($adapter;
                statuses_count_for_the_service_as_the_table_says,
                a_stream_counts_once_by_its_end_or_when_established,
                a_hang_ends_with_its_deadline_or_cancellation,
                the_timeout_of_the_policy_interrupts_only_unary_calls,
                a_call_without_a_permit_waits_or_is_unavailable,
                a_server_names_its_services_except_health,
                a_ramp_allows_all_calls_of_a_served_request_or_none
            );
        }
    )*};
    ($adapter:ident; $($case:ident),*) => {$(
        #[test]
        fn $case() {
            super::$case(super::Adapter::$adapter);
        }
    )*};
}

suite!(go: Go, python: Python, python_aio: PythonAio, node: Node, java: Java);

const KINDS: [&str; 4] = ["unary", "server", "client", "bidi"];

fn statuses_count_for_the_service_as_the_table_says(adapter: Adapter) {
    let mut stage = Stage::start(adapter, NO_TRIPS);
    let table: Value =
        serde_json::from_slice(&std::fs::read(root().join("tests/data/outcomes.json")).unwrap()).unwrap();
    for case in table["grpc"].as_array().unwrap() {
        let (code, outcome) = (&case["code"], case["outcome"].as_str().unwrap());
        let service = format!("shop.v1.Status{code}");
        let steps = match outcome {
            "success" => "reply,0".to_owned(),
            // It counts only after a long wait, and for a stream only before the headers.
            "abandoned" => format!("pause,pause,{code}"),
            _ => code.to_string(),
        };
        for kind in KINDS {
            assert_eq!(
                stage.call(&service, kind, PLAIN, &steps),
                format!("{code} {} -", u8::from(code == 0)),
                "{kind}"
            );
        }
        // The metrics show an abandoned call as a timeout.
        let outcome = outcome.replace("abandoned", "timeout");
        assert_eq!(stage.outcomes(&service, 4), format!("{outcome} 4"), "{case}");
        if let Some(kind) = case["kind"].as_str() {
            assert_has_kind(&stage.agent, &service, kind);
        }
    }
    let dead = free_address();
    for kind in KINDS {
        assert_eq!(stage.application.ask(&format!("call {dead} /shop.Dead/{kind} {kind} 0 0 0 0")), "14 0 -");
    }
    assert_eq!(stage.outcomes("shop.Dead", 4), "failure 4");
}

fn a_stream_counts_once_by_its_end_or_when_established(adapter: Adapter) {
    let mut stage = Stage::start(adapter, NO_TRIPS);
    for kind in ["server", "bidi"] {
        for (name, steps, answer) in [("Whole", "reply,reply,reply,0", "0 3 -"), ("Empty", "0", "0 0 -")] {
            let service = format!("{kind}.{name}");
            assert_eq!(stage.call(&service, kind, PLAIN, steps), answer, "{service}");
            assert_eq!(stage.outcomes(&service, 1), "success 1", "{service}");
        }

        let (service, began) = (format!("{kind}.Broken"), Instant::now());
        assert_eq!(stage.call(&service, kind, PLAIN, "reply,13"), "13 1 -", "{service}");
        let (may_be_established, outcomes) = (began.elapsed() >= Duration::from_secs(1), stage.outcomes(&service, 1));
        assert!(outcomes == "failure 1" || may_be_established && outcomes == "success 1", "{service}: {outcomes}");

        let mut services = (0..).map(|number| format!("{kind}.Left{number}"));
        let service = wait_for("a stream that is left after its message", || {
            let times = Times { cancel: 900, ..PLAIN };
            services.next().filter(|service| stage.call(service, kind, times, "reply,hang") == "1 1 -")
        });
        assert_eq!(stage.outcomes(&service, 1), "success 1", "{service}");
    }
    stage.begin("shop.Endless", "server", PLAIN, "reply,hang");
    assert_eq!(stage.outcomes("shop.Endless", 1), "success 1");
}

fn a_hang_ends_with_its_deadline_or_cancellation(adapter: Adapter) {
    let mut stage = Stage::start(adapter, NO_TRIPS);
    for kind in KINDS {
        // Even a call that begins a second late must have hung by then.
        for (name, times, answer, outcomes) in [
            ("Late", Times { deadline: 2_000, ..PLAIN }, "4 0 -", "timeout 1"),
            ("Left", Times { cancel: 2_000, ..PLAIN }, "1 0 -", "timeout 1"),
        ] {
            let service = format!("{kind}.{name}");
            assert_eq!(stage.call(&service, kind, times, "hang"), answer, "{service}");
            assert_eq!(stage.outcomes(&service, 1), outcomes, "{service}");
        }
        for deadline in [0, 600_000] {
            assert_eq!(stage.call("shop.Stock", kind, Times { deadline, ..PLAIN }, "reply,0"), "0 1 -");
            assert_eq!(stage.server.requests().pop().unwrap().contains_key("grpc-timeout"), deadline > 0, "{kind}");
        }
    }
}

fn the_timeout_of_the_policy_interrupts_only_unary_calls(adapter: Adapter) {
    let mut stage = Stage::start(adapter, &format!("{NO_TRIPS}, timeout: 100ms"));
    for deadline in [0, 600_000] {
        assert_eq!(stage.call("shop.Stock", "unary", Times { deadline, ..PLAIN }, "hang"), "4 0 -");
    }
    assert_eq!(stage.outcomes("shop.Stock", 2), "timeout 2");
    for kind in &KINDS[1..] {
        assert_eq!(stage.call("shop.Stock", kind, PLAIN, "pause,reply,0"), "0 1 -", "{kind}");
    }
}

fn a_call_without_a_permit_waits_or_is_unavailable(adapter: Adapter) {
    let mut stage = Stage::start(adapter, NO_TRIPS);
    for kind in KINDS {
        let (service, patient) = (format!("{kind}.Stock"), Times { wait: 600_000, ..PLAIN });
        stage.force_open(&service);
        let sent = stage.server.requests().len();
        for (times, answer) in [
            (PLAIN, "14 0 operator"),
            (Times { wait: 100, ..PLAIN }, "14 0 operator"),
            (Times { deadline: 300, ..patient }, "4 0 -"),
            (Times { cancel: 100, ..patient }, "1 0 -"),
        ] {
            assert_eq!(stage.call(&service, kind, times, "reply,0"), answer, "{kind} {times:?}");
        }
        until_waiting(&stage, &service, false);
        stage.begin(&service, kind, patient, "reply,0");
        until_waiting(&stage, &service, true);
        stage.agent.ctl(&["force-close", &service]).well();
        assert_eq!(stage.application.receive(kind), "0 1 -", "{kind}");
        assert_eq!(
            (stage.outcomes(&service, 1).as_str(), stage.server.requests().len()),
            ("success 1", sent + 1),
            "{kind}"
        );
    }
}

fn until_waiting(stage: &Stage, service: &str, is_waiting: bool) {
    let series = format!("breakerd_calls_waiting{{service=\"{service}\"}} 1");
    wait_for(&format!("{series} to be {is_waiting}"), || {
        (stage.agent.http_socket().get("/metrics").send().body.contains(&series) == is_waiting).then_some(())
    });
}

/// An unnamed application takes the name of the first service that it serves.
fn a_server_names_its_services_except_health(adapter: Adapter) {
    let mut stage = Stage::start(adapter, NO_TRIPS);
    let port = stage.serve();
    assert_eq!(stage.call_served(&port, "/shop.Unknown/Get", "reply,0"), "12 0 -");
    assert_eq!(stage.call_served(&port, "/grpc.health.v1.Health/Check", "reply,0"), "0 1 -");
    assert_eq!(stage.call_served(&port, "/shop.Orders/Get", "5"), "5 0 -");
    let callers = wait_for("a named caller", || {
        assert_eq!(stage.call_served(&port, "/shop.Orders/Get", "reply,0"), "0 1 -");
        Some(stage.agent.service_view("shop.Stock").callers).filter(|callers| !callers.is_empty())
    });
    assert_eq!(callers.iter().map(|caller| &caller.service).collect::<Vec<_>>(), ["shop.Orders"]);
}

fn a_ramp_allows_all_calls_of_a_served_request_or_none(adapter: Adapter) {
    let steps: Vec<_> = (1..=100).map(|percent| format!("{percent}%")).collect();
    let ramp = format!("success_threshold: 1, ramp: {{steps: [{}]}}", steps.join(", "));
    // Only refused connections count, so that the rejections do not trip `shop.Orders`.
    let mut stage = Stage::start(
        adapter,
        &format!(
            "recovery_timeout: 1s, failure_threshold: 10, exceptions: [connect], adaptive_concurrency: on, {ramp}"
        ),
    );
    let port = stage.serve();
    assert_eq!(stage.call_served(&port, "/shop.Orders/Get", "reply,0"), "0 1 -");
    stage.agent.report(&["shop.Stock"], &CallReport::failure("connect"), 10);
    // Without demand, there would be no ramp.
    create_demand(&stage.agent, "shop.Stock");
    wait_for("the trip", || (stage.call_served(&port, "/shop.Orders/Get", "reply,0") == "14 0 -").then_some(()));
    // The probe starts the ramp, so its request's second call needs the scope. Later requests must not inherit that.
    for expected in ["0 1 -", "14 0 -"] {
        wait_for(expected, || {
            let sent = stage.server.requests().len();
            let answer = stage.call_served(&port, "/shop.Orders/Get", "reply,0");
            assert_eq!(stage.server.requests().len() - sent, if answer == "0 1 -" { 2 } else { 0 }, "{answer}");
            (answer == expected).then_some(())
        });
    }
}
