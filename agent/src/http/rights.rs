//! Authorization of HTTP requests.
//!
//! On the Unix socket the kernel identifies the user, and the driver checks that user's rights. TCP clients are
//! anonymous and may only read, unless they have the token, which grants the rights of the agent's own user.
//!
//! A foreign web page can make a browser send requests to loopback, and read the responses through DNS rebinding. So
//! the `Host` of a request over loopback must be an IP address or `localhost`.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::{Method, Request, StatusCode};

use super::problem::Problem;

/// The requester's uid; `None` for an anonymous client, which may only read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asker(pub(super) Option<u32>);

/// The kind of listener that a request arrived on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ListenerKind {
    /// The Unix socket.
    Socket,
    /// An address that only this host reaches.
    Loopback,
    /// An address that others reach too.
    Network,
}

/// The secret that grants write access over TCP.
#[derive(Clone)]
pub struct Token(Arc<str>);

/// Authenticates the requests of one listener.
#[derive(Debug)]
pub(super) struct Authenticator {
    pub(super) door: ListenerKind,
    pub(super) token: Option<Token>,
    /// The user whose rights the token grants.
    pub(super) uid: Option<u32>,
}

impl Authenticator {
    /// Identifies the requester, or rejects the request.
    pub(super) fn admit<B>(&self, request: &Request<B>, uid: Option<u32>) -> Result<Asker, Problem> {
        if self.door == ListenerKind::Socket {
            return Ok(Asker(uid));
        }
        if self.door == ListenerKind::Loopback && !names_loopback(request) {
            let detail = "ask by an address or by localhost: another name may be a trick of a page in your browser";
            return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, "foreign_host", detail));
        }
        let given = request.headers().get(AUTHORIZATION).map(|value| value.as_bytes());
        let given = given.map(|value| value.strip_prefix(b"Bearer ").unwrap_or_default());
        let only_reads = matches!(*request.method(), Method::GET | Method::HEAD);
        match (&self.token, given) {
            (Some(token), Some(given)) if token.is(given) => Ok(Asker(self.uid)),
            (Some(_), Some(_)) => Err(unauthorized("this is not the token of the agent's http.token_file")),
            (_, None) | (None, Some(_)) if only_reads => Ok(Asker(None)),
            (Some(_), None) => Err(unauthorized("over an address this takes the token of the agent's http.token_file")),
            (None, _) => {
                let detail = "over an address there is only reading, unless http.token_file names a token; the socket \
                              takes what its user may do";
                Err(Problem::new(StatusCode::FORBIDDEN, "not_permitted", detail))
            }
        }
    }
}

impl Token {
    /// Parses a token, ignoring surrounding whitespace.
    ///
    /// # Errors
    /// If it can be guessed.
    pub fn read(text: &str) -> Result<Self, String> {
        let token = text.trim();
        let good = (TOKEN_MIN..=TOKEN_MAX).contains(&token.len()) && token.bytes().all(|b| b.is_ascii_graphic());
        let expected = || format!("expected {TOKEN_MIN} to {TOKEN_MAX} letters, digits or signs without a space");
        if good { Ok(Self(token.into())) } else { Err(expected()) }
    }

    /// Compares in constant time.
    fn is(&self, given: &[u8]) -> bool {
        let own = self.0.as_bytes();
        let differences = own.iter().zip(given).fold(0, |all, (own, given)| all | (own ^ given));
        own.len() == given.len() && differences == 0
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

fn unauthorized(detail: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "unauthorized", detail)
}

fn names_loopback<B>(request: &Request<B>) -> bool {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _port)| name);
    host.is_empty()
        || name.eq_ignore_ascii_case("localhost")
        || host.parse::<SocketAddr>().is_ok()
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

/// Shortest token: nobody guesses 16 characters.
const TOKEN_MIN: usize = 16;

/// Longest token.
const TOKEN_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(
        door: ListenerKind,
        token: Option<&str>,
        method: &str,
        headers: &[(&str, &str)],
    ) -> Result<Option<u32>, u16> {
        let token = token.map(|token| Token::read(token).unwrap());
        let mut request = Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let authenticator = Authenticator { door, token, uid: Some(7) };
        let admitted =
            authenticator.admit(&request.body(()).unwrap(), Some(1_000).filter(|_| door == ListenerKind::Socket));
        admitted
            .map(|Asker(uid)| uid)
            .map_err(|problem| serde_json::to_value(problem).unwrap()["status"].as_u64().unwrap() as u16)
    }

    #[test]
    fn over_an_address_only_who_has_the_token_does_more_than_read() {
        let token = "0123456789abcdef";
        let (good, wrong) =
            ([("authorization", "Bearer 0123456789abcdef")], [("authorization", "Bearer 0123456789abcdeg")]);
        for door in [ListenerKind::Loopback, ListenerKind::Network] {
            assert_eq!(admitted(door, None, "GET", &[]), Ok(None));
            assert_eq!(admitted(door, None, "POST", &[]), Err(403));
            assert_eq!(admitted(door, None, "POST", &good), Err(403));
            assert_eq!(admitted(door, Some(token), "GET", &[]), Ok(None));
            assert_eq!(admitted(door, Some(token), "POST", &[]), Err(401));
            assert_eq!(admitted(door, Some(token), "POST", &good), Ok(Some(7)));
            assert_eq!(admitted(door, Some(token), "GET", &wrong), Err(401));
            assert_eq!(admitted(door, Some(token), "POST", &wrong), Err(401));
        }
        assert_eq!(admitted(ListenerKind::Socket, None, "POST", &wrong), Ok(Some(1_000)), "the kernel says who it is");
    }

    #[test]
    fn over_loopback_a_name_that_may_be_anybodys_is_refused() {
        for host in ["localhost", "LOCALHOST:7374", "127.0.0.1:7374", "127.0.0.1", "[::1]:7374", "[::1]"] {
            assert_eq!(admitted(ListenerKind::Loopback, None, "GET", &[("host", host)]), Ok(None), "{host}");
        }
        for host in ["evil.example:7374", "localhost.evil.example", "127.0.0.1.evil.example"] {
            assert_eq!(admitted(ListenerKind::Loopback, None, "GET", &[("host", host)]), Err(421), "{host}");
            assert_eq!(admitted(ListenerKind::Network, None, "GET", &[("host", host)]), Ok(None), "{host}");
        }
    }

    #[test]
    fn a_token_that_can_be_guessed_is_none() {
        assert!(Token::read("0123456789abcdef\n").unwrap().is(b"0123456789abcdef"));
        for wrong in ["", "short", "0123456789 abcdef", "0123456789\u{e4}abcdef"] {
            assert!(Token::read(wrong).is_err(), "{wrong}");
        }
    }
}
