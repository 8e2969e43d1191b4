//! Measures the time from the agent's decision to the first rejected call of a client that calls continuously.
//!
//! The decision is an override. Timing starts before it is sent, so it includes a round trip to the agent, which is
//! also measured alone. The caller has its own core, and the agent shares its core with no busy thread. Otherwise the
//! figure would measure scheduling delay.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Instant;

use breaker_agent::config::Config;
use breaker_client::Operation;
use breaker_client::wire::Action;
use tokio::runtime::Runtime;

use crate::servers;
use crate::summary::{Aim, Row};
use crate::turns::at;

pub(crate) fn rows(socket: &Path) -> Vec<Row> {
    let cores = servers::cores();
    let [callers, agents] = [cores[0], cores[cores.len() - 1]];
    let socket = socket.with_extension("decision");
    // Threads inherit the CPU affinity of their parent.
    let measured = std::thread::spawn(move || {
        servers::stay_on(agents);
        servers::agent(socket.clone(), Config::default());
        measure(&socket, callers)
    });
    measured.join().expect("nothing here dies")
}

fn measure(socket: &Path, callers: usize) -> Vec<Row> {
    let runtime = Runtime::new().expect("a runtime starts");
    let (client, operator) = runtime.block_on(async { (crate::client(socket), crate::client(socket)) });
    runtime.block_on(crate::by_page(&client, "decided"));
    let start = Instant::now();
    // When the caller's result last changed, and in the lowest bit whether it is rejected.
    let changed = Arc::new(AtomicU64::new(0));
    let caller = {
        let (service, changed) = (client.service("decided"), Arc::clone(&changed));
        std::thread::spawn(move || {
            servers::stay_on(callers);
            let calls = async {
                let mut was_rejected = false;
                loop {
                    let is_rejected = match service.acquire().await {
                        Ok(permit) => {
                            permit.success();
                            false
                        }
                        Err(_) => true,
                    };
                    if is_rejected != was_rejected {
                        was_rejected = is_rejected;
                        let now = start.elapsed().as_nanos() as u64;
                        if changed.swap(now << 1 | u64::from(is_rejected), SeqCst) == OVER {
                            return;
                        }
                    }
                }
            };
            Runtime::new().expect("a runtime starts").block_on(calls);
        })
    };
    let say = |action| {
        let word = Operation { service: "decided".into(), action, lasting: None, reason: None };
        runtime.block_on(operator.operate(word)).expect("this process is the agent's user");
    };
    let wait_for = |rejected: u64| loop {
        let last = changed.load(SeqCst);
        if last & 1 == rejected {
            return last >> 1;
        }
        std::thread::yield_now();
    };
    let (mut seen, mut asked) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let began = start.elapsed().as_nanos() as u64;
        say(Action::ForceOpen);
        asked.push((start.elapsed().as_nanos() as u64 - began) as f64 / 1e3);
        seen.push((wait_for(1) - began) as f64 / 1e3);
        say(Action::ForceClose);
        wait_for(0);
    }
    changed.store(OVER, SeqCst);
    say(Action::ForceOpen);
    caller.join().expect("the caller ends");
    let [p50, p99] = [0.5, 0.99].map(|part| at(seen.iter().copied(), part));
    let [asked_p50, asked_p99] = [0.5, 0.99].map(|part| at(asked.iter().copied(), part));
    vec![
        Row::new("operator's word to refusal", p50, "us").to(p50 / asked_p50, "answer"),
        Row::new("operator's word to refusal, p99", p99, "us").to(p99 / asked_p99, "answer").aim(Aim::AtMost(100.0)),
    ]
}

/// A sentinel with the rejected bit clear: the caller stops at the next change.
const OVER: u64 = u64::MAX - 1;

const ROUNDS: usize = 2_000;
