//! Learns how the event streams of one name usually behave. `tests/data/stream_habits.json` has the exact rules.

use std::time::Duration;

use tokio::time::Instant;

/// All durations are the times for which reads have waited.
#[derive(Debug, Default)]
pub(crate) struct Habits {
    /// The latest streams in a row whose first data came promptly. It is negative after one whose data did not.
    run: i8,
    /// By how many the finished streams lead the interrupted ones.
    ends: u8,
    longest_first: Duration,
    longest_pause: Duration,
    expires_at: Option<Instant>,
}

impl Habits {
    /// Returns the habits that still hold.
    pub(crate) fn at(&mut self, now: Instant) -> &mut Self {
        if self.expires_at.is_some_and(|expiry| now > expiry) {
            *self = Self::default();
        }
        self
    }

    pub(crate) fn is_prompt(&self) -> bool {
        self.run >= PROMPT_RUN
    }

    pub(crate) fn ends_by_itself(&self) -> bool {
        self.ends >= ENDS_MIN
    }

    /// Returns the longest usual wait for the first data.
    pub(crate) fn patience(&self) -> Duration {
        (self.longest_first * 2).max(PATIENCE_MIN)
    }

    /// Returns the longest usual wait for later data.
    pub(crate) fn long_silence(&self) -> Duration {
        (self.longest_pause * 4).max(SILENCE_MIN)
    }

    pub(crate) fn record_first_data(&mut self, now: Instant, wait: Duration) {
        self.expires_at = Some(now + MEMORY);
        self.longest_pause = self.longest_pause.mul_f64(DECAY);
        if wait <= PROMPT {
            self.run = (self.run + 1).min(PROMPT_RUN);
            self.longest_first = wait.max(self.longest_first.mul_f64(DECAY));
        } else {
            self.run = LATE_RUN;
        }
    }

    /// Records a stream that has ended without data, and was no stall.
    pub(crate) fn record_quiet(&mut self, wait: Duration) {
        if wait > PROMPT {
            self.run = LATE_RUN;
        }
    }

    pub(crate) fn record_pause(&mut self, wait: Duration) {
        self.longest_pause = self.longest_pause.max(wait);
    }

    pub(crate) fn record_finished(&mut self) {
        self.ends = (self.ends + 1).min(ENDS_MAX);
    }

    /// Records a stream that was given up in a read, and was no stall.
    pub(crate) fn record_interrupted(&mut self) {
        self.ends = self.ends.saturating_sub(1);
        if !self.ends_by_itself() {
            self.run = self.run.min(0);
        }
    }
}

const PROMPT: Duration = Duration::from_secs(5);
const PROMPT_RUN: i8 = 5;
const LATE_RUN: i8 = -15;
const ENDS_MIN: u8 = 5;
const ENDS_MAX: u8 = 10;
const PATIENCE_MIN: Duration = Duration::from_millis(500);
const SILENCE_MIN: Duration = Duration::from_secs(1);
const DECAY: f64 = 0.95;
const MEMORY: Duration = Duration::from_secs(3_600);

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn millis(value: &Value) -> Duration {
        Duration::from_millis(value.as_u64().unwrap())
    }

    fn apply(habits: &mut Habits, now: Instant, event: &str, value: &Value) {
        match event {
            "first_data" => habits.record_first_data(now, millis(value)),
            "quiet" => habits.record_quiet(millis(value)),
            "pause" => habits.record_pause(millis(value)),
            "end" if value == "finished" => habits.record_finished(),
            "end" => habits.record_interrupted(),
            _ => {}
        }
    }

    fn holds(habits: &Habits, key: &str, value: &Value) -> bool {
        let is_near = |actual: Duration| actual.abs_diff(millis(value)) <= Duration::from_millis(1);
        match key {
            "is_prompt" => *value == habits.is_prompt(),
            "ends_by_itself" => *value == habits.ends_by_itself(),
            "patience_ms" => is_near(habits.patience()),
            "silence_ms" => is_near(habits.long_silence()),
            _ => ["at_s", "times", "first_data", "quiet", "pause", "end"].contains(&key),
        }
    }

    #[test]
    fn habits_follow_the_shared_scenarios() {
        let data: Value = serde_json::from_str(include_str!("../../../tests/data/stream_habits.json")).unwrap();
        for scenario in data["scenarios"].as_array().unwrap() {
            let (mut habits, start) = (Habits::default(), Instant::now());
            let mut now = start;
            for step in scenario["steps"].as_array().unwrap() {
                now = step["at_s"].as_u64().map_or(now, |seconds| start + Duration::from_secs(seconds));
                let keys = step.as_object().unwrap();
                for _ in 0..step["times"].as_u64().unwrap_or(1) {
                    keys.iter().for_each(|(event, value)| apply(habits.at(now), now, event, value));
                }
                for (key, value) in keys {
                    assert!(holds(habits.at(now), key, value), "{key} in {step} of {}", scenario["name"]);
                }
            }
        }
    }
}
