//! Retries beyond the budget, which a service earns while retries of its quick failures succeed.
//!
//! While over a fifth of the recent retries succeed, each successful call earns another, up to ten. Otherwise it takes
//! fifty successes to earn one. Those few retries serve to find out whether retries help again.
//!
//! Earned retries are not spent on the signs of an overload: 429, 503, `RESOURCE_EXHAUSTED`, `UNAVAILABLE` and any
//! `Retry-After`. Nor are they spent after ten failures in a row, or while the breaker is not closed.
//!
//! Every library checks its copy with `tests/data/retry_vectors.json`.

#[derive(Debug)]
pub struct EarnedRetries {
    /// In fiftieths of a retry.
    balance: u64,
    /// Positive while retries help.
    score: u64,
    /// The failures since the latest success.
    run: u64,
}

impl Default for EarnedRetries {
    fn default() -> Self {
        Self { balance: 3 * RETRY, score: 0, run: RUN_MAX }
    }
}

impl EarnedRetries {
    pub(super) fn succeeded(&mut self, calls: u64) {
        let earned = calls.min(BALANCE_MAX) * if self.score > 0 { RETRY } else { 1 };
        (self.balance, self.run) = ((self.balance + earned).min(BALANCE_MAX), 0);
    }

    pub(super) fn failed(&mut self) {
        self.run = (self.run + 1).min(RUN_MAX);
    }

    pub fn retry_succeeded(&mut self) {
        self.score = (self.score + SCORE_PER_SUCCESS).min(SCORE_MAX);
    }

    pub fn retry_failed(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    pub(crate) fn has_retry(&self, may_retry: bool) -> bool {
        self.balance >= RETRY && self.run < RUN_MAX && (self.score > 0 || !may_retry)
    }

    /// Takes a retry if one is earned. While the agent allows retries, those of the budget serve as trials.
    pub fn spend(&mut self, may_retry: bool) -> bool {
        let is_earned = self.has_retry(may_retry);
        if is_earned {
            self.balance -= RETRY;
        }
        is_earned
    }
}

const RETRY: u64 = 50;
const BALANCE_MAX: u64 = 10 * RETRY;
const SCORE_PER_SUCCESS: u64 = 4;
const SCORE_MAX: u64 = 20;
const RUN_MAX: u64 = 10;

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn it_follows_the_shared_vectors() {
        let vectors: Value = serde_json::from_str(include_str!("../../../tests/data/retry_vectors.json")).unwrap();
        for case in vectors["cases"].as_array().unwrap() {
            let mut earned = EarnedRetries::default();
            for step in case["steps"].as_array().unwrap() {
                let number = |key: &str| step[key].as_u64().unwrap();
                for _ in 0..number("times") {
                    match step["event"].as_str().unwrap() {
                        "success" => earned.succeeded(1),
                        "failure" => earned.failed(),
                        "retry_success" => earned.retry_succeeded(),
                        "retry_failure" => earned.retry_failed(),
                        _ => assert_eq!(step["allowed"], earned.spend(step["may_retry"] == true), "{step}"),
                    }
                }
                assert_eq!(
                    [earned.balance, earned.score, earned.run],
                    ["balance", "score", "run"].map(number),
                    "{step}"
                );
            }
        }
    }
}
