//! What applications wrap their calls with: fallbacks, limits, other attempts, deadlines, threads without tokio.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use breaker_client::classify::http_answer;
use breaker_client::fallback::{Answer, FallbackCount, FallbackKind, WithFallback};
use breaker_client::wire::{CallReport, Outcome, State};
use breaker_client::{
    AcquireOptions, CallError, Client, Connector, LocalBreaker, OnAgentLoss, Options, Reach, RetryPolicy, Service,
    Standing, blocking, deadline,
};
use breaker_tests::harness::{Agent, PATIENCE, Patience, counting_policy, eventually, policy};

use crate::clock::StoppedClock;

fn client(agent: &Agent) -> Client {
    Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE))
}

fn classify<T>(ended: &Result<T, &'static str>) -> CallReport {
    match ended {
        Ok(_) => CallReport::success(),
        Err(kind) => CallReport::failure(*kind),
    }
}

/// Opens a service by failures.
async fn open(client: &Client, path: &str) {
    let service = client.service(path);
    eventually("it to open", || async {
        let ended = service.call(async { Err::<(), _>("connect") }, classify).await;
        matches!(ended, Err(CallError::Rejected(_))).then_some(())
    })
    .await;
}

#[tokio::test]
async fn each_kind_of_fallback_answers_a_rejected_call() {
    let agent = Agent::alone(&policy("failure_threshold: 2, recovery_timeout: 1h"));
    let client = client(&agent);
    let prices = client.service("prices");
    let cached = prices.with_fallback().or_cached(Duration::from_secs(60), 10, (1_000, |_: &u32| 4));
    let fresh = cached.call("eur", |_| async { Ok::<_, &str>(42) }, classify).await;
    assert_eq!(fresh, Ok(Answer::Fresh(42)));
    let one = prices.with_fallback().or_cached(Duration::from_secs(60), 1, (1_000, |_: &u32| 4));
    assert_eq!(one.call("eur", |_| async { Ok::<_, &str>(43) }, classify).await, Ok(Answer::Fresh(43)));
    open(&client, "prices").await;

    let never = |_: &Service| async { Err::<u32, _>("it is rejected") };
    assert!(matches!(cached.call("eur", never, classify).await, Ok(Answer::Cached(42, age)) if age < PATIENCE));
    assert!(matches!(cached.call("usd", never, classify).await, Err(CallError::Rejected(_))), "another question");
    assert_eq!(cached.count(FallbackKind::Cached), FallbackCount { tried: 2, succeeded: 1 });

    assert!(
        matches!(one.call("eur", never, classify).await, Ok(Answer::Cached(43, _))),
        "a cache of one answer has one"
    );

    let lesser = prices.with_fallback().or_degraded(|| async { None }).or_default(7);
    assert_eq!(lesser.call("", never, classify).await, Ok(Answer::Default(7)));
    assert_eq!(lesser.count(FallbackKind::Degraded), FallbackCount { tried: 1, succeeded: 0 });
    let estimate = prices.with_fallback().or_degraded(|| async { Some(8) });
    assert_eq!(estimate.call("", never, classify).await, Ok(Answer::Degraded(8)));
    assert_eq!(prices.with_fallback().or_off().call("", never, classify).await, Ok(Answer::Off));

    let elsewhere = prices.with_fallback().or_services(&["prices-us", "prices-eu"]);
    let ask = |service: &Service| {
        let answer = if service.path() == "prices-eu" { Ok(9) } else { Err("connect") };
        async move { answer }
    };
    assert_eq!(elsewhere.call("", ask, classify).await, Ok(Answer::Alternative(9, "prices-eu".to_owned())));

    let best = prices.with_fallback().or_best_of(&["prices-us", "prices-eu"]);
    assert_eq!(best.call("", ask, classify).await, Ok(Answer::Alternative(9, "prices-eu".to_owned())));

    drop((cached, one, lesser, estimate, elsewhere, best));
    eventually("the agent to know of all nine, and of the seven that had an answer", || async {
        let past = client.history(Some("prices"), Reach::Host).await.ok()?;
        let day = past.stretches.last().map(|day| (day.figures.fallbacks, day.figures.answered));
        (day == Some((9, 7))).then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_configuration_names_the_fallback_of_a_service() {
    let config = "services:\n  a: {circuit_breaker: {fallback: {strategy: default_value, value: [1, 2]}}}\n  \
                  b: {circuit_breaker: {fallback: {strategy: alternative_services, services: [c]}}}\n  \
                  d: {circuit_breaker: {fallback: {strategy: best_service, services: [e, c]}}}\n";
    let agent = Agent::alone(config);
    let client = client(&agent);
    let fails = |service: &Service| {
        let answer = if service.path() == "c" { Ok(vec![3]) } else { Err("connect") };
        async move { answer }
    };
    let of = |path: &'static str| {
        let service = client.service(path);
        async move { service.configured::<Vec<u8>>(Vec::len).await }
    };
    assert_eq!(of("a").await.unwrap().call("", fails, classify).await, Ok(Answer::Default(vec![1, 2])));
    assert_eq!(
        of("b").await.unwrap().call("", fails, classify).await,
        Ok(Answer::Alternative(vec![3], "c".to_owned()))
    );
    assert_eq!(
        of("d").await.unwrap().call("", fails, classify).await,
        Ok(Answer::Alternative(vec![3], "c".to_owned()))
    );
    assert_eq!(of("other").await.unwrap().call("", fails, classify).await, Err(CallError::Failed("connect")));
    let misfit = client.service("a").configured::<String>(String::len).await;
    assert!(misfit.is_err_and(|error| error.to_string().contains("default_value of a has the wrong type")));
}

#[tokio::test]
async fn excess_call_is_rejected_by_bulkhead_or_host_limit_and_not_counted() {
    let agent = Agent::alone(&counting_policy("max_concurrent: 2"));
    let (one, other) = (client(&agent), client(&agent));
    let (mine, theirs) = (one.service("reports/daily"), other.service("reports/weekly"));
    let held = (mine.acquire().await.expect("the first"), theirs.acquire().await.expect("the second"));
    let rejected = mine.acquire().await.expect_err("the third on this host");
    assert!(rejected.is_saturated() && rejected.state() == State::Closed, "{rejected}");
    let patient = AcquireOptions { wait: PATIENCE, ..AcquireOptions::default() };
    let (waits, ()) = tokio::join!(mine.acquire_with(patient), async {
        eventually("it to wait", || async { (agent.service("reports/daily").rejected > 2).then_some(()) }).await;
        held.1.success();
    });
    let held = (held.0, waits.expect("a slot came free in time"));
    drop(held.1);
    drop(other);
    eventually("the slot of a client that is gone", || async { mine.acquire().await.ok().map(drop) }).await;
    held.0.success();

    let narrow = one.service("mail").bulkhead(1, Duration::from_millis(20));
    let first = narrow.acquire().await.expect("the only one");
    let began = Instant::now();
    let rejected = narrow.acquire().await.expect_err("no slot");
    assert!(rejected.is_saturated() && began.elapsed() >= Duration::from_millis(20), "{rejected}");
    first.permit.success();
    let (waits, frees) = tokio::join!(narrow.acquire(), async { drop(first.place) });
    waits.expect("a slot came free in time");
    let () = frees;
    eventually("the outcome", || async { (agent.service("mail").window.total == 1).then_some(()) }).await;
    assert_eq!(agent.service("reports/daily").window.failed, 0);
}

#[tokio::test]
async fn a_call_is_tried_again_while_that_helps_and_the_budget_lasts() {
    let agent = Agent::alone(&policy("failure_threshold: off, failure_criteria: {error_rate: off}"));
    let client = client(&agent);
    let service = client.service("payments");
    let made = AtomicU32::new(0);
    let attempts = RetryPolicy { most: 3, pause: Duration::from_millis(1), pause_max: Duration::from_millis(1) };
    let third_time = || {
        let number = made.fetch_add(1, Ordering::Relaxed);
        async move { if number == 2 { Ok(number) } else { Err("connect") } }
    };
    assert_eq!(service.call_with_retry(attempts, third_time, classify).await, Ok(2));
    let mut calls = 0;
    for _ in 0..100 {
        let fails = || {
            calls += 1;
            async { Err::<(), _>("connect") }
        };
        assert!(service.call_with_retry(attempts, fails, classify).await.is_err());
    }
    assert!((110..=120).contains(&calls), "a tenth of them, and ten more: {calls}");
}

/// A calls B, and B calls C, which is dead. Each gives a call half a second.
#[tokio::test]
async fn service_waiting_for_a_dead_dependency_does_not_trip() {
    let agent = Agent::alone(&policy("failure_threshold: 3, timeout: 500ms, recovery_timeout: 1h"));
    let client = client(&agent);
    let (b, c) = (client.service("b"), client.service("c"));
    let clock = StoppedClock::new();
    for _ in 0..3 {
        let serve = deadline::within(Duration::from_millis(500), async {
            let dead = c.call(clock.hang::<Result<u32, &str>>(), classify).await;
            // It has time left to say so.
            Ok::<_, &str>(dead.is_err())
        });
        assert_eq!(b.call(serve, classify).await, Ok(true));
    }
    drop(clock);
    eventually("C to open", || async { (agent.service("c").state == State::Open).then_some(()) }).await;
    assert_eq!((agent.service("b").state, agent.service("b").window.failed), (State::Closed, 0));
}

#[test]
fn threads_without_tokio_are_guarded_too() {
    let agent = Agent::alone(&policy("failure_threshold: 2, recovery_timeout: 1h"));
    let connector = Connector::path(&agent.socket());
    let client = blocking::Client::connect_with(connector, &Options::with_deadline(PATIENCE)).expect("a thread");
    let service = client.service("payments");
    std::thread::scope(|threads| {
        for _ in 0..4 {
            threads.spawn(|| {
                for _ in 0..1_000 {
                    assert_eq!(service.call(|| Ok::<_, &str>(1), classify), Ok(1));
                }
            });
        }
    });
    assert!(client.client().counters().by_page > 2_000, "{:?}", client.client().counters());
    let patience = Patience::new("a rejection");
    let rejected = loop {
        patience.check();
        match service.call(|| Err::<(), _>("connect"), classify) {
            Err(CallError::Rejected(rejected)) => break rejected,
            other => assert_eq!(other, Err(CallError::Failed("connect"))),
        }
    };
    assert_eq!(rejected.state(), State::Open);
}

#[tokio::test]
async fn without_an_agent_a_client_does_as_it_was_told() {
    let mut agent = Agent::alone(&policy("failure_threshold: 1, recovery_timeout: 1h"));
    let with = |on_agent_loss| {
        let options = Options { on_agent_loss, ..Options::with_deadline(PATIENCE) };
        Client::connect_with(Connector::path(&agent.socket()), &options)
    };
    let (open_one, last, closed) =
        (with(OnAgentLoss::Open), with(OnAgentLoss::LastKnown(Duration::from_secs(600))), with(OnAgentLoss::Closed));
    open(&open_one, "dead").await;
    for client in [&last, &closed] {
        assert!(client.acquire("dead").await.is_err());
        client.acquire("well").await.expect("allowed").success();
    }
    agent.kill();
    let unguarded = eventually("the loss to be known", || async {
        open_one
            .acquire("dead")
            .await
            .ok()
            .filter(|permit| matches!(permit.standing(), Standing::Unguarded(_)))
            .map(drop)
    });
    unguarded.await;
    eventually("the loss to be known", || async { last.acquire("well").await.ok().map(drop) }).await;
    assert!(last.acquire("dead").await.is_err(), "as it was");
    eventually("calls to be rejected", || async { closed.acquire("well").await.err() }).await;
}

#[tokio::test]
async fn a_caller_without_time_opens_nothing_for_the_others() {
    let agent = Agent::alone(&counting_policy("failure_threshold: 2, timeout: 1m"));
    let client = client(&agent);
    let service = client.service("payments");
    service.acquire().await.expect("allowed").success();
    let slow = std::future::pending::<Result<(), &str>>;
    for time in [0, 0, 30, 30, 30, 30] {
        let ended = deadline::within(Duration::from_millis(time), service.call(slow(), classify)).await;
        assert!(matches!(ended, Err(CallError::Timeout(_))), "{ended:?}");
    }
    assert_eq!(service.call(async { Ok(()) }, classify).await, Ok(()));
    eventually("the outcomes", || async { (agent.service("payments").window.total == 2).then_some(()) }).await;
}

/// An answer can be a failure, such as a page that says 503.
#[tokio::test]
async fn a_bad_answer_is_neither_kept_nor_left_at_that() {
    let agent = Agent::alone("");
    let client = client(&agent);
    let by_status = |ended: &Result<u16, &str>| match ended {
        Ok(200) => CallReport::success(),
        Ok(_) | Err(_) => CallReport::failure("http_503"),
    };
    let pages = client.service("pages").with_fallback().or_cached(PATIENCE, 10, (1_000, |_: &u16| 2));
    let answers = |status| move |_: &Service| async move { Ok::<_, &str>(status) };
    assert_eq!(pages.call("/", answers(503), by_status).await, Ok(Answer::Fresh(503)), "there is none better");
    assert_eq!(pages.call("/", answers(200), by_status).await, Ok(Answer::Fresh(200)));
    assert!(matches!(pages.call("/", answers(503), by_status).await, Ok(Answer::Cached(200, _))));
    let made = AtomicU32::new(0);
    let third_time = || {
        let status = if made.fetch_add(1, Ordering::Relaxed) == 2 { 200 } else { 503 };
        async move { Ok::<_, &str>(status) }
    };
    let attempts = RetryPolicy { pause: Duration::from_millis(1), ..RetryPolicy::default() };
    assert_eq!(client.service("pages").call_with_retry(attempts, third_time, by_status).await, Ok(200));
}

/// A card that is declined is not to be charged elsewhere; and another provider that is ill has no answer.
#[tokio::test]
async fn alternative_is_called_only_after_a_failure_and_is_classified_too() {
    let agent = Agent::alone("");
    let judge = |ended: &Result<u32, &'static str>| match ended {
        Ok(503) => CallReport::failure("http_503"),
        Err("declined") => CallReport::of(Outcome::Ignored),
        ended => classify(ended),
    };
    let cards = client(&agent).service("cards").with_fallback().or_services(&["others"]).or_default(1);
    for (here, there, expected) in [
        (Err("declined"), Ok(9), Err(CallError::Failed("declined"))),
        (Err("connect"), Ok(503), Ok(Answer::Default(1))),
        (Err("connect"), Ok(9), Ok(Answer::Alternative(9, "others".to_owned()))),
    ] {
        let ask = |service: &Service| std::future::ready(if service.path() == "cards" { here } else { there });
        assert_eq!(cards.call("", ask, judge).await, expected);
    }
}

#[tokio::test]
async fn a_reload_keeps_cached_responses_and_a_cancelled_call_replaces_none() {
    let cached = |entries: u32| {
        policy(&format!(
            "failure_threshold: off, failure_criteria: {{error_rate: off}}, fallback: {{strategy: cached_response, max_age: 10m, max_entries: {entries}}}"
        ))
    };
    let agent = Agent::alone(&cached(3));
    let pages = client(&agent).service("pages").configured::<u16>(size_of_val).await.unwrap();
    let call = |key: &'static str, status: u16, outcome: Outcome| {
        let pages = pages.clone();
        tokio::spawn(async move {
            pages.call(key, |_| async move { Ok::<_, ()>(status) }, |_| CallReport::of(outcome)).await
        })
    };
    for (key, status, outcome) in
        [("a", 200, Outcome::Success), ("b", 200, Outcome::Success), ("b", 499, Outcome::Cancelled)]
    {
        assert_eq!(call(key, status, outcome).await.unwrap(), Ok(Answer::Fresh(status)));
    }
    let is_cached = async |key| matches!(call(key, 503, Outcome::Failure).await.unwrap(), Ok(Answer::Cached(200, _)));
    assert!(is_cached("a").await && is_cached("b").await);
    agent.plan().folder().write("config.yaml", cached(1));
    agent.ctl(&["reload"]).well();
    let kept = eventually("the new limit", || async {
        Some([is_cached("a").await, is_cached("b").await]).filter(|kept| *kept != [true; 2])
    });
    assert_ne!(kept.await, [false; 2]);
}

