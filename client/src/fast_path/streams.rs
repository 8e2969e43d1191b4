//! What this process has seen of one service's streams. It tells whether a silent stream is quiet or hangs.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::stalls::Stalls;
use super::strikes::Strikes;

/// Identifies streams that behave alike: the hash of a gRPC method, or 0 for all HTTP streams.
pub(crate) type StreamKey = u64;

#[derive(Debug, Default)]
pub(crate) struct StreamHistory {
    /// Counts the latest prompt responses in a row.
    runs: Mutex<BTreeMap<StreamKey, u8>>,
    strikes: Mutex<Strikes>,
    stalls: Mutex<Stalls>,
}

impl StreamHistory {
    /// Returns whether the latest such streams have all responded promptly, so that the next one should too.
    pub(crate) fn is_prompt(&self, key: StreamKey) -> bool {
        self.runs().get(&key).is_some_and(|run| *run >= PROMPT_RESPONSES)
    }

    pub(crate) fn note_response(&self, key: StreamKey, took: Duration) {
        let mut runs = self.runs();
        if took > PROMPT {
            runs.remove(&key);
        } else if let Some(run) = runs.get_mut(&key) {
            *run = run.saturating_add(1);
        } else if runs.len() < KEYS_MAX {
            runs.insert(key, 1);
        }
    }

    pub(crate) fn strikes(&self) -> MutexGuard<'_, Strikes> {
        self.strikes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn stalls(&self) -> MutexGuard<'_, Stalls> {
        self.stalls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn runs(&self) -> MutexGuard<'_, BTreeMap<StreamKey, u8>> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

const PROMPT: Duration = Duration::from_secs(5);
const PROMPT_RESPONSES: u8 = 10;

/// Bounds the memory of a proxy that forwards arbitrary methods.
const KEYS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_method_is_prompt_after_ten_prompt_responses_in_a_row() {
        let history = StreamHistory::default();
        for _ in 0..2 {
            for _ in 0..10 {
                assert!(!history.is_prompt(1));
                history.note_response(1, PROMPT);
            }
            assert!(history.is_prompt(1) && !history.is_prompt(2));
            history.note_response(1, 2 * PROMPT);
        }
    }
}
