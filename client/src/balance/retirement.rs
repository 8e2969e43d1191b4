//! Which connections to one name are bad, and how many may be retired. `tests/data/retirement.json` has the cases.
//!
//! A call is bad if it fails, gets a 429 or times out, or is cancelled while it hangs. It hangs once it has waited
//! twice as long as the slowest recent successes. A token bucket limits the retirements, so that a service that fails
//! everywhere gets few further handshakes. Without a token, a connection is retired only if both of these hold:
//!
//! - It has had more bad calls in a row than chance explains. One or two are enough if a call rarely fails after a
//!   success on its connection. If 30 % of the calls fail on every connection, it takes six.
//! - New connections work. Whenever the first call of one succeeds, the allowance is reset to five retirements.
//!
//! The other connections stay in use, and are judged again at their next bad call.

use std::time::Duration;

use tokio::time::Instant;

use crate::wire::{CallReport, Outcome};

#[derive(Debug)]
pub(super) struct Retirement {
    /// When the bucket of tokens is full again.
    full_at: Instant,
    spares: u32,
    /// Of the recent successes.
    slowest: Duration,
    /// Of the calls that follow a success on their connection.
    bad_share: f64,
}

impl Retirement {
    pub(super) fn new(now: Instant) -> Self {
        Self { full_at: now, spares: 0, slowest: Duration::ZERO, bad_share: 0.0 }
    }

    /// Notes the end of a call in its connection's run of bad ones. Returns whether that connection must be retired.
    pub(super) fn judge(&mut self, now: Instant, bad_run: &mut Option<u32>, call: &CallReport, took: Duration) -> bool {
        let is_bad = self.is_bad(call, took);
        if call.outcome == Outcome::Success {
            self.slowest = took.max(self.slowest.mul_f64(DECAY));
        } else if !is_bad {
            return false;
        }
        match *bad_run {
            Some(0) => self.bad_share += (f64::from(u8::from(is_bad)) - self.bad_share) * SHARE_WEIGHT,
            None if !is_bad => self.spares = SPARES_MAX,
            _ => {}
        }
        let run = *bad_run.insert(if is_bad { bad_run.unwrap_or(0).saturating_add(1) } else { 0 });
        is_bad && (self.take_token(now) || self.take_spare(run))
    }

    pub(super) fn take_token(&mut self, now: Instant) -> bool {
        let has_token = self.full_at - now <= TOKEN_TIME * (TOKENS_MAX - 1);
        if has_token {
            self.full_at = self.full_at.max(now) + TOKEN_TIME;
        }
        has_token
    }

    /// Without a token, a connection goes only if a new one would probably do better.
    fn take_spare(&mut self, bad_run: u32) -> bool {
        let is_granted = self.spares > 0 && self.bad_share.powf(bad_run.into()) < CHANCE_MAX;
        self.spares -= u32::from(is_granted);
        is_granted
    }

    fn is_bad(&self, call: &CallReport, took: Duration) -> bool {
        let kind = call.kind.as_deref();
        match call.outcome {
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled => kind != Some("pool_timeout"),
            Outcome::Cancelled => kind == Some("overtaken"),
            // An outer deadline looks like any cancellation.
            Outcome::Abandoned if self.slowest.is_zero() => took >= HANG_WITHOUT_BASELINE,
            Outcome::Abandoned => took >= HANG_MIN.max(2 * self.slowest),
            Outcome::Success | Outcome::Ignored => false,
        }
    }
}

/// Enough to leave a sick instance at once with a typical pool, and few more handshakes for a service that is down.
const TOKENS_MAX: u32 = 10;
const TOKEN_TIME: Duration = Duration::from_nanos(333_333_333);

/// So many new connections in a row may fail before the fault counts as that of all instances.
const SPARES_MAX: u32 = 5;

/// A run of bad calls that is less likely than this is no accident.
const CHANCE_MAX: f64 = 0.001;

/// The share of bad calls covers about a hundred calls.
const SHARE_WEIGHT: f64 = 0.01;

/// A slow success is forgotten after some dozens of quick ones.
const DECAY: f64 = 0.9;

/// A busy event loop explains a shorter wait.
const HANG_MIN: Duration = Duration::from_millis(50);
const HANG_WITHOUT_BASELINE: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::Value;

    use super::*;

    #[test]
    fn the_cases_of_all_libraries_hold() {
        let file = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/retirement.json")).unwrap();
        let (cases, start) = (serde_json::from_slice::<Value>(&file).unwrap(), Instant::now());
        for scenario in cases["scenarios"].as_array().unwrap() {
            let (mut retirement, mut connections, mut now) = (Retirement::new(start), BTreeMap::new(), start);
            for step in scenario["steps"].as_array().unwrap() {
                let millis = |key: &str| step[key].as_u64().map(Duration::from_millis);
                let outcome = serde_json::from_value(step["result"].clone()).unwrap();
                let call = CallReport { kind: step["kind"].as_str().map(str::to_owned), ..CallReport::of(outcome) };
                now = millis("at_ms").map_or(now, |at| start + at);
                let retired = (0..step["times"].as_u64().unwrap_or(1)).filter(|_| {
                    connections.remove(&None);
                    let (bad_run, is_retired) = connections.entry(step["on"].as_str()).or_insert((None, false));
                    !*is_retired && {
                        *is_retired = retirement.judge(now, bad_run, &call, millis("took_ms").unwrap_or_default());
                        *is_retired
                    }
                });
                assert_eq!(step["retired"], retired.count(), "{}: {step}", scenario["name"]);
            }
        }
    }
}
