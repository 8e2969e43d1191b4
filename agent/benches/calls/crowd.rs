//! The latency of an acquire over the socket, alone and with a thousand connected clients that use ten thousand
//! services.

use std::path::Path;
use std::time::{Duration, Instant};

use breaker_client::{Client, Connector, Options};
use tokio::runtime::Runtime;

use crate::summary::{Aim, Row};
use crate::turns::at;

pub(crate) fn rows(socket: &Path) -> Vec<Row> {
    let runtime = Runtime::new().expect("a runtime starts");
    let alone = runtime.block_on(questions(socket));
    let crowd: Vec<Client> = runtime.block_on(async {
        let mut crowd = Vec::with_capacity(CLIENTS);
        for number in 0..CLIENTS {
            let client = asking(socket);
            for service in 0..SERVICES / CLIENTS {
                let path = format!("service-{number}-{service}");
                client.acquire(&path).await.expect("a new service is closed").success();
            }
            crowd.push(client);
        }
        crowd
    });
    // Each calls now and then, as the processes of a host do.
    let callers: Vec<_> = crowd
        .into_iter()
        .enumerate()
        .map(|(number, client)| {
            runtime.spawn(async move {
                let path = format!("service-{number}-0");
                loop {
                    tokio::time::sleep(Duration::from_millis(900 + number as u64 % 200)).await;
                    client.acquire(&path).await.expect("it is closed").success();
                }
            })
        })
        .collect();
    let among = runtime.block_on(questions(socket));
    callers.iter().for_each(tokio::task::JoinHandle::abort);
    vec![
        Row::new("acquire over the socket", alone[0], "us"),
        Row::new("acquire over the socket, p99", alone[1], "us"),
        Row::new("among 1,000 clients", among[0], "us").to(among[0] / alone[0], "alone"),
        Row::new("among 1,000 clients, p99", among[1], "us")
            .to(among[1] / alone[1], "alone")
            .aim(Aim::RatioAtMost(2.0)),
    ]
}

fn asking(socket: &Path) -> Client {
    let options = Options { use_page: false, ..Options::with_deadline(Duration::from_secs(10)) };
    Client::connect_with(Connector::path(socket), &options)
}

/// Median and p99 of an acquire, in microseconds.
async fn questions(socket: &Path) -> [f64; 2] {
    let client = asking(socket);
    let service = client.service("payments");
    let mut took = Vec::with_capacity(QUESTIONS);
    for _ in 0..QUESTIONS {
        let began = Instant::now();
        let permit = service.acquire().await.expect("it is closed");
        took.push(began.elapsed().as_nanos() as f64 / 1e3);
        permit.success();
    }
    [0.5, 0.99].map(|part| at(took.iter().copied(), part))
}

const CLIENTS: usize = 1_000;
const SERVICES: usize = 9_900;
const QUESTIONS: usize = 50_000;
