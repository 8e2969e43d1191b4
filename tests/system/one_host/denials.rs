//! Which errors a cache answers, where that is specific to Rust. The conformance suite has the common rules.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::TcpListener;
use std::time::Duration;

use breaker_client::classify::http_answer;
use breaker_client::fallback::{Answer, WithFallback};
use breaker_client::testing::FakeAgent;
use breaker_client::wire::CallReport;
use breaker_client::{CallError, Connector, Options, blocking};
use breaker_tests::harness::{Agent, PATIENCE, free_address};

const AGE: Duration = Duration::from_secs(600);

fn documents(agent: &FakeAgent) -> WithFallback<String> {
    agent.client().service("documents").with_fallback().or_cached(AGE, 10, (1_000, String::len))
}

/// Caches a result, and returns whether it answers the call. Otherwise the call must have evicted it.
async fn is_answered<E, F: Future<Output = Result<String, E>>>(
    call: impl Fn() -> F,
    classify: impl Fn(&Result<String, E>) -> CallReport,
) -> bool {
    let agent = FakeAgent::new();
    let documents = documents(&agent);
    let plain = |result: io::Result<String>| {
        let result = std::cell::Cell::new(Some(result));
        documents.call("key", move |_| std::future::ready(result.take().expect("one call")), CallReport::of_result)
    };
    plain(Ok("salaries".to_owned())).await.unwrap();
    let is_answered = matches!(documents.call("key", |_| call(), classify).await, Ok(Answer::Cached(..)));
    assert_eq!(plain(Err(ErrorKind::ConnectionRefused.into())).await.is_ok(), is_answered);
    is_answered
}

/// Answers each request with these bytes, and closes the connection.
fn serve(answer: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            stream.write_all(answer.as_bytes()).ok();
        }
    });
    url
}

#[tokio::test]
async fn only_a_kind_of_the_programs_own_marks_an_unknown_error() {
    let unknown = || async { Err(io::Error::other("no access")) };
    let denied = || async { Err(io::Error::from(ErrorKind::PermissionDenied)) };
    let as_kind = |kind| move |result: &io::Result<String>| CallReport::of_error(result.as_ref().unwrap_err(), kind);
    assert!(!is_answered(unknown, CallReport::of_result).await);
    assert!(!is_answered(unknown, as_kind("connect")).await);
    assert!(!is_answered(denied, as_kind("smtp")).await);
    assert!(is_answered(unknown, as_kind("smtp")).await);
    assert!(is_answered(unknown, |_| CallReport::failure("error")).await);
    assert!(!is_answered(unknown, |_| CallReport::of_sqlstate("42501", "permission denied")).await);
    assert!(is_answered(unknown, |_| CallReport::of_sqlstate("53300", "too many clients")).await);
}

#[tokio::test]
async fn reqwests_failures_are_answered_but_no_denial() {
    let http = reqwest::Client::builder().no_proxy().build().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let (refusing, hanging) = (free_address(), format!("http://{}/", silent.local_addr().unwrap()));
    for (url, expected) in [
        (serve("HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n"), false),
        (serve("HTTP/1.1 503 Unavailable\r\ncontent-length: 0\r\n\r\n"), true),
        (serve("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\ncut"), true),
        (serve("garbage\r\n\r\n"), true),
        (serve(""), true),
        (format!("http://{refusing}/"), true),
        (hanging.clone(), true),
    ] {
        let timeout = if url == hanging { Duration::from_millis(50) } else { PATIENCE };
        let read = || async {
            let response = http.get(&url).timeout(timeout).send().await?;
            anyhow::ensure!(response.status() != 403, "no access");
            Ok(response.error_for_status()?.text().await?)
        };
        assert_eq!(is_answered(read, CallReport::of_result).await, expected, "{url}");
    }
}

#[tokio::test]
async fn an_own_error_is_answered_by_the_status_that_its_classifier_reports() {
    #[derive(Debug)]
    struct Status(reqwest::StatusCode);
    let classify = |result: &Result<String, Status>| match result {
        Err(Status(status)) => http_answer(*status, &reqwest::header::HeaderMap::new()),
        Ok(_) => CallReport::success(),
    };
    for (status, expected) in [(401, false), (403, false), (410, false), (429, true), (503, true)] {
        let call = || async { Err(Status(status.try_into().unwrap())) };
        assert_eq!(is_answered(call, classify).await, expected, "{status}");
    }
}

#[test]
fn the_blocking_client_answers_no_denial() {
    let agent = Agent::alone("{}");
    let client =
        blocking::Client::connect_with(Connector::path(&agent.socket()), &Options::with_deadline(PATIENCE)).unwrap();
    let documents = client.service("documents").with_fallback().or_cached(AGE, 10, (1_000, |_: &u8| 1));
    let call = |result: Result<u8, ErrorKind>| {
        documents.call("key", |_| result.map_err(io::Error::from), CallReport::of_result)
    };
    call(Ok(1)).unwrap();
    assert!(matches!(call(Err(ErrorKind::ConnectionReset)), Ok(Answer::Cached(1, _))));
    assert!(matches!(call(Err(ErrorKind::Other)), Err(CallError::Failed(_))));
    assert!(matches!(call(Err(ErrorKind::ConnectionReset)), Err(CallError::Failed(_))));
}
