//! Three tiers of TCP servers with bounded pools. `web` runs on the first two hosts, and calls `checkout` on the last two
//! for half of its requests. That calls `database` for 60 % of its own.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use breaker_client::wire::CallReport;
use breaker_client::{Client, Connector, Options};
use breaker_tests::harness::free_address;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

pub(super) const USERS_PER_HOST: f64 = 30.0;
pub(super) const USER_TIMEOUT: Duration = Duration::from_secs(2);

const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const WORKERS: usize = 32;
const QUEUE: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Well,
    /// New calls are never answered.
    Hanging,
    /// Connections are refused.
    Down,
}

pub(super) struct System {
    database: watch::Sender<Condition>,
    /// When each request began, and whether it was served in time.
    requests: Arc<Mutex<Vec<(Instant, bool)>>>,
    _tasks: JoinSet<()>,
}

/// An application on one host.
struct Tier {
    /// `None` if its calls are not guarded.
    client: Option<Client>,
    dependency: &'static str,
    addresses: Vec<SocketAddr>,
    share: f64,
    workers: Semaphore,
    /// One slot for each worker and for each request that may wait in the queue.
    room: Semaphore,
}

impl System {
    /// `sockets` are those of the three hosts' agents.
    pub(super) async fn start(sockets: Option<&[PathBuf; 3]>) -> Self {
        let (mut tasks, (database, condition), requests) =
            (JoinSet::new(), watch::channel(Condition::Well), Arc::default());
        let mut addresses = vec![free_address()];
        tasks.spawn(serve_database(TcpListener::bind(addresses[0]).await.expect("a free port"), condition));
        for (name, hosts, dependency, share) in [("checkout", 1..3, "database", 0.6), ("web", 0..2, "checkout", 0.5)] {
            let called = std::mem::take(&mut addresses);
            for host in hosts {
                let connector = sockets.map(|sockets| Connector::path(&sockets[host]).as_service(name));
                let client = connector
                    .map(|connector| Client::connect_with(connector, &Options::default()).with_workers(WORKERS as u32));
                let (workers, room) = (Semaphore::new(WORKERS), Semaphore::new(WORKERS + QUEUE));
                let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
                addresses.push(listener.local_addr().expect("it is bound"));
                tasks.spawn(
                    Arc::new(Tier { client, dependency, addresses: called.clone(), share, workers, room })
                        .serve(listener),
                );
            }
        }
        for (seed, address) in (1..).zip(addresses) {
            tasks.spawn(send_requests(address, seed, Arc::clone(&requests)));
        }
        Self { database, requests, _tasks: tasks }
    }

    pub(super) fn set_database(&self, condition: Condition) {
        self.database.send_replace(condition);
    }

    pub(super) fn share_served(&self, window: &Range<Instant>) -> f64 {
        let requests = self.requests.lock().expect("no holder panics");
        let within = || requests.iter().filter(|(began, _)| window.contains(began));
        within().filter(|(_, is_served)| *is_served).count() as f64 / within().count() as f64
    }
}

impl Tier {
    async fn serve(self: Arc<Self>, listener: TcpListener) {
        loop {
            let (tier, (mut stream, _)) = (Arc::clone(&self), listener.accept().await.expect("a connection"));
            // As in a thread, a request goes on after its caller has given up.
            tokio::spawn(async move {
                let is_served = tier.handle(StdRng::seed_from_u64(stream.read_u64().await?)).await;
                stream.write_u8(is_served.into()).await
            });
        }
    }

    async fn handle(&self, mut rng: StdRng) -> bool {
        let Ok(_slot) = self.room.try_acquire() else { return false };
        let _worker = self.workers.acquire().await;
        sleep(Duration::from_millis(5)).await;
        if !rng.random_bool(self.share) {
            return true;
        }
        let call = request(self.addresses[rng.random_range(0..self.addresses.len())], rng.random(), CALL_TIMEOUT);
        let report = |result: &Result<(), &str>| match result {
            Ok(()) => CallReport::success(),
            Err(kind) => CallReport::failure(*kind),
        };
        match &self.client {
            Some(client) => client.call(self.dependency, call, report).await.is_ok(),
            None => call.await.is_ok(),
        }
    }
}

async fn serve_database(mut listener: TcpListener, mut condition: watch::Receiver<Condition>) {
    let address = listener.local_addr().expect("it is bound");
    loop {
        let is_hanging = *condition.borrow() == Condition::Hanging;
        tokio::select! {
            accepted = listener.accept() => drop(tokio::spawn(answer(accepted.expect("a connection").0, is_hanging))),
            Ok(()) = condition.changed() => if *condition.borrow() == Condition::Down {
                drop(listener);
                condition.wait_for(|condition| *condition != Condition::Down).await.map(drop).expect("the outage ends");
                listener = TcpListener::bind(address).await.expect("the port is still free");
            },
        }
    }
}

async fn answer(mut stream: TcpStream, is_hanging: bool) -> io::Result<()> {
    stream.read_u64().await?;
    if is_hanging {
        // Nothing more arrives, so this waits until the caller leaves.
        stream.read_u8().await?;
    }
    sleep(Duration::from_millis(20)).await;
    stream.write_u8(1).await
}

/// Sends a Poisson stream of requests.
async fn send_requests(address: SocketAddr, seed: u64, requests: Arc<Mutex<Vec<(Instant, bool)>>>) {
    let (mut rng, mut next) = (StdRng::seed_from_u64(seed), Instant::now());
    loop {
        next += Duration::from_secs_f64(-(1.0 - rng.random::<f64>()).ln() / USERS_PER_HOST);
        sleep_until(next).await;
        let (call, requests) = (request(address, rng.random(), USER_TIMEOUT), Arc::clone(&requests));
        tokio::spawn(async move {
            let is_served = call.await.is_ok();
            requests.lock().expect("no holder panics").push((next, is_served));
        });
    }
}

/// The request is the seed of its path through the tiers. The error is a kind of failure.
async fn request(address: SocketAddr, seed: u64, limit: Duration) -> Result<(), &'static str> {
    let exchange = async {
        let (mut stream, mut response) = (TcpStream::connect(address).await?, Vec::new());
        stream.write_u64(seed).await?;
        stream.read_to_end(&mut response).await.map(|_| response)
    };
    match timeout(limit, exchange).await {
        Ok(Ok(response)) if response == [1] => Ok(()),
        Ok(Ok(_)) => Err("http_500"),
        Ok(Err(_)) => Err("connection_refused"),
        Err(_) => Err("timeout"),
    }
}
