//! Connects to the server of a health check, and tells this host's faults from the server's.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rustix::io::Errno;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::time::timeout;

use super::failed;
use super::tls::{Protocol, TlsClient, TlsClients};
use crate::config::Server;
use crate::mail::PingError;

/// Everything that is needed to connect. Collecting it does not count against the check's timeout.
pub(super) struct Route {
    addresses: Vec<SocketAddr>,
    tls: Option<TlsClient>,
}

/// A connection with or without TLS.
pub(super) trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

impl Route {
    pub(super) async fn to(
        server: &Server,
        protocol: Option<Protocol>,
        clients: &TlsClients,
    ) -> Result<Self, PingError> {
        let late = |what| PingError::CannotStart(format!("{what} took more than {PREPARATION_MAX:?}"));
        let tls = match &server.tls {
            Some(tls) => {
                let client = timeout(PREPARATION_MAX, clients.client(tls, protocol)).await;
                Some(
                    client
                        .map_err(|_late| late("reading the trusted certificates"))?
                        .map_err(PingError::CannotStart)?,
                )
            }
            None => None,
        };
        let addresses = timeout(PREPARATION_MAX, lookup_host((server.host.as_str(), server.port))).await;
        let addresses = addresses.map_err(|_late| late("name resolution"))?.map_err(|error| lookup_error(&error))?;
        Ok(Self { addresses: addresses.collect(), tls })
    }

    pub(super) async fn connect(self) -> Result<Box<dyn Connection>, PingError> {
        let stream = connect_to_any(&self.addresses).await?;
        // Otherwise the request would wait for the acknowledgement of the handshake's last message.
        stream.set_nodelay(true).map_err(failed)?;
        Ok(match self.tls {
            Some(tls) => Box::new(tls.handshake(stream).await?),
            None => Box::new(stream),
        })
    }
}

/// Tries each address in turn. One that refuses outweighs one that this host cannot use, such as IPv6 without a route.
async fn connect_to_any(addresses: &[SocketAddr]) -> Result<TcpStream, PingError> {
    let mut errors = Vec::new();
    for address in addresses {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => errors.push(error),
        }
    }
    Err(connect_error(&errors))
}

fn connect_error(errors: &[io::Error]) -> PingError {
    match (errors.iter().find(|error| !is_local(error)), errors.first()) {
        (Some(error), _) => failed(error),
        (None, Some(error)) => PingError::CannotStart(format!("cannot open a connection: {error}")),
        (None, None) => failed("the name has no address"),
    }
}

/// A name that does not exist fails the ping, because service discovery removes the names of dead services.
fn lookup_error(error: &io::Error) -> PingError {
    let text = error.to_string();
    // Without a free descriptor, the C library may report that the name does not exist.
    if let Err(error) = TcpSocket::new_v4() {
        PingError::CannotStart(format!("cannot open a socket: {error}"))
    } else if is_local(error) || RESOLVER_UNAVAILABLE.iter().any(|message| text.ends_with(message)) {
        PingError::CannotStart(text)
    } else {
        PingError::Failed(text)
    }
}

fn is_local(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|errno| LOCAL_ERRORS.contains(&errno))
}

/// This host lacks descriptors, memory, ports, the address family or a route, or its own policy forbids the connection.
const LOCAL_ERRORS: [Errno; 10] = [
    Errno::MFILE,
    Errno::NFILE,
    Errno::NOMEM,
    Errno::NOBUFS,
    Errno::ADDRNOTAVAIL,
    Errno::AFNOSUPPORT,
    Errno::NETDOWN,
    Errno::NETUNREACH,
    Errno::PERM,
    Errno::ACCESS,
];

/// The messages of glibc and musl for `EAI_AGAIN`. The standard library does not expose the code.
const RESOLVER_UNAVAILABLE: [&str; 2] = ["Temporary failure in name resolution", "Try again"];

/// Longest wait for certificates or addresses. The resolver tries its second name server after five seconds.
const PREPARATION_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_error_is_local_only_if_it_is_local_for_every_address() {
        for (errors, is_local) in [
            (vec![Errno::MFILE], true),
            (vec![Errno::NETUNREACH, Errno::ADDRNOTAVAIL], true),
            (vec![Errno::HOSTUNREACH], false),
            (vec![Errno::CONNREFUSED, Errno::ADDRNOTAVAIL], false),
            (vec![Errno::NETUNREACH, Errno::CONNREFUSED], false),
        ] {
            let error = connect_error(&errors.iter().copied().map(io::Error::from).collect::<Vec<_>>());
            assert_eq!(matches!(error, PingError::CannotStart(_)), is_local, "{errors:?}");
        }
    }

    #[test]
    fn an_unknown_name_fails_and_an_unavailable_resolver_does_not() {
        let error = |text| lookup_error(&io::Error::other(format!("failed to lookup address information: {text}")));
        assert!(matches!(error("Name or service not known"), PingError::Failed(_)));
        assert!(matches!(error("Temporary failure in name resolution"), PingError::CannotStart(_)));
    }
}
