//! Maps the keys of resilience4j 2.4, and its defaults, to those of a policy.
//!
//! `client/java/README.md` has a table of the main keys for users.

use std::collections::BTreeSet;
use std::time::Duration;

use super::instances::{DEFAULT, Instances, Layer, Module};
use super::notes::Notes;
use super::properties::{Element, Property};
use super::quoted;
use super::values::{Parsed, count, duration, is_time_based, items, number, state, switch};
use crate::config::yaml::spelling::duration_text;
use crate::config::yaml::tree;

/// A key of `circuit_breaker`, with its value in YAML.
pub(super) struct PolicyKey<'a> {
    pub(super) path: &'static str,
    pub(super) value: String,
    /// `None` for a default.
    pub(super) source: Option<&'a Property>,
}

/// The policy for breakers that the files do not name. Time limiters and bulkheads apply only where code asks for them,
/// so their defaults are not a part of it.
pub(super) fn defaults<'a>(instances: &Instances<'a>, notes: &mut Notes) -> Vec<PolicyKey<'a>> {
    let layers = instances.layers(Module::CircuitBreaker, DEFAULT, notes);
    let mut policy = Converter { keys: Vec::new(), inherited: &[], notes };
    policy.circuit_breaker(&layers);
    policy.keys
}

/// The whole policy of one instance. `inherited` are the keys of `defaults`.
pub(super) fn service<'a>(
    instances: &Instances<'a>,
    name: &Element,
    inherited: &[PolicyKey<'a>],
    notes: &mut Notes,
) -> Vec<PolicyKey<'a>> {
    let [breaker, limiter, bulkhead] = [Module::CircuitBreaker, Module::TimeLimiter, Module::Bulkhead]
        .map(|module| instances.layers(module, &name.uniform, notes));
    let mut policy = Converter { keys: Vec::new(), inherited, notes };
    policy.circuit_breaker(&breaker);
    if !limiter.is_empty() {
        let (timeout, source) = policy.get(&limiter, &["timeoutduration"], duration, Duration::from_secs(1));
        policy.set("timeout", duration_text(timeout), source);
        policy.differs(
            source.or_else(|| first(&limiter)),
            "every slower call to the service counts as a timeout, also without @TimeLimiter",
        );
    }
    if !bulkhead.is_empty() {
        let (calls, source) = policy.get(&bulkhead, &["maxconcurrentcalls"], count, 25);
        policy.set("max_concurrent", calls, source);
        policy.differs(
            source.or_else(|| first(&bulkhead)),
            "max_concurrent counts all calls to the service from all processes of a host",
        );
    }
    policy.keys
}

fn first<'a>(layers: &[&Layer<'a>]) -> Option<&'a Property> {
    layers.first()?.values().next().copied()
}

struct Converter<'a, 'n> {
    /// The keys of a group are adjacent.
    keys: Vec<PolicyKey<'a>>,
    inherited: &'n [PolicyKey<'a>],
    notes: &'n mut Notes,
}

