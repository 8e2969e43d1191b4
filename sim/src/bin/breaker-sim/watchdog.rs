//! Ends this process when its run must not go on: its sweep is gone, or it has outgrown the memory bound.

use std::io::{self, Write, stderr};
use std::time::Duration;
use std::{fs, process, thread};

use breaker_sim::memory::{MEMORY_MAX, gibibytes};
use rustix::process::{Resource, getrlimit};

/// Exits when standard input ends. The parent holds the other end of that pipe, so it ends however the parent does.
pub(crate) fn exit_with_parent() {
    thread::spawn(|| {
        io::copy(&mut io::stdin(), &mut io::sink()).ok();
        process::exit(1);
    });
}

/// Returns the memory that a run may take: the bound, or less if this process cannot have that much.
pub(crate) fn memory_limit() -> f64 {
    // The allocator reserves more addresses than it uses.
    let addresses = getrlimit(Resource::As).current.map(|bytes| bytes as f64 / 2.0);
    let container = fs::read_to_string("/sys/fs/cgroup/memory.max").ok().and_then(|text| text.trim().parse().ok());
    [addresses, container, bytes_of("/proc/meminfo", "MemTotal:")].into_iter().flatten().fold(MEMORY_MAX, f64::min)
}

/// Exits before the resident memory reaches the bound. The estimate that admits a scenario cannot foresee everything,
/// such as a service that never recovers from overload.
pub(crate) fn bound_memory() {
    thread::spawn(|| {
        let limit = memory_limit();
        while bytes_of("/proc/self/status", "VmRSS:").is_none_or(|bytes| bytes < limit * HEADROOM) {
            thread::sleep(EVERY);
        }
        let limit = gibibytes(limit);
        writeln!(stderr(), "breaker-sim: the run stopped near its memory limit of {limit}: use fewer hosts or calls, or a shorter duration").ok();
        process::exit(1);
    });
}

/// Reads a size from one of the kernel's status files.
fn bytes_of(file: &str, key: &str) -> Option<f64> {
    let status = fs::read_to_string(file).ok()?;
    let kibibytes = status.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next())?;
    Some(kibibytes.parse::<f64>().ok()? * 1024.0)
}

const EVERY: Duration = Duration::from_millis(100);

/// The share of the bound at which a run stops. It cannot allocate the rest between two checks.
const HEADROOM: f64 = 0.9;
