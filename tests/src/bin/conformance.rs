//! The Rust client in the conformance suite. `tests/tests/external/conformance/application.rs` describes the commands.

#![expect(clippy::print_stdout, reason = "the suite reads the answers")]

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use breaker_client::middleware::{BreakerMiddleware, Never};
use breaker_client::testing::FakeAgent;
use breaker_client::{CallError, CallReport, Client, Rejected};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

type Call<'c> = Pin<Box<dyn Future<Output = Result<(), Wrapped>> + Send + 'c>>;

/// The application's own error around that of a call.
#[derive(Debug)]
struct Wrapped(Box<dyn Error + Send + Sync>);

impl std::fmt::Display for Wrapped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the lookup failed")
    }
}

impl Error for Wrapped {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&*self.0)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let (fake, mut client) = (FakeAgent::new(), Client::connect_default());
    let (release, mut held) = (watch::Sender::new(()), JoinSet::new());
    while let Some(line) = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await? {
        let line = line?;
        let mut answer = "ok".to_owned();
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["call", names, action, times] => {
                for _ in 0..times.parse()? {
                    let result = call(&client, &names.split(',').collect::<Vec<_>>(), action, true).await;
                    answer = result.map_or_else(|error| describe(&error), |()| "ok".to_owned());
                }
            }
            ["burst", name, calls] => {
                answer = burst(&client, name, calls.parse()?, &release, &mut held).await.to_string();
            }
            ["release"] => {
                release.send_replace(());
                std::mem::take(&mut held).join_all().await;
            }
            ["get", url] => answer = get(&client, url).await,
            ["flush"] => answer = client.flush().await.is_ok().to_string(),
            ["fake"] => client = fake.client(),
            ["open", name] => fake.open_breaker(name),
            ["close", name] => fake.close_breaker(name),
            ["open-after", name, failures] => fake.open_after(name, failures.parse()?),
            ["inspect", name] => {
                let outcomes: Vec<_> = fake.outcomes(name).iter().map(|call| format!("{:?}", call.outcome)).collect();
                answer = format!("{} {}", outcomes.join(",").to_lowercase(), fake.rejections(name));
            }
            _ => return Err(format!("unknown command: {line}").into()),
        }
        println!("{answer}");
    }
    client.flush().await.ok();
    Ok(())
}

fn call<'c>(client: &'c Client, names: &'c [&'c str], action: &'c str, is_outermost: bool) -> Call<'c> {
    let failure = |kind: io::ErrorKind| Err(Wrapped(Box::new(io::Error::from(kind))));
    let work = async move {
        // As I/O would, this gives the client's background task a turn.
        tokio::task::yield_now().await;
        if names.len() > 1 {
            for _ in 0..if action == "twice" { 2 } else { 1 } {
                call(client, &names[1..], action, false).await?;
            }
            return if action == "spoil" && is_outermost { failure(io::ErrorKind::InvalidData) } else { Ok(()) };
        }
        match action {
            "fail" => return failure(io::ErrorKind::ConnectionRefused),
            "timeout" => return failure(io::ErrorKind::TimedOut),
            "slow" => tokio::time::sleep(Duration::from_millis(200)).await,
            _ => {}
        }
        Ok(())
    };
    let classify = |result: &Result<(), Wrapped>| {
        result.as_ref().map_or_else(|error| CallReport::of_error(error, "connect"), |()| CallReport::success())
    };
    Box::pin(async move {
        client.service(names[0]).call(work, classify).await.map_err(|error| match error {
            // A `CallError` cannot name an error of any type as its source.
            CallError::Failed(error) => Wrapped(Box::new(error)),
            error => Wrapped(Box::new(error)),
        })
    })
}

async fn burst(
    client: &Client,
    name: &str,
    calls: usize,
    release: &watch::Sender<()>,
    held: &mut JoinSet<()>,
) -> usize {
    let (decided, mut decisions) = mpsc::unbounded_channel();
    for _ in 0..calls {
        let (service, decided, mut released) = (client.service(name), decided.clone(), release.subscribe());
        held.spawn(async move {
            let work = async move {
                decided.send(()).ok();
                drop(decided);
                released.changed().await
            };
            service.call(work, |_| CallReport::success()).await.ok();
        });
    }
    drop(decided);
    let mut started = 0;
    while decisions.recv().await.is_some() {
        started += 1;
    }
    started
}

async fn get(client: &Client, url: &str) -> String {
    let http = reqwest_middleware::ClientBuilder::new(reqwest::Client::new());
    match http.with(BreakerMiddleware::by_host(client.clone())).build().get(url).send().await {
        Ok(response) if url.ends_with("/stream") => {
            let status = response.status().as_u16();
            std::mem::forget(response);
            status.to_string()
        }
        Ok(response) => {
            let status = response.status().as_u16();
            response.bytes().await.map_or("failed".to_owned(), |_| status.to_string())
        }
        Err(reqwest_middleware::Error::Middleware(error)) => {
            error.downcast_ref::<CallError<Never>>().map_or("failed".to_owned(), |error| describe(error))
        }
        Err(reqwest_middleware::Error::Reqwest(_)) => "failed".to_owned(),
    }
}

fn describe(error: &(dyn Error + 'static)) -> String {
    let rejected =
        std::iter::successors(Some(error), |&error| error.source()).find_map(|of| of.downcast_ref::<Rejected>());
    rejected.map_or("failed".to_owned(), |rejected| {
        format!("rejected {} {rejected}", rejected.retry_after().unwrap_or_default().as_millis())
    })
}
