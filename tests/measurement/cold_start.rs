//! A real service that comes back cold, and three hosts that want more than it can serve: through real agents it gets
//! warm, without them the same callers keep it down for good.
//!
//! Both tests print what was offered and what was served in each second (`--nocapture`).

#![expect(clippy::print_stdout, reason = "the harness keeps it, and shows it where a test fails")]

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use breaker_client::wire::State;
use breaker_client::{AcquireOptions, Client, Connector, Options};
use breaker_tests::harness::{Agent, Cluster, eventually, policy};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

/// Calls a second that each host wants, and how long it waits for one.
const RATE: u32 = 20;
const PATIENCE: Duration = Duration::from_millis(500);
const HOSTS: u8 = 3;

/// Calls a second that the service serves: cold, and after so many good calls warm.
const COLD: f64 = 18.0;
const WARM: f64 = 80.0;
const WORK: f64 = 300.0;

/// Several times what it takes, on a busy machine.
const SECONDS_MAX: usize = 120;

/// What callers saw, and what the service is like.
#[derive(Default)]
struct Shop {
    is_down: AtomicBool,
    /// Calls served since it came back, as far as somebody still waited for them.
    served: AtomicU64,
    offered: AtomicU64,
    good: AtomicU64,
    /// Callers try again whatever the agent says.
    is_pressed: bool,
}

impl Shop {
    /// One server, one call after the other; those that wait are in the listener's queue. A caller that has given up costs
    /// its time all the same.
    fn open(self: &Arc<Self>) -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 2), 0)).expect("loopback has a free port");
        let address = listener.local_addr().expect("it is bound");
        let shop = Arc::clone(self);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if shop.is_down.load(Relaxed) {
                    continue;
                }
                let warmth = (shop.served.load(Relaxed) as f64 / WORK).min(1.0);
                std::thread::sleep(Duration::from_secs_f64(1.0 / (COLD + (WARM - COLD) * warmth)));
                shop.served.fetch_add(u64::from(answer(stream)), Relaxed);
            }
        });
        address
    }

    fn goes_down(&self) {
        self.is_down.store(true, Relaxed);
    }

    fn comes_back_cold(&self) {
        self.served.store(0, Relaxed);
        self.is_down.store(false, Relaxed);
    }

    /// What an application does: it asks, calls, reports, and tries again where it may.
    async fn want(self: Arc<Self>, client: Client, address: SocketAddr) {
        for _ in 0..3 {
            let options = AcquireOptions { timeout: Some(PATIENCE), ..AcquireOptions::default() };
            let Ok(permit) = client.acquire_with("shop", options).await else { return };
            let may_retry = self.is_pressed || permit.may_retry();
            self.offered.fetch_add(1, Relaxed);
            match timeout(PATIENCE, call(address)).await {
                Ok(true) => {
                    permit.success();
                    self.good.fetch_add(1, Relaxed);
                    return;
                }
                Ok(false) => permit.failure("connect"),
                Err(_) => permit.timeout(),
            }
            if !may_retry {
                return;
            }
        }
    }

    /// Calls from each of the hosts, and a line a second, for as long as it is waited for.
    async fn is_called(self: Arc<Self>, agents: &[Agent], address: SocketAddr) {
        for agent in agents {
            let options = Options { seed: 7, ..Options::with_deadline(PATIENCE) };
            let client = Client::connect_with(Connector::path(&agent.socket()), &options);
            let shop = Arc::clone(&self);
            tokio::spawn(async move {
                let mut ticks = interval(Duration::from_secs(1) / RATE);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
                loop {
                    ticks.tick().await;
                    tokio::spawn(Arc::clone(&shop).want(client.clone(), address));
                }
            });
        }
        println!("second  offered  served");
        let begin = Instant::now();
        let (mut offered, mut good) = (0, 0);
        tokio::spawn(async move {
            loop {
                sleep(Duration::from_secs(1)).await;
                let now = (self.offered.load(Relaxed), self.good.load(Relaxed));
                println!("{:6}  {:7}  {:6}", begin.elapsed().as_secs(), now.0 - offered, now.1 - good);
                (offered, good) = now;
            }
        });
    }

    /// Waits until nine tenths of what is wanted in three seconds were served in the last three.
    async fn is_full(&self) {
        let wanted = u64::from(RATE) * u64::from(HOSTS) * 3 * 9 / 10;
        let mut last = VecDeque::from([self.good.load(Relaxed)]);
        for _ in 0..SECONDS_MAX {
            sleep(Duration::from_secs(1)).await;
            let now = self.good.load(Relaxed);
            if last.len() == 3 && now - last.pop_front().expect("there are three") >= wanted {
                return;
            }
            last.push_back(now);
        }
        panic!("it is not full after {SECONDS_MAX} s");
    }
}

