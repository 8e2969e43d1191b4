//! The loss of an idle connection is a failure for the caller, but counts nowhere. The suite for HTTP adapters checks the
//! middleware alone; these tests add the guards around it.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::Duration;

use breaker_client::fallback::Answer;
use breaker_client::middleware::BreakerMiddleware;
use breaker_client::testing::FakeAgent;
use breaker_client::{CallReport, Client, Connector, LocalBreaker, Options, Outcome, RetryPolicy};
use breaker_tests::harness::{Agent, Folder, Ledger, PATIENCE, counting_policy, flush};
use reqwest_middleware::{ClientBuilder, Result};

use crate::clock::StoppedClock;

const IDLE: Duration = Duration::from_secs(1);

/// A pool of its own, and a server that closes each connection at its second request.
struct Pool {
    http: reqwest::Client,
    url: String,
}

impl Pool {
    fn new(status: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
        let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut request = [0; 1_024];
                let _ = stream.read(&mut request);
                write!(stream, "HTTP/1.1 {status} Any\r\ncontent-length: 2\r\n\r\nok").ok();
                let _ = stream.read(&mut request);
            }
        });
        Self { http: reqwest::Client::builder().no_proxy().build().expect("a client"), url }
    }

    /// Returns pools with one idle connection each. Another client has used them.
    async fn idle<const N: usize>() -> [Self; N] {
        let pools = [200; N].map(Self::new);
        for pool in &pools {
            pool.get(&FakeAgent::new().client()).await.expect("it is answered");
        }
        tokio::time::sleep(IDLE).await;
        pools
    }

    async fn send(&self, client: &Client) -> Result<reqwest::Response> {
        let middleware = BreakerMiddleware::new(client.clone(), |_| "pay".into());
        ClientBuilder::new(self.http.clone()).with(middleware).build().get(&self.url).send().await
    }

    async fn get(&self, client: &Client) -> Result<String> {
        Ok(self.send(client).await?.text().await?)
    }
}

#[tokio::test]
async fn enclosing_guards_count_nothing_but_still_fall_back_and_retry() {
    let agent = Agent::alone(&counting_policy("failure_threshold: 1000"));
    let client = &Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE));
    let (pay, classify) = (client.service("pay"), CallReport::of_result);
    let [swallowed, held, replaced, retried, repeated] = Pool::idle().await;
    pay.call(async { swallowed.get(client).await.or(Result::Ok(String::new())) }, classify).await.unwrap();
    let permit = pay.acquire().await.unwrap();
    permit.report(classify(&held.get(client).await));
    let guarded = pay.with_fallback().or_default("default".to_owned());
    assert!(matches!(guarded.call("key", |_| replaced.get(client), classify).await, Ok(Answer::Default(_))));
    pay.call_with_retry(RetryPolicy::default(), || retried.get(client), classify).await.unwrap();
    pay.repeatable().choose(&["a", "b"], |_| repeated.get(client), classify).await.unwrap();
    flush(client).await;
    let window = agent.service("pay").window;
    assert_eq!((window.total, window.failed), (2, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_probe_is_returned() {
    let (ledger, [pool]) = (Ledger::recovering(), Pool::idle().await);
    let client = &ledger.client();
    let permit = client.acquire("pay").await.unwrap();
    permit.report(CallReport::of_result(&pool.get(client).await));
    assert_eq!(ledger.next_call().1.outcome, Outcome::Cancelled);
}

#[tokio::test]
async fn neither_the_fake_nor_the_local_breaker_trips_and_a_primary_stays_first() {
    let (fake, folder) = (FakeAgent::new(), Folder::new());
    fake.open_after("pay", 1);
    let alone = Client::connect_with(Connector::path(&folder.join("none.sock")), &Options::with_deadline(PATIENCE));
    let alone = alone.with_workers(4).with_local_breaker(LocalBreaker::new(1, PATIENCE));
    for (client, [plain, chosen]) in [(fake.client(), Pool::idle().await), (alone, Pool::idle().await)] {
        plain.get(&client).await.expect_err("the connection is closed");
        plain.get(&client).await.expect("the breaker is closed");
        let pay = client.service("pay");
        pay.choose_in_order(&["a", "b"], |_| chosen.get(&client), CallReport::of_result).await.unwrap_err();
        let next = pay.choose_in_order(&["a", "b"], async |name| Result::Ok(*name), CallReport::of_result).await;
        assert_eq!(next.unwrap(), "a");
    }
}

#[tokio::test]
async fn a_connection_is_busy_until_its_body_is_read() {
    for status in [200, 503] {
        let (fake, pool) = (FakeAgent::new(), Pool::new(status));
        let client = &fake.client();
        let _clock = StoppedClock::new();
        let response = pool.send(client).await.unwrap();
        tokio::time::advance(IDLE).await;
        response.text().await.unwrap();
        pool.get(client).await.expect_err("the connection is closed");
        flush(client).await;
        assert_eq!(fake.outcomes("pay")[1].outcome, Outcome::Failure, "{status}");
    }
}
