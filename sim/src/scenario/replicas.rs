//! A service with instances drawn from the seed, to judge a library's [choice](crate::outcome::choice) among them.
//!
//! One to six hosts call 2 to 24 instances, each a pool of workers. A third of the lists are ordered. Instances are equal,
//! or differ in speed by up to three times. Most ordered lists have distant backups, and a third of the others have a
//! distant last instance. In half of the systems, one host makes most of the calls. Nobody retries. In a third of
//! the systems, the calls are repeatable.
//!
//! The load is that of the busiest instance in the twin, from 5 to 85 %. Queues and timeouts suit it, so the service is
//! healthy until its faults. The sound instances, or a slower backup, may then be unable to carry all calls.
//!
//! **Invariant:** no value here depends on a constant of the agent.

mod faults;

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::swarm::Draw;
use super::systems::one_of;
use crate::outcome::twin::recovery_time;
use faults::Faults;

/// What `list` says of it.
pub const ABOUT: &str =
    "The seed draws unequal instances, their load, a list's order and up to two faults, beside a twin.";

/// The scenario of a draw.
pub fn text(draw: Draw) -> String {
    let rng = &mut StdRng::seed_from_u64(draw.seed);
    let hosts = draw.hosts.unwrap_or(one_of(rng, [1, 2, 3, 4, 6]));
    let api = Api::draw(rng);
    // A fault meets agents with more or less history. That has its own stream, so that it changes no other draw.
    let start = one_of(&mut StdRng::seed_from_u64(!draw.seed), [10.0, 20.0]);
    let faults = Faults::draw(rng, &api, start);
    let timeout = api.slowest().max(one_of(rng, [1.0, 2.0, 2.0, 5.0, 30.0]));
    let (declares, busy_share) = (one_of(rng, ["on", "off"]), one_of(rng, [0.0, 0.6]));
    let repeatable = one_of(&mut StdRng::seed_from_u64(draw.seed ^ REPEATABLE_STREAM), ["on", "off", "off"]);
    let caller = |on: &str, rate: f64| {
        format!(
            "  - {{service: api, hosts: {on}, rate: {rate:.3}/s, timeout: {timeout:.1}s, declares_timeout: {declares}, \
             choose: {}, repeatable: {repeatable}}}",
            if api.is_ordered { "in_order" } else { "on" },
        )
    };
    let duration = faults::END_S + recovery_time(Duration::from_secs_f64(api.median)).as_secs_f64() + OBSERVED_S;
    let mut lines =
        vec![format!("name: replicas\ntwin: choice\nduration: {duration:.0}s\nhosts: {hosts}\nservices:\n  api:")];
    lines.extend(api.keys(faults.has_cold_start).iter().map(|key| format!("    {key}")));
    lines.push(format!("callers:\n{}", caller("100%", api.rate * (1.0 - busy_share) / hosts as f64)));
    lines.extend((busy_share > 0.0).then(|| caller("h0", api.rate * busy_share)));
    lines.push(format!("faults:\n{}", faults.lines));
    lines.join("\n")
}

/// The service. Times are in seconds, and sizes are those of an instance with a speed of 1.
struct Api {
    instances: Vec<Instance>,
    is_ordered: bool,
    /// The calls a second of all hosts.
    rate: f64,
    median: f64,
    spread: f64,
    workers: usize,
    queue: usize,
    errors_percent: u32,
}

struct Instance {
    speed: f64,
    /// As a multiple of the service's median latency.
    distance: f64,
}

impl Api {
    fn draw(rng: &mut StdRng) -> Self {
        let (count, is_ordered) = (one_of(rng, [2, 2, 3, 3, 4, 6, 12, 24]), one_of(rng, [true, false, false]));
        let instances = Instance::draw_all(rng, count, is_ordered);
        let (load, spread) = (one_of(rng, [0.05, 0.2, 0.2, 0.4, 0.6, 0.85]), one_of(rng, [0.1, 0.3, 0.3, 0.7]));
        let sharing = if is_ordered { 1.0 } else { count as f64 };
        // Few calls could fill many instances only by taking seconds each.
        let rate = f64::max(one_of(rng, [10.0, 25.0, 50.0, 100.0]), 6.0 * load * sharing);
        let (median, own_rate) = (one_of(rng, [0.01, 0.04, 0.1, 0.2]), rate / sharing);
        let busy = own_rate * median * mean_factor(spread);
        let workers = (busy / load).ceil().max(2.0);
        // Workers come in whole numbers, so longer calls make up for a high load.
        let median = if load > 0.5 { median * load * workers / busy } else { median };
        let (queue, errors_percent) = (one_of(rng, [50, 1_000]), one_of(rng, [0, 0, 0, 1]));
        Self { instances, is_ordered, rate, median, spread, workers: workers as usize, queue, errors_percent }
    }

