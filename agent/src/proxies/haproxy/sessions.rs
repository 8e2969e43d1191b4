//! Reads from HAProxy's list of sessions whether each unanswered call waits for its server or for its caller.
//!
//! Neither the counters nor the log can tell: a caller that stops sending and a server that hangs both end in `eresp`
//! and `sH`. The list is meant for debugging and varies between releases, so only named fields are read, and a session
//! waits for its server unless they show otherwise.
//!
//! An unfinished request is not in flight, and does not count if its caller leaves or stays silent until `timeout
//! server`. The exceptions are a server that stops reading, and an HTTP/2 stream under 4 KiB without a length, which
//! may await a reply. Without a list, uploads count like waiting calls, and `uploads` recognizes a cancelled one by its
//! size.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

use crate::proxies::uploads::is_grpc_upload;

/// The sessions without a response, by their id.
#[derive(Debug, Default)]
pub struct Sessions(BTreeMap<u64, Session>);

/// What two consecutive lists show about the unanswered calls of one server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionCounts {
    /// The calls that wait for the server.
    pub(super) waiting: u64,
    /// The calls that have left the list, by what they did last.
    pub(super) ended_waiting: u64,
    pub(super) ended_uploading: u64,
    /// Those of `ended_uploading` whose callers were silent while `timeout server` ran out.
    pub(super) ended_silent: u64,
}

/// The change in the calls that have waited for a server in two lists, and so for a second.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Delays {
    pub(super) began: u32,
    pub(super) ended: u32,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent fields of the list")]
struct Session {
    /// `backend/server`.
    server: String,
    is_answered: bool,
    is_connected: bool,
    is_unfinished: bool,
    is_http2: bool,
    has_length: bool,
    has_unsent_bytes: bool,
    /// Whether the server has read nothing since the previous list.
    is_blocked: bool,
    /// The consecutive lists in which it has waited for this server.
    waits: u8,
    request_bytes: Option<u64>,
    /// The rest of `timeout server`, if under a minute.
    seconds_left: Option<u64>,
}

impl Sessions {
    /// Returns `None` if the list is unreadable or too long, or the socket's level is below `operator`.
    pub async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Option<Self> {
        stream.write_all(b"show sess all\n").await.ok()?;
        let mut answer = BufReader::new(stream.take(ANSWER_MAX));
        let (mut sessions, mut bytes) = (Vec::new(), Vec::new());
        while answer.read_until(b'\n', &mut bytes).await.ok()? > 0 {
            let line = String::from_utf8_lossy(&bytes);
            let mut fields = line.split([' ', ')', '\n']).filter_map(|field| field.split_once('='));
            if line.starts_with("0x") {
                let (_, id) = fields.find(|(name, _)| *name == "id").filter(|_| sessions.len() < SESSIONS_MAX)?;
                sessions.push((id.parse().ok()?, Session::default()));
            } else {
                let (_, session) = sessions.last_mut()?;
                fields.for_each(|field| session.read(field));
            }
            bytes.clear();
        }
        // The list always contains the session that asks for it.
        let is_complete = !sessions.is_empty() && answer.get_ref().limit() > 0;
        is_complete.then(|| Self(sessions.into_iter().filter(|(_, session)| !session.is_answered).collect()))
    }

    /// Returns the counts by `backend/server`, and marks the blocked sessions of `now`.
    pub fn until(&self, now: &mut Self, elapsed: Duration) -> BTreeMap<String, SessionCounts> {
        let mut servers: BTreeMap<_, SessionCounts> = BTreeMap::new();
        for (id, session) in &mut now.0 {
            let is_unchanged = self.0.get(id).is_some_and(|before| before.request_bytes == session.request_bytes);
            session.is_blocked = session.has_unsent_bytes && is_unchanged;
            let waits =
                self.0.get(id).filter(|before| before.server == session.server).map_or(0, |before| before.waits);
            session.waits = if session.is_uploading() { 0 } else { waits.saturating_add(1) };
            servers.entry(session.server.clone()).or_default().waiting += u64::from(!session.is_uploading());
        }
        for (_, session) in self.0.iter().filter(|(id, _)| !now.0.contains_key(id)) {
            let counts = servers.entry(session.server.clone()).or_default();
            if session.is_uploading() {
                let has_expired = session.seconds_left.is_some_and(|left| left <= elapsed.as_secs() + 1);
                counts.ended_uploading += 1;
                counts.ended_silent += u64::from(has_expired && !session.has_unsent_bytes);
            } else {
                counts.ended_waiting += 1;
            }
        }
        servers
    }

    /// Returns the delayed calls by `backend/server`, after [`Self::until`].
    pub(super) fn delays<'a>(&'a self, now: &'a Self) -> BTreeMap<&'a str, Delays> {
        let mut servers: BTreeMap<_, Delays> = BTreeMap::new();
        for session in now.0.values().filter(|session| session.waits == 2) {
            servers.entry(session.server.as_str()).or_default().began += 1;
        }
        for (_, session) in self.0.iter().filter(|(id, session)| session.waits >= 2 && !now.0.contains_key(id)) {
            servers.entry(session.server.as_str()).or_default().ended += 1;
        }
        servers
    }
}

impl Session {
    /// The caller's side is listed before the server's, and the request before the response.
    fn read(&mut self, (name, value): (&str, &str)) {
        match name {
            "backend" => value.clone_into(&mut self.server),
            "server" => self.server.extend(["/", value]),
            "rsp.st" => self.is_answered = value != "MSG_RPBEFORE",
            "req.st" => self.is_unfinished = value == "MSG_DATA",
            "req.f" => {
                let flags = u32::from_str_radix(value.trim_start_matches("0x"), 16);
                self.has_length = flags.is_ok_and(|flags| flags & CONTENT_LENGTH != 0);
            }
            "state" => self.is_connected = value == "EST",
            "mux" => self.is_http2 = value == "H2",
            "total" => self.request_bytes = self.request_bytes.or(value.parse().ok()),
            "o" => self.has_unsent_bytes |= value != "0",
            "wex" => self.has_unsent_bytes |= value != "<NEVER>",
            "rex" if value == "?" => self.seconds_left = Some(0),
            "rex" => self.seconds_left = value.strip_suffix('s').and_then(|seconds| seconds.parse().ok()),
            _ => {}
        }
    }

    fn is_uploading(&self) -> bool {
        let may_await_reply = self.is_http2 && !self.has_length && !self.request_bytes.is_some_and(is_grpc_upload);
        self.is_connected && self.is_unfinished && !self.is_blocked && !may_await_reply
    }
}

/// HAProxy 2.6 takes 7 ms to list half as many.
pub(super) const SESSIONS_MAX: usize = 1_000;

/// Longest answer in bytes. A session has about 1,500, and more in newer releases.
const ANSWER_MAX: u64 = 8 * 1024 * 1024;

/// `HTTP_MSGF_CNT_LEN` in HAProxy's source.
const CONTENT_LENGTH: u32 = 1;

#[cfg(test)]
mod tests;
