//! Envoy: reads call outcomes from its access log. Its requests arrive through `http/proxies.rs`.
//!
//! The reasons for the configuration in `docs/envoy.md`:
//!
//! - The runtime layer stops Envoy's requests five seconds after the last restriction. Without it, Envoy always asks.
//!   It follows a trip in about a millisecond, or in 500 ms if it has just stopped asking. The trip itself is up to 250
//!   ms late, because the log is batched.
//! - The filter comes last so that logins come first. It has a name of its own, so that a site's per-route `ext_authz`
//!   settings skip it. Routes without a cluster are unaffected.
//! - The health check ejects an open instance within half a second, until it is half-open, and also an outlier. It
//!   passes for every other instance, even one that is gone or that Envoy has ejected. So the cluster needs
//!   `ignore_health_on_host_removal`, and its outlier detection must not end ejections on a successful check.
//!
//! While a service is half-open, ramping or limited, calls carry `x-breaker-permit`, and only the final response
//! counts, against the service. Otherwise each attempt counts against its instance.
//!
//! Calls that have waited a second for a response header are in flight once there are ten, from several bursts, without
//! any answer. While they are overdue, Envoy forwards only probes. If a quorum of peers has overdue calls and this host
//! has no recent answer, it forwards two calls at a time. Either limit ends with the first answer.
//!
//! An unreported probe fails, so a configuration without the logs must use the path `…/envoy/ask` instead of
//! `…/envoy/acquire`. Only other clients or hosts can then close the breaker.
//!
//! `upstream_log_flush_interval` applies to all upstream logs. To keep the periodic lines out of its own logs, a site
//! gives them `filter: {log_type_filter: {types: [UpstreamEnd]}}`. An aggregate cluster counts as a separate service
//! from the clusters that it combines.
//!
//! The health check has side effects. Each instance's check holds one of the agent's HTTP connections. As with any
//! ejection, Envoy may move calls to a lower priority, or away from the instance that their hash selects. If Envoy
//! starts without the agent, a cluster that discovers its endpoints over REST answers calls with 503.
//!
//! A check must not mark a recovering instance with `x-envoy-degraded`. Envoy sends a degraded instance no calls while
//! most others are healthy, so it would get no probes.

pub(crate) mod log;
pub(super) mod otlp;
mod progress;
