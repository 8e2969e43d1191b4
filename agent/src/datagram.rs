//! The interface through which the agent sends and receives datagrams: a real UDP socket in the daemon, and a simulated
//! one in the simulator. The code above it cannot tell them apart.
//!
//! The real socket enlarges its receive buffer. The default holds about 270 small datagrams, fewer than a hundred hosts
//! send when a service fails for all of them. If the buffer still overflows, the kernel drops datagrams silently. Only
//! its socket table in `/proc` has the count, which is read on demand.

use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use rustix::fs::fstat;
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_recv_buffer_size_force};
use tokio::net::UdpSocket;
use tokio::time::Instant;

/// A bound socket for datagrams.
#[async_trait]
pub trait Datagrams: Send + Sync + 'static {
    /// Sends one datagram. A datagram may be lost without an error.
    ///
    /// # Errors
    /// Any socket error. The socket stays usable.
    async fn send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<()>;

    /// Waits for one datagram and returns its length and sender. Truncates it to fit `buffer`. Cancel safe.
    ///
    /// # Errors
    /// Any socket error. The socket stays usable.
    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;

    /// The address the socket is bound to.
    ///
    /// # Errors
    /// Any socket error.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// How many datagrams are known to have been dropped because the receive buffer was full.
    fn overflowed(&self) -> u64;
}

/// A UDP socket of this host.
#[derive(Debug)]
pub struct Udp {
    socket: UdpSocket,
    overflowed: Mutex<Overflowed>,
}

/// The cached drop count from the kernel's socket table.
#[derive(Clone, Copy, Debug, Default)]
struct Overflowed {
    datagrams: u64,
    read: Option<Instant>,
}

impl Udp {
    /// Binds a socket, with as large a buffer as the system allows up to [`BUFFER`].
    ///
    /// # Errors
    /// If the address cannot be bound. Getting a smaller buffer is not an error.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind(address).await?;
        // Only root may force the size. Other users get what `net.core.rmem_max` allows.
        if set_socket_recv_buffer_size_force(&socket, BUFFER).is_err() {
            set_socket_recv_buffer_size(&socket, BUFFER)?;
        }
        Ok(Self { socket, overflowed: Mutex::default() })
    }

    fn read_overflowed(&self) -> io::Result<u64> {
        let list = if self.socket.local_addr()?.is_ipv4() { "/proc/self/net/udp" } else { "/proc/self/net/udp6" };
        let inode = fstat(&self.socket)?.st_ino;
        dropped(&std::fs::read_to_string(list)?, inode).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

#[async_trait]
impl Datagrams for Udp {
    async fn send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
        self.socket.send_to(datagram, to).await.map(drop)
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let (len, mut from) = self.socket.recv_from(buffer).await?;
        // A dual-stack socket reports IPv4 senders in mapped form, but peers are known by their advertised addresses.
        from.set_ip(from.ip().to_canonical());
        Ok((len, from))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Reads the socket table at most once a second, because it has a line for each UDP socket of the host.
    fn overflowed(&self) -> u64 {
        let mut known = self.overflowed.lock().unwrap_or_else(PoisonError::into_inner);
        if known.read.is_none_or(|at| at.elapsed() >= READ_EVERY) {
            // If the table cannot be read, keep the last count.
            let datagrams = self.read_overflowed().unwrap_or(known.datagrams);
            *known = Overflowed { datagrams, read: Some(Instant::now()) };
        }
        known.datagrams
    }
}

/// Finds a socket's drop count in the socket table (proc_net_udp(5)). The inode is the tenth field of a line, and the
/// count is the last.
fn dropped(list: &str, inode: u64) -> Option<u64> {
    let mut lines = list.lines().map(str::split_whitespace);
    let found = lines.find(|words| words.clone().nth(9).and_then(|word| word.parse().ok()) == Some(inode))?;
    found.last()?.parse().ok()
}

/// Shortest interval between reads of the socket table. With hundreds of sockets a read takes a millisecond.
const READ_EVERY: Duration = Duration::from_secs(1);

/// The requested buffer size in bytes, which Linux doubles for its bookkeeping. It holds 5,000 small datagrams: the
/// burst that 500 hosts send at the start of an outage.
pub const BUFFER: usize = 2 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    async fn bound() -> Udp {
        Udp::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.unwrap()
    }

    #[tokio::test]
    async fn datagrams_dropped_by_a_full_buffer_are_counted() {
        let (a, b) = (bound().await, bound().await);
        let to = b.local_addr().unwrap();
        assert_eq!(b.overflowed(), 0);
        // More than a buffer of this size holds.
        let all = BUFFER / 256;
        for _ in 0..all {
            a.send_to(&[0; 256], to).await.unwrap();
        }
        let dropped = b.read_overflowed().unwrap();
        let mut read = 0;
        while b.socket.try_recv(&mut [0; 256]).is_ok() {
            read += 1;
        }
        assert!(read > 0 && dropped > 0, "{read} read, {dropped} dropped");
        assert_eq!(read + dropped, all as u64);
        assert_eq!(a.read_overflowed().unwrap(), 0, "each socket has its own");
    }

    #[test]
    fn a_list_without_the_socket_or_without_sense_says_nothing() {
        let list = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops\n\
                    19: 0100007F:1CCD 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4711 2 00000000 37\n";
        assert_eq!((dropped(list, 4_711), dropped(list, 4_712)), (Some(37), None));
        assert_eq!(dropped("4711", 4_711), None);
    }
}
