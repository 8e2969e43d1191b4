//! What the variables of format strings and the keys of JSON logs mean.
//!
//! Within a role, earlier names are preferred.
//!
//! Caddy's `duration` is read as seconds, so a log with `duration_format ms` needs `--log-format duration_ms=duration`.

use super::field::{Field, Role, Unit};
use super::shape::Shape;

/// Names with one meaning.
pub(super) struct Names(Role, Unit, &'static [&'static str]);

/// Returns the meaning of `name`, as a field that is shown as `written`.
pub(super) fn field(table: &[Names], name: &str, written: &str) -> Option<Field> {
    let (rank, (_, role, unit)) = entries(table).enumerate().find(|(_, (known, ..))| *known == name)?;
    Some(Field { name: written.to_owned(), role, unit, rank, follows_redirects: name == PROXY_HOST })
}

pub(super) fn fields(table: &[Names]) -> Vec<Field> {
    entries(table).filter_map(|(name, ..)| field(table, name, name)).collect()
}

/// Returns the shape of a variable, if its role does not imply it.
pub(super) fn shape(written: &str) -> Option<Shape> {
    Some(match written {
        "$body_bytes_sent" | "$bytes_sent" | "$request_length" | "$RequestCount" => Shape::Integer,
        "%BYTES_SENT%" | "%TR" | "%Tw" | "%B" | "%cp" => Shape::Integer,
        "$upstream_response_length" | "$upstream_connect_time" => Shape::Numbers,
        "$request_processing_time" | "$response_processing_time" => Shape::Numbers,
        "%ft" | "%CC" | "%CS" | "%ADDRESS%" => Shape::Word,
        "$virtual_host" => Shape::VirtualHost,
        "$client_address" => Shape::IpAddress,
        _ => return None,
    })
}

fn entries(table: &[Names]) -> impl Iterator<Item = (&'static str, Role, Unit)> {
    table.iter().flat_map(|Names(role, unit, names)| names.iter().map(|name| (*name, *role, *unit)))
}

const fn named(role: Role, names: &'static [&'static str]) -> Names {
    Names(role, Unit::Unknown, names)
}

const PROXY_HOST: &str = "proxy_host";

/// nginx's variables, the fields of Traefik and AWS load balancers, and the usual keys of JSON logs. They share a table
/// because people name JSON keys after variables.
pub(super) const COMMON: &[Names] = &[
    named(Role::Start, &["start_time", "StartUTC", "StartLocal", "request_creation_time"]),
    named(Role::End, &["msec", "time_iso8601", "time_local", "@timestamp", "timestamp", "time", "ts"]),
    named(Role::Status, &["status", "response_code", "status_code", "http_status", "statusCode", "response_status"]),
    named(Role::AlbStatus, &["elb_status_code"]),
    named(Role::TraefikStatus, &["DownstreamStatus"]),
    named(Role::UpstreamStatus, &["upstream_status", "target_status_code", "OriginStatus"]),
    named(Role::Grpc, &["grpc_status_number", "grpc_status", "upstream_trailer_grpc_status"]),
    named(Role::Flags, &["response_flags"]),
    named(Role::Termination, &["termination_state"]),
    named(Role::Request, &["request", "request_method", "method"]),
    named(Role::RequestBytes, &["bytes_received", "received_bytes", "RequestContentSize"]),
    named(Role::ServerName, &["requested_server_name"]),
    named(Role::ContentType, &["sent_http_content_type", "upstream_http_content_type", "downstream_Content-Type"]),
    named(Role::Upstream, &["service", "upstream_cluster", "upstream_name", "proxy_alternative_upstream_name"]),
    named(Role::Upstream, &["proxy_upstream_name", PROXY_HOST, "backend_name", "backend", "ServiceName"]),
    named(Role::Upstream, &["target_group_arn"]),
    named(Role::Router, &["RouterName"]),
    named(Role::Host, &["breaker_service", "authority", "host", "server_name", "vhost", "http_host", "virtual_host"]),
    named(Role::Host, &["service_name", "RequestHost"]),
    named(Role::Instance, &["upstream_addr", "upstream_host", "ServiceAddr", "ServiceURL", "target_address"]),
    Names(Role::HeaderTime, Unit::Seconds, &["upstream_header_time", "uht", "target_processing_time"]),
    Names(Role::HeaderTime, Unit::Millis, &["response_duration", "upstream_service_time"]),
    Names(Role::HeaderTime, Unit::Millis, &["x-envoy-upstream-service-time"]),
    Names(Role::UpstreamTime, Unit::Seconds, &["upstream_response_time", "urt"]),
    Names(Role::Total, Unit::Seconds, &["request_time", "rt", "duration_s"]),
    Names(Role::Total, Unit::Millis, &["duration_ms", "took_ms", "DurationMillis"]),
    Names(Role::Total, Unit::Micros, &["duration_us"]),
    Names(Role::Total, Unit::Nanos, &["duration_ns"]),
    named(Role::Total, &["duration"]),
];

