//! What the written keys of a policy do to its other keys: the defaults that they change, and the modes that they turn
//! off. None of this is an error; `config check` and `config show` explain it.

use crate::core::calls::spans::{SPANS, span};
use crate::core::policy::{Authority, Policy, Rate, Recovery, WindowShape};

use super::keywords::WindowSize;
use super::layer::{KeyPath, Layer, WrittenKey, written_key};

/// A remark on a written key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Note {
    pub(crate) key: WrittenKey,
    /// The rest of a sentence whose subject is the key.
    pub(crate) text: &'static str,
}

/// One merged policy, to be explained.
pub(crate) struct Interactions<'a> {
    pub(crate) layer: Layer,
    /// The policy built from the layer.
    pub(crate) policy: &'a Policy,
    /// The numbers of the file's layers that were merged, the most specific first.
    pub(crate) order: Vec<u32>,
}

impl Interactions<'_> {
    /// Returns the unwritten keys that differ from the built-in default, each with the key that causes it.
    pub(crate) fn implied(&self) -> Vec<(KeyPath, WrittenKey)> {
        let (layer, policy, default) = (&self.layer, self.policy, Policy::default());
        let size = written_key(&layer.window_size, WINDOW_SIZE);
        let buckets = |policy: &Policy| match policy.window {
            WindowShape::Time { buckets, .. } => Some(buckets),
            WindowShape::Count { .. } => None,
        };
        let is_count = buckets(policy).is_none();
        let has_other_buckets = layer.buckets.is_none() && buckets(policy) != buckets(&default);
        let is_capped = layer.minimum_throughput.is_none() && policy.minimum_throughput != default.minimum_throughput;
        let has_other_max = layer.backoff_max.is_none() && policy.backoff.max != default.backoff.max;
        let causes: [(KeyPath, _); _] = [
            (&["recovery_mode"], self.recovery_fixed_by()),
            (&["degraded_mode"], self.degraded_mode_off_by()),
            (WINDOW_TYPE, size.filter(|_| is_count && layer.window_type.is_none())),
            (WINDOW_SIZE, written_key(&layer.window_type, WINDOW_TYPE).filter(|_| is_count && size.is_none())),
            (&["sliding_window", "buckets"], size.filter(|_| has_other_buckets)),
            (&["sliding_window", "minimum_throughput"], size.filter(|_| is_capped)),
            (
                &["backoff", "max"],
                written_key(&layer.recovery_timeout, &["recovery_timeout"]).filter(|_| has_other_max),
            ),
        ];
        causes.into_iter().filter_map(|(path, cause)| Some((path, cause?))).collect()
    }

    /// Returns the notes. `agent_authority` is that of the top-level `cluster` section, or `None` if gossip is off.
    pub(crate) fn notes(&self, agent_authority: Option<Authority>) -> Vec<Note> {
        let authority = agent_authority.map(|of_agent| self.policy.authority.unwrap_or(of_agent));
        let candidates = self.local_notes().into_iter().chain(self.cluster_notes(authority));
        candidates.filter_map(|(key, text)| Some(Note { key: key?, text })).collect()
    }

    fn local_notes(&self) -> [(Option<WrittenKey>, &'static str); 8] {
        let (layer, policy) = (&self.layer, self.policy);
        let shadow = written_key(&layer.enforce, &["enforce"]).filter(|_| policy.enforce == Rate::percent(0));
        [
            (
                self.recovery_fixed_by(),
                "turns off early probes and Retry-After; set recovery_mode to adaptive beside it to keep them",
            ),
            (
                self.degraded_mode_off_by(),
                "turns off tolerating failures; set degraded_mode to on beside it to keep it",
            ),
            (
                written_key(&layer.detection, &["detection"]).filter(|_| layer.is_adaptive()),
                "replaces failure_threshold and error_rate once a baseline is learned, unless the service has endpoints",
            ),
            (written_key(&layer.permits, &["half_open", "permits"]), "replaces success_threshold"),
            (shadow.filter(|_| policy.max_concurrent.is_some()), "is 0%, so max_concurrent rejects no calls"),
            (shadow.filter(|_| policy.rate_limit.is_some()), "is 0%, so rate_limit rejects and delays no calls"),
            (
                shadow.filter(|_| policy.timeout.is_some()),
                "is 0%, so timeout ends no calls; longer calls still count as timeouts",
            ),
            (
                written_key(&layer.slow_call_duration, &["failure_criteria", "slow_call_duration"])
                    .filter(|_| layer.slow_call_rate.is_none()),
                "only counts slow calls; set slow_call_rate to trip on them",
            ),
        ]
    }

    fn cluster_notes(&self, authority: Option<Authority>) -> [(Option<WrittenKey>, &'static str); 5] {
        let (layer, conditions) = (&self.layer, &self.policy.conditions);
        let has_cluster_trips = authority == Some(Authority::Authoritative);
        let is_pooled = has_cluster_trips || authority == Some(Authority::Accelerate);
        let default_threshold = Policy::default().conditions.failure_threshold;
        let is_raised = conditions.failure_threshold.is_none() || conditions.failure_threshold > default_threshold;
        let size = layer.window_size.as_ref().map(|written| written.value);
        let is_too_long = matches!(size, Some(WindowSize::Span(length)) if length > span(SPANS - 1));
        let trips_at_once = conditions.error_rate.is_some() && conditions.sustained.is_none() && !is_too_long;
        [
            (
                written_key(&layer.window_size, WINDOW_SIZE).filter(|_| is_pooled && is_too_long),
                "is too long to combine across hosts, so the cluster trips only if enough hosts trip by themselves",
            ),
            (
                written_key(&layer.error_rate, &["failure_criteria", "error_rate"])
                    .filter(|_| is_pooled && conditions.error_rate.is_none()),
                "is off, so the cluster trips only if enough hosts trip by themselves",
            ),
            (
                written_key(&layer.failure_threshold, &["failure_threshold"])
                    .filter(|_| is_pooled && is_raised && trips_at_once),
                "does not delay a cluster trip on the combined error rate; failure_criteria.sustained does",
            ),
            (
                self.most_specific(layer.wait_keys())
                    .filter(|_| has_cluster_trips && layer.cluster_recovery_timeout.is_none()),
                "does not set the wait after a cluster trip; circuit_breaker.cluster.recovery_timeout does",
            ),
            (
                written_key(&layer.cluster_recovery_timeout, &["cluster", "recovery_timeout"])
                    .filter(|_| !has_cluster_trips),
                "has no effect where gossip is off or cluster.authority is not authoritative",
            ),
        ]
    }

    fn recovery_fixed_by(&self) -> Option<WrittenKey> {
        self.most_specific(self.layer.wait_keys()).filter(|_| self.layer.recovery.is_none())
    }

    fn degraded_mode_off_by(&self) -> Option<WrittenKey> {
        let mode = written_key(&self.layer.recovery, &["recovery_mode"]);
        let fixed = mode.filter(|_| self.policy.recovery == Recovery::Fixed).or_else(|| self.recovery_fixed_by());
        self.most_specific(self.layer.threshold_keys().chain(fixed)).filter(|_| self.layer.degraded_mode.is_none())
    }

    /// Only a mode that is written beside the most specific cause takes effect. A tuned key is in no layer of the file,
    /// and so sorts first.
    fn most_specific(&self, keys: impl Iterator<Item = WrittenKey>) -> Option<WrittenKey> {
        keys.min_by_key(|key| self.order.iter().position(|number| *number == key.origin.layer))
    }
}

const WINDOW_TYPE: KeyPath = &["sliding_window", "type"];
const WINDOW_SIZE: KeyPath = &["sliding_window", "size"];
