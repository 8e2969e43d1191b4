//! Each adapter of the Rust library runs the same calls with and without its guard. The caller and the server must see
//! the same, and no permit, connection or task may be left.

mod call;
mod hyper;
mod reqwest;
mod server;
mod tonic;

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Bytes;
use breaker_client::{CallReport, Client, Outcome};
use breaker_tests::harness::{Ledger, eventually};
use http_body::{Body, Frame};
use tokio::runtime::Handle;

use self::server::Requests;

struct Comparison {
    ledger: Ledger,
    client: Client,
    requests: Requests,
}

impl Comparison {
    fn new() -> Self {
        let ledger = Ledger::open();
        Self { client: ledger.client(), ledger, requests: Requests::default() }
    }

    /// Compares two calls, which return what their caller saw. Returns the report of the guarded one.
    async fn run(
        &self,
        (case, outcome): (&str, Outcome),
        plain: impl Future<Output = String>,
        guarded: impl Future<Output = String>,
    ) -> CallReport {
        assert_eq!(self.observe(case, plain).await, self.observe(case, guarded).await, "{case}");
        let (_, report) = self.ledger.next_call();
        assert_eq!(report.outcome, outcome, "{case}: {report:?}");
        report
    }

    async fn observe(&self, case: &str, call: impl Future<Output = String>) -> (String, Vec<String>) {
        // Each connection has a task in the server.
        let tasks = || Handle::current().metrics().num_alive_tasks();
        let before = tasks();
        let seen = call.await;
        eventually(&format!("the tasks of {case:?} to end"), || async { (tasks() <= before).then_some(()) }).await;
        (seen, self.requests.take())
    }
}

/// A streamed request body. After one chunk, it does what the name of its case says.
struct Source(Option<Bytes>, &'static str);

impl Source {
    fn of(case: &'static str) -> Self {
        Self(Some(Bytes::from_static(b"upload")), case)
    }
}

impl Body for Source {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match (self.0.take(), self.1) {
            (Some(chunk), _) => Poll::Ready(Some(Ok(Frame::data(chunk)))),
            (None, "failing upload") => Poll::Ready(Some(Err(io::ErrorKind::ConnectionReset.into()))),
            (None, "cancelled upload" | "upload past the timeout") => Poll::Pending,
            (None, _) => Poll::Ready(None),
        }
    }
}

/// Returns an error's message and that of its root cause.
fn describe(error: &(dyn Error + 'static)) -> String {
    let root = std::iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error);
    format!("{error}: {root}")
}
