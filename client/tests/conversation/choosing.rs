//! Choosing among instances: with weights, with the test double, and alone.

mod agent;
mod repeating;

use std::future::ready;
use std::time::Duration;

use breaker_client::testing::FakeAgent;
use breaker_client::{BreakerEvent, CallError, CallReport, Client, LocalBreaker, RetryPolicy, Service};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use self::agent::WeighingAgent;
use crate::fake::unused_path;

const MS: Duration = Duration::from_millis(1);
const THREE: [&str; 3] = ["a", "b", "c"];

fn classify<T, E>(result: &Result<T, E>) -> CallReport {
    if result.is_ok() { CallReport::success() } else { CallReport::failure("connect") }
}

fn call<'i>(instance: &'i str, dead: &str) -> Result<&'i str, &'i str> {
    if dead.contains(instance) { Err(instance) } else { Ok(instance) }
}

/// The chosen instance, or `-` for a rejection.
fn letter<'i>(result: &Result<&'i str, CallError<&'i str>>) -> &'i str {
    if let Ok(instance) | Err(CallError::Failed(instance)) = result { instance } else { "-" }
}

async fn choices(service: &Service, instances: &[&str], dead: &str, calls: usize) -> String {
    let mut chosen = String::new();
    for _ in 0..calls {
        chosen += letter(&service.choose(instances, |instance| ready(call(instance, dead)), classify).await);
    }
    chosen
}

async fn ordered(service: &Service, dead: &str, calls: usize) -> String {
    let mut chosen = String::new();
    for _ in 0..calls {
        chosen += letter(&service.choose_in_order(&THREE, |instance| ready(call(instance, dead)), classify).await);
    }
    chosen
}

async fn lasting<'i>(service: &Service, instances: &[&'i str], time: Duration) -> &'i str {
    let work = |&instance: &&'i str| async move {
        sleep(time).await;
        call(instance, "")
    };
    letter(&service.choose(instances, work, classify).await)
}

#[track_caller]
fn assert_shares(chosen: &str, percentages: [usize; 3]) {
    let shares = THREE.map(|instance| chosen.matches(instance).count() * 100 / chosen.len());
    assert!(shares.iter().zip(percentages).all(|(share, expected)| share.abs_diff(expected) <= 4), "{shares:?}");
}

#[tokio::test(start_paused = true)]
async fn calls_follow_the_weights_unless_they_must_stay_spread() {
    let (agent, service) = WeighingAgent::start(&[("a", 3)]);
    assert_shares(&choices(&service, &THREE, "", 1_000).await, [1, 49, 49]);
    agent.weigh(&[("a", 1), ("b", 3), ("c", 0)]);
    assert_shares(&choices(&service, &THREE, "", 1_000).await, [25, 75, 0]);
    agent.weights.send_modify(|weights| weights.spread_ppm = 1_000_000);
    assert_shares(&choices(&service, &THREE, "a", 1_000).await, [50, 50, 0]);
}

#[tokio::test(start_paused = true)]
async fn even_the_first_choice_skips_all_open_instances_of_a_changing_list() {
    let names: Vec<_> = (0..1_000).map(|number| number.to_string()).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let (_agent, service) = WeighingAgent::start(&names[1..].iter().map(|name| (*name, 0)).collect::<Vec<_>>());
    for len in [1_000, 2, 300, 1] {
        assert_eq!(choices(&service, &names[..len], "", 3).await, "000");
    }
    assert_eq!(choices(&service, &names[1..], "", 1).await + &choices(&service, &[], "", 1).await, "--");
}

#[tokio::test(start_paused = true)]
async fn a_busy_instance_is_avoided_until_its_call_is_dropped() {
    let (_agent, service) = WeighingAgent::start(&[]);
    let mut hanging = Box::pin(lasting(&service, &["a"], 1_000 * MS));
    timeout(MS, &mut hanging).await.unwrap_err();
    assert!(!choices(&service, &THREE, "", 50).await.contains('a'));
    drop(hanging);
    assert!(choices(&service, &THREE, "", 50).await.contains('a'));
}

