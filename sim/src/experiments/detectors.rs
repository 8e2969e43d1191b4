//! Compares the agent's breaker with other breakers' published defaults on the same calls: how soon each detects a
//! failing service, and how often it trips on a healthy one.
//!
//! Each service first runs normally, where every trip is false, and then fails several times. Calls arrive at random.
//! After a false trip the breaker closes at once.

mod rules;

use std::fmt;
use std::time::Duration;

use breaker_agent::core::time::MonoTime;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;

use rules::Rule;

/// A service in normal operation.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Service {
    /// Calls a second.
    pub rate: u32,
    /// The baseline failure rate, in percent.
    pub usual: u32,
    /// Its daily pattern.
    pub days: Days,
}

/// How a service fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Degradation {
    /// This percentage of calls fails.
    Fails(u32),
    /// More and more fail, all of them after ten minutes.
    Creeps,
}

/// The daily pattern of normal operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Days {
    /// Load and failure rate are constant.
    Even,
    /// At night a tenth of the calls come, and twice an hour up to 12 calls in a row fail.
    Rhythm,
    /// At night 15 % of the calls fail.
    BadNights,
}

/// How the rules did when a service failed.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub service: Service,
    /// How the service failed.
    pub trouble: Degradation,
    /// In the order of the titles.
    pub found: Vec<RuleScore>,
}

/// How a rule did.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct RuleScore {
    pub rule: &'static str,
    /// Failed calls until it trips, on average; `null` if it did not trip once.
    pub failed: Option<f64>,
    /// How long that took, in seconds.
    pub seconds: f64,
    /// False trips in a month of such calls.
    pub false_trips: f64,
}

pub fn services() -> impl Iterator<Item = Service> {
    let even = |rate| [0, 1, 5, 20].map(|baseline| Service { rate, usual: baseline, days: Days::Even });
    let odd = |days| [1, 100].map(|rate| Service { rate, usual: 1, days });
    let odd = [Days::Rhythm, Days::BadNights].into_iter().flat_map(odd);
    [1, 100, 10_000].into_iter().flat_map(even).chain(odd)
}

impl Service {
    /// Returns the calls to learn from: a tenth of the judged calls, and two days if there is a daily pattern.
    fn calls_to_learn(self) -> u64 {
        let two_days = if self.days == Days::Even { 0 } else { u64::from(self.rate) * 2 * 24 * 3_600 };
        two_days.max(BASELINE_CALLS / 10)
    }

    /// Scores every rule on each degradation that is clearly above the baseline.
    pub fn play(self) -> Vec<Row> {
        let degradations =
            [Degradation::Fails(20), Degradation::Fails(50), Degradation::Fails(100), Degradation::Creeps];
        let worst = if self.days == Days::BadNights { BAD_NIGHT } else { self.usual };
        let is_more = |trouble: &Degradation| !matches!(trouble, Degradation::Fails(failing) if *failing < worst + 15);
        let mut rows: Vec<Row> = degradations
            .into_iter()
            .filter(is_more)
            .map(|trouble| Row { service: self, trouble, found: vec![] })
            .collect();
        for (name, mut rule) in Rule::all() {
            let mut calls = CallGenerator {
                service: self,
                now: MonoTime::START,
                rng: StdRng::seed_from_u64(7),
                burst: 0,
                next_burst: MonoTime::START,
            };
            calls.baseline_trips(&mut rule, self.calls_to_learn());
            let (learned, false_trips) = (calls.now, calls.baseline_trips(&mut rule, BASELINE_CALLS));
            let months = calls.now.since(learned).as_secs_f64() / MONTH.as_secs_f64();
            let counted = f64::from(false_trips) / months;
            let a_month = f64::from(self.rate) * MONTH.as_secs_f64();
            let in_a_row =
                rule.most_in_a_row().map_or(0.0, |most| (f64::from(self.usual) / 100.0).powi(most) * a_month);
            for row in &mut rows {
                let (failed, seconds) = calls.degradations(&rule, row.trouble);
                row.found.push(RuleScore { rule: name, failed, seconds, false_trips: counted.max(in_a_row) });
            }
        }
        rows
    }
}

/// The calls to a service.
struct CallGenerator {
    service: Service,
    now: MonoTime,
    rng: StdRng,
    /// The failures left in the current burst, and when the next burst starts.
    burst: u32,
    next_burst: MonoTime,
}

impl CallGenerator {
    fn is_night(&self) -> bool {
        self.now.as_nanos() / HALF_A_DAY.as_nanos() as u64 % 2 == 1
    }

    fn pass(&mut self) {
        let is_quiet = self.service.days == Days::Rhythm && self.is_night();
        let rate = f64::from(self.service.rate) / if is_quiet { 10.0 } else { 1.0 };
        let wait = -(1.0 - self.rng.random::<f64>()).ln() / rate;
        self.now = self.now + Duration::from_secs_f64(wait);
    }

    fn fails(&mut self, percent: f64) -> bool {
        self.rng.random::<f64>() * 100.0 < percent
    }

    /// Returns whether the next normal call fails.
    fn baseline(&mut self) -> bool {
        self.pass();
        if self.service.days == Days::Rhythm && self.now > self.next_burst {
            self.burst = self.rng.random_range(2..=12);
            self.next_burst = self.now + Duration::from_secs(self.rng.random_range(900..2_700));
        }
        let is_burst = self.burst > 0;
        self.burst = self.burst.saturating_sub(1);
        is_burst || self.fails(self.baseline_percent())
    }

