//! The keys inside settings that take either a word or a map, such as `health_check`.
//!
//! The example file shows these maps on one line each, because their keys exclude each other. So they are described here.

use serde_json::{Value, json};

/// Adds the nested keys to the schema of a policy.
pub(super) fn add_to(policy: &mut Value) {
    let limits = ["latency.warn", "latency.critical"].map(|path| (path, QUANTILES));
    for (path, keys) in MAPS.iter().copied().chain(limits) {
        describe(path.split('.').fold(&mut *policy, |entry, key| &mut entry["properties"][key]), keys);
    }
    describe(&mut policy["properties"]["failure_criteria"]["properties"]["kinds"]["additionalProperties"], OF_A_KIND);
}

/// The entry gets no type, so that a word such as `off` stays valid.
fn describe(entry: &mut Value, keys: &[Key]) {
    entry["additionalProperties"] = json!(false);
    for (key, description) in keys {
        entry["properties"][*key] = json!({ "description": description });
    }
}

/// A name and its description.
type Key = (&'static str, &'static str);

const MAPS: &[(&str, &[Key])] = &[
    ("detection", DETECTION),
    ("fallback", FALLBACK),
    ("health_check", HEALTH_CHECK),
    ("health_check.tls", TLS),
    ("ramp", &[("steps", "The rising shares of traffic that follow the probes, such as [10%, 25%, 50%, 100%].")]),
    ("rate_limit", RATE_LIMIT),
    ("tune", TUNE),
];

const DETECTION: &[Key] = &[
    ("false_trip_every", "The shortest mean time between two false trips: an hour to a year. Default: 30d."),
    ("deploy_failures", "The number of failures that trips the breaker during a deploy: 1 to 10. Default: 2."),
];

const FALLBACK: &[Key] = &[
    (
        "strategy",
        "One of cached_response, default_value, degraded_function, alternative_services, best_service and feature_off.",
    ),
    ("max_age", "Required for cached_response: the age of the oldest response to use, such as 300s."),
    ("max_entries", "For cached_response: the most responses to keep. Default: the library's limit."),
    ("max_bytes", "For cached_response: the most bytes to keep. Default: the library's limit."),
    ("value", "Required for default_value: the result, of any type and at most 16384 bytes as JSON."),
    ("services", "Required for alternative_services and best_service: 1 to 16 services to call instead."),
];

const HEALTH_CHECK: &[Key] = &[
    ("http", "An http:// or https:// URL. The check passes if a GET request has an expected status."),
    ("tcp", "HOST:PORT. The check passes if it connects, and with tls if it completes a handshake."),
    ("grpc", "HOST:PORT or HOST:PORT/SERVICE. The check passes if the standard health service answers SERVING."),
    ("command", "A list of a program and its arguments. The check passes if it exits with 0."),
    ("headers", "For http and grpc: a map of request headers. Host defaults to the address."),
    ("expected_statuses", "For http: statuses and ranges, such as [204, 3xx, 401-403]. Default: [200-299]."),
    ("tls", "on, off, or a map with ca_file and server_name. Default: on for an https:// URL, and otherwise off."),
    ("interval", "The time between two checks from one host: 100ms to 1h. Default: 30s."),
    ("timeout", "The time to connect and answer. Default: 2s, or half the interval if that is less."),
    ("unhealthy_after", "The number of consecutive failed checks that opens the breaker. Default: 3."),
];

const RATE_LIMIT: &[Key] = &[
    ("calls", "Required: the number of calls that are allowed in each period."),
    ("per", "Required: the period, from 1s to 1h."),
    ("scope", "cluster if all hosts share the limit, or host if each has the whole limit. Default: cluster."),
];

const TLS: &[Key] = &[
    ("ca_file", "A file with the certificates to trust, as PEM or DER. Default: the system's roots."),
    ("server_name", "The name that is sent as SNI, and that the certificate must have. Default: that of Host."),
];

const TUNE: &[Key] = &[
    ("failure_threshold", "The range within which the agent may set failure_threshold, such as 5..20."),
    ("recovery_timeout", "The range within which the agent may set recovery_timeout, such as 5s..1m."),
];

const QUANTILES: &[Key] = &[
    ("p50", "The limit on the median latency, such as 200ms. Set only one percentile."),
    ("p95", "The limit on the 95th percentile of latency, such as 1s. Set only one percentile."),
    ("p99", "The limit on the 99th percentile of latency, such as 2s. Set only one percentile."),
];

const OF_A_KIND: &[Key] = &[
    ("rate", "The share of calls with this kind of failure that trips the breaker, or off."),
    ("count", "The number of such failures in the window that trips the breaker, or off."),
];
