//! One layer of a policy: the values of one `circuit_breaker:` map, and how a more specific layer overrides them.
//!
//! The table below gives each key's type and path once; parsing, merging and display derive from it. Each value keeps
//! its layer and position, so that a contradiction can name both lines and `config show` can give every source.
//!
//! Layers merge key by key, with two exceptions. `permits` and `success_threshold` are alternatives, so either replaces
//! both in lower layers. A layer that switches the window between count and time discards the other kind's type, size
//! and buckets. `fallback`, `health_check` and `rate_limit` are each replaced as a whole.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::core::name::invisible_in;
use crate::core::outcome::Kind;
use crate::core::policy::{
    AfterMaxWait, Authority, BUCKETS_MAX, Jitter, LatencyLimit, RampPlan, Rate, Recovery, Sensitivity,
};

use super::fallback::Fallback;
use super::health_check::CheckTemplate;
use super::keywords::{ClusterRecoveryTimeout, WindowSize, WindowType};
use super::rate_limit::LimitAtDepth;
use super::tuning::Tuning;
use crate::config::yaml::error::{Findings, Position};
use crate::config::yaml::foreign::Elsewhere;
use crate::config::yaml::section::{Found, Section};
use crate::config::yaml::setting::{Calls, Count, FewCalls, Setting, Shown};
use crate::config::yaml::tree::Value;
use crate::config::yaml::unit::Multiplier;

/// A value and its origin.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Written<T> {
    pub(crate) value: T,
    /// `None` for a default.
    pub(crate) origin: Option<Origin>,
}

/// The position of a value and the layer it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    /// Its number in the configuration.
    pub(crate) layer: u32,
    pub(crate) position: Position,
}

/// The path of a key below `circuit_breaker`.
pub(crate) type KeyPath = &'static [&'static str];

/// A key and the position where it is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WrittenKey {
    pub(crate) origin: Origin,
    pub(crate) path: KeyPath,
}

pub(crate) fn written_key<T>(value: &Option<Written<T>>, path: KeyPath) -> Option<WrittenKey> {
    Some(WrittenKey { origin: value.as_ref()?.origin?, path })
}

/// Conditions of one kind of failure.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct KindLayer {
    pub(crate) rate: Option<Written<Option<Rate>>>,
    pub(crate) count: Option<Written<Option<Calls>>>,
}

/// One value of a layer as it is shown.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row {
    pub(crate) path: Vec<String>,
    pub(crate) shown: Shown,
    pub(crate) origin: Option<Origin>,
}

macro_rules! layer {
    ($($field:ident: $type:ty = [$($step:literal),+];)+) => {
        /// What one layer writes; `None` is left to the layers below.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub(crate) struct Layer {
            $(pub(crate) $field: Option<Written<$type>>,)+
            pub(crate) kinds: BTreeMap<Kind, KindLayer>,
            /// Keys whose invalid value was already reported. Later checks must not treat them as unset.
            pub(crate) broken: BTreeSet<&'static [&'static str]>,
        }

        /// Every key below `circuit_breaker`, as a path; `kinds` stands for all below it.
        pub(crate) const PATHS: &[&[&str]] = &[$(&[$($step),+],)+ KINDS];

        impl Layer {
            fn read_all(reading: &mut LayerReader<'_, '_>) -> Self {
                $(let $field = reading.setting(&[$($step),+]);)+
                let kinds = reading.kinds();
                Self { $($field,)+ kinds, broken: std::mem::take(&mut reading.broken) }
            }

            fn covering(self, below: Self) -> Self {
                Self {
                    $($field: self.$field.or(below.$field),)+
                    kinds: kinds_covering(self.kinds, below.kinds),
                    broken: self.broken.into_iter().chain(below.broken).collect(),
                }
            }

            /// The values that this layer has, in display order.
            pub(crate) fn rows(&self) -> Vec<Row> {
                let mut rows = Vec::new();
                $(if let Some(written) = &self.$field {
                    rows.push(written.row(&[$($step),+]));
                })+
                self.push_kinds(&mut rows);
                rows
            }
        }
    };
}