    /// Returns the current baseline failure rate, in percent.
    fn baseline_percent(&self) -> f64 {
        let is_bad = self.service.days == Days::BadNights && self.is_night();
        f64::from(if is_bad { BAD_NIGHT } else { self.service.usual })
    }

    /// Counts a rule's false trips in `calls` normal calls.
    fn baseline_trips(&mut self, rule: &mut Rule, calls: u64) -> u32 {
        let mut false_trips = 0;
        for _ in 0..calls {
            let fails = self.baseline();
            if rule.trips(self.now, fails, &mut self.rng) {
                false_trips += 1;
                rule.close(self.now);
            }
        }
        false_trips
    }

    /// After how many failed calls a rule trips, and how long that takes, on average.
    fn degradations(&mut self, rule: &Rule, trouble: Degradation) -> (Option<f64>, f64) {
        let (mut failed, mut lasted) = (Some(0), Duration::ZERO);
        for _ in 0..DEGRADATIONS {
            let mut rule = rule.clone();
            // Fill the windows with normal calls first.
            self.baseline_trips(&mut rule, u64::from(self.service.rate) * 40 + 200);
            let (found, took) = self.trouble(&mut rule, trouble);
            failed = failed.zip(found).map(|(sum, failed)| sum + failed);
            lasted += took;
        }
        (
            failed.map(|failed| f64::from(failed) / f64::from(DEGRADATIONS)),
            lasted.as_secs_f64() / f64::from(DEGRADATIONS),
        )
    }

    fn trouble(&mut self, rule: &mut Rule, trouble: Degradation) -> (Option<u32>, Duration) {
        let (began, mut failed) = (self.now, 0);
        loop {
            self.pass();
            let lasts = self.now.since(began);
            let baseline = self.baseline_percent();
            let failing = match trouble {
                Degradation::Fails(failing) => failing.into(),
                Degradation::Creeps => {
                    baseline + (100.0 - baseline) * (lasts.as_secs_f64() / CREEPS.as_secs_f64()).min(1.0)
                }
            };
            let fails = self.fails(failing);
            failed += u32::from(fails);
            if rule.trips(self.now, fails, &mut self.rng) {
                return (Some(failed), lasts);
            }
            if failed > FAILED_MAX && (trouble != Degradation::Creeps || lasts > CREEPS) {
                return (None, lasts);
            }
        }
    }
}

/// The titles of the table.
pub fn titles() -> String {
    let rules: String = Rule::all().iter().map(|(name, _)| format!("{name:>14}")).collect();
    format!("{:<34}{rules}\n", "calls/s, failure rate: baseline, then")
}

impl fmt::Display for Row {
    /// Failed calls until each rule trips, in brackets where it trips falsely more than once a month.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Service { rate, usual: baseline, days } = self.service;
        let days = match days {
            Days::Even => "",
            Days::Rhythm => " in bursts",
            Days::BadNights => ", 15 % at night",
        };
        let then = match self.trouble {
            Degradation::Fails(failing) => format!("{failing} %"),
            Degradation::Creeps => "rising".to_owned(),
        };
        write!(f, "{:<34}", format!("{rate}, {baseline} %{days}, {then}"))?;
        for found in &self.found {
            let failed = found.failed.map_or("never".to_owned(), |failed| format!("{failed:.1}"));
            let shown = if found.false_trips > BUDGET { format!("({failed})") } else { failed };
            write!(f, "{shown:>14}")?;
        }
        writeln!(f)
    }
}

/// Normal calls judged, after a tenth as many for learning: ten months at one call a second.
const BASELINE_CALLS: u64 = 26_000_000;

/// How many times each service fails.
const DEGRADATIONS: u32 = 20;

/// The failure rate in a bad night, in percent.
const BAD_NIGHT: u32 = 15;

/// A rule that has not tripped by then never does.
const FAILED_MAX: u32 = 10_000;

/// How long a gradual failure takes to reach all calls.
const CREEPS: Duration = Duration::from_secs(600);

/// False trips a month.
const BUDGET: f64 = 1.0;

const MONTH: Duration = Duration::from_secs(30 * 24 * 3_600);

const HALF_A_DAY: Duration = Duration::from_secs(12 * 3_600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_need_as_many_failures_as_they_count() {
        let service = Service { rate: 1, usual: 0, days: Days::Even };
        let mut calls = CallGenerator {
            service,
            now: MonoTime::START,
            rng: StdRng::seed_from_u64(7),
            burst: 0,
            next_burst: MonoTime::START,
        };
        let needed = Rule::all().map(|(name, mut rule)| {
            assert_eq!(calls.baseline_trips(&mut rule, 10_000), 0, "{name}");
            (name, calls.degradations(&rule, Degradation::Fails(100)).0)
        });
        assert_eq!(needed[0], ("adaptive", Some(3.0)));
        assert_eq!(needed[1], ("fixed", Some(10.0)));
        assert_eq!(needed[2], ("resilience4j", Some(50.0)));
        assert_eq!(needed[3], ("Polly", None), "one call a second is never enough for it");
        assert_eq!(needed[5], ("Envoy", Some(5.0)));
    }
}