    fn keys(&self, has_cold_start: bool) -> Vec<String> {
        let count = self.instances.len();
        let mut keys = vec![
            format!("workers: {}", self.workers * count),
            format!("latency: {:.0}ms", self.median * 1e3),
            format!("spread: {}", self.spread),
            format!("queue: {}", self.queue * count),
            format!("errors: {}%", self.errors_percent),
        ];
        // A cold instance has a fifth of its speed, and is warm after 15 s of its usual calls.
        let (from, work) = (0.2 * self.capacity() * count as f64, 15.0 * self.own_rate() * count as f64);
        keys.extend(has_cold_start.then(|| format!("warmup: {{from: {from:.1}/s, work: {work:.0}}}")));
        keys.push("instances:".to_owned());
        keys.extend(self.instances.iter().zip(1..).map(|(instance, number)| {
            format!(
                "  {number}: {{speed: {:.0}%, distance: {:.0}ms}}",
                instance.speed * 1e2,
                self.distance(instance) * 1e3
            )
        }));
        keys
    }

    /// The calls a second that the twin sends to the first instance.
    fn own_rate(&self) -> f64 {
        if self.is_ordered { self.rate } else { self.rate / self.instances.len() as f64 }
    }

    fn distance(&self, instance: &Instance) -> f64 {
        (instance.distance * self.median).min(FARTHEST_S)
    }

    fn capacity(&self) -> f64 {
        self.workers as f64 / (self.median * mean_factor(self.spread))
    }

    /// The time that under one call in a thousand exceeds on a healthy instance.
    fn slowest(&self) -> f64 {
        // The tail of a queue is exponential (Kingman 1962).
        let queueing = 3.5 * (self.spread.powi(2)).exp() / (self.capacity() - self.own_rate());
        let time = |it: &Instance| self.median * (3.5 * self.spread).exp() / it.speed + self.distance(it);
        queueing + self.instances.iter().map(time).fold(0.0, f64::max)
    }
}

impl Instance {
    /// Those that get calls in the twin have a speed of at least 1.
    fn draw_all(rng: &mut StdRng, count: usize, is_ordered: bool) -> Vec<Self> {
        let fastest: f64 = one_of(rng, [1.0, 1.3, 1.3, 3.0]);
        let (is_distant, distance) = (rng.random_ratio(1 + u32::from(is_ordered), 3), one_of(rng, [2.0, 10.0, 25.0]));
        let (distance, slowest) = (if is_distant { distance } else { 0.0 }, rng.random_range(0..count));
        let instance = |index: usize| {
            let ratio = fastest.powf(rng.random());
            match (is_ordered, index) {
                (true, 0) => Self { speed: 1.0, distance: 0.0 },
                (true, _) => Self { speed: 1.0 / ratio, distance },
                (false, _) => Self {
                    speed: if index == slowest { 1.0 } else { ratio },
                    distance: if index + 1 == count { distance } else { 0.0 },
                },
            }
        };
        (0..count).map(instance).collect()
    }
}

/// The mean of a log-normal latency, as a multiple of its median.
fn mean_factor(spread: f64) -> f64 {
    (spread.powi(2) / 2.0).exp()
}

/// Gives that draw its own stream.
const REPEATABLE_STREAM: u64 = 1 << 63;

/// A round trip to the other side of the world.
const FARTHEST_S: f64 = 0.3;

/// How long a run continues once its traffic is due back.
const OBSERVED_S: f64 = 10.0;

#[cfg(test)]
mod tests {
    use breaker_client::instances::Order;

    use super::*;
    use crate::plan::{FabricKind, Scenario};
    use crate::scenario::file::{Changes, File};

    fn read(seed: u64) -> Scenario {
        let text = text(Draw { seed, hosts: None, fabric: FabricKind::Memory });
        File { name: "replicas", text: &text }.read(&Changes::default()).unwrap()
    }

    #[test]
    fn every_instance_can_carry_its_calls_in_the_twin_within_a_usual_timeout() {
        for seed in 0..300 {
            let scenario = read(seed);
            let demand: f64 = scenario.services.keys().map(|name| scenario.demand(name)).sum();
            let is_ordered = scenario.callers[0].routing.choice == Some(Order::Preference);
            for (name, instance) in &scenario.services {
                let calls = if is_ordered { demand * f64::from(name == "api/1") } else { scenario.demand(name) };
                assert!(calls < 0.88 * instance.capacity, "{seed} {name}");
            }
            assert!((1..=30).contains(&scenario.callers[0].timeout.as_secs()), "{seed}");
        }
    }
}
