//! What Prometheus reads: the agent's counters, its peers, and the figures of each service.
//!
//! Services are fetched from the driver page by page. Encoding ten thousand takes tens of milliseconds, so another
//! thread does it and streams the text in chunks. No call waits for it, and it is never all in memory.
//!
//! A service without calls or problems has no series. Labels hold only the names of services and instances, and fixed strings.
//!
//! `calls_overdue` includes long polls, which limit nothing, so an alert should use `limited` instead.

mod format;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use axum::http::header::{CONTENT_TYPE, VARY};
use axum::response::{IntoResponse, Response as Answer};
use breaker_client::views::{RateLimitUse, ReducedInstance};
use breaker_client::wire::{GossipHealth, HostProxy, Member, Presence, ProxyState, Quantiles, StatusPage, WithPeers};
use futures_util::stream;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use tokio::sync::mpsc;

use self::format::Format;
use super::context::ApiContext;
use super::problem::Problem;
use super::rights::Asker;
use crate::core::breaker::state::StateKind;
use crate::core::name::namespace_of;
use crate::core::outage::{CAUSES, FALLBACKS, STATES};
use crate::counters;
use crate::history::metrics::Measures;

pub(super) async fn metrics(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    headers: HeaderMap,
) -> Result<Answer, Problem> {
    let format = Format::negotiate(&headers);
    let scrape = Scrape {
        format,
        agent: context.queries(asker).status(None, 1, WithPeers::No).await?,
        members: context.queries(asker).members().await?,
        proxies: context.queries(asker).mesh(None).await?.proxies,
        notices: context.queries(asker).notices().await?.into_iter().map(|notice| notice.code).collect(),
        services: context.measures(asker).await?,
    };
    let (to, from) = mpsc::channel(PIECES);
    tokio::task::spawn_blocking(move || {
        let mut registry = Registry::with_prefix("breakerd");
        registry.register_collector(Box::new(scrape));
        let mut text = Pieces { to, piece: String::with_capacity(PIECE) };
        // Encoding stops early if the client disconnects.
        if format.encode(&mut text, &registry).is_ok() {
            text.hand_on().ok();
        }
    });
    let pieces = stream::unfold(from, |mut from| async move { Some((Ok::<_, fmt::Error>(from.recv().await?), from)) });
    Ok(([(CONTENT_TYPE, format.content_type()), (VARY, "accept")], Body::from_stream(pieces)).into_response())
}

/// The data of one scrape.
#[derive(Debug)]
struct Scrape {
    format: Format,
    agent: StatusPage,
    members: Vec<Member>,
    /// The proxies of all hosts.
    proxies: Vec<HostProxy>,
    /// The codes of the current notices.
    notices: BTreeSet<String>,
    services: Vec<Measures>,
}

impl Collector for Scrape {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> fmt::Result {
        self.encode_agent(&mut to)?;
        self.encode_unguarded(&mut to)?;
        self.encode_services(&mut to)
    }
}

impl Scrape {
    fn encode_agent(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let agent = &self.agent.agent;
        let mut info = to.encode_descriptor("build", "The agent's version.", None, MetricType::Info)?;
        info.encode_info(&[("version", agent.version.as_str())])?;
        gauge(to, "up_seconds", "Time since the agent started, in seconds.", seconds(agent.up_ms))?;
        gauge(to, "services", "Services that the agent tracks.", agent.services as f64)?;
        gauge(to, "connections", "Open socket connections of clients.", agent.connections as f64)?;
        gauge(to, "gossip_running", "1 if gossip is running.", truth(agent.gossip == GossipHealth::Running))?;
        gauge(
            to,
            "deaf",
            "1 if this host is isolated: fewer than half of its peers are reachable.",
            truth(agent.deaf),
        )?;
        gauge(to, "sick", "1 if this host is unhealthy: calls fail here but succeed elsewhere.", truth(agent.sick))?;
        let help = "1 for each current problem of the agent; `breakerctl status` explains it.";
        let mut notices = to.encode_descriptor("notice", help, None, MetricType::Gauge)?;
        for code in &self.notices {
            notices.encode_family(&[("code", code.as_str())])?.encode_gauge(&1.0)?;
        }
        let mut peers = to.encode_descriptor(
            "peers",
            "Other agents: reachable (live), unreachable (silent) or shut down (left).",
            None,
            MetricType::Gauge,
        )?;
        for (word, presence) in [("live", Presence::Live), ("silent", Presence::Silent), ("left", Presence::Left)] {
            let count = self.members.iter().filter(|member| member.presence == presence).count();
            peers.encode_family(&[("presence", word)])?.encode_gauge(&(count as f64))?;
        }
        let live = self.members.iter().filter(|member| member.presence == Presence::Live);
        let stalest = live.filter_map(|member| member.heard_ms).max().unwrap_or_default();
        gauge(
            to,
            "peer_staleness_seconds",
            "Longest time since the last message from a live peer, in seconds.",
            seconds(stalest),
        )?;
        agent.counters.iter().try_for_each(|counter| {
            let (name, value) = match counter.name.strip_suffix("_us") {
                Some(name) => (format!("agent_{name}_seconds"), Duration::from_micros(counter.count).as_secs_f64()),
                None => (format!("agent_{}", counter.name), counter.count as f64),
            };
            let help = counters::help(&counter.name).expect("invariant: every counter is declared with its help");
            if GAUGES.contains(&counter.name.as_str()) {
                return gauge(to, &name, help, value);
            }
            let mut encoder = to.encode_descriptor(&name, help, None, MetricType::Counter)?;
            encoder.encode_counter::<NoLabelSet, _, f64>(&value, None)
        })
    }

