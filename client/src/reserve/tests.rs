//! The rule, with injected time.

mod server;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::*;

fn ms(millis: u32) -> Duration {
    Duration::from_millis(millis.into())
}

fn describe(admission: Admission) -> Value {
    match admission {
        Admission::Allow => json!("allow"),
        Admission::Reject => json!("reject"),
        Admission::WaitUntil(due) => json!(due.as_millis()),
    }
}

fn run_step(
    reserve: &mut Reserve,
    pool: &mut ServicePool,
    (endpoint, name): &mut (Endpoint, PooledName),
    step: &Value,
) -> Value {
    let number = |key: &str| step[key].as_u64().unwrap_or(0) as u32;
    let (now, took, own) = (ms(number("at")), ms(number("took")), number("own"));
    let usage = Usage {
        workers: step["workers"].as_u64().unwrap_or(32) as u32,
        total: own + number("others"),
        own,
        endpoint: own - number("siblings"),
        waiting: number("waiting"),
        own_waiting: number("own_waiting"),
        scoped: number("scoped"),
        scoped_waiting: number("scoped_waiting"),
        parallel: number("parallel"),
        is_scoped: step["is_scoped"] == true,
        has_call: step["has_call"] == true,
        has_pool: step["has_pool"] == true,
    };
    let held = Connections { own: own + number("calls"), endpoint: usage.endpoint + number("calls") };
    let role = match step["role"].as_str() {
        Some("server") => Role::Server,
        Some("job") => Role::Job,
        _ => Role::Unknown,
    };
    match step["op"].as_str().unwrap() {
        "admit" => return describe(reserve.admit(endpoint, now, usage, role)),
        "await" => return describe(reserve.awaits_agent(now, usage).map_or(Admission::Allow, Admission::WaitUntil)),
        "pool_admit" => return describe(pool.admit(name, now, held, usage, reserve)),
        "pool_size" => pool.size = number("size"),
        "pool_answer" => pool.record_answer(name, now, took, reserve),
        "adopt" => reserve.adopt(serde_json::from_value(step["known"].clone()).unwrap()),
        "sent" => reserve.record_sent(endpoint, now),
        "answer" => reserve.record_end(endpoint, now, usage, Ending::Answer, took),
        "error" => reserve.record_end(endpoint, now, usage, Ending::Error, took),
        unknown => panic!("unknown op {unknown}"),
    }
    let Learned { samples, latency_us, shortage_ppm } = reserve.learned();
    json!([samples, latency_us, shortage_ppm])
}

#[test]
fn the_reserve_follows_the_vectors() {
    let vectors: Value = serde_json::from_str(include_str!("../../../tests/data/reserve_vectors.json")).unwrap();
    for (section, is_task_queue) in [("cases", false), ("task_queue_cases", true)] {
        let cases = vectors[section].as_array().unwrap();
        assert!(!cases.is_empty());
        for case in cases {
            let (mut reserve, mut endpoints) = (Reserve { is_task_queue, ..Reserve::default() }, BTreeMap::new());
            let mut pool = ServicePool::default();
            for step in case["steps"].as_array().unwrap() {
                let endpoint = endpoints.entry(step["name"].as_str()).or_default();
                let times = step["times"].as_u64().unwrap_or(1);
                let results: Vec<Value> =
                    (0..times).map(|_| run_step(&mut reserve, &mut pool, endpoint, step)).collect();
                if let Some(expected) = step.get("expect") {
                    assert_eq!(results.last(), Some(expected), "{}: {step}", case["name"]);
                }
            }
        }
    }
}

#[test]
fn a_slowdown_becomes_usual_only_while_the_pool_has_room() {
    let alone = |own| Usage { workers: 32, total: own, own, endpoint: own, ..Usage::default() };
    for (own, becomes_usual) in [(10, true), (28, false)] {
        let (mut reserve, mut endpoint) = (Reserve::default(), Endpoint::default());
        reserve.adopt(Learned { samples: FIRST_SAMPLES, latency_us: 10_000, shortage_ppm: 0 });
        for now in (0..600_000).step_by(100).map(ms) {
            reserve.admit(&mut endpoint, now, alone(own), Role::Unknown);
            reserve.record_end(&mut endpoint, now, alone(own - 1), Ending::Answer, ms(1_500));
        }
        assert_eq!(reserve.slow() >= ms(1_500), becomes_usual);
    }
}
