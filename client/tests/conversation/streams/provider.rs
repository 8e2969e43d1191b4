//! A service that sends scripted event streams through either HTTP adapter, and the reports that its agent gets.

use std::future::{Ready, poll_fn, ready};
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use breaker_client::layer::BreakerLayer;
use breaker_client::middleware::BreakerMiddleware;
use breaker_client::wire::{Permit, Request, Response, Retry};
use breaker_client::{CallReport, Client, Options, Outcome};
use bytes::Bytes;
use http_body::{Body, Frame};
use reqwest_middleware::{ClientBuilder, Middleware, Next};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tower_layer::Layer;
use tower_service::Service;

use crate::fake::{Reaction, RequestLog, WELCOME, friendly, in_memory};

#[derive(Clone, Copy, Debug)]
pub(super) enum Adapter {
    Tower,
    Reqwest,
}

#[derive(Clone, Copy)]
pub(super) enum Event {
    Data,
    End,
    Error(ErrorKind),
}

/// Each event follows the previous one after its milliseconds. Without an end, the stream then stays silent.
pub(super) type Script = &'static [(u64, Event)];

pub(super) const HEALTHY: Script = &[(100, Event::Data), (100, Event::Data), (0, Event::End)];

pub(super) struct Provider {
    pub(super) client: Client,
    pub(super) is_recovering: Arc<AtomicBool>,
    adapter: Adapter,
    name: &'static str,
    reports: Arc<Mutex<Vec<(&'static str, CallReport)>>>,
    log: RequestLog,
    held: u32,
}

pub(super) struct Stream(reqwest::Body);

impl Provider {
    pub(super) fn new(adapter: Adapter, name: &'static str) -> Self {
        let (is_recovering, reports) = (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(Vec::new())));
        let (is_probe, heard) = (Arc::clone(&is_recovering), Arc::clone(&reports));
        let (client, log) = in_memory(&Options::default(), WELCOME, move |request| {
            let mut heard = heard.lock().expect("no test has panicked");
            match request {
                Request::Report { call, .. } => heard.push(("permit", call.clone())),
                Request::Cancel { .. } => heard.push(("permit", CallReport::of(Outcome::Cancelled))),
                Request::ReportBatch { entries } => {
                    for entry in entries {
                        heard.extend((0..entry.repeat).map(|_| ("batch", entry.call.clone())));
                    }
                }
                _ => {}
            }
            match friendly(request) {
                Reaction::Answer(Response::Granted(permit)) if is_probe.load(Ordering::Relaxed) => {
                    Reaction::Answer(Response::Granted(Permit { retry: Retry::No, ..permit }))
                }
                reaction => reaction,
            }
        });
        Self { client: client.with_workers(16), is_recovering, adapter, name, reports, log, held: 0 }
    }

    /// Returns a provider whose streams are prompt and end by themselves.
    pub(super) async fn familiar(adapter: Adapter, name: &'static str) -> Self {
        let provider = Self::new(adapter, name);
        for _ in 0..10 {
            provider.open(HEALTHY).await.drain().await;
        }
        provider.take_reports().await;
        provider
    }

    pub(super) async fn open(&self, script: Script) -> Stream {
        let (client, name) = (self.client.clone(), self.name);
        match self.adapter {
            Adapter::Tower => {
                let mut service = BreakerLayer::named(client, name).layer(Server(script));
                let response = service.call(http::Request::new(())).await.expect("the call is allowed");
                Stream(reqwest::Body::wrap(response.into_body()))
            }
            Adapter::Reqwest => {
                let breaker = BreakerMiddleware::new(client, move |_| name.into());
                let http = ClientBuilder::new(reqwest::Client::new()).with(breaker).with(Server(script)).build();
                Stream(http.get("http://127.0.0.1/").send().await.expect("the call is allowed").into())
            }
        }
    }

    pub(super) async fn take_reports(&self) -> Vec<(&'static str, CallReport)> {
        self.client.flush().await.expect("the agent answers");
        std::mem::take(&mut self.reports.lock().expect("no test has panicked"))
    }

    /// Takes the outcomes so far, each with the way in which it was sent.
    pub(super) async fn take_outcomes(&self) -> Vec<String> {
        self.take_reports().await.iter().map(|(way, call)| format!("{way} {:?}", call.outcome)).collect()
    }

    /// Returns the workers in the latest report on the pool.
    pub(super) fn held_workers(&mut self) -> u32 {
        self.held = self.log.pool_reports().last().map_or(self.held, |report| report.held);
        self.held
    }
}

impl Stream {
    /// Returns whether there was data.
    pub(super) async fn read(&mut self) -> bool {
        matches!(poll_fn(|context| Pin::new(&mut self.0).poll_frame(context)).await, Some(Ok(_)))
    }

    pub(super) async fn drain(mut self) {
        while self.read().await {}
    }
}

#[derive(Clone)]
struct Server(Script);

struct Events(mpsc::UnboundedReceiver<Event>);

impl Server {
    fn respond(&self) -> http::Response<Events> {
        let ((sender, receiver), script) = (mpsc::unbounded_channel(), self.0);
        tokio::spawn(async move {
            for &(ms, event) in script {
                sleep(Duration::from_millis(ms)).await;
                sender.send(event).ok();
            }
            sender.closed().await;
        });
        let response = http::Response::builder().header("content-type", "text/event-stream");
        response.body(Events(receiver)).expect("the header is valid")
    }
}

impl Service<http::Request<()>> for Server {
    type Response = http::Response<Events>;
    type Error = io::Error;
    type Future = Ready<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Request<()>) -> Self::Future {
        ready(Ok(self.respond()))
    }
}

#[async_trait::async_trait]
impl Middleware for Server {
    async fn handle(
        &self,
        _: reqwest::Request,
        _: &mut http::Extensions,
        _: Next<'_>,
    ) -> reqwest_middleware::Result<reqwest::Response> {
        Ok(self.respond().map(reqwest::Body::wrap).into())
    }
}

impl Body for Events {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.poll_recv(context).map(|event| match event? {
            Event::Data => Some(Ok(Frame::data(Bytes::from_static(b"data: a\n\n")))),
            Event::End => None,
            Event::Error(kind) => Some(Err(kind.into())),
        })
    }
}
