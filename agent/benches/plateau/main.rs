//! What a service costs in the long run: allocated memory, and bytes written to the state file.
//!
//! The clock is simulated, and the figures do not depend on the build's optimization. An argument selects the lines
//! whose names contain it.
//!
//! Memory is that of a real driver with eight services, or 32 with outages. It leaves out the parts that have one limit
//! for the whole host: the logs of events and rejections, the copies of incidents, and the state file's cache of
//! 0.5 MB. With three hosts, the peers' failure digests are never withdrawn. It levels off once the latency baselines
//! cover two days and the history five weeks.
//!
//! Disk is an hour of saves to a real file, with full histories, calls to every service and two outages.
#![expect(clippy::print_stdout, reason = "a benchmark prints")]

mod allocator;
mod host;

use std::time::Duration;

use breaker_agent::mail::SavePart;
use breaker_agent::storage::{Scope, Store};

use allocator::allocated;
use host::{DAY, HOUR, Host, MINUTE, Workload};

fn main() {
    // Skipped when benchmarks are only tested or listed.
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let filter = std::env::args().skip(1).find(|argument| !argument.starts_with('-')).unwrap_or_default();
    let healthy = Workload { services: 8, callers: 1, peers: 0, outages: (0, DAY) };
    let troubled = Workload { services: 32, outages: (32, DAY * 6), ..healthy };
    println!("{:<30}{:>10}{:>10}{:>10}", "bytes per service after", "30 min", "8 weeks", "16 weeks");
    for (name, workload) in [
        ("memory, healthy", healthy),
        ("memory, two callers", Workload { callers: 2, ..healthy }),
        ("memory, outages, one host", troubled),
        ("memory, outages, three hosts", Workload { peers: 2, ..troubled }),
    ] {
        if name.contains(&filter) {
            println!("{name:<30}{}", memory(workload).map(|bytes| format!("{bytes:>10}")).concat());
        }
    }
    for services in [50, 1_000] {
        let name = format!("disk, {services} services");
        if name.contains(&filter) {
            disk(&name, Workload { services, outages: (1, HOUR / 2), ..healthy });
        }
    }
}

/// The days before a reading have short steps, to fill the histograms of the last two days and the buckets of the last
/// minutes.
fn memory(workload: Workload) -> [usize; 3] {
    let mut host = Host::new(workload);
    [MINUTE * 30, DAY * 56, DAY * 112].map(|age| {
        host.run_until(age.saturating_sub(DAY * 2), HOUR * 12, 2);
        host.run_until(age.saturating_sub(MINUTE * 30), MINUTE * 5, 40);
        host.run_until(age, Duration::from_secs(5), 10);
        host.bytes_per_service()
    })
}

/// Prints what the kernel counts as written in an hour of saves, once the history is full.
fn disk(name: &str, workload: Workload) {
    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let path = directory.path().join("agent.state");
    let (mut host, age) = (Host::new(workload), DAY * 56);
    for (until, step) in
        [(age - DAY * 10, DAY * 6), (age - DAY * 2, DAY), (age - HOUR * 2, HOUR * 2), (age, MINUTE * 5)]
    {
        host.run_until(until, step, 1);
    }
    let (mut store, _) = Store::open(path.clone(), directory.path().join("agent.keys"), "bench");
    save(&mut host, &mut store);
    let (before, age) = (written(), host.age());
    for saves in 1..=120 {
        host.run_until(age + SAVE_INTERVAL * saves, SAVE_INTERVAL, 1);
        save(&mut host, &mut store);
    }
    let (written, size) = (written() - before, std::fs::metadata(path).expect("it was saved").len());
    let with_store = allocated();
    drop(store);
    let [written, size, memory] = [written as f64, size as f64, (with_store - allocated()) as f64].map(|it| it / 1e6);
    println!("{name:<30}{written:.1} MB written in an hour, to a file of {size:.1} MB, with {memory:.1} MB of memory");
}

fn save(host: &mut Host, store: &mut Store) {
    let scope = store.begin(Scope::Complete).expect("the directory is writable");
    let first = host.saved(SavePart::Agent).saved;
    let (at_ms, mut next) = (first.at_ms, Some(None));
    store.stage(first, true).expect("the disk has room");
    while let Some(after) = next {
        let page = host.saved(SavePart::Services { after });
        next = page.next.map(Some);
        store.stage(page.saved, false).expect("the disk has room");
    }
    store.commit(scope, at_ms).expect("the disk has room");
}

fn written() -> u64 {
    let account = std::fs::read_to_string("/proc/self/io").expect("the kernel accounts for I/O");
    account.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok()).expect("it counts written bytes")
}

/// How often the agent saves.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
