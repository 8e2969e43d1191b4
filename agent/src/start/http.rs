//! Binds the listeners of the HTTP interface.
//!
//! If the default socket next to the agent's own cannot be created, the agent warns and runs without it. An explicitly
//! configured listener must work, or the agent does not start.

use std::error::Error;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use breaker_agent::config::{Config, HttpSocket, Source};
use breaker_agent::http::{Doors, Token};
use breaker_agent::socket::listener::{Access, UnixSocket};
use breaker_agent::socket::path::SocketPlace;
use tokio::net::TcpListener;

/// Binds the configured listeners. `beside` is the agent's own socket.
pub(super) async fn doors(config: &Config, beside: &Path, access: Access) -> Result<Doors, Box<dyn Error>> {
    let http = &config.http;
    let path = match &http.socket.value {
        HttpSocket::Off => None,
        HttpSocket::At(path) => Some(path.clone()),
        HttpSocket::Beside => Some(path_beside(beside)),
    };
    let socket = match path.map(|path| UnixSocket::bind(&SocketPlace::given(path), access)).transpose() {
        Err(error) if http.socket.source == Source::Default => {
            tracing::warn!(%error, "no socket for HTTP; `http: {{socket: PATH}}` puts it elsewhere, `http: off` goes without");
            None
        }
        socket => socket?,
    };
    let address = match http.listen.value {
        None => None,
        Some(address) => Some(TcpListener::bind(address).await.map_err(|error| {
            format!("cannot listen for HTTP on {address}: {error}; choose another address with --http-listen")
        })?),
    };
    let token = http.token_file.value.as_deref().map(token).transpose()?;
    Ok(Doors { socket, address, token })
}

/// `http.sock` beside `agent.sock`, and `a.http.sock` beside `a.sock`, so that several agents can share a directory.
fn path_beside(socket: &Path) -> PathBuf {
    if socket.file_name() == Some(OsStr::new("agent.sock")) {
        socket.with_file_name("http.sock")
    } else {
        socket.with_extension("http.sock")
    }
}

fn token(path: &Path) -> Result<Token, String> {
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
    text.and_then(|text| Token::read(&text)).map_err(|error| format!("http.token_file {}: {error}", path.display()))
}
