//! Reads call outcomes from Envoy's access log.
//!
//! Envoy exports the log by OTLP to the same socket that it queries. Its statistics would show how many calls failed
//! but not which, so a call that began before the trip and failed during probing would pass for a probe. Without an
//! agent to read it, a log file would grow and a pipe would block Envoy; this log is just dropped.
//!
//! A call with a permit is logged at once, in one line for all attempts. Other calls get a line per attempt.

use std::sync::Arc;

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use breaker_client::classify::{grpc_answer, http_answer};
use breaker_client::wire::{CallReport, Outcome};
use tokio::sync::mpsc;
use tokio::task::yield_now;

use super::otlp;
use crate::counters::Counters;
use crate::mail::{Mail, PermittedCall, ProxyKind};
use crate::proxy_logs::{ProxyLog, ProxyLogLine};

/// Forwards Envoy's log records to the driver, as calls of the user that sent them.
pub(in super::super) async fn listen(
    mut records: mpsc::Receiver<(Option<u32>, Bytes)>,
    mailbox: mpsc::Sender<Mail>,
    counters: Arc<Counters>,
) {
    let mut log = ProxyLog::new(ProxyKind::Envoy, mailbox, counters);
    loop {
        tokio::select! {
            biased;
            () = log.due() => log.tell().await,
            some = records.recv() => {
                let Some((uid, some)) = some else { return };
                for text in otlp::bodies(&some) {
                    log.take(uid, text, read(text)).await;
                }
                // Decisions go first.
                yield_now().await;
            }
        }
    }
}

/// Reads `service|permit|instance|status|gRPC status|flags|ms to the answer|ms in all`, with `-` for what there was not.
pub fn read(line: &str) -> Option<ProxyLogLine> {
    let fields: Vec<&str> = line.split('|').collect();
    let [service, permit, instance, status, grpc, flags, answered, ended] = *fields.as_slice() else { return None };
    let status = known(status)?.unwrap_or_default();
    let grpc = known(grpc)?;
    let call = call(status, grpc, flags);
    let call =
        CallReport { duration_us: known(answered)?.or(known(ended)?).map(|ms: u64| ms.saturating_mul(1_000)), ..call };
    let is_made = instance != "-";
    Some(match known(permit)? {
        // Envoy has found no instance to call. That says nothing of the service, and gives the permit back.
        Some(permit) => {
            let call = if is_made { call } else { CallReport::of(Outcome::Cancelled) };
            ProxyLogLine::Permitted(PermittedCall { service: service.to_owned(), permit, call })
        }
        None if is_made => ProxyLogLine::Passed(vec![(format!("{service}/{instance}"), call)]),
        None => ProxyLogLine::Passed(Vec::new()),
    })
}

/// Derives the outcome from the response status or Envoy's response flags.
fn call(status: u16, grpc: Option<u16>, flags: &str) -> CallReport {
    let has = |any: &[&str]| flags.split(',').any(|flag| any.contains(&flag));
    if has(&TIMEOUTS) {
        return CallReport::of(Outcome::Timeout);
    }
    if has(&NO_ANSWER) {
        return CallReport::failure("connect");
    }
    match (grpc, StatusCode::from_u16(status)) {
        (Some(code), _) => grpc_answer(code),
        (None, Ok(status)) if !has(&["DC"]) => http_answer(status, &HeaderMap::new()),
        // The caller or Envoy stopped waiting.
        (None, _) => CallReport::of(Outcome::Abandoned),
    }
}

/// A number, or `-` for none.
fn known<T: std::str::FromStr>(text: &str) -> Option<Option<T>> {
    if text == "-" { Some(None) } else { text.parse().ok().map(Some) }
}

/// Envoy's response flags for a request timeout and a stream idle timeout.
const TIMEOUTS: [&str; 2] = ["UT", "SI"];

/// Envoy's response flags for a failed or reset connection, or a protocol error.
const NO_ANSWER: [&str; 5] = ["UF", "UC", "UR", "LR", "UPE"];

#[cfg(test)]
mod tests {
    use super::*;

    fn passed(line: &str) -> CallReport {
        match read(line) {
            Some(ProxyLogLine::Passed(calls)) if calls.len() == 1 => {
                assert_eq!(calls[0].0, "payments/10.0.0.5:8080");
                calls[0].1.clone()
            }
            other => panic!("{line}: {other:?}"),
        }
    }

    /// Lines as Envoy 1.40 writes them.
    #[test]
    fn an_attempt_is_told_of_its_instance() {
        let after = |rest: &str| passed(&format!("payments|-|10.0.0.5:8080|{rest}"));
        let ms = std::time::Duration::from_millis;
        assert_eq!(after("200|-|-|12|14"), CallReport::success().took(ms(12)));
        assert_eq!(after("503|-|-|3|3"), CallReport::failure("http_503").took(ms(3)));
        assert_eq!(after("404|-|-|3|3").outcome, Outcome::Ignored);
        assert_eq!(after("200|14|-|3|3"), CallReport::failure("grpc_14").took(ms(3)));
        assert_eq!(after("0|-|UF|-|0"), CallReport::failure("connect").took(ms(0)));
        assert_eq!(after("0|-|-|-|1002"), CallReport::of(Outcome::Abandoned).took(ms(1_002)));
    }

    #[test]
    fn a_permit_comes_home_also_where_no_instance_was_called() {
        let permitted = |line: &str| match read(line) {
            Some(ProxyLogLine::Permitted(PermittedCall { permit: 4711, call, .. })) => (call.outcome, call.kind),
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(permitted("payments|4711|10.0.0.5:8080|200|-|-|12|14").0, Outcome::Success);
        assert_eq!(permitted("payments|4711|10.0.0.5:8080|504|-|UT|-|1003").0, Outcome::Timeout);
        assert_eq!(permitted("payments|4711|10.0.0.5:8080|0|-|DC|-|300").0, Outcome::Abandoned);
        let connect = (Outcome::Failure, Some("connect".to_owned()));
        assert_eq!(permitted("payments|4711|10.0.0.5:8080|503|-|URX,UF|-|18"), connect);
        assert_eq!(permitted("payments|4711|-|503|-|UH|-|0").0, Outcome::Cancelled);
    }

    #[test]
    fn what_is_no_such_line_tells_nothing() {
        let odd = ["", "|", "GET / HTTP/1.1", "payments|x|10.0.0.5:8080|200|-|-|1|1", "payments|-|-|99999|-|-|1|1"];
        for line in odd {
            assert_eq!(read(line), None, "{line}");
        }
        assert_eq!(read("payments|-|-|429|-|UAEX|-|0"), Some(ProxyLogLine::Passed(Vec::new())));
    }
}
