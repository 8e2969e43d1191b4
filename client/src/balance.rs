//! The rules of the HTTP adapters' option `balance`: which connections get further calls, and where new ones go. They open
//! no socket, and take the time and the randomness as arguments.
//!
//! For each request, an adapter first asks for a [test](Upstream::take_test). Otherwise it takes a kept connection that
//! [it may reuse](Upstream::may_reuse). Without one, it [looks up](Upstream::record_lookup) the name, and tries
//! [its addresses](Upstream::next_address) until one [connects](Upstream::connected). Each call is then
//! [begun](Upstream::begin) and [judged](Upstream::judge).
//!
//! A working connection stays until it ages, even if its address has left the DNS answer, because some load balancers
//! answer with different addresses each time. New connections use the address family that has connected first, even if
//! all its pods answer with errors. A test can replace one kept connection, and a pool that is always full makes none.

mod retirement;

use std::sync::Arc;
use std::time::Duration;

use rand::{Rng, RngExt};
use tokio::time::Instant;

use self::retirement::Retirement;
use crate::Service;
use crate::instances::{Balancer, ChosenCall, Table};
use crate::wire::CallReport;

/// What a process knows of one host name and port.
#[derive(Debug)]
pub struct Upstream {
    name: String,
    balancer: Arc<Balancer>,
    /// Those of the latest answer.
    addresses: Vec<String>,
    retirement: Retirement,
    calls_since_test: u32,
}

/// The state of one open connection.
#[derive(Debug)]
pub struct Connection {
    address: String,
    expires_at: Instant,
    /// Its bad calls in a row, or `None` before its first good or bad call.
    bad_run: Option<u32>,
    is_retired: bool,
}

impl Upstream {
    /// Its addresses are the instances of this service.
    #[must_use]
    pub fn new(now: Instant, service: &Service, name: &str) -> Self {
        Self::with_balancer(now, service.balancer(), name)
    }

    pub(crate) fn with_balancer(now: Instant, balancer: &Arc<Balancer>, name: &str) -> Self {
        let (name, balancer) = (name.to_owned(), Arc::clone(balancer));
        Self { name, balancer, addresses: Vec::new(), retirement: Retirement::new(now), calls_since_test: 0 }
    }

    /// Makes its addresses the instances of another service.
    #[cfg(feature = "balance")]
    pub(crate) fn set_balancer(&mut self, balancer: &Arc<Balancer>) {
        if !Arc::ptr_eq(&self.balancer, balancer) {
            self.balancer = Arc::clone(balancer);
        }
    }

    /// Counts a request, and returns the address that it should test on a connection of its own.
    pub fn take_test(&mut self, now: Instant) -> Option<String> {
        self.calls_since_test = self.calls_since_test.saturating_add(1);
        let includes_suspects = self.calls_since_test > CALLS_BETWEEN_TESTS;
        let index = self.weigh(now, |table| table.take_test(now, &self.addresses, includes_suspects))??;
        self.calls_since_test = 0;
        Some(self.addresses[index].clone())
    }

    /// Returns whether a kept connection may take a further call. Otherwise it is closed once its calls have ended.
    pub fn may_reuse(&mut self, now: Instant, connection: &mut Connection) -> bool {
        let share = self.weigh(now, |table| table.share_of_best(now, &self.addresses, &connection.address));
        connection.is_retired = connection.is_retired
            || now >= connection.expires_at
            || share.is_some_and(|share| share == 0.0 || share < OUTLIER_SHARE && self.retirement.take_token(now));
        !connection.is_retired
    }

    /// Takes the addresses that a lookup has returned.
    pub fn record_lookup(&mut self, now: Instant, addresses: Vec<String>) {
        self.balancer.update(|table| table.record_lookup(now, &self.name, &addresses));
        self.addresses = addresses;
    }

    /// Returns the address that a new connection should try next: the `tested` one if it is listed, or else one by weight.
    pub fn next_address(&self, now: Instant, tested: Option<&str>, tried: &[String]) -> Option<String> {
        let mut untried: Vec<_> = self.addresses.iter().filter(|address| !tried.contains(address)).cloned().collect();
        let tested = untried.iter().position(|address| Some(address.as_str()) == tested);
        let index = tested.or_else(|| self.weigh(now, |table| table.pick_address(now, &untried))?).unwrap_or(0);
        (index < untried.len()).then(|| untried.swap_remove(index))
    }

    /// Returns the state of a connection that has just opened. One good call does not show a repair, so a test's is retired.
    pub fn connected(now: Instant, address: String, is_test: bool, rng: &mut impl Rng) -> Connection {
        Connection { address, expires_at: now + rng.random_range(AGES), bad_run: None, is_retired: is_test }
    }

    /// Starts a call or an attempt to connect. Returns `None` if the name has only one address.
    #[must_use]
    pub fn begin(&self, now: Instant, address: &str) -> Option<ChosenCall> {
        let picked = self.weigh(now, |table| table.start_at(now, &self.addresses, address))?;
        Some(ChosenCall::new(&self.balancer, picked))
    }

    /// Notes the end of a call, and retires its connection after a bad one, within the limit.
    pub fn judge(&mut self, now: Instant, connection: &mut Connection, call: &CallReport, took: Duration) {
        if !connection.is_retired {
            connection.is_retired = self.retirement.judge(now, &mut connection.bad_run, call, took);
        }
    }

    fn weigh<T>(&self, now: Instant, ask: impl FnOnce(&mut Table) -> T) -> Option<T> {
        (self.addresses.len() > 1).then(|| {
            self.balancer.update(|table| {
                table.follow(now, &self.addresses);
                ask(table)
            })
        })
    }
}

impl Connection {
    /// Returns where it leads.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// For a pool of connections, whose address is known only later and can change.
    #[cfg(feature = "balance")]
    pub(crate) fn set_address(&mut self, address: String) {
        self.address = address;
    }

    /// For a pool whose connections have all closed. It keeps only its age.
    #[cfg(feature = "balance")]
    pub(crate) fn reset(&mut self) {
        (self.address, self.bad_run, self.is_retired) = (String::new(), None, false);
    }
}

/// New instances get calls after this long. The range spreads the handshakes.
const AGES: std::ops::Range<Duration> = Duration::from_secs(50)..Duration::from_secs(70);

/// Of the best weight. One bad call too many is not enough to lose a connection.
const OUTLIER_SHARE: f64 = 0.25;

/// Before a test of an instance that is not out. A rare caller must not lose most of its calls to tests.
const CALLS_BETWEEN_TESTS: u32 = 10;
