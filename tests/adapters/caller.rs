//! The suite's caller for reqwest's middleware. `callers.py` describes its commands.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "the answers and its panics are its output")]

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::Extensions;
use breaker_client::middleware::{BalancedClientBuilder, BreakerMiddleware, Never};
use breaker_client::{CallError, Client};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body::Frame;
use reqwest::{Body, Request, Response};
use reqwest_middleware::{ClientBuilder, ClientWithMiddleware, Error, Middleware, Next, Result};
use reqwest_retry::policies::ExponentialBackoff;
use reqwest_retry::{RetryError, RetryTransientMiddleware};

type Options = HashMap<String, String>;
type Callers = Mutex<HashMap<String, Arc<Caller>>>;

struct Caller {
    options: Options,
    plain: reqwest::Client,
    balanced: Option<ClientWithMiddleware>,
    breaker: Option<Client>,
    unread: Mutex<Vec<Response>>,
}

/// An upload of this many more bytes, which does not state its length.
struct OneShot(usize);

fn main() -> std::io::Result<()> {
    // A task's panic would only leave its command unanswered.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        std::process::abort();
    }));
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let callers = Arc::new(Callers::default());
    for line in std::io::stdin().lines() {
        runtime.spawn(obey(Arc::clone(&callers), line?));
    }
    Ok(())
}

async fn obey(callers: Arc<Callers>, line: String) {
    let words: Vec<&str> = line.split(' ').collect();
    let options = words.iter().filter_map(|word| word.split_once('='));
    let options: Options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let callers = || callers.lock().expect("no command panics");
    let answer = match words[1] {
        "open" if options.contains_key("pool") => "unsupported".to_owned(),
        "open" => {
            callers().insert(words[0].to_owned(), Arc::new(Caller::open(options)));
            "ok".to_owned()
        }
        "send" => {
            let caller = Arc::clone(&callers()[&options["client"]]);
            let patience = number(&options, "cancel").map_or(Duration::MAX, Duration::from_millis);
            match tokio::time::timeout(patience, caller.call(&options)).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(error)) if is_rejection(&error) => format!("rejected {error}"),
                Ok(Err(error)) => format!("failed {:#}", anyhow::Error::new(error)),
                Err(_) => "failed cancelled".to_owned(),
            }
        }
        _ => {
            let caller = callers().remove(&options["client"]).expect("the client is open");
            caller.unread.lock().expect("no command panics").clear();
            if let Some(breaker) = &caller.breaker {
                breaker.flush_timeout(Duration::from_secs(20)).await.expect("the agent runs");
            }
            "ok".to_owned()
        }
    };
    println!("{} {answer}", words[0]);
}

impl Caller {
    fn open(options: Options) -> Self {
        let (is_http2, silence) = (number(&options, "http2") == Some(1), number(&options, "silence"));
        let configure = move |builder: reqwest::ClientBuilder| {
            let builder = builder.no_proxy().pool_max_idle_per_host(100);
            let builder = if is_http2 { builder.http2_prior_knowledge() } else { builder };
            match silence {
                Some(silence) => builder.read_timeout(Duration::from_millis(silence)),
                None => builder,
            }
        };
        let breaker = (options["mode"] != "plain").then(|| match number(&options, "workers") {
            Some(workers) => Client::connect_default().with_workers(workers),
            None => Client::connect_default(),
        });
        let plain = configure(reqwest::Client::builder()).build().expect("the settings are valid");
        let mut caller = Self { options, plain, balanced: None, breaker, unread: Mutex::default() };
        caller.balanced = caller.guard().filter(|_| caller.options["mode"] == "balanced").map(|guard| {
            let middlewares = [caller.retries(), caller.hook()].into_iter().flatten();
            let builder = middlewares.fold(guard.balance(configure), BalancedClientBuilder::with_arc);
            builder.build().expect("the settings are valid")
        });
        caller
    }

    /// Guards the pool anew for each call, or clones the balanced client, so `guard=each` changes nothing.
    fn http(&self) -> ClientWithMiddleware {
        self.balanced.clone().unwrap_or_else(|| {
            let middlewares = [self.retries(), self.guard().map(|guard| Arc::new(guard) as _), self.hook()];
            middlewares
                .into_iter()
                .flatten()
                .fold(ClientBuilder::new(self.plain.clone()), ClientBuilder::with_arc)
                .build()
        })
    }

