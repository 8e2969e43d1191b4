//! The reserve of the application's worker pool. Of eight workers a service gets six, and no trial calls.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use breaker_client::State;
use breaker_tests::harness::{Agent, Folder, policy, wait_for};
use rustix::process::Signal;

use super::application::{Application, FINITE_DEADLINE, Language, rejection};
use super::service::Service;

pub(crate) fn start(language: Language, config: &str, workers: &str, services: &[&str]) -> (Agent, Application) {
    start_with(language, Agent::alone(config), workers, services)
}

fn start_with(language: Language, agent: Agent, workers: &str, services: &[&str]) -> (Agent, Application) {
    let variables = [("BREAKERD_WORKERS", workers), FINITE_DEADLINE];
    let mut application = Application::with_variables(language, &agent.socket(), &variables);
    application.flush();
    for service in services {
        application.ask(&format!("call {service} ok 200"));
    }
    application.flush();
    (agent, application)
}

/// Reports a service's usual latency, as an earlier process with this many workers would.
/// Calls then wait four times as long for a worker.
pub(crate) fn teach_latency(agent: &Agent, workers: u32, service: &str, latency: Duration) {
    teach(agent, workers, service, latency, 0);
}

fn teach(agent: &Agent, workers: u32, service: &str, latency: Duration, shortage_ppm: u32) {
    let latency_us = latency.as_micros();
    let report = format!("pool\t{service}\t{workers}\toption\t0\t0\t0\t0\t0\t3000\t{latency_us}\t{shortage_ppm}");
    let mut stream = UnixStream::connect(agent.socket()).unwrap();
    stream.write_all(b"BRKD\x02\x80\x02\x80").unwrap();
    stream.read_exact(&mut [0; 8]).unwrap();
    writeln!(stream, "{report}\nsync").unwrap();
    assert!(BufReader::new(stream).lines().any(|line| line.unwrap() == "synced"));
}

pub(crate) fn assert_hang_stops_at_the_share(application: &mut Application) {
    assert_eq!(application.ask("burst pay 8"), "6");
    let answer = application.call("pay", "ok");
    let (retry_ms, message) = rejection(&answer);
    assert!(retry_ms == 0 && message.contains("slow calls hold 6 of 8 workers, and the rest are reserved"), "{answer}");
}

pub(crate) fn hanging_services_leave_a_worker_for_others(language: Language) {
    let (agent, mut application) = start(language, &policy(""), "8", &["pay", "search", "stock"]);
    // An open stream holds no worker.
    let (service, hosts) = (Service::start(), std::slice::from_mut(&mut application));
    service.call(hosts, "get URL/ok", "200");
    hosts[0].flush();
    service.call(hosts, "hold URL/events */*", "ok");
    wait_for("the stream", || (service.requests() == 2).then_some(()));
    wait_for("its headers", || (application.status(&agent, &service.address.to_string()).in_flight == 0).then_some(()));

    assert_hang_stops_at_the_share(&mut application);
    assert_eq!(application.call("stock", "ok"), "ok");
    assert_eq!(application.ask("burst search 2"), "1");
    assert_eq!(application.call("page,stock,stock", "twice"), "ok", "nested guards share the last worker");
    let status = application.status(&agent, "pay");
    assert_eq!((status.state, status.window.failed), (State::Closed, 0));

    application.ask("release");
    application.until_room_for(6);
    assert_eq!(application.ask("burst pay 6"), "6");
    agent.ctl(&["disable", "pay"]).well();
    wait_for("the rule to be off", || (application.ask("burst pay 2") == "2").then_some(()));
}

pub(crate) fn a_pool_that_a_drill_has_filled_rejects_in_its_name(language: Language) {
    let (agent, mut application) = start(language, "drills: on", "8", &["pay"]);
    let mut drill =
        agent.ctl_command(&["drill", "pay", "--delay", "30s", "--for", "10m"]).stderr(Stdio::null()).spawn().unwrap();
    wait_for("the drill", || agent.ctl(&["status", "pay"]).out.contains("drill").then_some(()));
    application.flush();
    // Six calls spend the delay, and the seventh finds the pool full.
    application.work(7, "guard:pay:0");
    application.until_ended(1);
    let answer = wait_for("the drill's name", || Some(application.call("pay", "ok")).filter(|of| of.contains("drill")));
    drill.kill().unwrap();
    drill.wait().unwrap();
    assert!(rejection(&answer).1.contains("drill in progress: slow calls hold 6 of 8 workers"), "{answer}");
}

pub(crate) fn every_ending_of_a_call_frees_its_worker(language: Language) {
    let config = "drills: on\nservices: {shadowed: {circuit_breaker: {enforce: 0%}}}";
    let (agent, mut application) = start(language, config, "8", &["pay", "drilled"]);
    let mut drill = agent.ctl_command(&["drill", "drilled", "--for", "10m"]).stderr(Stdio::null()).spawn().unwrap();
    application.until_rejected("drilled");
    for names in ["drilled", "page,drilled", "shadowed", "stock", "cart,cart/a", "page,search"] {
        for action in ["ok", "ignored", "cancelled", "twice", "spoil", "timeout", "fail"] {
            application.ask(&format!("call {names} {action} 3"));
        }
    }
    drill.kill().unwrap();
    drill.wait().unwrap();
    assert_hang_stops_at_the_share(&mut application);
}

