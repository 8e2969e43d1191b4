//! The connections of one `reqwest::Client` to one host, and the address that they lead to.
//!
//! reqwest dials the resolver's addresses in turn, and only a response tells which one has connected. A pool therefore puts
//! the same address first in each answer, so that a call without a response can be attributed too.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use reqwest::{Response, Url};
use tokio::time::Instant;

use super::clients::{AddressOrder, SharedClient};
use super::lock;
use crate::adapters::pooled_connection::is_last;
use crate::balance::{Connection, Upstream};
use crate::instances::ChosenCall;
use crate::wire::CallReport;

/// What the pools of one host name and port share. Lock it before a pool's own state.
pub(super) struct Destination {
    pub(super) upstream: Upstream,
    /// The family of the latest new connection. Only its addresses are instances.
    is_ipv4: Option<bool>,
}

pub(super) struct Pool {
    pub(super) client: Arc<SharedClient>,
    destination: Arc<Mutex<Destination>>,
    /// That of its first request.
    url: Url,
    state: Mutex<State>,
}

struct State {
    /// Its address is the one to dial first. That is empty before the first lookup, except in a test.
    connection: Connection,
    /// The latest answer, in the order of dialling.
    order: Vec<SocketAddr>,
    /// Where its connections may lead. There are several if the first address has left the answer, or has not connected.
    addresses: Vec<SocketAddr>,
    /// Whether the server has kept a connection open after a response. `None` until a call has shown that.
    has_kept: Option<bool>,
}

impl Destination {
    pub(super) fn new(upstream: Upstream) -> Self {
        Self { upstream, is_ipv4: None }
    }

    fn record_unreachable(&self, now: Instant, addresses: &[SocketAddr], is_ipv4: bool) {
        for address in addresses.iter().filter(|address| address.is_ipv4() == is_ipv4) {
            let attempt = self.upstream.begin(now, &address.to_string());
            attempt.inspect(|attempt| attempt.end(&CallReport::failure("connect")));
        }
    }
}

impl Pool {
    pub(super) fn new(
        client: Arc<SharedClient>,
        destination: &Arc<Mutex<Destination>>,
        url: &Url,
        connection: Connection,
    ) -> Self {
        let state = Mutex::new(State { connection, order: Vec::new(), addresses: Vec::new(), has_kept: None });
        Self { client, destination: Arc::clone(destination), url: url.clone(), state }
    }

    /// A pool that has neither calls nor connections has nothing to retire, and its next connection follows the weights.
    pub(super) fn may_reuse(&self, now: Instant, upstream: &mut Upstream, has_calls: bool) -> bool {
        let mut state = lock(&self.state);
        if !has_calls && state.has_kept == Some(false) {
            state.connection.reset();
            state.addresses.clear();
            state.has_kept = None;
        }
        upstream.may_reuse(now, &mut state.connection)
    }

    /// Returns the address of all its connections, if that is known.
    pub(super) fn only_address(&self) -> Option<SocketAddr> {
        let state = lock(&self.state);
        state.addresses.first().copied().filter(|_| state.addresses.len() == 1)
    }

    /// Returns whether a response is from another host. The pool's own connection may then have stayed open.
    pub(super) fn is_redirected(&self, response: &Response) -> bool {
        let is_redirected = response.url().host_str() != self.url.host_str();
        if is_redirected {
            lock(&self.state).has_kept = Some(true);
        }
        is_redirected
    }

    /// Records a failure to connect. After a refused connection, reqwest has tried all addresses, but the call's own
    /// report covers only the first.
    pub(super) fn record_error(&self, now: Instant, error: &reqwest::Error) {
        if error.is_connect() {
            let (destination, mut state) = (lock(&self.destination), lock(&self.state));
            state.has_kept.get_or_insert(false);
            if let [first, others @ ..] = &state.order[..]
                && CallReport::of_error(error, "connect") == CallReport::failure("connect").refused()
            {
                destination.record_unreachable(now, others, first.is_ipv4());
            }
        }
    }

    /// Returns the address that has answered a request. If reqwest has passed over others to reach it, those count as failed.
    pub(super) fn record_response(&self, now: Instant, response: &Response) -> Option<SocketAddr> {
        let remote = response.remote_addr()?;
        let (mut destination, mut state) = (lock(&self.destination), lock(&self.state));
        state.has_kept = Some(state.has_kept == Some(true) || !is_last(response.version(), response.headers()));
        if !state.addresses.contains(&remote) {
            let Some(index) = state.order.iter().position(|address| *address == remote) else {
                if state.order.is_empty() && self.url.domain().is_some() {
                    warn_only_retired();
                }
                drop((destination, state));
                return self.only_address();
            };
            destination.record_unreachable(now, &state.order[..index], remote.is_ipv4());
            state.move_to(remote);
        }
        destination.is_ipv4 = Some(remote.is_ipv4());
        Some(remote)
    }

    /// Starts a call at one of several instances.
    pub(super) fn begin(&self, now: Instant, address: SocketAddr) -> Option<ChosenCall> {
        lock(&self.destination).upstream.begin(now, &address.to_string())
    }

    pub(super) fn judge(&self, now: Instant, call: &CallReport) {
        let took = Duration::from_micros(call.duration_us.unwrap_or_default());
        lock(&self.destination).upstream.judge(now, &mut lock(&self.state).connection, call, took);
    }

    /// As in reqwest, a resolver's port applies unless the URL has one.
    fn with_port(&self, mut address: SocketAddr) -> SocketAddr {
        if self.url.port().is_some() || address.port() == 0 {
            address.set_port(self.url.port_or_known_default().unwrap_or_default());
        }
        address
    }
}

impl AddressOrder for Pool {
    /// The pool's address comes first, then some others by weight, and then the rest.
    fn order(&self, now: Instant, mut found: Vec<SocketAddr>) -> Vec<SocketAddr> {
        let (mut destination, mut state) = (lock(&self.destination), lock(&self.state));
        let usual = found.iter().find(|address| Some(address.is_ipv4()) == destination.is_ipv4);
        let Some(is_ipv4) = usual.or(found.first()).map(SocketAddr::is_ipv4) else { return found };
        let name = |address: &SocketAddr| self.with_port(*address).to_string();
        let family = found.iter().filter(|address| address.is_ipv4() == is_ipv4);
        destination.upstream.record_lookup(now, family.map(name).collect());
        let mut picked = Vec::new();
        while picked.len() < PICKED_MAX
            && let Some(next) = destination.upstream.next_address(now, Some(state.connection.address()), &picked)
        {
            picked.push(next);
        }
        found.sort_by_cached_key(|address| {
            let name = name(address);
            picked.iter().position(|each| *each == name).unwrap_or(PICKED_MAX)
        });
        state.order = found.iter().map(|address| self.with_port(*address)).collect();
        state.move_to(self.with_port(found[0]));
        found
    }
}

impl State {
    fn move_to(&mut self, address: SocketAddr) {
        self.connection.set_address(address.to_string());
        if !self.addresses.contains(&address) {
            self.addresses.push(address);
        }
    }
}

fn warn_only_retired() {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        tracing::warn!(
            "balance only retires connections, and cannot choose addresses, because the client has a proxy, or another resolver"
        );
    });
}

/// Each pick costs time in the size of the answer, and a connection rarely needs a third address.
const PICKED_MAX: usize = 3;
