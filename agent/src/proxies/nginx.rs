//! nginx: reads its log, and publishes the gates that it tests before each call.
//!
//! nginx sends each log line as a syslog datagram and never waits for the agent. `line` parses them. `gates` writes the
//! files whose presence makes nginx refuse calls.

mod gates;
mod line;

use std::io::{self, IoSliceMut};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::socket::{ControlMessageOwned, MsgFlags, UnixCredentials, recvmsg};
use tokio::io::Interest;
use tokio::net::UnixDatagram;
use tokio::sync::watch;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;

use super::driver_handle::DriverHandle;
use crate::mail::ProxyKind;
use crate::proxy_logs::{LogEntry, ProxyLog};
use crate::socket::listener::UidMap;
use gates::GatePublisher;

pub use line::read;

/// What the agent shares with nginx.
#[derive(Debug)]
pub struct NginxEndpoints {
    /// The socket that nginx logs to. It must have `SO_PASSCRED` set, or all senders are anonymous.
    pub log: UnixDatagram,
    /// The directory of the gates.
    pub gates: PathBuf,
}

/// Serves nginx until it is dropped. `happened` changes with every event of a service.
pub(super) async fn serve(endpoints: NginxEndpoints, happened: watch::Receiver<u64>, driver: DriverHandle) {
    let gates = GatePublisher::new(endpoints.gates);
    tokio::join!(gates.run(happened, driver.clone()), read_log(endpoints.log, &gates, driver));
}

async fn read_log(socket: UnixDatagram, gates: &GatePublisher, driver: DriverHandle) {
    let mut log = ProxyLog::new(ProxyKind::Nginx, driver.mailbox, driver.counters);
    let users = UidMap::known();
    let mut datagram = vec![0; DATAGRAM_MAX];
    loop {
        tokio::select! {
            biased;
            read = socket.async_io(Interest::READABLE, || receive(&socket, &mut datagram)), if !log.is_due() => match read {
                Ok((len, uid)) => {
                    let text = String::from_utf8_lossy(&datagram[..len]);
                    let entries = line::read(&text, |written, service| gates.add_alias(written, service));
                    let is_watched = |entry: &LogEntry| matches!(entry, LogEntry::Started(_) | LogEntry::Ended(..));
                    let affects_gates = entries.iter().flatten().any(is_watched);
                    log.take(uid.and_then(|uid| users.name(uid)), &text, entries).await;
                    if affects_gates {
                        gates.refresh();
                    }
                    consume_budget().await;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot read what nginx logs; trying again");
                    sleep(PAUSE).await;
                }
            },
            () = log.due() => log.tell().await,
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

/// nginx cuts a syslog message at 4 KiB or less. Ours have a few hundred bytes.
const DATAGRAM_MAX: usize = 4_096;

/// Between a failed attempt to read and the next.
const PAUSE: Duration = Duration::from_secs(1);
