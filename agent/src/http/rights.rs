//! Authorization of HTTP requests.
//!
//! On the Unix socket the kernel identifies the user, and the driver checks that user's rights. TCP clients are
//! anonymous and may only read, unless they have the token, which grants the rights of the agent's own user.
//!
//! A foreign web page can make a browser send requests to loopback, and read the responses through DNS rebinding. So
//! the `Host` of a request over loopback must be an IP address or `localhost`.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::{Method, Request, StatusCode};
use tokio::sync::watch;

use super::admission::Class;
use super::problem::Problem;
use crate::config::Config;
use crate::driver::Identity;

/// The sender of an admitted request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asker {
    /// `None` for an anonymous client, which may only read.
    pub(super) uid: Option<u32>,
    pub(super) is_operator: bool,
    pub(super) class: Class,
}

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

/// Authenticates the requests of one listener.
#[derive(Debug)]
pub(super) struct Authenticator {
    pub(super) door: ListenerKind,
    /// Holds the current token.
    pub(super) config: watch::Receiver<Arc<Config>>,
    pub(super) identity: Identity,
}

impl Authenticator {
    /// Identifies the requester, or rejects the request.
    pub(super) fn admit<B>(&self, request: &Request<B>, uid: Option<u32>) -> Result<Asker, Problem> {
        let uid = self.user(request, uid)?;
        let is_operator = uid.is_some_and(|uid| self.identity.is_operator(uid));
        Ok(Asker { uid, is_operator, class: Class::of(request) })
    }

    fn user<B>(&self, request: &Request<B>, uid: Option<u32>) -> Result<Option<u32>, Problem> {
        if self.door == ListenerKind::Socket {
            return Ok(uid);
        }
        if self.door == ListenerKind::Loopback && !names_loopback(request) {
            let detail = "ask by an address or by localhost: another name may be a trick of a page in your browser";
            return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, "foreign_host", detail));
        }
        let given = request.headers().get(AUTHORIZATION).map(|value| value.as_bytes());
        let given = given.map(|value| value.strip_prefix(b"Bearer ").unwrap_or_default());
        let only_reads = matches!(*request.method(), Method::GET | Method::HEAD);
        match (&self.config.borrow().http.token, given) {
            (Some(token), Some(given)) if token.is(given) => Ok(self.identity.uid),
            (Some(_), Some(_)) => Err(unauthorized("this is not the token of the agent's http.token_file")),
            (_, None) | (None, Some(_)) if only_reads => Ok(None),
            (Some(_), None) => Err(unauthorized("over an address this takes the token of the agent's http.token_file")),
            (None, _) => {
                let detail = "over an address there is only reading, unless http.token_file names a token; the socket \
                              takes what its user may do";
                Err(Problem::new(StatusCode::FORBIDDEN, "not_permitted", detail))
            }
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Token;

    fn admitted(
        door: ListenerKind,
        token: Option<&str>,
        method: &str,
        headers: &[(&str, &str)],
    ) -> Result<Option<u32>, u16> {
        let mut config = Config::default();
        config.http.token = token.map(|token| Token::read(token).unwrap());
        let mut request = Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let identity = Identity { uid: Some(7), ..Identity::default() };
        let authenticator = Authenticator { door, config: watch::channel(Arc::new(config)).1, identity };
        let admitted =
            authenticator.admit(&request.body(()).unwrap(), Some(1_000).filter(|_| door == ListenerKind::Socket));
        admitted
            .map(|asker| asker.uid)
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
}
