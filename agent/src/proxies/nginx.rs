//! nginx: reads its log, and publishes the gates that it tests before each call.
//!
//! nginx sends each log line as a syslog datagram and never waits for the agent. `line` parses them. `gates` writes the
//! files whose presence makes nginx reject calls, and `responder` answers those.
//!
//! While a service is watched, the mirror logs each call's start, which takes a permit. If no line follows within three
//! seconds, another probe may start. `$breaker_previous` carries a call that failed before its mirror ran.
//!
//! If a quorum of peers has overdue calls and this host has no recent answer, the gates pass about two calls at a time
//! until one is answered, unless the service serves streams. If an application of nginx's user has overdue calls, they
//! pass only probes. In an overload they pass the ramp's share.
//!
//! While a service is half-open or ramping, calls do not count in the windows or totals of its instances. An open
//! instance takes its probes from the calls of the ramp, and a failing one shows as degraded or down.
//!
//! Once a stream's handshake has timed out, the agent waits that long for later ones, so it notices a hang after two
//! timeouts. A probe waits at most half of `half_open.permit_lease`. With longer timeouts, a hanging service therefore
//! periodically gets calls.
//!
//! Since nginx never asks, a burst can exceed the number of probes, and a host forwards its first call to a service.
//!
//! With `grpc_pass` or unbuffered requests, the latency that nginx logs includes the upload. A service with slow
//! uploads should therefore have no slow-call condition.
//!
//! A rejection takes the place of the location's `try_files`. So while a breaker is open, a request that `try_files …
//! =404` would have answered is rejected too.

mod gates;
mod line;
pub mod responder;

use std::io::{self, ErrorKind, IoSliceMut};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::socket::{ControlMessageOwned, MsgFlags, UnixCredentials, recvmsg};
use tokio::io::Interest;
use tokio::sync::watch;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;

use super::driver_handle::DriverHandle;
use super::log_batch::{LogEntry, ProxyLog};
use crate::core::proxy::ProxyKind;
use crate::socket::listener::UidMap;
use gates::GatePublisher;

pub use line::read;

/// What the agent shares with nginx.
#[derive(Debug)]
pub struct NginxEndpoints {
    /// The socket that nginx logs to. It must be nonblocking, and have `SO_PASSCRED` set to name senders.
    pub log: UnixDatagram,
    /// Whether the socket queues enough lines for them to be read in batches.
    pub has_long_queue: bool,
    /// The directory of the gates.
    pub gates: PathBuf,
}

/// Serves nginx until it is dropped. `happened` changes with every event of a service.
pub(super) async fn serve(endpoints: NginxEndpoints, happened: watch::Receiver<u64>, driver: DriverHandle) {
    let gates = GatePublisher::new(endpoints.gates.clone());
    tokio::join!(
        responder::supervise(&endpoints.gates),
        gates.run(happened, driver.clone()),
        read_log(&endpoints, &gates, driver)
    );
}

async fn read_log(endpoints: &NginxEndpoints, gates: &GatePublisher, driver: DriverHandle) {
    let mut log = ProxyLog::new(ProxyKind::Nginx, driver.mailbox, driver.counters);
    let users = UidMap::known();
    let mut datagram = vec![0; DATAGRAM_MAX];
    let (mut has_read, mut registered) = (false, None);
    loop {
        if log.is_due() {
            log.flush().await;
        }
        let result = match receive(&endpoints.log, &mut datagram) {
            Ok((len, uid)) => {
                let text = String::from_utf8_lossy(&datagram[..len]);
                let entries = read(&text, |written, service| gates.add_alias(written, service));
                let is_watched = |entry: &LogEntry| matches!(entry, LogEntry::Started(_) | LogEntry::Ended(..));
                let affects_gates = entries.iter().flatten().any(is_watched);
                log.take(uid.and_then(|uid| users.name(uid)), &text, entries).await;
                if affects_gates {
                    gates.refresh();
                }
                has_read = true;
                consume_budget().await;
                continue;
            }
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            // Waking the agent for each line costs both sides more than the line. Only a gate needs them at once.
            Err(_) if std::mem::take(&mut has_read) && endpoints.has_long_queue && gates.is_empty() => {
                registered = None;
                sleep(BATCH_FOR).await;
                continue;
            }
            Err(_) => tokio::select! {
                result = readable(&endpoints.log, &mut registered) => result,
                () = log.due() => continue,
            },
        };
        if let Err(error) = result {
            tracing::warn!(%error, "cannot read nginx's log; retrying");
            sleep(PAUSE).await;
        }
    }
}

/// Waits for a datagram. `registered` is a copy of the socket, which wakes the thread for as long as it exists.
async fn readable(socket: &UnixDatagram, registered: &mut Option<tokio::net::UnixDatagram>) -> io::Result<()> {
    let copy = match registered {
        Some(copy) => copy,
        None => registered.insert(tokio::net::UnixDatagram::from_std(socket.try_clone()?)?),
    };
    copy.readable().await?;
    // Clears the readiness. The caller reads until the socket is empty.
    copy.try_io(Interest::READABLE, || Err::<(), _>(ErrorKind::WouldBlock.into())).ok();
    Ok(())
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

/// nginx cuts a syslog message at 4 KiB or less. Ours have a few hundred bytes.
const DATAGRAM_MAX: usize = 4_096;

/// With a queue of 512, this suffices for more lines than the agent can parse.
const BATCH_FOR: Duration = Duration::from_millis(1);

/// Between a failed attempt to read and the next.
const PAUSE: Duration = Duration::from_secs(1);