/// The keys of Envoy's and Istio's JSON whose unit only Envoy defines.
pub(super) const ENVOY_JSON: &[Names] =
    &[Names(Role::Total, Unit::Millis, &["duration"]), named(Role::RequestTime, &["request_duration"])];

/// The same for Traefik.
pub(super) const TRAEFIK_JSON: &[Names] = &[Names(Role::Total, Unit::Nanos, &["Duration"])];

pub(super) const CADDY_JSON: &[Names] = &[
    named(Role::Host, &["request.host"]),
    named(Role::RequestBytes, &["bytes_read"]),
    named(Role::Grpc, &["resp_headers.Grpc-Status"]),
    named(Role::ContentType, &["resp_headers.Content-Type"]),
    Names(Role::Total, Unit::Seconds, &["duration"]),
];

/// Envoy's command operators, in upper case.
pub(super) const ENVOY: &[Names] = &[
    named(Role::Start, &["START_TIME"]),
    named(Role::Status, &["RESPONSE_CODE"]),
    named(Role::Grpc, &["GRPC_STATUS_NUMBER", "GRPC_STATUS"]),
    named(Role::Flags, &["RESPONSE_FLAGS"]),
    named(Role::Request, &["REQUEST_LINE", "REQ(:METHOD)"]),
    named(Role::RequestBytes, &["BYTES_RECEIVED"]),
    named(Role::RequestTime, &["REQUEST_DURATION"]),
    named(Role::ServerName, &["REQUESTED_SERVER_NAME"]),
    named(Role::Upstream, &["UPSTREAM_CLUSTER", "UPSTREAM_CLUSTER_RAW"]),
    named(Role::Host, &["REQ(:AUTHORITY)"]),
    named(Role::Instance, &["UPSTREAM_HOST"]),
    Names(Role::HeaderTime, Unit::Millis, &["RESPONSE_DURATION", "RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)"]),
    Names(Role::Total, Unit::Millis, &["DURATION"]),
];

pub(super) const HAPROXY: &[Names] = &[
    named(Role::Start, &["tr", "trg", "trl", "t", "T", "Tl"]),
    named(Role::Status, &["ST"]),
    named(Role::Termination, &["tsc", "ts"]),
    named(Role::Request, &["r", "HM"]),
    named(Role::Upstream, &["b"]),
    named(Role::Instance, &["s"]),
    Names(Role::HeaderTime, Unit::Millis, &["Tr"]),
    Names(Role::ConnectTime, Unit::Millis, &["Tc"]),
    Names(Role::Total, Unit::Millis, &["Ta", "Tt"]),
];

pub(super) const APACHE: &[Names] = &[
    named(Role::Start, &["{usec}t", "{msec}t", "t", "{sec}t"]),
    named(Role::Status, &[">s", "s"]),
    named(Role::Request, &["r", "m"]),
    named(Role::ContentType, &["{Content-Type}o"]),
    named(Role::Host, &["v", "V", "{Host}i"]),
    Names(Role::HeaderTime, Unit::Micros, &["^FB"]),
    Names(Role::Total, Unit::Micros, &["D", "{us}T"]),
    Names(Role::Total, Unit::Millis, &["{ms}T"]),
    Names(Role::Total, Unit::Seconds, &["T", "{s}T"]),
];
