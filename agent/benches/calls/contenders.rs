//! The breakers that are compared. Each is timed on an allowed call and on a rejected one. An allowed call acquires a
//! permit, does no work, and reports its outcome.

use std::borrow::Cow;
use std::convert::Infallible;
use std::future::{Future, Ready, ready};
use std::path::Path;
use std::sync::{Arc, Barrier};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use breaker_client::layer::BreakerLayer;
use breaker_client::wire::{Action, CallReport};
use breaker_client::{AcquireOptions, Client, MeasuredBy, Operation};
use failsafe::CircuitBreaker;
use tokio::runtime::Runtime;
use tower_layer::Layer;
use tower_service::Service;

use crate::summary::{Aim, Row};
use crate::turns::{Measure, median, take};

/// A service that does nothing.
#[derive(Clone)]
struct Nothing;

impl Service<()> for Nothing {
    type Response = ();
    type Error = Infallible;
    type Future = Ready<Result<(), Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, (): ()) -> Self::Future {
        ready(Ok(()))
    }
}

pub(crate) fn rows(socket: &Path) -> Vec<Row> {
    let runtime = Arc::new(Runtime::new().expect("a runtime starts"));
    let client = runtime.block_on(async {
        let client = crate::client(socket);
        for path in ["payments", "timed", "dead"] {
            crate::by_page(&client, path).await;
        }
        let forced = Operation { service: "dead".into(), action: Action::ForceOpen, lasting: None, reason: None };
        client.operate(forced).await.expect("this process is the agent's user");
        while client.acquire("dead").await.is_ok() {}
        client
    });
    let on = |measure: fn(Client, u64) -> _| ours(&runtime, &client, measure);
    let mut contenders: Vec<(&'static str, Measure)> = vec![
        (OURS, on(|client, times| Box::pin(closed(client, "payments", times)))),
        ("by name", on(|client, times| Box::pin(by_name(client, times)))),
        ("the caller says how long", on(|client, times| Box::pin(told(client, times)))),
        ("the library measures it", on(|client, times| Box::pin(closed(client, "timed", times)))),
        ("choosing among 12 instances", on(|client, times| Box::pin(chosen(client, times)))),
        ("2 threads, each", two_threads(&runtime, &client)),
        ("refused", on(|client, times| Box::pin(rejected(client, times)))),
        ("layer of tower, added", layered(&runtime, &client)),
        (RECLOSER, recloser()),
        ("failsafe", failsafe()),
        (TOWER_RESILIENCE, tower_resilience(&runtime)),
    ];
    let taken = take(&mut contenders);
    let of = |name: &str| &taken[contenders.iter().position(|(each, _)| *each == name).expect("it is a contender")];
    let row = |((name, _), taken): (&(&'static str, Measure), &Vec<f64>)| {
        let aim = AIMS.iter().find(|(of, ..)| of == name);
        let (rival, label) = match aim {
            Some((_, TOWER_RESILIENCE, _)) => (TOWER_RESILIENCE, "rival"),
            _ => (RECLOSER, RECLOSER),
        };
        let ratio = median(taken.iter().zip(of(rival)).map(|(each, rivals)| each / rivals));
        let row = Row::new(*name, median(taken.iter().copied()), "ns").to(ratio, label);
        match aim {
            Some((.., most)) => row.aim(Aim::RatioAtMost(*most)),
            None => row,
        }
    };
    contenders.iter().zip(&taken).map(row).collect()
}

/// Targets as ratios to a rival. The target for two threads is twice that for one.
const AIMS: [(&str, &str, f64); 7] = [
    (OURS, RECLOSER, 0.6),
    ("the caller says how long", RECLOSER, 0.6),
    ("the library measures it", RECLOSER, 2.4),
    ("by name", RECLOSER, 3.0),
    ("2 threads, each", RECLOSER, 1.2),
    ("refused", RECLOSER, 0.3),
    ("layer of tower, added", TOWER_RESILIENCE, 0.26),
];

const TOWER_RESILIENCE: &str = "tower-resilience, added";
const OURS: &str = "a closed call by the page";
const RECLOSER: &str = "recloser";

type Measuring = std::pin::Pin<Box<dyn Future<Output = Duration>>>;

fn ours(runtime: &Arc<Runtime>, client: &Client, measure: fn(Client, u64) -> Measuring) -> Measure {
    let (runtime, client) = (Arc::clone(runtime), client.clone());
    Box::new(move |times| runtime.block_on(measure(client.clone(), times)))
}

async fn closed(client: Client, path: &str, times: u64) -> Duration {
    let service = client.service(path);
    let began = Instant::now();
    for _ in 0..times {
        service.acquire().await.expect("it is closed").success();
    }
    began.elapsed()
}

async fn told(client: Client, times: u64) -> Duration {
    let service = client.service("timed");
    let options = AcquireOptions { measured_by: MeasuredBy::Caller, ..AcquireOptions::default() };
    let began = Instant::now();
    for _ in 0..times {
        service.acquire_with(options).await.expect("it is closed").success_after(Duration::from_millis(1));
    }
    began.elapsed()
}

async fn by_name(client: Client, times: u64) -> Duration {
    let began = Instant::now();
    for _ in 0..times {
        client.acquire("payments").await.expect("it is closed").success();
    }
    began.elapsed()
}

async fn chosen(client: Client, times: u64) -> Duration {
    let service = client.service("payments");
    let instances: Vec<_> = (1..=12).map(|host| format!("10.0.0.{host}:8080")).collect();
    let began = Instant::now();
    for _ in 0..times {
        let call = service.choose(&instances, |_| ready(Ok::<(), Infallible>(())), |_| CallReport::success());
        call.await.expect("it is closed");
    }
    began.elapsed()
}

async fn rejected(client: Client, times: u64) -> Duration {
    let service = client.service("dead");
    let began = Instant::now();
    for _ in 0..times {
        assert!(service.acquire().await.is_err());
    }
    began.elapsed()
}

fn two_threads(runtime: &Arc<Runtime>, client: &Client) -> Measure {
    let (runtime, client) = (Arc::clone(runtime), client.clone());
    Box::new(move |times| {
        let start = Barrier::new(2);
        std::thread::scope(|threads| {
            let work = || {
                start.wait();
                runtime.block_on(closed(client.clone(), "payments", times))
            };
            let both = [threads.spawn(work), threads.spawn(work)];
            both.map(|thread| thread.join().expect("no caller dies")).into_iter().sum::<Duration>() / 2
        })
    })
}

/// What a layer adds to a service that does nothing.
fn layered(runtime: &Arc<Runtime>, client: &Client) -> Measure {
    let layer = BreakerLayer::new(client.clone(), |(): &()| Cow::Borrowed("payments"), |_| CallReport::success());
    called(runtime, layer.layer(Nothing))
}

fn tower_resilience(runtime: &Arc<Runtime>) -> Measure {
    let layer =
        tower_resilience_circuitbreaker::CircuitBreakerLayer::builder().build().expect("its defaults are valid");
    called(runtime, layer.layer(Nothing))
}

fn called(runtime: &Arc<Runtime>, mut guarded: impl Service<()> + 'static) -> Measure {
    let runtime = Arc::clone(runtime);
    Box::new(move |times| {
        runtime.block_on(async {
            let began = Instant::now();
            for _ in 0..times {
                assert!(guarded.call(()).await.is_ok());
            }
            began.elapsed()
        })
    })
}

fn recloser() -> Measure {
    let recloser = recloser::Recloser::default();
    Box::new(move |times| {
        let began = Instant::now();
        for _ in 0..times {
            recloser.call(|| Ok::<(), ()>(())).expect("it is closed");
        }
        began.elapsed()
    })
}

fn failsafe() -> Measure {
    let breaker = failsafe::Config::new().build();
    Box::new(move |times| {
        let began = Instant::now();
        for _ in 0..times {
            breaker.call(|| Ok::<(), ()>(())).expect("it is closed");
        }
        began.elapsed()
    })
}
