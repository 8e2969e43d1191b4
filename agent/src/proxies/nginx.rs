//! nginx: reads from its log how calls went.
//!
//! nginx sends each line as a datagram in syslog's form, and does not wait for anybody to read it. Where an instance fails, it tries
//! the next one: a line has all attempts of a request, each with its instance. With a permit, only the last of them counts: that is
//! what the caller got.

use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::time::Duration;

use breaker_client::classify::http_answer;
use breaker_client::wire::{CallReport, Outcome};
use hyper::{HeaderMap, StatusCode};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, UnixCredentials, recvmsg};
use tokio::io::Interest;
use tokio::net::UnixDatagram;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;

use super::driver_handle::DriverHandle;
use crate::mail::{PermittedCall, ProxyKind};
use crate::proxy_logs::{ProxyLog, ProxyLogLine};
use crate::socket::listener::UidMap;

/// Learns from nginx's log how calls went. The socket must have `SO_PASSCRED` set, or all senders are anonymous.
pub(super) async fn learn(socket: UnixDatagram, driver: DriverHandle) {
    let mut log = ProxyLog::new(ProxyKind::Nginx, driver.mailbox, driver.counters);
    let users = UidMap::known();
    let mut datagram = vec![0; DATAGRAM_MAX];
    loop {
        tokio::select! {
            biased;
            () = log.due() => log.tell().await,
            read = socket.async_io(Interest::READABLE, || receive(&socket, &mut datagram)) => match read {
                Ok((len, uid)) => {
                    let text = String::from_utf8_lossy(&datagram[..len]);
                    log.take(uid.and_then(|uid| users.name(uid)), &text, self::read(&text)).await;
                    consume_budget().await;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot read what nginx logs; trying again");
                    sleep(PAUSE).await;
                }
            },
        }
    }
}

/// Receives one datagram. Returns its length and the sender's uid.
fn receive(socket: &UnixDatagram, datagram: &mut [u8]) -> io::Result<(usize, Option<u32>)> {
    // There is no room for file descriptors, so the kernel closes any that were sent.
    let mut control = nix::cmsg_space!(UnixCredentials);
    let mut parts = [IoSliceMut::new(datagram)];
    let message = recvmsg::<()>(socket.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty())?;
    let uid = message.cmsgs().into_iter().flatten().find_map(|control| match control {
        ControlMessageOwned::ScmCredentials(sender) => Some(sender.uid()),
        _ => None,
    });
    Ok((message.bytes, uid))
}

/// Reads `service|permit|instances|statuses|seconds to the answers|seconds in all`, behind what syslog puts before it.
pub fn read(datagram: &str) -> Option<ProxyLogLine> {
    let (_time_and_tag, line) = datagram.split_once(": ")?;
    let fields: Vec<&str> = line.trim_end().split('|').collect();
    let [service, permit, instances, statuses, answered, ended] = *fields.as_slice() else { return None };
    let attempts = each(instances).zip(each(statuses)).zip(each(answered).zip(each(ended)));
    let attempts = attempts.filter_map(|((instance, status), (answered, ended))| {
        Some((named(service, instance), call(status, answered, ended)?))
    });
    if permit.is_empty() {
        // Where nginx has left out all instances, the caller finds the service as dead as if it had tried one.
        let of = |name: Option<String>| name.unwrap_or_else(|| service.to_owned());
        return Some(ProxyLogLine::Passed(attempts.map(|(name, call)| (of(name), call)).collect()));
    }
    let permit = permit.parse().ok()?;
    // Without an attempt the call did not happen, so its permit is released.
    let last = attempts.filter_map(|(name, call)| name.map(|_| call)).last();
    let call = last.unwrap_or_else(|| CallReport::of(Outcome::Cancelled));
    Some(ProxyLogLine::Permitted(PermittedCall { service: service.to_owned(), permit, call }))
}

/// The parts of a list: one for each attempt, with a colon where nginx began anew.
fn each(list: &str) -> impl Iterator<Item = &str> {
    list.split(", ").flat_map(|attempts| attempts.split(" : "))
}

/// The name of an instance. `None` where nginx called none, and writes the name of the whole group.
fn named(service: &str, instance: &str) -> Option<String> {
    if instance.starts_with("unix:") {
        // The slashes of a path would be read as levels of the name.
        return Some(service.to_owned());
    }
    instance.parse::<SocketAddr>().ok().map(|address| format!("{service}/{address}"))
}