layer! {
    failure_threshold: Option<Calls> = ["failure_threshold"];
    recovery: Recovery = ["recovery_mode"];
    degraded_mode: bool = ["degraded_mode"];
    recovery_timeout: Duration = ["recovery_timeout"];
    success_threshold: FewCalls = ["success_threshold"];
    exceptions: Vec<Kind> = ["exceptions"];
    ignore: Vec<Kind> = ["ignore"];
    timeout: Option<Duration> = ["timeout"];
    max_concurrent: Option<Calls> = ["max_concurrent"];
    rate_limit: Option<LimitAtDepth> = ["rate_limit"];
    adaptive_concurrency: bool = ["adaptive_concurrency"];
    instance_weights: bool = ["instance_weights"];
    eject_slow_instances: bool = ["eject_slow_instances"];
    enforce: Rate = ["enforce"];
    global: bool = ["global"];
    shared: bool = ["shared"];
    detection: Option<Sensitivity> = ["detection"];
    ramp: RampPlan = ["ramp"];
    tune: Option<Tuning> = ["tune"];
    fallback: Option<Fallback> = ["fallback"];
    health_check: Option<Arc<CheckTemplate>> = ["health_check"];
    window_type: WindowType = ["sliding_window", "type"];
    window_size: WindowSize = ["sliding_window", "size"];
    buckets: Count<{ BUCKETS_MAX as u64 }> = ["sliding_window", "buckets"];
    minimum_throughput: Calls = ["sliding_window", "minimum_throughput"];
    permits: FewCalls = ["half_open", "permits"];
    permit_lease: Duration = ["half_open", "permit_lease"];
    max_wait: Duration = ["half_open", "max_wait"];
    after_max_wait: AfterMaxWait = ["half_open", "after_max_wait"];
    multiplier: Multiplier = ["backoff", "multiplier"];
    backoff_max: Duration = ["backoff", "max"];
    jitter: Jitter = ["backoff", "jitter"];
    authority: Authority = ["cluster", "authority"];
    cluster_recovery_timeout: ClusterRecoveryTimeout = ["cluster", "recovery_timeout"];
    latency_warn: Option<LatencyLimit> = ["latency", "warn"];
    latency_critical: Option<LatencyLimit> = ["latency", "critical"];
    metrics_enabled: bool = ["monitoring", "metrics_enabled"];
    alerts_enabled: bool = ["monitoring", "alerts_enabled"];
    error_rate: Option<Rate> = ["failure_criteria", "error_rate"];
    slow_call_rate: Option<Rate> = ["failure_criteria", "slow_call_rate"];
    slow_call_duration: Duration = ["failure_criteria", "slow_call_duration"];
    timeout_rate: Option<Rate> = ["failure_criteria", "timeout_rate"];
    failure_count: Option<Calls> = ["failure_criteria", "failure_count"];
    average_response_time: Option<Duration> = ["failure_criteria", "average_response_time"];
    sustained: Option<Duration> = ["failure_criteria", "sustained"];
}

/// The policy keys, as suggested from the section that contains `circuit_breaker`.
pub(crate) const IN_A_POLICY: Elsewhere<'_> = Elsewhere { above: "circuit_breaker.", paths: PATHS };

const KINDS: &[&str] = &["failure_criteria", "kinds"];

impl Layer {
    /// Reads a `circuit_breaker:` map as the layer of that number.
    pub(crate) fn read(found: &Found<'_>, layer: u32, findings: &mut Findings) -> Self {
        let heads: BTreeSet<&str> = PATHS.iter().map(|path| path[0]).collect();
        let elsewhere = Elsewhere { above: "", paths: PATHS };
        let top = found.section_among(&Vec::from_iter(heads), elsewhere, findings);
        let groups: BTreeSet<&str> = PATHS.iter().filter(|path| path.len() > 1).map(|path| path[0]).collect();
        let mut sections = BTreeMap::new();
        for group in groups {
            let known: Vec<&str> =
                PATHS.iter().filter(|path| path.len() > 1 && path[0] == group).map(|p| p[1]).collect();
            if let Some(found) = top.found(group) {
                sections.insert(group, found.section_among(&known, elsewhere, findings));
            }
        }
        Self::read_all(&mut LayerReader { top, sections, layer, findings, broken: BTreeSet::new() })
    }

    /// This layer over one that is less specific.
    pub(crate) fn over(self, mut below: Self) -> Self {
        if self.permits.is_some() || self.success_threshold.is_some() {
            below.permits = None;
            below.success_threshold = None;
        }
        // A more specific wait is an order too, whatever the defaults say.
        if self.sets_the_wait() {
            below.recovery = None;
        }
        let is_fixed = self.recovery.as_ref().map_or(self.sets_the_wait(), |mode| mode.value == Recovery::Fixed);
        if is_fixed || self.sets_a_threshold() {
            below.degraded_mode = None;
        }
        if let Some(kind) = self.window_kind()
            && below.window_kind().unwrap_or(WindowType::Time) != kind
        {
            below.window_type = None;
            below.window_size = None;
            below.buckets = None;
        }
        self.covering(below)
    }

    /// This layer with all else from `effective`, the complete layer that it results in.
    pub(crate) fn completed_by(self, effective: Self) -> Self {
        let (recovery, degraded_mode) = (effective.recovery.clone(), effective.degraded_mode.clone());
        let layer = self.over(effective);
        Self { recovery: layer.recovery.or(recovery), degraded_mode: layer.degraded_mode.or(degraded_mode), ..layer }
    }

    pub(crate) fn sets_the_wait(&self) -> bool {
        self.wait_keys().next().is_some()
    }

    pub(crate) fn sets_a_threshold(&self) -> bool {
        self.threshold_keys().next().is_some()
    }

    /// The written keys that say when the breaker probes. Early probes would overrule them.
    pub(crate) fn wait_keys(&self) -> impl Iterator<Item = WrittenKey> {
        let keys = [
            written_key(&self.recovery_timeout, &["recovery_timeout"]),
            written_key(&self.multiplier, &["backoff", "multiplier"]),
            written_key(&self.backoff_max, &["backoff", "max"]),
            written_key(&self.jitter, &["backoff", "jitter"]),
            written_key(&self.tune, &["tune"]).filter(|_| self.tuning().is_some_and(|tuning| tuning.bounds_the_wait())),
        ];
        keys.into_iter().flatten()
    }

