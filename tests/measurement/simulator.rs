//! Checks the simulator against reality: three tiers on real agents are captured, and both get the same faults.
//!
//! Each fault hits a system of its own, with and without its guards, so that all four run at once.

#![expect(clippy::print_stdout, reason = "the manual's figures come from this output")]

mod tiers;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use breaker_sim::scenario::what_if::WhatIf;
use breaker_tests::harness::{Cluster, Ended, Folder, binaries};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};

use tiers::{Condition, System, USERS_PER_HOST};

/// The traffic that the capture sees.
const BEFORE: Duration = Duration::from_secs(25);
const FAULT: Duration = Duration::from_secs(20);

/// Each mode, and the largest difference allowed. A guarded run varies more than an unguarded one, in reality and between
/// seeds, because it depends on when the tier above the fault trips.
const MODES: [(&str, f64); 2] = [("gossip", 0.1), ("unguarded", 0.07)];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_captured_system_serves_the_same_share_as_the_real_one() {
    let mut runs = JoinSet::new();
    for (case, condition) in [("hang:database", Condition::Hanging), ("die:database", Condition::Down)] {
        runs.spawn(async move {
            let cluster = spawn_blocking(|| Cluster::start(3, "")).await.unwrap();
            let folder = Folder::new();
            let sockets = [0, 1, 2].map(|host| cluster.agents[host].socket());
            let systems = [System::start(Some(&sockets)).await, System::start(None).await];
            sleep(BEFORE).await;
            let mut capture = Command::new(&binaries().breaker_sim);
            capture.args(["capture", "--socket"]).arg(&sockets[0]).arg("--out").arg(folder.join("system.yaml"));
            spawn_blocking(move || Ended::of(&mut capture).well()).await.unwrap();
            (case, shares_served(&systems, condition).await, folder)
        });
    }
    for (case, real, folder) in runs.join_all().await {
        let scenario = folder.join("system.yaml");
        for ((mode, tolerance), real) in MODES.into_iter().zip(real) {
            let simulated = simulated_share(&scenario, case, mode);
            println!("{case}, {mode}: {:.1} % served, {:.1} % simulated", 100.0 * real, 100.0 * simulated);
            assert!((real - simulated).abs() <= tolerance, "{}", std::fs::read_to_string(&scenario).unwrap());
        }
    }
}

/// Causes a fault, and covers the same time as a what-if.
async fn shares_served(systems: &[System; 2], condition: Condition) -> [f64; 2] {
    let began = Instant::now();
    let window = began..began + FAULT + WhatIf::after(FAULT);
    systems.iter().for_each(|system| system.set_database(condition));
    sleep(FAULT).await;
    systems.iter().for_each(|system| system.set_database(Condition::Well));
    sleep_until(window.end + tiers::USER_TIMEOUT).await;
    systems.each_ref().map(|system| system.share_served(&window))
}

fn simulated_share(scenario: &Path, case: &str, mode: &str) -> f64 {
    let mut run = Command::new(&binaries().breaker_sim);
    run.arg("run").arg(scenario).args(["--what-if", case, "--mode", mode, "--format", "json"]);
    run.arg(format!("--for={}s", FAULT.as_secs()));
    // The only assumption that is corrected: the agents never see the requests that make no call.
    run.arg(format!("--set=applications.web.users.rate={USERS_PER_HOST}/s"));
    let total = &Ended::of(&mut run).well().json()["callers"]["total"];
    1.0 - total["lost"].as_f64().expect("a number") / total["requests"].as_f64().expect("a number")
}