    /// What the agent knows about calls that no breaker guards.
    fn encode_unguarded(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let agent = &self.agent.agent;
        let help = "Calls, connections and proxy queries that got no decision from a breaker, by cause.";
        let mut unguarded = to.encode_descriptor("unguarded", help, None, MetricType::Counter)?;
        for (cause, names) in UNGUARDED {
            let counters = agent.counters.iter().filter(|counter| names.contains(&counter.name.as_str()));
            count(&mut unguarded, &[("cause", cause)], counters.map(|counter| counter.count).sum::<u64>() as f64)?;
        }
        let help = "1 for the current state of each proxy that the agent has observed on this host.";
        let mut proxies = to.encode_descriptor("proxy_state", help, None, MetricType::Gauge)?;
        for HostProxy { proxy, state, .. } in self.proxies.iter().filter(|proxy| proxy.node == agent.node) {
            let proxy = proxy.as_str().to_lowercase();
            let state = match state {
                ProxyState::Obeys => "obeys",
                ProxyState::OutOfTouch => "out_of_touch",
                ProxyState::Disobeys => "disobeys",
            };
            proxies.encode_family(&[("proxy", proxy.as_str()), ("state", state)])?.encode_gauge(&1.0)?;
        }
        Ok(())
    }

    fn encode_services(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut states = to.encode_descriptor(
            "state",
            "1 for the breaker's current state, 0 for the others; absent for a retired endpoint.",
            None,
            MetricType::Gauge,
        )?;
        for (name, service) in self.named().filter(|(_, service)| !service.is_retired) {
            for state in STATES {
                let labels = service_labels(name, Some(("state", state.as_str())));
                states.encode_family(&labels)?.encode_gauge(&truth(service.state == state))?;
            }
        }
        let help = "Share of calls allowed during recovery or overload, from 0 to 1.";
        self.encode_gauges(to, "ramp_share", help, |service| service.share_ppm.map(ratio))?;
        let help =
            "1 while the breaker is tolerating failures: many calls fail, but all are allowed; absent otherwise.";
        self.encode_gauges(to, "degraded", help, |service| service.is_degraded.then_some(1.0))?;
        let help = "1 while the breaker is open or half-open and has had no calls recently; absent otherwise.";
        self.encode_gauges(to, "unused", help, |service| service.is_unused.then_some(1.0))?;
        let help = "1 while the policy is in shadow mode (enforce: 0%); absent otherwise.";
        self.encode_gauges(to, "shadow_mode", help, |service| service.is_shadow.then_some(1.0))?;
        let help = "Share of failed calls in the breaker's window; absent below the minimum throughput.";
        self.encode_gauges(to, "failure_rate", help, |service| service.failed_ppm.map(ratio))?;
        let help = "Share of slow calls in the breaker's window; absent below the minimum throughput.";
        self.encode_gauges(to, "slow_call_rate", help, |service| service.slow_ppm.map(ratio))?;
        self.encode_latency(to)?;
        self.encode_limits(to)?;
        self.encode_rate_limits(to)?;
        self.encode_causes(to)?;
        self.encode_instances(to)?;
        self.encode_gauges(to, "calls_in_flight", "Calls in flight.", |service| Some(service.in_flight as f64))?;
        let help = "1 if the service's policy disables alerts; absent otherwise.";
        self.encode_gauges(to, "alerts_muted", help, |service| (!service.monitoring.alerts_enabled).then_some(1.0))?;

        self.encode_counters(to, "calls", "Completed calls, by outcome.", "outcome", |service| {
            let ended = service.totals.ended;
            let all = [ended.succeeded, ended.failed, ended.timed_out, ended.throttled, ended.ignored];
            OUTCOMES.into_iter().zip(all).collect()
        })?;
        let help = "Rejected calls, by the source of the evidence.";
        self.encode_counters(to, "not_permitted_calls", help, "evidence", |service| {
            CAUSES.into_iter().zip(service.outage_stats.rejected).collect()
        })?;
        self.encode_counters(to, "transitions", "State changes of the breaker, by new state.", "to", |service| {
            let entered = STATES.into_iter().zip(service.outage_stats.entered);
            // The count for Open is always exported, even while it is zero.
            let reported = entered.filter(|(state, times)| *state == StateKind::Open || *times > 0);
            reported.map(|(state, times)| (state.as_str(), times)).collect()
        })?;
        let fallbacks = |service: &Measures, index: usize| -> Vec<_> {
            let used = FALLBACKS.into_iter().zip(service.outage_stats.fallbacks).filter(|(_, [tried, _])| *tried > 0);
            used.map(|(kind, counts)| (kind, counts[index])).collect()
        };
        let help = "Fallbacks that clients tried, by kind.";
        self.encode_counters(to, "fallbacks", help, "kind", |service| fallbacks(service, 0))?;
        let help = "Fallbacks that returned a result, by kind.";
        self.encode_counters(to, "fallbacks_answered", help, "kind", |service| fallbacks(service, 1))?;
        let second_attempts = |service: &Measures, index: usize| -> Vec<_> {
            let all = ["failed", "late"].into_iter().zip(service.outage_stats.second_attempts);
            all.filter(|(_, [made, _])| *made > 0).map(|(cause, counts)| (cause, counts[index])).collect()
        };
        let help = "Second attempts of repeatable calls, by what happened to the first.";
        self.encode_counters(to, "second_attempts", help, "cause", |service| second_attempts(service, 0))?;
        let help = "Second attempts whose success the caller got, by what happened to the first.";
        self.encode_counters(to, "second_attempts_saved", help, "cause", |service| second_attempts(service, 1))?;
        let help = "Allowed calls that a fully enforced policy would have rejected.";
        self.encode_sums(to, "would_refuse_calls", help, |service| service.totals.would_reject as f64)?;
        let help = "Automatic recoveries, from open to closed.";
        self.encode_sums(to, "recoveries", help, |service| service.outage_stats.recovered as f64)?;
        let help = "Total duration of the automatic recoveries, from the trip to closed, in seconds.";
        self.encode_sums(to, "recovery_seconds", help, |service| service.outage_stats.recovering.as_secs_f64())?;
        let help = "Estimated number of rejected calls that would have failed.";
        self.encode_sums(to, "failed_calls_prevented", help, |service| service.outage_stats.prevented_ppm as f64 / 1e6)
    }

