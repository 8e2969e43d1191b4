//! The Rust client in the conformance suite. `tests/system/conformance/application.rs` describes the commands.

#![expect(clippy::print_stdout, reason = "the suite reads the answers")]

mod load;
mod workload;

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use breaker_client::classify::http_answer;
use breaker_client::fallback::{Answer, WithFallback};
use breaker_client::middleware::BreakerMiddleware;
use breaker_client::socket_path::Environment;
use breaker_client::testing::FakeAgent;
use breaker_client::{
    BreakerEvent, CallError, CallReport, Client, Connector, LocalBreaker, Options, Outcome, Rejected, RetryPolicy,
    Service, State,
};
use load::Load;
use reqwest::StatusCode;
use reqwest::header::HeaderMap;
use reqwest_middleware::{ClientBuilder, ClientWithMiddleware, RequestBuilder};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use workload::Workload;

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
    let options = match std::env::var("CONFORMANCE_DEADLINE_MS") {
        Ok(ms) => Options::with_deadline(Duration::from_millis(ms.parse()?)),
        Err(_) => Options::default(),
    };
    let connector = Connector::default_locations(&Environment::of_process());
    let (fake, mut client) = (FakeAgent::new(), Client::connect_with(connector, &options));
    if let Ok(ms) = std::env::var("CONFORMANCE_LOCAL_WAIT_MS") {
        client = client.with_local_breaker(LocalBreaker::new(5, Duration::from_millis(ms.parse()?)));
    }
    let ((record, events), mut fallbacks) = (channel(), BTreeMap::new());
    let (release, mut held) = (watch::Sender::new(()), JoinSet::new());
    let queued = watch::Sender::new(Vec::new());
    let mut workload = Arc::<Workload>::default();
    let http = ClientBuilder::new(reqwest::Client::new()).with(BreakerMiddleware::by_host(client.clone())).build();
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
                let load = Load { requests: calls.parse()?, calls: 1, ..Load::default() };
                answer = load.start(&client.service(name), &release, &mut held).await.to_string();
            }
            ["requests", name, requests, calls, ms, scope] => {
                let load = Load {
                    requests: requests.parse()?,
                    calls: calls.parse()?,
                    gap: Duration::from_millis(20),
                    took: Duration::from_millis(ms.parse()?),
                    is_scoped: scope == "scoped",
                };
                answer = load.start(&client.service(name), &release, &mut held).await.to_string();
            }
            ["queue", name, calls, ms] => {
                queue(client.service(name), calls.parse()?, ms.parse()?, &queued).await;
            }
            ["choose", name, instances, bad, order, times] => {
                answer = choose(&client.service(name), instances, bad, order, times.parse()?).await;
            }
            ["queued"] => {
                answer = Some(queued.borrow().join(" ")).filter(|all| !all.is_empty()).unwrap_or("-".to_owned());
            }
            ["transaction", name, failures] => answer = transaction(&client, name, failures.parse()?).await,
            ["drain", name, url] => answer = drain(&client, name.to_owned(), url).await.to_owned(),
            ["release"] => {
                release.send_replace(());
                std::mem::take(&mut held).join_all().await;
            }
            ["get", url] => answer = status(get(http.clone(), url.to_owned()).await),
            ["fan-out", url, "guarded"] => answer = status(guard(host(&client, url), fan_out(&http, url)).await),
            ["fan-out", url, _] => answer = status(fan_out(&http, url).await),
            ["detached", url] => {
                let work = async { tokio::spawn(get(http.clone(), url.to_owned())).await.map_err(wrap)? };
                answer = status(guard(host(&client, url), work).await);
            }
            ["hold", url, accept] => {
                tokio::spawn(guard(host(&client, url), hold(http.get(url).header("accept", accept))));
            }
            ["impatient", url, ms] => {
                tokio::spawn(timeout(Duration::from_millis(ms.parse()?), get(http.clone(), url.to_owned())));
            }
            ["fallback", name, key, action, value, own] => {
                let new = || client.service(name).with_fallback().or_policy(String::len);
                let mut service = fallbacks.entry(name.to_owned()).or_insert_with(new).clone();
                if own == "own" {
                    service = service.or_degraded(async || Some(String::new()));
                }
                answer = fall_back(&client, &service, key, action, value).await;
            }
            ["retry", url, attempts] => answer = status(retry(&client, &http, url, attempts.parse()?).await),
            ["state", name] => answer = client.service(name).state().await.map_or("unknown".to_owned(), word),
            ["listen"] => listen(&client, record.clone())?,
            ["unlisten"] => client.remove_listener(),
            ["events"] => {
                answer = events.try_iter().reduce(|all, next| format!("{all} {next}")).unwrap_or("none".to_owned());
            }
            ["work", callers, _, ref steps @ ..] => workload = Workload::start(&client, callers.parse()?, steps),
            ["progress"] => answer = workload.progress(),
            ["proceed"] => workload.proceed(),
            ["cancel"] => workload.cancel(),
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
    let work = async move {
        // As I/O would, this gives the client's background task a turn.
        tokio::task::yield_now().await;
        if names.len() > 1 {
            for _ in 0..if action == "twice" { 2 } else { 1 } {
                call(client, &names[1..], action, false).await?;
            }
            return if action == "spoil" && is_outermost { failure(io::ErrorKind::InvalidData) } else { Ok(()) };
        }
        act(action).await
    };
    Box::pin(guard(client.service(names[0]), work))
}