#[tokio::test(start_paused = true)]
async fn a_retry_prefers_another_instance_unless_that_is_far_worse() {
    let (_agent, service) = WeighingAgent::start(&[("c", 1)]);
    assert!(!choices(&service, &["a", "b"], "a", 100).await.contains("aa"));
    assert_shares(&choices(&service, &["a", "c"], "a", 100).await, [100, 0, 0]);
    // A job's retries need no budget.
    let (job, policy) = (service.with_wait(60_000 * MS), RetryPolicy { most: 2, ..RetryPolicy::default() });
    let retried = |_| job.choose_with_retry(policy, &["a", "b"], |instance| ready(call(instance, "a")), classify);
    assert_eq!(join_all((0..50).map(retried)).await, vec![Ok("b"); 50]);
}

#[tokio::test(start_paused = true)]
async fn an_ordered_list_leaves_only_a_failing_or_open_entry() {
    for (weights, shares) in [([30, 100, 100], [100, 0, 0]), ([10, 0, 100], [10, 0, 90]), ([0, 1, 1], [0, 99, 1])] {
        let (_agent, service) = WeighingAgent::start(&THREE.into_iter().zip(weights).collect::<Vec<_>>());
        assert_shares(&ordered(&service, "a", 500).await, shares);
    }
}

#[tokio::test(start_paused = true)]
async fn successes_are_merged_and_a_hang_is_reported_once_while_it_lasts() {
    let (agent, service) = WeighingAgent::start(&[]);
    join_all([5, 9, 7].map(|ms| lasting(&service, &["a"], ms * MS))).await;
    let mut hanging = Box::pin(lasting(&service, &["b"], 1_000 * MS));
    timeout(250 * MS, &mut hanging).await.unwrap_err();
    assert_eq!(agent.heard(), ["offered 1", "a 3 Success 9ms", "b 1 overdue"]);
    hanging.await;
    sleep(5_000 * MS).await;
    timeout(MS, lasting(&service, &["a"], 9 * MS)).await.unwrap_err();
    sleep(1_000 * MS).await;
    assert_eq!(agent.heard(), ["b 1 Success 1000ms late", "offered 1"]);
}

#[tokio::test(start_paused = true)]
async fn instance_failure_is_reported_first_even_from_an_inner_guard() {
    let (agent, service) = WeighingAgent::start(&[]);
    choices(&service, &["a"], "a", 1).await;
    let inner = |instance: &&'static str| service.call(ready(call(instance, "b")), classify);
    service.choose(&["b"], inner, |_| CallReport::success()).await.unwrap_err();
    sleep(100 * MS).await;
    assert_eq!(agent.heard(), ["offered 1", "a 1 Failure 0ms", "pay Failure", "b 1 Failure 0ms", "pay Failure"]);
}