    fn encode_limits(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Calls in flight for longer than the service's baseline latency explains.";
        self.encode_gauges(to, "calls_overdue", help, |service| Some(service.overdue as f64))?;
        let help = "Calls that are waiting for a permit.";
        self.encode_gauges(to, "calls_waiting", help, |service| Some(service.waiting as f64))?;
        let help = "Workers that the service holds in the pool of which it has the largest share.";
        self.encode_gauges(to, "workers_held", help, |service| Some(service.workers.as_ref()?.held.into()))?;
        let help = "The size of the pool of which the service has the largest share, by the source of that size.";
        let mut sizes = to.encode_descriptor("workers", help, None, MetricType::Gauge)?;
        for (name, pool) in self.named().filter_map(|(name, service)| Some((name, service.workers.as_ref()?))) {
            sizes
                .encode_family(&service_labels(name, Some(("source", pool.source.as_str()))))?
                .encode_gauge(&f64::from(pool.workers))?;
        }
        let help = "1 while calls are limited without a trip, by reason; absent otherwise.";
        let mut limited = to.encode_descriptor("limited", help, None, MetricType::Gauge)?;
        for (name, reason) in self.named().filter_map(|(name, service)| Some((name, service.limit?))) {
            limited.encode_family(&service_labels(name, Some(("reason", reason))))?.encode_gauge(&1.0)?;
        }
        Ok(())
    }