async fn queue(service: Service, calls: u32, wait_ms: u64, results: &watch::Sender<Vec<String>>) {
    let service = service.with_wait(Duration::from_millis(wait_ms));
    for _ in 0..calls {
        let (service, results) = (service.clone(), results.clone());
        tokio::spawn(async move {
            let allowed = service.acquire().await.map(breaker_client::Permit::success);
            let result = allowed.map_or_else(|rejected| rejected.code().into_owned(), |()| wait_ms.to_string());
            results.send_modify(|results| results.push(result));
        });
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn choose(service: &Service, instances: &str, bad: &str, order: &str, times: usize) -> String {
    let (instances, mut words) = (instances.split(',').collect::<Vec<_>>(), vec!["rejected".to_owned(); times]);
    for word in &mut words {
        let make = |instance: &&str| {
            (*instance).clone_into(word);
            act(if bad.split(',').any(|bad| bad == *instance) { "fail" } else { "ok" })
        };
        match order {
            "ordered" => service.choose_in_order(&instances, make, classify).await.ok(),
            _ => service.choose(&instances, make, classify).await.ok(),
        };
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    words.join(" ")
}

async fn transaction(client: &Client, name: &str, failures: u32) -> String {
    let work = async {
        for _ in 0..failures {
            guard(client.service(name), act("fail")).await.ok();
        }
        client.flush().await.ok();
        Ok(match client.service(name).call(act("ok"), classify).await {
            Err(CallError::Rejected(rejected)) => rejected.code().into_owned(),
            _ => "ok".to_owned(),
        })
    };
    guard(client.service(name), work).await.unwrap_or_else(|error| describe(&error))
}

async fn drain(client: &Client, name: String, url: &str) -> &'static str {
    let breaker = BreakerMiddleware::new(client.clone(), move |_| name.clone().into());
    match ClientBuilder::new(reqwest::Client::new()).with(breaker).build().get(url).send().await {
        Ok(response) => response.bytes().await.map_or("broken", |_| "ok"),
        Err(_) => "rejected",
    }
}

async fn act(action: &str) -> Result<(), Wrapped> {
    match action {
        "fail" => return failure(io::ErrorKind::ConnectionRefused),
        "timeout" => return failure(io::ErrorKind::TimedOut),
        "ignored" => return failure(io::ErrorKind::NotFound),
        "unpaid" => return failure(io::ErrorKind::QuotaExceeded),
        "cancelled" => return failure(io::ErrorKind::Interrupted),
        "denied" => return Err(wrap(io::Error::other("no access"))),
        "forbidden" => return failure(io::ErrorKind::PermissionDenied),
        "busy" => return failure(io::ErrorKind::ResourceBusy),
        "slow" => tokio::time::sleep(Duration::from_millis(200)).await,
        _ => {}
    }
    Ok(())
}

fn failure(kind: io::ErrorKind) -> Result<(), Wrapped> {
    Err(wrap(io::Error::from(kind)))
}

fn classify<T>(result: &Result<T, Wrapped>) -> CallReport {
    let Err(error) = result else { return CallReport::success() };
    match cause_in(error).map(io::Error::kind) {
        Some(io::ErrorKind::QuotaExceeded) => http_answer(StatusCode::PAYMENT_REQUIRED, &HeaderMap::new()),
        Some(io::ErrorKind::ResourceBusy) => http_answer(StatusCode::SERVICE_UNAVAILABLE, &HeaderMap::new()),
        Some(io::ErrorKind::NotFound) => CallReport::of(Outcome::Ignored),
        Some(io::ErrorKind::Interrupted) => CallReport::of(Outcome::Cancelled),
        _ => CallReport::of_error(error, "connect"),
    }
}

async fn fall_back(client: &Client, service: &WithFallback<String>, key: &str, steps: &str, value: &str) -> String {
    let work = async || {
        for step in steps.split(',') {
            match step.split_once(':') {
                Some((name, action)) => drop(client.service(name).call(act(action), classify).await),
                None => act(step).await?,
            }
        }
        Ok(value.to_owned())
    };
    match service.call(key, |_| work(), classify).await {
        Ok(Answer::Fresh(value)) => format!("fresh {value}"),
        Ok(Answer::Cached(value, age)) => format!("cached {value} {}", age.as_millis()),
        Ok(Answer::Default(value)) => format!("default {value}"),
        Ok(Answer::Degraded(_)) => "own".to_owned(),
        Ok(other) => format!("{other:?}"),
        Err(error) => describe(&error),
    }
}

async fn retry(client: &Client, http: &ClientWithMiddleware, url: &str, most: u32) -> Result<u16, Wrapped> {
    let policy = RetryPolicy { most, pause: Duration::from_millis(5), pause_max: Duration::from_secs(3) };
    let classify = |result: &reqwest_middleware::Result<reqwest::Response>| match result {
        Ok(response) => http_answer(response.status(), response.headers()),
        Err(error) => CallReport::of_error(error, "connect"),
    };
    let response = host(client, url).call_with_retry(policy, || http.get(url).send(), classify).await;
    Ok(response.map_err(wrap)?.status().as_u16())
}

fn listen(client: &Client, record: Sender<String>) -> io::Result<()> {
    let (reader, runtime) = (client.clone(), tokio::runtime::Handle::current());
    client.set_listener(move |event| {
        let (service, what) = match event {
            BreakerEvent::StateChanged { service, from, to } => (service, format!("{}>{}", word(from), word(to))),
            BreakerEvent::Rejected { service, .. } => (service, "rejected".to_owned()),
            _ => return,
        };
        record.send(format!("{service}:{what}")).ok();
        let service = reader.service(service);
        runtime.spawn(async move { service.state().await });
        std::panic::resume_unwind(Box::new("the listener fails"));
    })
}

fn word(state: State) -> String {
    serde_json::json!(state).as_str().unwrap_or_default().to_owned()
}

async fn guard<T>(service: Service, work: impl Future<Output = Result<T, Wrapped>>) -> Result<T, Wrapped> {
    service.call(work, classify).await.map_err(|error| match error {
        // A `CallError` cannot name an error of any type as its source.
        CallError::Failed(error) => wrap(error),
        error => wrap(error),
    })
}

fn wrap(error: impl Error + Send + Sync + 'static) -> Wrapped {
    Wrapped(Box::new(error))
}

fn host(client: &Client, url: &str) -> Service {
    client.service(url.split('/').nth(2).unwrap_or_default())
}

async fn get(http: ClientWithMiddleware, url: String) -> Result<u16, Wrapped> {
    let response = http.get(&url).send().await.map_err(wrap)?;
    let status = response.status().as_u16();
    if url.ends_with("/stream") {
        std::mem::forget(response);
    } else {
        response.bytes().await.map_err(wrap)?;
    }
    Ok(status)
}

async fn fan_out(http: &ClientWithMiddleware, url: &str) -> Result<u16, Wrapped> {
    let request = || Box::pin(get(http.clone(), url.to_owned()));
    Ok(tokio::try_join!(request(), request(), request(), request(), request())?.0)
}

async fn hold(request: RequestBuilder) -> Result<(), Wrapped> {
    let _response = request.send().await.map_err(wrap)?;
    std::future::pending().await
}

fn status(result: Result<u16, Wrapped>) -> String {
    result.map_or_else(|error| describe(&error), |status| status.to_string())
}

fn cause_in<'e, E: Error + 'static>(error: &'e (dyn Error + 'static)) -> Option<&'e E> {
    std::iter::successors(Some(error), |&error| error.source()).find_map(|of| of.downcast_ref())
}

fn describe(error: &(dyn Error + 'static)) -> String {
    cause_in::<Rejected>(error).map_or("failed".to_owned(), |rejected| {
        format!("rejected {} {rejected}", rejected.retry_after().unwrap_or_default().as_millis())
    })
}