    fn retries(&self) -> Option<Arc<dyn Middleware>> {
        let policy = ExponentialBackoff::builder().retry_bounds(PAUSE, PAUSE).build_with_max_retries(2);
        self.options.contains_key("retries").then(|| Arc::new(RetryTransientMiddleware::new_with_policy(policy)) as _)
    }

    fn guard(&self) -> Option<BreakerMiddleware> {
        let breaker = self.breaker.clone()?;
        Some(if self.options.contains_key("named") {
            BreakerMiddleware::new(breaker, |request| {
                request.url().query_pairs().find(|(name, _)| name == "service").expect("the query names it").1
            })
        } else {
            BreakerMiddleware::by_host(breaker)
        })
    }

    fn hook(&self) -> Option<Arc<dyn Middleware>> {
        self.options.contains_key("hook").then(|| Arc::new(intercept) as _)
    }

    async fn call(&self, options: &Options) -> Result<String> {
        let Some((breaker, name)) = self.breaker.as_ref().zip(options.get("around")) else {
            return self.send(options).await;
        };
        breaker.run(name, self.send(options)).await.map_err(Error::middleware)?
    }

    async fn send(&self, options: &Options) -> Result<String> {
        let (http, url) = (self.http(), &options["url"]);
        let request = match number(options, "upload") {
            Some(length) if options.contains_key("source") => http.post(url).body(Body::wrap(OneShot(length))),
            Some(length) => http.post(url).body(vec![b'x'; length]),
            None => http.get(url),
        };
        let timeout = Duration::from_millis(number(options, "timeout").expect("each call has a timeout"));
        let response = request.timeout(timeout).send().await?;
        let (status, mut length) = (response.status().as_u16(), 0);
        match options.get("read").map(String::as_str) {
            Some("never") => self.unread.lock().expect("no command panics").push(response),
            Some("none") => drop(response),
            Some(extent) => length = read_events(response, extent, number(options, "pause").unwrap_or(0)).await?,
            None => length = response.bytes().await?.len(),
        }
        Ok(format!("answered {status} {length}"))
    }
}

async fn read_events(mut response: Response, extent: &str, pause: u64) -> Result<usize> {
    let (pause, mut length) = (Duration::from_millis(pause), 0);
    tokio::time::sleep(pause).await;
    while let Some(piece) = response.chunk().await?.filter(|_| extent != "first") {
        if String::from_utf8_lossy(&piece).contains("error") {
            return Err(Error::Middleware(anyhow::anyhow!("an error event")));
        }
        if length == 0 {
            tokio::time::sleep(pause).await;
        }
        length += piece.len();
    }
    Ok(length)
}

/// Serves for both hooks: it reads a body that is in memory, and any error fails its call.
fn intercept<'a>(request: Request, extensions: &'a mut Extensions, next: Next<'a>) -> BoxFuture<'a, Result<Response>> {
    std::hint::black_box(request.body().and_then(Body::as_bytes));
    next.run(request, extensions).boxed()
}

fn is_rejection(error: &Error) -> bool {
    let Error::Middleware(error) = error else { return false };
    match error.downcast_ref() {
        Some(RetryError::Error(err) | RetryError::WithRetries { err, .. }) => is_rejection(err),
        None => matches!(error.downcast_ref(), Some(CallError::<Never>::Rejected(_))),
    }
}

fn number<T: std::str::FromStr>(options: &Options, name: &str) -> Option<T> {
    options.get(name)?.parse().ok()
}

impl http_body::Body for OneShot {
    type Data = Bytes;
    type Error = Never;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<std::result::Result<Frame<Bytes>, Never>>> {
        let length = self.0.min(PIECE);
        self.0 -= length;
        Poll::Ready((length > 0).then(|| Ok(Frame::data(vec![b'x'; length].into()))))
    }
}

/// The bytes that an upload's source yields at once, as a reader of files would.
const PIECE: usize = 65_536;

/// The wait before a retry, which is no subject of the suite.
const PAUSE: Duration = Duration::from_millis(1);
