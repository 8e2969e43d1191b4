//! The Rust library and the readers of proxies' logs count every case of `tests/data/outcomes.json` alike.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use breaker_agent::proxies::EnvoyLines;
use breaker_agent::proxies::attempt::Attempt;
use breaker_agent::proxies::log_batch::LogEntry;
use breaker_agent::proxies::nginx_line;
use breaker_client::classify::{grpc_answer, http_answer};
use breaker_client::layer::{BreakerLayer, ExpectStream};
use breaker_client::wire::{CallReport, Outcome};
use breaker_tests::harness::Ledger;
use http_body::{Body, Frame};
use serde_json::Value;
use tower::{Layer, Service, service_fn};

fn cases(section: &str) -> Vec<Value> {
    let table: Value = serde_json::from_str(include_str!("../../data/outcomes.json")).expect("the table is JSON");
    table[section].as_array().filter(|cases| !cases.is_empty()).expect("the section has cases").clone()
}

/// Returns the cases of a section, in which an ignored status has its number as the kind.
fn statuses(section: &str, protocol: &str, field: &str) -> Vec<Value> {
    let mut cases = cases(section);
    for case in cases.iter_mut().filter(|case| case["outcome"] == "ignored" && case["kind"].is_null()) {
        case["kind"] = format!("{protocol}_{}", case[field]).into();
    }
    cases
}

fn number(value: &Value) -> u16 {
    serde_json::from_value(value.clone()).expect("a status")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn assert_all(case: &Value, reports: &[CallReport]) {
    let outcome: Outcome = serde_json::from_value(case["outcome"].clone()).expect("an outcome");
    for (source, report) in reports.iter().enumerate() {
        assert_eq!(
            (report.outcome, report.kind.as_deref()),
            (outcome, case["kind"].as_str()),
            "{case}, source {source}"
        );
    }
}

fn only_attempt(entries: Option<Vec<LogEntry>>) -> CallReport {
    match entries.expect("the line is valid").pop() {
        Some(LogEntry::Passed(attempt)) => attempt.call,
        other => panic!("no attempt: {other:?}"),
    }
}

fn by_nginx(status: &str, header_time: &str, grpc: &str) -> CallReport {
    let line = format!(": end\t1.1.1\t\\x09pay\\x09/\t10.0.0.5:80\t{status}\t{header_time}\t0.010\t{grpc}-\t-");
    only_attempt(nginx_line(&line, |_, _| ()))
}

fn by_envoy(status: u16, flags: &str, grpc: &str) -> CallReport {
    only_attempt(
        EnvoyLines::default()
            .read(&format!("UpstreamEnd\npay\n-\n10.0.0.5:80\n{status}\n{grpc}-\n{flags}\n-\n10\n10\n-\n--")),
    )
}

#[test]
fn a_status_counts_alike_everywhere() {
    for case in statuses("http", "http", "status") {
        let status = number(&case["status"]);
        let library = http_answer(StatusCode::from_u16(status).unwrap(), &HeaderMap::new());
        let logs = [Attempt::of_status(status).report(), Attempt::of_haproxy(Some(status), "----").report()];
        assert_all(&case, &[library, by_nginx(&status.to_string(), "0.010", "-"), by_envoy(status, "-", "-")]);
        assert_all(&case, &logs);
    }
    for case in statuses("grpc", "grpc", "code") {
        let code = case["code"].to_string();
        let library = grpc_answer(number(&case["code"]));
        assert_all(&case, &[library, by_nginx("200", "0.010", &code), by_envoy(200, "-", &code)]);
    }
}

#[test]
fn a_database_error_counts_by_its_code() {
    for case in cases("sql") {
        assert_all(&case, &[CallReport::of_sqlstate(text(&case["sqlstate"]), text(&case["message"]))]);
    }
    for case in cases("mysql") {
        assert_all(&case, &[CallReport::of_mysql(number(&case["number"]))]);
    }
    for case in cases("mongodb") {
        assert_all(&case, &[CallReport::of_mongodb(number(&case["code"]).into())]);
    }
    for case in cases("sqlite") {
        assert_all(&case, &[CallReport::of_sqlite(number(&case["code"]).into())]);
    }
    for case in cases("redis") {
        assert_all(&case, &[CallReport::of_redis(text(&case["reply"]))]);
    }
    for case in statuses("aws", "http", "status") {
        assert_all(&case, &[CallReport::of_aws(text(&case["code"]), number(&case["status"]))]);
    }
}

#[test]
fn an_ending_counts_alike_behind_every_proxy() {
    for case in cases("proxies") {
        let (nginx, envoy, haproxy) = (&case["nginx"], &case["envoy"], &case["haproxy"]);
        let by_haproxy = Attempt::of_haproxy(Some(number(&haproxy[0])), text(&haproxy[1])).report();
        let by_envoy = by_envoy(number(&envoy[0]), text(&envoy[1]), "-");
        assert_all(&case, &[by_nginx(text(&nginx[0]), text(&nginx[1]), "-"), by_envoy, by_haproxy]);
    }
}

/// A body with one message that never ends.
struct Endless(Option<Bytes>);

impl Body for Endless {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.take().map_or(Poll::Pending, |message| Poll::Ready(Some(Ok(Frame::data(message)))))
    }
}

