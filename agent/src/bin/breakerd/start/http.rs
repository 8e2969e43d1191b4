//! Binds the listeners of the HTTP interface.
//!
//! If the default socket next to the agent's own cannot be created, the agent warns and runs without it. An explicitly
//! configured listener must work, or the agent does not start. `--tolerate-invalid-config` excuses the socket.

use std::error::Error;
use std::ffi::OsStr;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use breaker_agent::config::{Config, HttpSocket, Source};
use breaker_agent::http::Doors;
use breaker_agent::socket::listener::{Access, UnixSocket};
use breaker_agent::socket::path::ListenPath;
use rustix::io::Errno;
use tokio::net::{TcpListener, TcpSocket};

use super::activation;

/// Binds the configured listeners. `main` is the agent's own socket.
pub(super) fn doors(
    config: &Config,
    main: &UnixSocket,
    access: Access,
    is_tolerant: bool,
) -> Result<Doors, Box<dyn Error>> {
    let http = &config.http;
    let path = match &http.socket.value {
        HttpSocket::Off => None,
        HttpSocket::At(path) => Some(path.clone()),
        HttpSocket::Beside => Some(path_beside(main.path())),
    };
    // If the inherited socket's file is gone, there are no permissions to copy.
    let inherited = main.is_inherited().then(|| activation::access_of(main.path()).ok()).flatten();
    let bind = |location| match inherited {
        Some(inherited) => activation::bind(&location, inherited, access, &config.socket),
        None => UnixSocket::bind(&location, access),
    };
    let socket = match path.map(ListenPath::given).map(bind).transpose() {
        Err(error) if is_tolerant || http.socket.source == Source::Default => {
            tracing::warn!(%error, "cannot create the HTTP socket; set another path with `http: {{socket: PATH}}`, or disable it with \
                 `http: off`");
            None
        }
        socket => socket?,
    };
    let address = match http.listen.value {
        None => None,
        Some(address) => Some(listen(address).map_err(|error| {
            let error = super::bind_error::explain(&error, address, "http.listen or --http-listen");
            format!("cannot listen for HTTP on {address}: {error}")
        })?),
    };
    Ok(Doors { socket, address })
}

/// Listens with a backlog that holds a burst of connections. The default of 128 would drop the rest for a second.
pub(super) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    // `[::]` stands for all addresses of both families, also on a kernel without IPv6.
    let lacks_family = socket.as_ref().is_err_and(|error| Errno::from_io_error(error) == Some(Errno::AFNOSUPPORT));
    if lacks_family && address.ip() == Ipv6Addr::UNSPECIFIED {
        return listen((Ipv4Addr::UNSPECIFIED, address.port()).into());
    }
    let socket = socket?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// `http.sock` beside `agent.sock`, and `a.http.sock` beside `a.sock`, so that several agents can share a directory.
fn path_beside(socket: &Path) -> PathBuf {
    if socket.file_name() == Some(OsStr::new("agent.sock")) {
        socket.with_file_name("http.sock")
    } else {
        socket.with_extension("http.sock")
    }
}

/// The kernel caps it at `net.core.somaxconn`.
const BACKLOG: u32 = 16_384;