impl<'a> Converter<'a, '_> {
    fn circuit_breaker(&mut self, layers: &[&Layer<'a>]) {
        if layers.is_empty() {
            return;
        }
        self.set("failure_threshold", "off", None);
        self.set("degraded_mode", "off", None);
        self.window(layers);
        let (rate, source) = self.get(layers, &["failureratethreshold"], number, 50.0);
        self.set("failure_criteria.error_rate", format!("{rate}%"), source);
        let (rate, source) = self.get(layers, &["slowcallratethreshold"], number, 100.0);
        self.set("failure_criteria.slow_call_rate", format!("{rate}%"), source);
        let (slow, source) = self.get(layers, &["slowcalldurationthreshold"], duration, MINUTE);
        self.set("failure_criteria.slow_call_duration", duration_text(slow), source);
        self.wait(layers);
        self.half_open(layers);
        self.exceptions(layers);
    }

    fn window(&mut self, layers: &[&Layer<'a>]) {
        let (is_time, source) = self.get(layers, &["slidingwindowtype"], is_time_based, false);
        self.set("sliding_window.type", if is_time { "time" } else { "count" }, source);
        // The ring buffers are the keys of resilience4j 1.
        let (size, source) = self.get(layers, &["slidingwindowsize", "ringbuffersizeinclosedstate"], count, 100);
        self.set("sliding_window.size", format!("{size}{}", if is_time { "s" } else { "" }), source);
        let (calls, source) = self.get(layers, &["minimumnumberofcalls", "ringbuffersizeinclosedstate"], count, 100);
        self.set("sliding_window.minimum_throughput", if is_time { calls } else { calls.min(size) }, source);
    }

    fn wait(&mut self, layers: &[&Layer<'a>]) {
        const WAIT: &str = "waitdurationinopenstate";
        let (wait, source) = self.get(layers, &[WAIT], duration, MINUTE);
        self.set("recovery_mode", "fixed", None);
        self.set("recovery_timeout", duration_text(wait), source);
        // resilience4j reads the backoff only from the layer that sets the wait.
        let layer = Vec::from_iter(layers.iter().copied().find(|layer| layer.contains_key(WAIT)));
        if let (true, enabled) = self.get(&layer, &["enableexponentialbackoff"], switch, false) {
            let (multiplier, source) = self.get(&layer, &["exponentialbackoffmultiplier"], number, 1.5);
            self.set("backoff.multiplier", multiplier, source);
            let layer = if source.is_some() { layer.as_slice() } else { &[] };
            let (max, source) =
                self.get(layer, &["exponentialmaxwaitdurationinopenstate"], duration, wait.saturating_mul(4));
            self.set("backoff.max", duration_text(max.max(wait)), source);
            self.differs(enabled.filter(|_| source.is_none()), "the wait grows only up to backoff.max");
        } else {
            self.set("backoff.multiplier", 1, None);
            self.set_if_needed("backoff.max", duration_text(wait), None);
        }
        let (is_random, source) = self.get(&layer, &["enablerandomizedwait"], switch, false);
        self.set("backoff.jitter", if is_random { "equal" } else { "none" }, source);
        self.differs(source.filter(|_| is_random), "jitter shortens the wait by up to half, and never lengthens it");
    }

    fn half_open(&mut self, layers: &[&Layer<'a>]) {
        let keys = ["permittednumberofcallsinhalfopenstate", "ringbuffersizeinhalfopenstate"];
        let (permits, source) = self.get(layers, &keys, count, 10);
        self.set("half_open.permits", permits, source);
        let (max, source) = self.get(layers, &["maxwaitdurationinhalfopenstate"], duration, Duration::ZERO);
        self.set_if_needed("half_open.max_wait", duration_text(if max.is_zero() { MINUTE } else { max }), source);
        self.differs(source.filter(|_| max.is_zero()), "half_open.max_wait cannot be unlimited");
        let (next, source) = self.get(layers, &["transitiontostateafterwaitduration"], state, "open");
        self.set_if_needed("half_open.after_max_wait", next, source);
    }

    fn exceptions(&mut self, layers: &[&Layer<'a>]) {
        const RECORDED: &str = "recordexceptions";
        let (ignored, ignored_source) = self.classes(layers, "ignoreexceptions");
        let (mut recorded, mut source) = self.classes(layers, RECORDED);
        // A list replaces an inherited predicate for exceptions, but not one for results.
        let own = layers.split_inclusive(|layer| layer.contains_key(RECORDED)).next().unwrap_or_default();
        let has_predicate = own.iter().any(|layer| layer.contains_key("recordfailurepredicate"))
            || layers.iter().any(|layer| layer.contains_key("recordresultpredicate"));
        if let Some(list) = source.take_if(|_| has_predicate) {
            self.notes
                .omit(list, "left out where a predicate applies too, because it would hide that predicate's failures");
            recorded.clear();
        }
        if let Some(list) = source.take_if(|_| !recorded.is_empty() && recorded.is_subset(&ignored)) {
            self.notes.omit(list, "left out where all of these classes are also ignored, because nothing would count");
        }
        recorded = &recorded - &ignored;
        if !recorded.is_empty() {
            recorded.insert(RECORDED_BY_BRIDGE);
        }
        let list =
            |classes: &BTreeSet<&str>| format!("[{}]", Vec::from_iter(classes.iter().copied().map(quoted)).join(", "));
        self.set_if_needed("exceptions", list(&recorded), source);
        self.set_if_needed("ignore", list(&ignored), ignored_source);
    }

    /// An empty list replaces an inherited one.
    fn classes(&mut self, layers: &[&Layer<'a>], key: &str) -> (BTreeSet<&'a str>, Option<&'a Property>) {
        let source = self.written(layers, &[key]).first().copied();
        (source.into_iter().flat_map(|list| items(&list.value)).collect(), source)
    }

    /// Returns the strongest valid value of any of `keys`.
    fn get<T>(
        &mut self,
        layers: &[&Layer<'a>],
        keys: &[&str],
        parse: fn(&str) -> Parsed<T>,
        default: T,
    ) -> (T, Option<&'a Property>) {
        for property in self.written(layers, keys).into_iter().filter(|property| !property.value.is_empty()) {
            match parse(&property.value) {
                Ok(value) => return (value, Some(property)),
                Err(expected) => {
                    self.notes.omit(property, &format!("expected {expected}, got {}", tree::quoted(&property.value)));
                }
            }
        }
        (default, None)
    }

    fn written(&mut self, layers: &[&Layer<'a>], keys: &[&str]) -> Vec<&'a Property> {
        let written = layers.iter().flat_map(|layer| keys.iter().filter_map(|key| layer.get(*key).copied()));
        written.inspect(|property| self.notes.mark_used(property)).collect()
    }

    fn set(&mut self, path: &'static str, value: impl std::fmt::Display, source: Option<&'a Property>) {
        self.keys.push(PolicyKey { path, value: format!("{value}"), source });
    }

    /// Leaves out a default, unless `defaults` has changed it.
    fn set_if_needed(&mut self, path: &'static str, value: impl std::fmt::Display, source: Option<&'a Property>) {
        if source.is_some() || self.inherited.iter().any(|key| key.path == path) {
            self.set(path, value, source);
        }
    }

    fn differs(&mut self, source: Option<&Property>, reason: &str) {
        if let Some(source) = source {
            self.notes.differs(source, reason);
        }
    }
}

/// Why no policy has used a setting.
pub(super) fn why_unused(property: &Property, has_limits: bool) -> &'static str {
    let parts: Vec<&str> = property.path.iter().map(|element| element.uniform.as_str()).collect();
    let key = parts.get(4..).unwrap_or_default().concat();
    match (parts.get(1).copied().unwrap_or_default(), key.as_str()) {
        ("retry", _) => "retries stay in the application",
        ("ratelimiter", _) => "rate limits stay in the application",
        ("threadpoolbulkhead", _) => "thread pools stay in the application",
        ("bulkhead", "maxwaitduration") => "breakerd has no wait for a free slot: max_concurrent rejects at once",
        ("bulkhead", "maxconcurrentcalls" | "baseconfig") if !has_limits => {
            "bulkheads stay in the application; --limits converts this to max_concurrent"
        }
        ("timelimiter", "timeoutduration" | "baseconfig") if !has_limits => {
            "time limiters stay in the application; --limits converts this to timeout"
        }
        ("bulkhead", "maxconcurrentcalls") | ("timelimiter", "timeoutduration") | (_, "baseconfig") => {
            "no listed instance uses this configuration"
        }
        (_, "recordfailurepredicate" | "recordresultpredicate" | "ignoreexceptionpredicate") => {
            "predicates stay in the application"
        }
        (_, "automatictransitionfromopentohalfopenenabled") => "probing always starts by itself",
        (_, "initialstate") => "use an override, such as breakerctl force-open, or enforce: 0%",
        (_, "randomizedwaitfactor") => "jitter has no factor",
        (_, "enableexponentialbackoff" | "enablerandomizedwait") => {
            "resilience4j uses this only beside the waitDurationInOpenState that applies"
        }
        (_, "exponentialbackoffmultiplier" | "exponentialmaxwaitdurationinopenstate") => {
            "resilience4j uses this only beside waitDurationInOpenState, enableExponentialBackoff and a multiplier"
        }
        (_, "") => "this is not a setting of an instance",
        (_, key) if IN_PROCESS.contains(&key) => "this concerns only the application",
        _ if parts[2] == "configs" => "no listed instance uses this configuration, or resilience4j has no such key",
        _ => "resilience4j has no such key; a name with dots needs brackets, as in instances[a.b]",
    }
}

const IN_PROCESS: [&str; 6] = [
    "allowhealthindicatortofail",
    "cancelrunningfuture",
    "eventconsumerbuffersize",
    "ignoreclassbindingexceptions",
    "registerhealthindicator",
    "writablestacktraceenabled",
];

/// The bridge adds this class to every failure that the application records, also by a predicate in its code.
const RECORDED_BY_BRIDGE: &str = "resilience4j";

const MINUTE: Duration = Duration::from_secs(60);