async fn call(address: SocketAddr) -> bool {
    let Ok(mut stream) = tokio::net::TcpStream::connect(address).await else { return false };
    let mut answer = String::new();
    let asked = stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await;
    asked.is_ok() && stream.read_to_string(&mut answer).await.is_ok() && answer.starts_with("HTTP/1.0 200")
}

/// Responds, and returns whether the caller was still waiting.
fn answer(mut stream: TcpStream) -> bool {
    let mut request = [0; 256];
    let asked = stream.set_nonblocking(true).and_then(|()| stream.read(&mut request));
    let waits = matches!(stream.read(&mut request), Err(error) if error.kind() == ErrorKind::WouldBlock);
    asked.is_ok_and(|bytes| bytes > 0) && waits && stream.write_all(b"HTTP/1.0 200 OK\r\n\r\nwell\n").is_ok()
}

#[tokio::test]
async fn cold_service_recovers_with_agents() {
    let config = format!("cluster: {{recovery_timeout: 1s}}\n{}", policy("recovery_timeout: 5s"));
    let cluster = Cluster::start(HOSTS, &config);
    let shop = Arc::new(Shop { served: AtomicU64::new(WORK as u64), ..Shop::default() });
    let address = shop.open();
    Arc::clone(&shop).is_called(&cluster.agents, address).await;
    shop.is_full().await;
    shop.goes_down();
    // The first probe follows within a second, and the breaker stays half-open while probes fail.
    let rejects = |agent: &Agent| matches!(agent.service("shop").state, State::Open | State::HalfOpen);
    eventually("all to reject calls", || async { cluster.agents.iter().all(rejects).then_some(()) }).await;
    println!("it comes back");
    shop.comes_back_cold();
    let before = (shop.offered.load(Relaxed), shop.good.load(Relaxed));
    shop.is_full().await;
    // In a collapse nearly nothing is served in time, as below.
    let (offered, good) = (shop.offered.load(Relaxed) - before.0, shop.good.load(Relaxed) - before.1);
    assert!(good * 2 >= offered, "{good} of {offered} calls served on the way");
}

#[tokio::test]
async fn cold_service_stays_down_in_shadow_mode() {
    let config = format!("cluster: {{authority: advisory}}\n{}", policy("enforce: 0%"));
    let cluster = Cluster::start(HOSTS, &config);
    let shop = Arc::new(Shop { served: AtomicU64::new(WORK as u64), is_pressed: true, ..Shop::default() });
    let address = shop.open();
    Arc::clone(&shop).is_called(&cluster.agents, address).await;
    shop.is_full().await;
    shop.goes_down();
    let failed = || shop.offered.load(Relaxed) - shop.good.load(Relaxed);
    eventually("calls to fail", || async { (failed() >= 300).then_some(()) }).await;
    println!("it comes back");
    shop.comes_back_cold();
    let before = (shop.offered.load(Relaxed), shop.good.load(Relaxed));
    let offered = || shop.offered.load(Relaxed) - before.0;
    eventually("as many calls as would have warmed it five times", || async {
        (offered() as f64 >= 5.0 * WORK).then_some(())
    })
    .await;
    let good = shop.good.load(Relaxed) - before.1;
    assert!(good * 5 < offered(), "{good} of {} calls served", offered());
}
