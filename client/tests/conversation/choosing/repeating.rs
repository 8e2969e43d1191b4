//! When a repeatable call gets its second attempt, and whose result counts. The clock is simulated.

use std::cell::RefCell;
use std::time::Duration;

use breaker_client::{CallError, CallReport, Client, Outcome, RetryPolicy, Service, deadline};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::agent::WeighingAgent;
use super::{MS, THREE, classify};
use crate::fake::unused_path;

/// An attempt's milliseconds and outcome.
type Step = (u32, CallReport);

fn ok(ms: u32) -> Step {
    (ms, CallReport::success())
}

fn fails(ms: u32) -> Step {
    (ms, CallReport::failure("http_503"))
}

/// Returns each attempt's instance and start, and then whose result the caller got, and when.
async fn run(service: &Service, of_primary: Step, of_backup: Step) -> String {
    let (began, starts) = (Instant::now(), RefCell::new(String::new()));
    let make = |&instance: &&'static str| {
        *starts.borrow_mut() += &format!("{instance}{} ", began.elapsed().as_millis());
        let (ms, report) = if instance == "a" { of_primary.clone() } else { of_backup.clone() };
        async move {
            sleep(ms * MS).await;
            Ok::<_, ()>((instance, report))
        }
    };
    let result = service.repeatable().choose_in_order(&THREE, make, |result| result.clone().expect("it is Ok").1).await;
    format!("{}-> {}{}", starts.take(), result.map_or("timeout", |(instance, _)| instance), began.elapsed().as_millis())
}

/// Calls are then late after 30 ms.
async fn warm_up(service: &Service) {
    for _ in 0..100 {
        assert_eq!(run(service, ok(20), ok(20)).await, "a0 -> a20");
    }
    sleep(100 * MS).await;
}

async fn warm(percentages: &[(&str, u32)]) -> (WeighingAgent, Service) {
    let (agent, service) = WeighingAgent::start(percentages);
    warm_up(&service).await;
    agent.heard();
    (agent, service)
}

#[tokio::test(start_paused = true)]
async fn only_a_success_of_the_second_attempt_replaces_the_first() {
    for (first, second, expected) in [
        (fails(5), ok(20), "a0 b5 -> b25"),
        (fails(5), fails(5), "a0 b5 -> a10"),
        ((5, CallReport::of(Outcome::Timeout)), ok(20), "a0 b5 -> b25"),
        (ok(900), ok(20), "a0 b30 -> b50"),
        (ok(40), ok(20), "a0 b30 -> a40"),
        (ok(900), (5, CallReport::of(Outcome::Ignored)), "a0 b30 -> a900"),
        (fails(900), fails(5), "a0 b30 -> a900"),
        (fails(40), ok(20), "a0 b30 -> b50"),
        (fails(40), fails(20), "a0 b30 -> a50"),
    ] {
        assert_eq!(run(&warm(&[]).await.1, first, second).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_final_answer_starts_no_second_attempt_and_ends_a_running_one() {
    let (_, service) = warm(&[]).await;
    let answers = [Outcome::Ignored, Outcome::Throttled, Outcome::Cancelled].map(CallReport::of);
    for answer in answers.into_iter().chain([CallReport::failure("http_503").retry_after(Duration::ZERO)]) {
        assert_eq!(run(&service, (5, answer.clone()), ok(20)).await, "a0 -> a5");
        assert_eq!(run(&service, (40, answer), ok(20)).await, "a0 b30 -> a40");
    }
}

#[tokio::test(start_paused = true)]
async fn lateness_needs_ten_answers_and_ten_milliseconds() {
    let (_, service) = WeighingAgent::start(&[]);
    join_all((0..9).map(|_| run(&service, ok(1), ok(1)))).await;
    assert_eq!(run(&service, ok(900), ok(1)).await, "a0 -> a900");
    assert_eq!(run(&service, ok(900), ok(1)).await, "a0 b10 -> b11");
}

#[tokio::test(start_paused = true)]
async fn the_deadline_covers_both_attempts() {
    let (_, service) = warm(&[]).await;
    assert_eq!(deadline::within(100 * MS, run(&service, ok(900), ok(900))).await, "a0 b30 -> timeout90");
    let (_, cold) = WeighingAgent::start(&[]);
    assert_eq!(deadline::within(500 * MS, run(&cold, ok(900), ok(1))).await, "a0 -> timeout450");
}

#[tokio::test(start_paused = true)]
async fn the_agent_hears_of_a_loser_that_was_overtaken_or_overdue() {
    for (first, second, expected) in [
        (900, 20, "b 1 Success 20ms, a 1 overdue, a 1 Cancelled 50ms late"),
        (40, 900, "a 1 Success 40ms"),
        (400, 900, "a 1 overdue, b 1 overdue, a 1 Success 400ms late, b 1 Cancelled 370ms late"),
        (900, 400, "a 1 overdue, b 1 overdue, b 1 Success 400ms late, a 1 Cancelled 430ms late"),
    ] {
        let (agent, service) = warm(&[]).await;
        run(&service, ok(first), ok(second)).await;
        sleep(1_000 * MS).await;
        assert_eq!(agent.heard().join(", "), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_attempt_needs_a_healthy_instance_with_room_and_asks_again() {
    assert_eq!(run(&warm(&[("b", 10)]).await.1, fails(5), ok(5)).await, "a0 c5 -> c10");
    assert_eq!(run(&warm(&[("b", 10), ("c", 0)]).await.1, fails(5), ok(5)).await, "a0 -> a5");
    for (first, expected) in [(ok(900), "a0 b120 -> b125"), (fails(100), "a0 b100 -> b105")] {
        let (agent, service) = warm(&[]).await;
        agent.weights.send_modify(|weights| weights.spread_ppm = 1_000_000);
        let make_room = async {
            sleep(70 * MS).await;
            agent.weigh(&[]);
        };
        assert_eq!(tokio::join!(run(&service, first, ok(5)), make_room).0, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn late_attempts_stop_unless_they_win_and_then_the_budget_limits_them() {
    for (second, expected) in [(fails(5), 5), (ok(5), 11)] {
        let ((_, service), mut all) = (warm(&[]).await, String::new());
        for _ in 0..15 {
            all += &run(&service, (900, CallReport::of(Outcome::Ignored)), second.clone()).await;
        }
        assert_eq!(all.matches("a0 b").count(), expected, "{all}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_and_a_retry_loop_stay_within_the_budget() {
    for (wait, most) in [(60_000 * MS, 1), (Duration::ZERO, 3)] {
        let (service, calls) = (WeighingAgent::start(&[]).1.with_wait(wait), RefCell::new(0));
        let fail = |_| async { Err::<(), _>(calls.replace_with(|calls| *calls + 1)) };
        for _ in 0..200 {
            let call = || service.repeatable().choose(&THREE, fail, classify);
            let result = service.call_with_retry(RetryPolicy { most, ..RetryPolicy::default() }, call, classify).await;
            assert!(matches!(result, Err(CallError::Failed(CallError::Failed(_)))));
        }
        assert_eq!(calls.take(), 200 + 10 + 19);
    }
}

#[tokio::test(start_paused = true)]
async fn without_an_agent_five_lost_races_move_the_calls() {
    let service = Client::connect(unused_path()).service("pay");
    warm_up(&service).await;
    for _ in 0..5 {
        assert_eq!(run(&service, ok(900), ok(20)).await, "a0 b30 -> b50");
    }
    assert_eq!(run(&service, ok(900), ok(20)).await, "b0 -> b20");
}
