//! Ties one request to its pool and its address, and gives them its outcome before the permit gets that.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};

use reqwest::{Request, Response};
use tokio::time::Instant;

use super::lock;
use super::pool::Pool;
use crate::call::permit::{Delegate, HeldPermit, Permit};
use crate::client::Client;
use crate::instances::ChosenCall;
use crate::wire::{CallReport, Outcome};

/// It holds its pool until the call has ended.
pub(super) struct Route {
    pool: Arc<Pool>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    address: Option<SocketAddr>,
    /// `None` unless that address is one of several.
    chosen: Option<ChosenCall>,
    has_response: bool,
    /// Whether it has waited for anything but the instance, so that it cannot become overdue there.
    has_rested: bool,
    has_ended: bool,
}

struct RoutedPermit {
    route: Arc<Route>,
    permit: Permit<'static>,
}

impl Route {
    pub(super) fn new(pool: Arc<Pool>) -> Arc<Self> {
        Arc::new(Self { pool, state: Mutex::default() })
    }

    /// Returns the permit for the rest of the call.
    pub(super) fn follow(self: &Arc<Self>, client: &Client, held: HeldPermit) -> HeldPermit {
        let route = Arc::clone(self);
        held.into_permit(client).wrapped(client, |permit| Box::new(RoutedPermit { route, permit })).into()
    }

    pub(super) async fn send(&self, request: Request) -> reqwest_middleware::Result<Response> {
        let mut sending = pin!(self.pool.client.http.execute(request));
        // A new pool gets its address in one of these polls.
        let response = poll_fn(|context| {
            let poll = sending.as_mut().poll(context);
            if poll.is_pending() {
                self.attribute(&mut lock(&self.state), self.pool.only_address());
            }
            poll
        });
        let response = response.await.inspect_err(|error| self.pool.record_error(Instant::now(), error))?;
        if self.pool.is_redirected(&response) {
            // The outcome and the time are another host's.
            self.end(&CallReport::of(Outcome::Cancelled));
        } else {
            let mut state = lock(&self.state);
            self.attribute(&mut state, self.pool.record_response(Instant::now(), &response));
            state.has_response = true;
        }
        Ok(response)
    }

    fn attribute(&self, state: &mut State, address: Option<SocketAddr>) {
        if state.has_ended || std::mem::replace(&mut state.address, address) == address {
            return;
        }
        state.chosen.take().inspect(|earlier| earlier.end(&CallReport::of(Outcome::Cancelled)));
        state.chosen = address.and_then(|address| self.pool.begin(Instant::now(), address));
        state.chosen.iter().filter(|_| state.has_rested).for_each(ChosenCall::stop_timing);
    }

    fn end(&self, call: &CallReport) {
        let (call, mut state) = (call.clone().counted(), lock(&self.state));
        if !state.has_response {
            self.attribute(&mut state, self.pool.only_address());
        }
        if !std::mem::replace(&mut state.has_ended, true) {
            state.chosen.take().inspect(|chosen| chosen.end(&call));
            self.pool.judge(Instant::now(), &call);
        }
    }
}

impl Delegate for RoutedPermit {
    fn report(self: Box<Self>, call: CallReport) {
        self.route.end(&call);
        self.permit.deliver(call);
    }

    fn release(self: Box<Self>, call: CallReport) {
        self.route.end(&call);
        self.permit.release(call);
    }

    fn set_resting(&mut self, is_resting: bool) {
        self.permit.set_resting(is_resting);
        let mut state = lock(&self.route.state);
        if is_resting && !std::mem::replace(&mut state.has_rested, true) {
            state.chosen.iter().for_each(ChosenCall::stop_timing);
        }
    }

    fn with_permit(&mut self, visit: &mut dyn FnMut(&mut Permit<'static>)) {
        visit(&mut self.permit);
    }
}

impl std::fmt::Debug for RoutedPermit {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("RoutedPermit").field("permit", &self.permit).finish_non_exhaustive()
    }
}
