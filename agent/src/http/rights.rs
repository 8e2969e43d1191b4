//! Authorization of HTTP requests.
//!
//! On the Unix socket the kernel identifies the user, and the driver checks that user's rights. TCP clients are
//! anonymous and may only read, unless they have the token, which grants the rights of the agent's own user.
//!
//! A foreign web page can make a browser send requests to loopback, and read the responses through DNS rebinding. So
//! the `Host` of a request over loopback must be an IP address, `localhost` or one of `http.allowed_hosts`.
//!
//! A wrong token is refused even for a read. It gets 401 in `Authorization`, but 403 in `Breakerd-Token`.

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
        let config = self.config.borrow();
        if self.door == ListenerKind::Loopback && !is_host_allowed(request, &config.http.allowed_hosts.value) {
            let detail = "the Host header must be an IP address, localhost or a name in the agent's http.allowed_hosts";
            return Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, "foreign_host", detail));
        }
        let only_reads = matches!(*request.method(), Method::GET | Method::HEAD);
        match (&config.http.token, token_of(request)) {
            (Some(token), Some(given)) if token.is(given) => Ok(self.identity.uid),
            // After a 401, a browser forgets its login at the reverse proxy.
            (Some(_), Some(_)) if request.headers().contains_key(TOKEN_HEADER) => {
                let detail = "the token is missing, or does not match the agent's http.token_file";
                Err(Problem::new(StatusCode::FORBIDDEN, "not_permitted", detail))
            }
            (Some(_), Some(_)) => Err(unauthorized("the token does not match the agent's http.token_file")),
            (_, None) | (None, Some(_)) if only_reads => Ok(None),
            (Some(_), None) => {
                Err(unauthorized("writes over TCP need \"Authorization: Bearer TOKEN\" (see http.token_file)"))
            }
            (None, _) => {
                let detail = "TCP access is read-only unless http.token_file is set; use the Unix socket for writes";
                Err(Problem::new(StatusCode::FORBIDDEN, "not_permitted", detail))
            }
        }
    }
}

fn unauthorized(detail: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "unauthorized", detail)
}

/// Returns the token that a request presents. Other schemes than `Bearer` are logins at a reverse proxy, and are ignored.
fn token_of<B>(request: &Request<B>) -> Option<&[u8]> {
    if let Some(token) = request.headers().get(TOKEN_HEADER) {
        return Some(token.as_bytes());
    }
    let mut words = request.headers().get(AUTHORIZATION)?.as_bytes().splitn(2, u8::is_ascii_whitespace);
    words.next()?.eq_ignore_ascii_case(b"bearer").then(|| words.next().unwrap_or_default().trim_ascii())
}

fn is_host_allowed<B>(request: &Request<B>, allowed: &[String]) -> bool {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _port)| name);
    host.is_empty()
        || name.eq_ignore_ascii_case("localhost")
        || allowed.iter().any(|allowed| name.eq_ignore_ascii_case(allowed))
        || host.parse::<SocketAddr>().is_ok()
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
}

/// Carries the token where a reverse proxy uses `Authorization` for its own login.
const TOKEN_HEADER: &str = "breakerd-token";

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
        let mut config = Config::load("http: {allowed_hosts: [Ops.Example]}", "test.yaml").unwrap();
        config.http.token = token.map(|token| Token::read(token).unwrap());
        let mut request = Request::builder().method(method);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let identity = Identity { uid: Some(7), ..Identity::default() };
        let authenticator = Authenticator { door, config: watch::channel(Arc::new(config)).1, identity };
        let admitted = authenticator.admit(&request.body(()).unwrap(), (door == ListenerKind::Socket).then_some(1_000));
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
    fn the_scheme_is_case_insensitive_and_a_proxys_login_is_no_token() {
        let token = "0123456789abcdef";
        let send = |method, headers: &[(&str, &str)]| admitted(ListenerKind::Loopback, Some(token), method, headers);
        for scheme in ["bearer ", "BEARER  "] {
            assert_eq!(send("POST", &[("authorization", &format!("{scheme}{token}"))]), Ok(Some(7)));
        }
        let login = ("authorization", "Basic 0123456789abcdef");
        assert_eq!(send("GET", &[login]), Ok(None));
        assert_eq!(send("POST", &[login]), Err(401));
        assert_eq!(send("POST", &[login, (TOKEN_HEADER, token)]), Ok(Some(7)));
        assert_eq!(send("POST", &[login, (TOKEN_HEADER, "0123456789abcdeg")]), Err(403));
        assert_eq!(send("POST", &[("authorization", "Bearer")]), Err(401));
    }

    #[test]
    fn an_allowed_host_is_a_bare_name_and_there_are_at_most_64() {
        let loads = |hosts: &str| Config::load(&format!("http: {{allowed_hosts: [{hosts}]}}"), "test.yaml").is_ok();
        assert!(loads(&"a,".repeat(64)));
        for hosts in ["'*'", "'a:80'", "'http://a'", "''", &"a,".repeat(65)] {
            assert!(!loads(hosts), "{hosts}");
        }
    }

    #[test]
    fn over_loopback_a_name_that_may_be_anybodys_is_refused() {
        for host in [
            "localhost",
            "LOCALHOST:7374",
            "127.0.0.1:7374",
            "127.0.0.1",
            "[::1]:7374",
            "[::1]",
            "ops.example",
            "OPS.example:443",
        ] {
            assert_eq!(admitted(ListenerKind::Loopback, None, "GET", &[("host", host)]), Ok(None), "{host}");
        }
        for host in [
            "evil.example:7374",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "ops.example.evil",
            "evil.ops.example",
        ] {
            assert_eq!(admitted(ListenerKind::Loopback, None, "GET", &[("host", host)]), Err(421), "{host}");
            assert_eq!(admitted(ListenerKind::Network, None, "GET", &[("host", host)]), Ok(None), "{host}");
        }
    }
}
