//! The text of the guard. A test compares it with the configuration in `docs/nginx.md`.

/// The upstream that gets the rejected calls of a location.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    /// The agent's responder.
    Responder,
    /// An upstream without a live server, because nginx cannot bind a Unix socket to a site's address.
    Down,
}

/// For `http`, if a location has [`Rejection::Down`].
pub(super) const DOWN_UPSTREAM: &str = "upstream breakerd_refused_down { server 127.0.0.1:1 down; }";

pub(super) const RETRY_AFTER: &str = "add_header Retry-After $breaker_retry always;";

/// The first line of a server. Without it, the server's `set` and `rewrite` directives would run again for the mirror.
pub(super) const SERVER_START: &str = "if ($uri = /.breakerd) { break; }";

/// Opens a block that never applies, to disable an `access_log off` without editing it.
pub(super) const DISABLED_START: &str = "if ($breaker_never) {";

/// For `http`, if a location has [`DISABLED_START`].
pub(super) const NEVER: &str = r#"map "" $breaker_never { default ""; }"#;

/// For an error page with an unguarded upstream, whose calls would else count for a location that its cache has served.
/// After a cache hit, the mirror has not run yet.
pub(super) const UNGUARDED_CALL: [&str; 2] =
    [r#"set $breaker_calls "$breaker_calls$breaker_call\t\t/$upstream_status";"#, r#"set $breaker_call "";"#];

/// The upstream and the variables, for `http`.
pub(super) fn definitions(socket: &str) -> Vec<String> {
    let text = r#"upstream breakerd_refused { server unix:SOCKET.d/breakerd_refused; }
map "" $breaker_service { default ""; }
map "" $breaker_before { default ""; }
map "" $breaker_call { default ""; }
map "" $breaker_previous { default ""; }
map "" $breaker_calls { default ""; }
map $breaker_before$status $breaker_retry { refused500 1; refused502 1; refused503 1; }
map $content_type $breaker_grpc { ~^application/grpc $request_length; }
map $http_accept $breaker_events { text/event-stream stream; }
map $http_upgrade $breaker_stream { websocket stream; default $breaker_events; }
split_clients $connection.$connection_requests $breaker_slot {
    50% 1; 25% 2; 12.5% 3; 6.25% 4; 3.13% 5; 1.56% 6; 0.78% 7; 0.39% 8; * 9;
}"#;
    split(text, socket)
}

/// For `http`, before any log that uses them.
pub(super) fn log_formats() -> Vec<String> {
    let text = r"log_format breakerd_start 'start\t$pid.$connection.$connection_requests\t$breaker_service\t$breaker_watch';
log_format breakerd 'end\t$pid.$connection.$connection_requests\t$status/$breaker_grpc$breaker_calls\t'
    '$upstream_addr\t$upstream_status\t$upstream_header_time\t$upstream_response_time\t'
    '$upstream_trailer_grpc_status$upstream_http_grpc_status\t$upstream_http_retry_after';";
    text.lines().map(str::to_owned).collect()
}

pub(super) fn access_log(socket: &str) -> String {
    format!("access_log syslog:server=unix:{socket} breakerd if=$breaker_calls;")
}

/// The test of the gate, for a location that has `PROTOCOL_pass`.
pub(super) fn gate(socket: &str, service: &str, protocol: &str, rejection: Rejection) -> Vec<String> {
    let scheme = if protocol == "proxy" { "http://" } else { "" };
    let suffix = if rejection == Rejection::Down { "_down" } else { "" };
    let text = format!(
        r#"set $breaker_service {service};
set $breaker_before $upstream_status;
if (-e "{socket}.d/active/$date_gmt/$breaker_service $breaker_slot") {{
    set $breaker_before refused;
    {protocol}_pass {scheme}breakerd_refused{suffix};
}}
set $breaker_previous $breaker_call;
set $breaker_call "\t$breaker_service\t/$breaker_before";
mirror /.breakerd;"#
    );
    text.lines().map(str::to_owned).collect()
}

/// The target of the mirror, for each server.
pub(super) fn mirror_location(socket: &str) -> Vec<String> {
    let text = r#"location = /.breakerd {
    internal;
    client_max_body_size 0;
    if ($breaker_call = "") { access_log off; return 204; }
    set $breaker_call "";
    set $breaker_watch $breaker_stream;
    if (-e "SOCKET.d/active/$date_gmt/$breaker_service watch") {
        set $breaker_watch gate$breaker_stream;
    }
    if ($breaker_before = refused) { set $breaker_watch ""; }
    set $breaker_calls "$breaker_calls$breaker_previous\t$breaker_service\t$breaker_watch/$breaker_before";
    log_subrequest on;
    access_log syslog:server=unix:SOCKET breakerd_start if=$breaker_watch;
    return 204;
}"#;
    split(text, socket)
}

/// Whether a path or a service's name can be written into these lines without quotes.
pub fn is_plain(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|character| character.is_alphanumeric() || "_-.:/@[]*+".contains(character))
}

fn split(text: &str, socket: &str) -> Vec<String> {
    text.lines().map(|line| line.replace("SOCKET", socket)).collect()
}