pub(crate) fn slowness_rejects_nothing_while_the_pool_has_room(language: Language) {
    let (_agent, mut application) = start(language, &policy(""), "32", &["pay"]);
    assert_eq!(application.ask("burst pay 18"), "18");
    // The calls become overdue.
    thread::sleep(Duration::from_millis(1_500));
    assert_eq!(application.call("pay", "ok"), "ok");
    application.flush();
    assert_eq!(application.ask("burst pay 5"), "5");
}

pub(crate) fn all_names_share_the_workers_of_their_service(language: Language) {
    let (_agent, mut application) = start(language, &policy(""), "8", &["pay/refund", "pay/charge"]);
    assert_eq!(application.ask("burst pay/refund 8"), "5");
    assert_eq!(application.ask("call pay/charge ok 3"), "ok");
    assert_eq!(["charge", "new"].map(|name| application.ask(&format!("burst pay/{name} 1"))), ["1", "0"]);
}

pub(crate) fn more_calls_than_workers_are_a_fan_out(language: Language) {
    // The calls must arrive before the first ones have waited in vain.
    let agent = Agent::alone(&policy(""));
    teach_latency(&agent, 8, "pay", Duration::from_secs(1));
    let (_agent, mut application) = start_with(language, agent, "8", &["pay", "stock"]);
    assert_eq!(["pay 20", "stock 4"].map(|calls| application.ask(&format!("burst {calls}"))), ["20", "4"]);
    application.ask("release");
    application.ask("call pay ok 30");
    assert_hang_stops_at_the_share(&mut application);
}

pub(crate) fn requests_with_parallel_calls_stop_at_the_share(language: Language) {
    let (agent, mut application) = start(language, &policy(""), "8", &["pay", "stock"]);
    assert_eq!(application.ask("requests pay 8 3 0 scoped"), "18");
    assert!(rejection(&application.call("pay", "ok")).1.contains("slow calls hold 6 of 8 workers"));
    wait_for("the report", || application.status(&agent, "pay").reason.filter(|of| of.text.contains("6 of 8 workers")));
    assert_eq!(application.call("stock", "ok"), "ok");
}

pub(crate) fn the_parallel_calls_of_a_request_hold_one_worker(language: Language) {
    let (_agent, mut application) = start(language, &policy(""), "16", &["pay", "db/orders", "db/products"]);
    for (requests, allowed) in [("pay 1 15", "15"), ("pay 12 4", "48"), ("db/orders 1 15", "15")] {
        assert_eq!(application.ask(&format!("requests {requests} 0 scoped")), allowed, "{requests}");
        application.ask("release");
    }
}

pub(crate) fn parallel_calls_to_a_locked_table_leave_connections_to_another(language: Language) {
    let (_agent, mut application) = start(language, &policy(""), "10", &["db/orders", "db/products"]);
    // The reserve judges a request by the calls of those before it, so each of those must have made both.
    let allowed = [1, 1, 1, 12].map(|requests| application.ask(&format!("requests db/orders {requests} 2 0 scoped")));
    assert_eq!(allowed, ["2", "2", "2", "0"]);
    assert_eq!(application.call("db/products", "ok"), "ok");
}

pub(crate) fn slow_parallel_calls_beside_another_name_wait_for_their_first_answer(language: Language) {
    let (_agent, mut application) = start(language, &policy(""), "8", &["db/orders", "db/products"]);
    assert_eq!(application.ask("requests db/orders 4 4 1500 scoped"), "16");
}

pub(crate) fn a_burst_of_calls_that_answer_within_their_wait_loses_nothing(language: Language) {
    for scope in ["plain", "scoped"] {
        let agent = Agent::alone(&policy(""));
        teach_latency(&agent, 10, "db", Duration::from_mins(15));
        let (_agent, mut application) = start_with(language, agent, "10", &["db/orders", "db/products"]);
        assert_eq!(application.ask(&format!("requests db/orders 60 1 350 {scope}")), "60", "{scope}");
    }
}

pub(crate) fn a_new_process_starts_from_what_the_agent_knows(language: Language) {
    let (agent, _earlier) = start(language, &policy(""), "8", &["pay"]);
    let mut application = Application::with_workers(language, &agent.socket(), "8");
    // This fetches what the agent knows, for which a burst would wait only briefly. A cancelled call teaches nothing.
    application.flush();
    application.call("pay", "cancelled");
    application.flush();
    assert_hang_stops_at_the_share(&mut application);
}

/// Starts two processes that know no size, and lets the first one's calls to `pay` hang until the agent limits them.
/// Also returns when those began.
pub(crate) fn hang_without_a_size(language: Language) -> (Agent, [Application; 2], Instant) {
    let (agent, first) = start(language, &policy(""), "", &[]);
    let mut applications = [first, Application::with_workers(language, &agent.socket(), "")];
    for application in &mut applications {
        application.flush();
        application.ask("call pay ok 15");
        application.flush();
    }
    let began = Instant::now();
    applications[0].ask("burst pay 18");
    wait_for("the limit", || applications[0].status(&agent, "pay").reason);
    applications[1].flush();
    (agent, applications, began)
}

