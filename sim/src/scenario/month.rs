//! The incidents of a month, drawn from the seed: each with the minutes around it, and the quiet time between them left out.
//!
//! They last from a second to five minutes, most of them short. In two of three the service is gone, else it has lost a part of its
//! capacity.

use std::fmt::Write as _;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// What `list` says of it.
pub const ABOUT: &str = "Ten incidents of a month, drawn from the seed, each with the minutes around it.";

/// The scenario of a seed.
pub fn text(seed: u64) -> String {
    let mut rng = StdRng::seed_from_u64(seed ^ STREAM);
    let (mut at_s, mut faults) = (AROUND_S, String::new());
    let usually = rng.random_range(0..4);
    if usually > 0 {
        writeln!(faults, "  - {{at: 1s, service_errors: {{service: payments, rate: {usually}%}}}}").ok();
    }
    for _ in 0..INCIDENTS {
        let lasts_ms = 1_000.0 * 300_f64.powf(rng.random_range(0.0..1.0));
        let what = match rng.random_range(0..6) {
            0 | 1 => "service_down: payments, mode: refuse".to_owned(),
            2 | 3 => "service_down: payments, mode: hang".to_owned(),
            _ => format!("capacity: {{service: payments, to: {}%}}", rng.random_range(10..60)),
        };
        writeln!(faults, "  - {{at: {at_s}s, for: {lasts_ms:.0}ms, {what}}}").ok();
        at_s += (lasts_ms / 1_000.0) as u64 + AROUND_S;
    }
    format!(
        "name: month\nduration: {at_s}s\nhosts: 3\n\
         services:\n  payments: {{capacity: 300%, latency: 20ms, queue: 1s}}\n\
         callers:\n  - {{service: payments, rate: 5/s, timeout: 500ms}}\nfaults:\n{faults}"
    )
}

const INCIDENTS: usize = 10;

/// The gap between incidents, long enough for a policy to recover.
const AROUND_S: u64 = 180;

const STREAM: u64 = 0x6d6f_6e74_6800;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::file::{Changes, File};

    #[test]
    fn each_seed_has_ten_incidents_of_its_own_with_minutes_around_them() {
        let read = |seed| File { name: "month", text: &text(seed) }.read(&Changes::default()).unwrap();
        for seed in 0..50 {
            let month = read(seed);
            let ends = month.faults.iter().map(|fault| fault.at + fault.lasts.unwrap_or_default()).max().unwrap();
            assert!(month.duration >= ends + std::time::Duration::from_secs(AROUND_S - 1), "{seed}");
            assert!((INCIDENTS..=INCIDENTS + 1).contains(&month.faults.len()));
        }
        assert_ne!(text(1), text(2));
    }
}
