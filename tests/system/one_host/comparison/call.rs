//! `call`, with the ways in which a future ends.

use std::future::pending;
use std::io;

use breaker_client::Outcome::{self, Abandoned, Cancelled, Failure, Ignored, Success, Timeout};
use breaker_client::{CallError, CallReport};
use tokio::time::timeout;
use tower::BoxError;

use super::Comparison;
use super::server::{MOMENT, Requests};

const CASES: [(&str, Outcome); 7] = [
    ("value", Success),
    ("error", Failure),
    ("duplicate", Ignored),
    ("own timer", Timeout),
    ("cancelled", Abandoned),
    ("panic", Cancelled),
    ("task-local", Success),
];

tokio::task_local! {
    static TENANT: u32;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn call_changes_nothing() {
    let comparison = Comparison::new();
    let requests = &comparison.requests;
    for (case, outcome) in CASES {
        let (service, inner) = (comparison.client.service("db"), work(case, requests.clone()));
        let guarded = async move { service.call(inner, classify).await.map_err(CallError::boxed) };
        let plain = in_task(work(case, requests.clone()), case, requests.clone());
        comparison.run((case, outcome), plain, in_task(guarded, case, requests.clone())).await;
    }
}

fn classify(ended: &Result<u32, BoxError>) -> CallReport {
    match ended {
        Ok(_) => CallReport::success(),
        Err(error) if error.to_string() == "23505" => CallReport::of_sqlstate("23505", ""),
        Err(error) => CallReport::of_error(&**error, "connect"),
    }
}

async fn work(case: &str, requests: Requests) -> Result<u32, BoxError> {
    requests.begin();
    requests.add(case.to_owned());
    match case {
        "error" => Err(io::Error::from(io::ErrorKind::ConnectionReset).into()),
        "duplicate" => Err("23505".into()),
        "own timer" => timeout(MOMENT, pending()).await?,
        "cancelled" => pending().await,
        "panic" => panic!("a bug in the caller"),
        "task-local" => Ok(TENANT.get()),
        _ => Ok(1),
    }
}

async fn in_task(
    call: impl Future<Output = Result<u32, BoxError>> + Send + 'static,
    case: &'static str,
    requests: Requests,
) -> String {
    let ended = tokio::spawn(TENANT.scope(7, async move { requests.unless_cancelled(case, call).await })).await;
    format!("{:?}", ended.map_err(|error| error.into_panic().downcast::<&str>()))
}