pub(crate) fn without_a_size_calls_wait_through_a_pause(language: Language) {
    let (agent, [mut first, mut second], began) = hang_without_a_size(language);
    let hanging = first.status(&agent, "pay").in_flight;
    second.send("burst pay 10");
    wait_for("a probe, or the end of the pause", || {
        let status = first.status(&agent, "pay");
        (status.in_flight > hanging || status.rejected > 0).then_some(())
    });
    first.ask("release");
    first.flush();
    let pause = began.elapsed();
    let allowed: u64 = second.receive("burst pay 10").parse().unwrap();
    // The agent rejects calls only once a hang is about 3 s old.
    assert!(allowed == 10 || pause >= Duration::from_millis(2_500), "{allowed} after {pause:?}");
    assert_eq!(second.status(&agent, "pay").rejected, 10 - allowed);
}

pub(crate) fn without_a_size_calls_are_rejected_in_a_hang(language: Language) {
    let (agent, [_first, mut second], _) = hang_without_a_size(language);
    // The agent suspends its limit while a process reports that it runs late.
    let mut rejected = 0;
    wait_for("most calls of a burst to be rejected", || {
        let allowed: u64 = second.ask("burst pay 10").parse().unwrap();
        rejected += 10 - allowed;
        (allowed <= 4).then_some(())
    });
    assert_eq!(second.status(&agent, "pay").rejected, rejected);
}

pub(crate) fn a_batch_may_fill_the_pool_but_request_scopes_may_not(language: Language) {
    let agent = Agent::alone(&policy(""));
    teach(&agent, 8, "import", Duration::from_millis(10), 1_000_000);
    let (_agent, mut application) = start_with(language, agent, "8", &["import"]);
    assert_eq!(application.ask("burst import 8"), "8");
    application.ask("release");
    application.ask("call import ok 3");
    assert_eq!(application.ask("requests import 8 1 0 scoped"), "6");
}

pub(crate) fn request_scopes_have_their_reserve_before_the_first_answer(language: Language) {
    let (_agent, mut application) = start(language, &policy(""), "8", &[]);
    assert_eq!(application.ask("requests pay 8 1 0 scoped"), "6");
    assert_eq!(application.call("stock", "ok"), "ok");
}

pub(crate) fn limits_and_modes_outlast_a_frozen_agent(language: Language) {
    limits_and_modes_outlast(language, Signal::STOP);
}

pub(crate) fn limits_and_modes_outlast_a_killed_agent(language: Language) {
    limits_and_modes_outlast(language, Signal::KILL);
}

fn limits_and_modes_outlast(language: Language, signal: Signal) {
    let config = "services:
  limited: {circuit_breaker: {max_concurrent: 3}}
  shadowed: {circuit_breaker: {enforce: 0%}}
  exempt: {circuit_breaker: {adaptive_concurrency: off}}
";
    let (agent, mut application) = start(language, config, "8", &["pay", "shadowed", "exempt", "limited"]);
    assert_eq!(application.ask("burst limited 2"), "2");
    agent.signal(signal);
    application.until_state("limited", "unknown");
    wait_for("the agent's decision to expire", || (application.call("limited", "ok") == "ok").then_some(()));
    assert_eq!(application.ask("burst limited 3"), "1");
    let answer = application.call("limited", "ok");
    assert!(rejection(&answer).1.contains("3 calls in flight (max_concurrent)"), "{answer}");
    application.ask("release");
    for (service, allowed) in [("limited", "3"), ("shadowed", "8"), ("exempt", "8")] {
        assert_eq!(application.ask(&format!("burst {service} 8")), allowed, "{service}");
        application.ask("release");
    }
    assert_hang_stops_at_the_share(&mut application);
}

pub(crate) fn the_reserve_outlasts_an_agent_that_had_forced_the_service_open(language: Language) {
    let (mut agent, mut application) = start(language, &policy(""), "8", &[]);
    agent.ctl(&["force-open", "pay"]).well();
    application.until_rejected("pay");
    application.learn_limits(&["pay"]);
    agent.kill();
    wait_for("the rejection to end", || (application.call("pay", "ok") == "ok").then_some(()));
    application.ask("call pay ok 30");
    assert_hang_stops_at_the_share(&mut application);
}

pub(crate) fn a_valid_size_protects_a_process_that_never_reached_an_agent(language: Language) {
    let folder = Folder::new();
    let [mut valid, mut invalid] =
        [" 8 ", "8 threads"].map(|size| Application::with_workers(language, &folder.join("none.sock"), size));
    valid.ask("call pay ok 30");
    assert_hang_stops_at_the_share(&mut valid);
    invalid.ask("call pay ok 30");
    assert_eq!(invalid.ask("burst pay 30"), "30");
    assert_eq!([valid, invalid].map(|of| of.log().matches("BREAKERD_WORKERS").count()), [0, 1]);
}
