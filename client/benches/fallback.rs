//! Compares ways to choose among three alternative services whose quality changes every few minutes: a fixed order, the
//! learned ranking, and an oracle. It runs an hour of ten calls a second, in virtual time.
//!
//! None of them is dead, because a breaker would handle that.

#![expect(clippy::print_stdout, reason = "a benchmark prints")]

use std::time::Duration;

use breaker_client::fallback::Answer;
use breaker_client::wire::CallReport;
use breaker_client::{Client, Service};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};

/// Each alternative's success rate in percent and latency in milliseconds, per phase.
const PHASES: [[(u32, u64); 3]; 6] = [
    [(99, 20), (99, 40), (99, 80)],
    [(50, 300), (99, 40), (99, 80)],
    [(99, 20), (70, 40), (99, 80)],
    [(99, 500), (20, 40), (99, 80)],
    [(99, 20), (99, 40), (99, 80)],
    [(10, 20), (99, 400), (90, 80)],
];

const NAMES: [&str; 3] = ["a", "b", "c"];

const PHASE: u64 = 10 * 60;

fn main() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    let runtime = runtime.expect("a runtime");
    println!("{:<34} {:>12} {:>10} {:>12}", "an answer instead", "mean time", "p95", "none at all");
    for (name, order) in
        [("in a fixed order", Order::Fixed), ("the best of them", Order::Best), ("by who knows all", Order::Known)]
    {
        let (mut times, none) = runtime.block_on(hour(order));
        times.sort_unstable();
        let mean = times.iter().sum::<Duration>() / u32::try_from(times.len()).expect("few enough");
        let share = f64::from(none) / times.len() as f64 * 100.0;
        println!("{name:<34} {mean:>12.1?} {:>10.1?} {share:>10.2} %", times[times.len() * 95 / 100]);
    }
}

#[derive(Clone, Copy)]
enum Order {
    Fixed,
    Best,
    Known,
}

/// How long each answer took, with what was tried before, and how many had none.
async fn hour(order: Order) -> (Vec<Duration>, u32) {
    // Without an agent all calls go ahead.
    let client = Client::connect("/nonexistent/breakerd.sock");
    let main = client.service("main");
    let (fixed, best) = (main.with_fallback().or_services(&NAMES), main.with_fallback().or_best_of(&NAMES));
    let known = PHASES.map(|phase| {
        let mut order = [0, 1, 2];
        let cost = |place: &usize| phase[*place].1 * 1_000 / u64::from(phase[*place].0);
        order.sort_by_key(cost);
        main.with_fallback().or_services(&order.map(|place| NAMES[place]))
    });
    let (mut times, mut none, mut rng) = (Vec::new(), 0, StdRng::seed_from_u64(1));
    for call in 0..PHASES.len() as u64 * PHASE * 10 {
        let phase = (call / 10 / PHASE) as usize;
        let dice: [u32; 3] = rng.random();
        let ask = |service: &Service| {
            let place = NAMES.iter().position(|name| *name == service.path());
            let fares = place.map(|place| (PHASES[phase][place], dice[place] % 100));
            async move {
                let ((good, ms), dice) = fares.ok_or(())?;
                sleep(Duration::from_millis(ms)).await;
                if dice < good { Ok(()) } else { Err(()) }
            }
        };
        let classify = |ended: &Result<(), ()>| ended.map_or(CallReport::failure("none"), |()| CallReport::success());
        let with = match order {
            Order::Fixed => &fixed,
            Order::Best => &best,
            Order::Known => &known[phase],
        };
        let began = Instant::now();
        let answer = with.call("", ask, classify).await;
        none += u32::from(!matches!(answer, Ok(Answer::Alternative(..))));
        times.push(began.elapsed());
        sleep(Duration::from_millis(100)).await;
    }
    (times, none)
}