    /// A limited name has these gauges even if only its endpoints are called.
    fn encode_rate_limits(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut encode = |name: &str, help: &str, value: fn(&RateLimitUse) -> Option<f64>| -> fmt::Result {
            let mut encoder = to.encode_descriptor(name, help, None, MetricType::Gauge)?;
            let services = self.services.iter().filter(|service| service.monitoring.metrics_enabled);
            for (limit, value) in
                services.flat_map(|service| &service.rate_limit).filter_map(|of| Some((of, value(of)?)))
            {
                let scope = if limit.is_per_host { "host" } else { "cluster" };
                encoder.encode_family(&service_labels(&limit.service, Some(("scope", scope))))?.encode_gauge(&value)?;
            }
            Ok(())
        };
        encode("rate_limit_calls", "Calls that the rate limit allows in a period.", |of| Some(of.calls.into()))?;
        encode("rate_limit_period_seconds", "The period of the rate limit, in seconds.", |of| {
            Some(seconds(of.per_ms))
        })?;
        let help = "Calls per period that this host may make now; absent if each host has the whole limit.";
        encode("rate_limit_share_calls", help, |of| Some(of.share?.calls))?;
        let help = "Calls in the last period of the rate limit, by all hosts that share it.";
        encode("rate_limit_used_calls", help, |of| Some(of.used as f64))?;
        let help = "Calls that a rate limit has rejected. They are not counted as not permitted.";
        let mut rejected = to.encode_descriptor("rate_limited_calls", help, None, MetricType::Counter)?;
        let mut counts = self.named().filter_map(|(name, service)| Some((name, service.rate_limited?)));
        counts.try_for_each(|(name, calls)| count(&mut rejected, &service_labels(name, None), calls as f64))
    }

    /// The label `instance` is avoided, because Prometheus gives it to each target.
    fn encode_instances(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut encode = |name: &str, help: &str, value: fn(&ReducedInstance) -> f64| -> fmt::Result {
            let mut encoder = to.encode_descriptor(name, help, None, MetricType::Gauge)?;
            let services = self.services.iter().filter(|service| service.monitoring.metrics_enabled);
            for reduced in services.flat_map(|service| &service.reduced_instances) {
                let mut labels = service_labels(&reduced.service, Some(("service_instance", &reduced.instance)));
                labels.push(("reason", if reduced.is_slow() { "slow" } else { "failed" }));
                encoder.encode_family(&labels)?.encode_gauge(&value(reduced))?;
            }
            Ok(())
        };
        let help = "The weight of an outlier instance, from 0 to 1, also where it is not applied; absent otherwise.";
        encode("instance_weight", help, |of| ratio(of.weight_ppm))?;
        let help = "Share of the service's recent calls that went to an outlier instance.";
        encode("instance_share", help, |of| ratio(of.share_ppm))?;
        let help = "1 if an outlier instance keeps calls because its siblings became slower.";
        encode("instance_needed", help, |of| truth(of.is_needed))
    }

    fn encode_causes(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let help =
            "1 while a failing or slow dependency explains the failures or delays of the service; absent otherwise.";
        let mut causes = to.encode_descriptor("caused_by", help, None, MetricType::Gauge)?;
        for (name, root) in self.named().filter_map(|(name, service)| Some((name, service.first_cause.as_deref()?))) {
            causes.encode_family(&service_labels(name, Some(("first_cause", root))))?.encode_gauge(&1.0)?;
        }
        Ok(())
    }

    fn encode_latency(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Call latency over the last one to two minutes, in seconds, by quantile.";
        let mut took = to.encode_descriptor("latency_seconds", help, None, self.format.quantile_type())?;
        for (name, service) in self.named() {
            let Some(Quantiles { p50_us, p95_us, p99_us }) = service.latency else { continue };
            for (quantile, us) in [("0.5", p50_us), ("0.95", p95_us), ("0.99", p99_us)] {
                let seconds = Duration::from_micros(us).as_secs_f64();
                took.encode_family(&service_labels(name, Some(("quantile", quantile))))?.encode_gauge(&seconds)?;
            }
        }
        let help = "1 while the service is slower or fails more than its baseline, or exceeds a latency limit.";
        let mut warnings = to.encode_descriptor("warning", help, None, MetricType::Gauge)?;
        for (name, service) in self.named() {
            if let Some(warning) = &service.warning {
                let labels = service_labels(name, Some(("first_cause", warning.first_cause.as_str())));
                warnings.encode_family(&labels)?.encode_gauge(&1.0)?;
            }
        }
        Ok(())
    }