    /// The written keys that say which failures trip the breaker or which probes close it. Degraded mode would overrule
    /// them.
    pub(crate) fn threshold_keys(&self) -> impl Iterator<Item = WrittenKey> {
        let keys = [
            written_key(&self.failure_threshold, &["failure_threshold"]),
            written_key(&self.error_rate, &["failure_criteria", "error_rate"]),
            written_key(&self.success_threshold, &["success_threshold"]),
            written_key(&self.permits, &["half_open", "permits"]),
            written_key(&self.detection, &["detection"]).filter(|_| self.is_adaptive()),
            written_key(&self.tune, &["tune"]).filter(|_| self.tuning().is_some()),
        ];
        keys.into_iter().flatten()
    }

    fn tuning(&self) -> Option<Tuning> {
        self.tune.as_ref()?.value
    }

    pub(crate) fn is_adaptive(&self) -> bool {
        self.detection.as_ref().is_some_and(|written| written.value.is_some())
    }

    /// The window type that this layer sets or implies.
    pub(crate) fn window_kind(&self) -> Option<WindowType> {
        match self.window_size.as_ref().map(|written| written.value) {
            Some(WindowSize::Calls(_)) => Some(WindowType::Count),
            Some(WindowSize::Span(_)) => Some(WindowType::Time),
            None => self.window_type.as_ref().map(|written| written.value),
        }
    }

    fn push_kinds(&self, rows: &mut Vec<Row>) {
        for (kind, conditions) in &self.kinds {
            let path = |key| ["failure_criteria", "kinds", kind.as_str(), key];
            rows.extend(conditions.rate.as_ref().map(|written| written.row(&path("rate"))));
            rows.extend(conditions.count.as_ref().map(|written| written.row(&path("count"))));
        }
    }
}

impl<T: Setting> Written<T> {
    fn row(&self, path: &[&str]) -> Row {
        let path = path.iter().map(|&step| step.to_owned()).collect();
        Row { path, shown: self.value.shown(), origin: self.origin }
    }
}

/// A map being read into a layer.
struct LayerReader<'a, 'f> {
    top: Section<'a>,
    sections: BTreeMap<&'static str, Section<'a>>,
    layer: u32,
    findings: &'f mut Findings,
    broken: BTreeSet<&'static [&'static str]>,
}

impl LayerReader<'_, '_> {
    fn setting<T: Setting>(&mut self, path: &'static [&'static str]) -> Option<Written<T>> {
        let (section, key) = match path {
            [group, key] => (self.sections.get(group)?, key),
            _ => (&self.top, path.first()?),
        };
        let found = section.found(key)?;
        let value = T::read(&found, self.findings);
        if value.is_none() {
            self.broken.insert(path);
        }
        self.written(value.map(|value| (value, found.position())))
    }

    fn written<T>(&self, read: Option<(T, Position)>) -> Option<Written<T>> {
        let (value, position) = read?;
        Some(Written { value, origin: Some(Origin { layer: self.layer, position }) })
    }

    fn kinds(&mut self) -> BTreeMap<Kind, KindLayer> {
        let found = self.sections.get(KINDS[0]).and_then(|criteria| criteria.found(KINDS[1]));
        let mut kinds = BTreeMap::new();
        let entries = found.map(|found| found.entries(self.findings)).unwrap_or_default();
        for (key, found) in entries {
            let kind = match Kind::parse(&key.text) {
                // No call ends with it.
                Ok(_) if invisible_in(&key.text).is_some() => {
                    self.findings.add(key.position, &found.key, "it has an invisible character; retype it");
                    continue;
                }
                Ok(kind) => kind,
                Err(error) => {
                    self.findings.add(key.position, &found.key, error);
                    continue;
                }
            };
            let section = found.section(&["rate", "count"], self.findings);
            let rate = section.read("rate", self.findings);
            let count = section.read("count", self.findings);
            let is_map = matches!(found.node.value, Value::Map(_) | Value::Nothing);
            if is_map && section.found("rate").is_none() && section.found("count").is_none() {
                self.findings.add(key.position, &found.key, "expected a rate or a count");
            }
            let conditions = KindLayer { rate: self.written(rate), count: self.written(count) };
            if kinds.insert(kind, conditions).is_some() {
                self.findings.add(key.position, &found.key, "duplicates another kind in this map");
            }
        }
        kinds
    }
}

fn kinds_covering(above: BTreeMap<Kind, KindLayer>, below: BTreeMap<Kind, KindLayer>) -> BTreeMap<Kind, KindLayer> {
    let mut kinds = below;
    for (kind, conditions) in above {
        let covered = kinds.remove(&kind).unwrap_or_default();
        let rate = conditions.rate.or(covered.rate);
        let count = conditions.count.or(covered.count);
        kinds.insert(kind, KindLayer { rate, count });
    }
    kinds
}
