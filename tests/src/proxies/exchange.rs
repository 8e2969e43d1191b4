//! Requests to a proxy. The bytes are written by hand, because the tests also send invalid and unfinished requests.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::harness::PATIENCE;

/// Sends a request, given without its version, and returns the whole response.
pub fn exchange(address: SocketAddr, request: &str, headers: &[&str], body: &str) -> String {
    try_exchange(address, "shop", request, headers, body).expect("the proxy responds")
}

/// Like [`exchange`], for any `host`.
pub fn try_exchange(
    address: SocketAddr,
    host: &str,
    request: &str,
    headers: &[&str],
    body: &str,
) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    let length = if body.is_empty() { String::new() } else { format!("Content-Length: {}\r\n", body.len()) };
    let request = format!("{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}{length}\r\n{body}");
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    match stream.read_to_string(&mut response) {
        // A proxy that answers without reading the whole request resets the connection when it closes it.
        Err(error) if error.kind() != std::io::ErrorKind::ConnectionReset || response.is_empty() => Err(error),
        _ => Ok(response),
    }
}

/// The status of a response.
pub fn status_of(response: &str) -> Option<u16> {
    response.split(' ').nth(1)?.parse().ok()
}

/// Begins a request: a method and target, further headers, and as much of a body as is given.
pub fn send(proxy: SocketAddr, (line, headers, body): (&str, &str, &str)) -> TcpStream {
    let mut stream = TcpStream::connect(proxy).expect("the proxy listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("it is not zero");
    let request = format!("{line} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n{headers}\r\n{body}");
    stream.write_all(request.as_bytes()).expect("the proxy reads");
    stream
}

/// The final response, without the headers that vary.
pub fn response(stream: TcpStream) -> String {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let lines = lines.skip_while(|line| line.is_empty() || line.starts_with("HTTP/1.1 100"));
    let varies = |line: &str| {
        ["date:", "x-request-id:", "x-envoy-upstream-service-time:"].iter().any(|name| line.contains(name))
    };
    lines.filter(|line| !varies(&line.to_lowercase())).collect::<Vec<_>>().join("\n")
}

/// Returns the connection if the handshake succeeds.
pub fn open_websocket(proxy: SocketAddr) -> Option<TcpStream> {
    let mut stream = TcpStream::connect(proxy).expect("the proxy listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket takes a timeout");
    let request = "GET /socket HTTP/1.1\r\nHost: shop\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
                   Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    stream.write_all(request.as_bytes()).expect("the proxy reads");
    let mut status = [0; 12];
    stream.read_exact(&mut status).expect("the proxy responds");
    status.ends_with(b"101").then_some(stream)
}
