//! Callers whose HTTP adapter has `balance`. Each process keeps connections, by the Rust client's own rules.
//!
//! A connection carries one call at a time, and opens at once. A frozen instance accepts it, and one that is down refuses.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use breaker_client::Service;
use breaker_client::balance::{Connection, Upstream};
use breaker_client::wire::{CallReport, Outcome};
use futures_util::future::OptionFuture;
use rand::rngs::StdRng;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::choice::Choice;
use super::guard::{Pass, report_of};
use super::{Applications, CallResult, Destination, Request};
use crate::plan::routing::Connections;
use crate::world::kinds::REFUSED;

/// The connections of each process to each service.
#[derive(Default)]
pub(crate) struct ConnectionPools(Mutex<BTreeMap<(Option<usize>, String), Pool>>);

struct Pool {
    upstream: Upstream,
    /// The one that was used last comes last, and is used first.
    idle: Vec<Connection>,
    /// A serial process has one turn.
    turn: Arc<Semaphore>,
}

impl ConnectionPools {
    fn with<T>(&self, Choice { process, service, .. }: &Choice, change: impl FnOnce(&mut Pool) -> T) -> T {
        let mut pools = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        change(pools.entry((*process, service.path().to_owned())).or_insert_with(|| Pool::new(service)))
    }
}

impl Pool {
    fn new(service: &Service) -> Self {
        let upstream = Upstream::new(Instant::now(), service, service.path());
        Self { upstream, idle: Vec::new(), turn: Arc::new(Semaphore::new(1)) }
    }
}

impl Applications {
    /// Makes one attempt, and returns whether it may be retried. A rejection counts for the first instance.
    pub(super) async fn connect(
        &self,
        request: &Request<'_>,
        choice: &Choice,
        how: Connections,
        instances: &[&str],
        rng: &mut StdRng,
    ) -> io::Result<(CallResult, bool)> {
        let turn = how.is_serial.then(|| self.connections.with(choice, |pool| Arc::clone(&pool.turn)).acquire_owned());
        let _turn = OptionFuture::from(turn).await;
        let (guarded, first) = (self.destination(choice.service.path())?, self.destination(instances[0])?);
        if !self.take_worker(request, guarded.name, first).await {
            return Ok((CallResult::Rejected, false));
        }
        let asked = self.world.ask(self.host, guarded.service);
        let permit = match choice.service.acquire_with(self.options(request, guarded)).await {
            Ok(permit) => permit,
            Err(rejected) => return Ok(self.reject_choice(request, [guarded, first], asked, &rejected)),
        };
        let began = Instant::now();
        let Some(mut connection) = self.connections.with(choice, |pool| self.connection(pool, guarded, how, rng))
        else {
            // The request fails as a call to any of the instances would.
            let asked = self.world.attribute(asked, first.service);
            return self.send(request, guarded.name, first, &asked, Pass::Agent(permit, None), rng).await;
        };
        let chosen = self.connections.with(choice, |pool| pool.upstream.begin(began, connection.address()));
        let name = format!("{}/{}", guarded.name, connection.address());
        let to = self.destination(&name)?;
        let asked = self.world.attribute(asked, to.service);
        let (came, may_retry) = self.send(request, guarded.name, to, &asked, Pass::Agent(permit, chosen), rng).await?;
        let call = report_of(came, str::to_owned).unwrap_or_else(|| CallReport::of(Outcome::Abandoned));
        self.connections.with(choice, |pool| {
            pool.upstream.judge(Instant::now(), &mut connection, &call, began.elapsed());
            let is_open = how.are_kept && !matches!(came, CallResult::Late | CallResult::Left { .. });
            pool.idle.extend((is_open && pool.idle.len() < IDLE_MAX).then_some(connection));
        });
        Ok((came, may_retry))
    }

    /// Returns a kept connection or a new one, unless every address refuses.
    fn connection(
        &self,
        pool: &mut Pool,
        to: Destination<'_>,
        how: Connections,
        rng: &mut StdRng,
    ) -> Option<Connection> {
        let (now, Pool { upstream, idle, .. }) = (Instant::now(), pool);
        let refuses = |address: &str| self.world.refuses_connections(&format!("{}/{address}", to.name));
        let tested = upstream.take_test(now);
        while let Some(mut kept) = idle.pop_if(|_| tested.is_none()) {
            if !refuses(kept.address()) && upstream.may_reuse(now, &mut kept) {
                return Some(kept);
            }
        }
        upstream.record_lookup(now, self.world.look_up(self.host, to.service, how.addresses, rng));
        let mut tried = Vec::new();
        loop {
            let address = upstream.next_address(now, tested.as_deref(), &tried)?;
            if !refuses(&address) {
                let is_test = tested.as_ref() == Some(&address);
                return Some(Upstream::connected(now, address, is_test, rng));
            }
            upstream.begin(now, &address).inspect(|attempt| attempt.end(&CallReport::failure(REFUSED)));
            tried.push(address);
        }
    }
}

/// As in Python's requests.
const IDLE_MAX: usize = 10;