#[tokio::test(start_paused = true)]
async fn the_call_gets_its_string_and_the_agent_a_name_without_secrets() {
    let file: serde_json::Value =
        serde_json::from_str(include_str!("../../../tests/data/instance_names.json")).unwrap();
    let cases =
        file["cases"].as_array().unwrap().iter().map(|of| ["given", "name"].map(|key| of[key].as_str().unwrap()));
    let ((agent, service), long) = (WeighingAgent::start(&[]), "€".repeat(50));
    for [given, name] in cases.chain([[&long[..], &long[..126]]]) {
        assert_eq!(choices(&service, &[given], given, 1).await, given);
        sleep(MS).await;
        assert!(agent.heard().contains(&format!("{name} 1 Failure 0ms")), "{given}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_call_takes_whichever_instance_returns() {
    let ((agent, service), began) = (WeighingAgent::start(&[("a", 0), ("b", 0), ("c", 0)]), Instant::now());
    let service = service.with_wait(1_000 * MS);
    assert_eq!((lasting(&service, &THREE, MS).await, began.elapsed()), ("-", 1_000 * MS));
    let waiting = tokio::spawn(async move { choices(&service, &THREE, "", 1).await });
    sleep(500 * MS).await;
    agent.weigh(&[("a", 0), ("c", 0)]);
    assert_eq!(waiting.await.unwrap(), "b");
}

#[tokio::test(start_paused = true)]
async fn alone_a_dead_instance_gets_only_trials_and_only_all_open_the_local_breaker() {
    let service = Client::connect(unused_path()).with_local_breaker(LocalBreaker::default()).service("pay");
    assert_eq!(ordered(&service, "a", 8).await, "aaaaabbb");
    assert!(!choices(&service, &THREE, "a", 50).await.contains(['a', '-']));
    for (dead, expected) in [("a", "abb"), ("", "aaa")] {
        sleep(5_000 * MS).await;
        assert_eq!(ordered(&service, dead, 3).await, expected);
    }
    assert!(choices(&service, &THREE, "abc", 20).await.ends_with('-'));
}

#[test]
fn without_weights_a_blocking_call_silently_skips_the_instances_that_reject() {
    let agent = FakeAgent::new();
    let (client, (record, rejections)) = (agent.blocking_client().unwrap(), std::sync::mpsc::channel());
    let listener = move |event: BreakerEvent<'_>| {
        if let BreakerEvent::Rejected { service, .. } = event {
            record.send(service.to_owned()).unwrap();
        }
    };
    client.set_listener(listener).unwrap();
    let service = client.service("pay").with_wait(60_000 * MS);
    let choose = || letter(&service.choose(&THREE, |instance| call(instance, ""), classify));
    agent.open_breaker("pay");
    assert_eq!((choose(), THREE.iter().map(|of| agent.rejections(&format!("pay/{of}"))).sum::<u64>()), ("-", 1));
    agent.close_breaker("pay");
    agent.open_breaker("pay/a");
    assert_eq!(service.choose_in_order(&THREE, |instance| call(instance, ""), classify), Ok("b"));
    assert_eq!(
        service.choose_with_retry(RetryPolicy::default(), &THREE, |instance| call(instance, "b"), classify),
        Ok("c")
    );
    for (open, expected) in [("pay/b", "c"), ("pay/c", "-")] {
        agent.open_breaker(open);
        assert_eq!(choose(), expected);
    }
    assert_eq!(rejections.try_iter().collect::<Vec<_>>(), ["pay", "pay"]);
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_is_out_gets_only_its_tests_except_in_an_ordered_list() {
    let (agent, service) = WeighingAgent::start(&[]);
    agent.weights.send_modify(|weights| weights.out = vec!["a".into()]);
    assert!(!choices(&service, &THREE, "", 200).await.contains('a'));
    assert_eq!(choices(&service, &["a"], "", 2).await + &ordered(&service, "", 2).await, "aaaa");

    agent.weights.send_modify(|weights| weights.to_test = vec!["b".into(), "a".into()]);
    sleep(MS).await;
    let chosen = choices(&service, &THREE, "", 200).await;
    assert_eq!(chosen.rfind('a'), Some(0), "{chosen}");
    sleep(MS).await;
    let heard = agent.heard();
    assert_eq!(heard.iter().filter(|line| line.starts_with("testing")).collect::<Vec<_>>(), ["testing a"]);
}

#[tokio::test(start_paused = true)]
async fn a_retry_is_no_test() {
    let (agent, service) = WeighingAgent::start(&[]);
    agent.weights.send_modify(|weights| weights.out = vec!["a".into()]);
    choices(&service, &THREE, "bc", 1).await;
    agent.weights.send_modify(|weights| weights.to_test = vec!["a".into()]);
    sleep(MS).await;
    assert_eq!(choices(&service, &THREE, "", 2).await.find('a'), Some(1));
}