    /// Services that anything has happened to, and whose figures are to be published.
    fn named(&self) -> impl Iterator<Item = (&str, &Measures)> {
        self.services
            .iter()
            .filter(|service| service.monitoring.metrics_enabled && service.is_used())
            .map(|service| (service.service.as_str(), service))
    }

    fn encode_gauges(
        &self,
        to: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
        value: impl Fn(&Measures) -> Option<f64>,
    ) -> fmt::Result {
        let mut encoder = to.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (name, service) in self.named() {
            if let Some(value) = value(service) {
                encoder.encode_family(&service_labels(name, None))?.encode_gauge(&value)?;
            }
        }
        Ok(())
    }

    fn encode_sums(
        &self,
        to: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
        value: impl Fn(&Measures) -> f64,
    ) -> fmt::Result {
        let mut encoder = to.encode_descriptor(name, help, None, MetricType::Counter)?;
        self.named().try_for_each(|(name, service)| count(&mut encoder, &service_labels(name, None), value(service)))
    }

    fn encode_counters(
        &self,
        to: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
        label: &str,
        values: impl Fn(&Measures) -> Vec<(&'static str, u64)>,
    ) -> fmt::Result {
        let mut encoder = to.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (name, service) in self.named() {
            for (word, value) in values(service) {
                count(&mut encoder, &service_labels(name, Some((label, word))), value as f64)?;
            }
        }
        Ok(())
    }
}

/// `service` is the full name, so that no query merges namespaces by accident. The label `namespace` is avoided, because
/// Prometheus on Kubernetes gives it to each target.
fn service_labels<'a>(name: &'a str, other: Option<(&'a str, &'a str)>) -> Vec<(&'a str, &'a str)> {
    let namespace = namespace_of(name).map(|namespace| ("service_namespace", namespace));
    [Some(("service", name)), namespace, other].into_iter().flatten().collect()
}

fn gauge(to: &mut DescriptorEncoder<'_>, name: &str, help: &str, value: f64) -> fmt::Result {
    to.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
}

fn count(encoder: &mut MetricEncoder<'_>, labels: &impl EncodeLabelSet, value: f64) -> fmt::Result {
    encoder.encode_family(labels)?.encode_counter::<NoLabelSet, _, f64>(&value, None)
}

fn truth(is_so: bool) -> f64 {
    if is_so { 1.0 } else { 0.0 }
}

fn ratio(ppm: u32) -> f64 {
    f64::from(ppm) / 1e6
}

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}

/// A writer that sends text in chunks until the receiver closes.
struct Pieces {
    to: mpsc::Sender<Bytes>,
    piece: String,
}

impl Pieces {
    fn hand_on(&mut self) -> fmt::Result {
        let piece = std::mem::replace(&mut self.piece, String::with_capacity(PIECE));
        self.to.blocking_send(piece.into()).map_err(|_gone| fmt::Error)
    }
}

impl fmt::Write for Pieces {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.piece.push_str(text);
        if self.piece.len() >= PIECE { self.hand_on() } else { Ok(()) }
    }
}

const OUTCOMES: [&str; 5] = ["success", "failure", "timeout", "throttled", "ignored"];

/// Counters of the agent that also fall.
const GAUGES: [&str; 2] = ["permits_out", "gossip_digest_bytes_max"];

/// Each cause of unguarded calls, and the counters that it sums.
const UNGUARDED: [(&str, &[&str]); 5] = [
    ("name", &["calls_unserved"]),
    ("untracked", &["calls_untracked"]),
    ("busy", &["server_answers_busy"]),
    (
        "connection",
        &[
            "connections_refused_full",
            "connections_no_common_version",
            "server_accept_errors",
            "http_connections_refused",
            "http_accept_errors",
        ],
    ),
    ("proxy", &["envoy_unanswered", "nginx_unanswered", "haproxy_unanswered"]),
];

/// Bytes of a piece.
const PIECE: usize = 64 * 1024;

/// Pieces that may wait for the reader.
const PIECES: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_that_are_named_here_exist() {
        for name in UNGUARDED.into_iter().flat_map(|(_, names)| names).chain(&GAUGES) {
            assert!(counters::help(name).is_some(), "{name}");
        }
    }
}