#[tokio::test]
async fn a_fan_out_shares_the_local_probe_although_the_dead_agents_page_says_open() {
    let mut agent = Agent::alone("");
    let client = client(&agent).with_local_breaker(LocalBreaker::new(1, Duration::from_millis(200)));
    let pay = client.service("pay");
    open(&client, "pay").await;
    agent.kill();
    let permit = eventually("the local breaker", || async { pay.acquire().await.ok() }).await;
    let clock = StoppedClock::new();
    permit.failure("connect");
    assert_eq!(pay.state().await, Some(State::Open));
    drop(clock);
    let work = async || {
        tokio::task::yield_now().await;
        Ok(())
    };
    let fan_out = async || tokio::try_join!(pay.call(work(), classify), pay.call(work(), classify)).or(Err("inner"));
    eventually("the recovery", || async { pay.call(fan_out(), classify).await.ok() }).await;
    assert_eq!(pay.state().await, Some(State::Closed));
}

#[tokio::test]
async fn a_result_whose_inner_guard_did_not_succeed_is_not_cached() {
    let agent = breaker_client::testing::FakeAgent::new();
    let client = agent.client();
    let pages = client.service("pages").with_fallback().or_cached(Duration::from_secs(600), 10, (1_000, |_: &u16| 2));
    for (inner, status, outcome) in
        [("pages", 200, Outcome::Success), ("pages", 429, Outcome::Throttled), ("host", 503, Outcome::Failure)]
    {
        let fetch = || client.call(inner, std::future::ready(Ok::<_, ()>(status)), |_| CallReport::of(outcome));
        pages.call("key", |_| fetch(), |_| CallReport::success()).await.unwrap();
    }
    let answer = pages.call("key", |_| async { Err(()) }, |_| CallReport::failure("connect")).await;
    assert!(matches!(answer, Ok(Answer::Cached(200, _))), "{answer:?}");
}