async fn call(ledger: &Ledger, host: &str, status: u16, content_type: &str) -> impl Body + Send + Unpin + use<> {
    let content_type = HeaderValue::from_str(content_type).expect("a header value");
    let server = service_fn(move |_: Request<()>| {
        let response = Response::builder().status(status).header("content-type", &content_type);
        std::future::ready(response.body(Endless(Some(Bytes::from_static(b"x")))))
    });
    let request = Request::get(format!("http://{host}/")).body(()).expect("a request");
    let called = BreakerLayer::by_host(ledger.client()).layer(server).call(request).await;
    called.expect("it responds").into_body()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_is_a_success_while_it_is_open() {
    let (ledger, mut open) = (Ledger::open(), Vec::new());
    for (number_of_case, case) in cases("streams").iter().enumerate() {
        let host = format!("case{number_of_case}");
        open.push(call(&ledger, &host, number(&case["status"]), text(&case["content_type"])).await);
        if case["established_by_headers"] == true {
            let (service, report) = ledger.next_call();
            assert_eq!((service, report.outcome), (host, Outcome::Success), "{case}");
        }
    }
    let began = Instant::now();
    let mut grpc = call(&ledger, "grpc", 200, "application/grpc").await;
    let reader = tokio::spawn(async move {
        while poll_fn(|context| Pin::new(&mut grpc).poll_frame(context).map(|frame| frame.is_some())).await {}
    });
    let (service, report) = ledger.next_call();
    assert_eq!((service.as_str(), report.outcome), ("grpc", Outcome::Success), "the ordinary body is still being read");
    // It counts as established after a second.
    let latency = Duration::from_micros(report.duration_us.expect("it is timed"));
    assert!(latency + Duration::from_millis(900) < began.elapsed(), "its latency ends with the headers: {report:?}");
    reader.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_grpc_stream_holds_no_probe() {
    let ledger = Ledger::recovering();
    let silent = service_fn(|_: Request<()>| std::future::pending::<Result<Response<Endless>, Infallible>>());
    let mut silent = BreakerLayer::by_host(ledger.client()).layer(silent);
    let unary = tokio::spawn(silent.call(Request::get("http://unary/").body(()).expect("a request")));
    tokio::spawn(silent.call(Request::get("http://silent/").extension(ExpectStream).body(()).expect("a request")));
    let assert_next = |expected| {
        let (service, report) = ledger.next_call();
        assert_eq!((service.as_str(), report.outcome), expected);
    };
    assert_next(("silent", Outcome::Cancelled));
    let _unread = call(&ledger, "unread", 200, "application/grpc").await;
    assert_next(("unread", Outcome::Success));
    unary.abort();
    assert_next(("unary", Outcome::Abandoned));
}