/// How an attempt went.
fn call(status: &str, answered: &str, ended: &str) -> Option<CallReport> {
    let (answered, ended) = (seconds(answered), seconds(ended));
    let call = match (status, answered) {
        // The caller has gone.
        ("-", _) => CallReport::of(Outcome::Abandoned),
        // nginx generates these statuses when the service does not answer.
        ("502", None) => CallReport::failure("connect"),
        ("504", None) => CallReport::of(Outcome::Timeout),
        (status, _) => http_answer(StatusCode::from_bytes(status.as_bytes()).ok()?, &HeaderMap::new()),
    };
    Some(match answered.or(ended) {
        Some(duration) => call.took(duration),
        None => call,
    })
}

/// A time such as `0.012`; `None` for `-`.
fn seconds(text: &str) -> Option<Duration> {
    Duration::try_from_secs_f64(text.parse().ok()?).ok()
}

/// Longest datagram that is read: nginx cuts a line at 2 KiB, and ours have a few hundred bytes.
const DATAGRAM_MAX: usize = 4_096;

/// Between a failed attempt to read and the next.
const PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "<190>Dec 23 20:13:17 web-07 nginx: ";

    fn read(line: &str) -> Option<ProxyLogLine> {
        super::read(&format!("{HEAD}{line}"))
    }

    fn passed(line: &str) -> Vec<(String, CallReport)> {
        match read(line) {
            Some(ProxyLogLine::Passed(calls)) => calls,
            other => panic!("{line}: {other:?}"),
        }
    }

    /// Lines as nginx 1.22 writes them.
    #[test]
    fn each_attempt_is_told_of_its_instance() {
        let (one, other) = ("payments/10.0.0.5:8080".to_owned(), "payments/10.0.0.6:8080".to_owned());
        let ms = Duration::from_millis;
        let calls = passed("payments||10.0.0.5:8080, 10.0.0.6:8080|502, 200|-, 0.012|0.000, 0.013");
        assert_eq!(
            calls,
            [(one.clone(), CallReport::failure("connect").took(ms(0))), (other, CallReport::success().took(ms(12)))]
        );
        let outcome = |statuses: &str| {
            let calls = passed(&format!("payments||10.0.0.5:8080|{statuses}|1.001"));
            assert_eq!(calls[0].0, one);
            (calls[0].1.outcome, calls[0].1.kind.clone().unwrap_or_default())
        };
        assert_eq!(outcome("502|0.001"), (Outcome::Failure, "http_502".to_owned()), "the service's own words");
        assert_eq!(outcome("504|-"), (Outcome::Timeout, String::new()));
        assert_eq!(outcome("-|-"), (Outcome::Abandoned, String::new()));
        assert_eq!(outcome("404|0.001"), (Outcome::Ignored, String::new()));
        assert_eq!(passed("payments||unix:/run/payments.sock|200|0.001|0.001")[0].0, "payments");
        let left_out = passed("payments||payments|502|-|0.000");
        assert_eq!(left_out, [("payments".to_owned(), CallReport::failure("connect").took(ms(0)))]);
        assert_eq!(passed("payments|||||"), []);
    }

    #[test]
    fn a_permit_comes_home_with_what_the_caller_got() {
        let outcome = |line: &str| match read(line) {
            Some(ProxyLogLine::Permitted(PermittedCall { permit: 4711, call, .. })) => call.outcome,
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(
            outcome("payments|4711|10.0.0.5:8080, 10.0.0.6:8080|502, 200|-, 0.012|0.000, 0.013"),
            Outcome::Success
        );
        assert_eq!(outcome("payments|4711|||-|"), Outcome::Cancelled);
        assert_eq!(outcome("payments|4711|payments|502|-|0.000"), Outcome::Cancelled, "no instance was tried");
    }

    #[test]
    fn what_is_no_such_line_tells_nothing() {
        for line in ["", "10.0.0.5 - - \"GET / HTTP/1.1\" 200", "payments|x|10.0.0.5:8080|200|0.001|0.001", "|||||||"] {
            assert_eq!(read(line), None, "{line}");
        }
        assert_eq!(super::read("no head"), None);
    }
}