fn by_status<E>(ended: &Result<u16, E>) -> CallReport {
    http_answer((*ended.as_ref().unwrap_or(&500)).try_into().expect("a status"), &axum::http::HeaderMap::new())
}

/// Makes a call that ends with this status, and returns whether the cache has answered it.
async fn respond(pages: &WithFallback<u16>, key: &str, status: u16) -> bool {
    matches!(pages.call(key, |_| async { Ok::<_, ()>(status) }, by_status).await, Ok(Answer::Cached(200, _)))
}

#[tokio::test]
async fn only_a_negative_answer_evicts() {
    let agent = breaker_client::testing::FakeAgent::new();
    let client = agent.client();
    let pages = client.service("pages").with_fallback().or_cached(Duration::from_secs(600), 10, (1_000, |_: &u16| 2));
    for status in [401, 403, 404, 408, 429, 503] {
        for key in ["own", "inner", "outer"] {
            respond(&pages, key, 200).await;
        }
        respond(&pages, "own", status).await;
        let unparsable = async || client.call("host", async { Ok::<_, ()>(status) }, by_status).await.map(|_| 500);
        let nested = async || pages.call("inner", |_| unparsable(), by_status).await.map(|_| 500);
        let answer = pages.call("outer", |_| nested(), by_status).await;
        assert_eq!(matches!(answer, Ok(Answer::Cached(..))), status >= 408, "{status}");
        for key in ["own", "inner"] {
            assert_eq!(respond(&pages, key, 503).await, status >= 408, "{key} {status}");
        }
    }
    let hang = || client.call("host", std::future::pending::<Result<u16, ()>>(), by_status);
    let late = pages.call("own", |_| deadline::within(Duration::from_millis(20), hang()), by_status).await;
    assert!(matches!(late, Ok(Answer::Cached(200, _))), "{late:?}");
    pages.call("own", |_| async { Err("forbidden") }, |_| CallReport::success()).await.unwrap_err();
    assert!(!respond(&pages, "own", 503).await);
}

#[tokio::test]
async fn an_earlier_call_does_not_undo_an_eviction() {
    let agent = breaker_client::testing::FakeAgent::new();
    let service = agent.client().service("pages");
    let pages = service.with_fallback().or_cached(Duration::from_secs(600), 10, (1_000, |_: &u16| 2));
    for (key, evictions, is_cached) in [("0", 1, false), ("0", 1_100, false), ("other", 1, true)] {
        let overtaken = async || {
            let pages = pages.clone();
            let others = tokio::spawn(async move {
                for denied in 0..evictions {
                    respond(&pages, &denied.to_string(), 403).await;
                }
            });
            others.await.map(|()| 200)
        };
        pages.call(key, |_| overtaken(), by_status).await.unwrap();
        assert_eq!(respond(&pages, key, 503).await, is_cached, "{key} {evictions}");
    }
}
