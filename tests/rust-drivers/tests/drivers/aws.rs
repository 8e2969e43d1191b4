//! The AWS SDK's client for S3, with static credentials and a mock on loopback.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use aws_sdk_s3::config::retry::RetryConfig;
use aws_sdk_s3::config::timeout::TimeoutConfig;
use aws_sdk_s3::config::{BehaviorVersion, Credentials, Region};
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::{Client, Config};
use breaker_client::testing::FakeAgent;
use breaker_client::{CallReport, Outcome};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use crate::{REFUSED, assert_is_in_readme, dead_address, report};

fn of_sdk<T, E: ProvideErrorMetadata + Error + 'static>(result: &Result<T, SdkError<E>>) -> CallReport {
    match result {
        Err(SdkError::ServiceError(reply)) => {
            CallReport::of_aws(reply.err().code().unwrap_or_default(), reply.raw().status().as_u16())
        }
        Err(SdkError::ConstructionFailure(_)) => CallReport::of(Outcome::Ignored),
        Err(SdkError::TimeoutError(_)) => CallReport::of(Outcome::Timeout),
        Err(SdkError::DispatchFailure(error)) if error.is_timeout() => CallReport::of(Outcome::Timeout),
        Err(error) => CallReport::of_error(error, "connect"),
        Ok(_) => CallReport::success(),
    }
}

fn s3(address: SocketAddr, timeouts: TimeoutConfig) -> Client {
    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .credentials_provider(Credentials::new("test", "test", None, None, "test"))
        .region(Region::new("us-east-1"))
        .endpoint_url(format!("http://{address}"))
        .force_path_style(true)
        .http_client(aws_smithy_http_client::Builder::new().build_http())
        .retry_config(RetryConfig::disabled())
        .timeout_config(timeouts);
    Client::from_conf(config.build())
}

async fn get(address: SocketAddr, timeouts: TimeoutConfig) -> CallReport {
    of_sdk(&s3(address, timeouts).get_object().bucket("files").key("a").send().await)
}

/// Starts a server that reads one request, writes these bytes and closes.
async fn mock(response: String) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        while !lines.next_line().await.unwrap().unwrap().is_empty() {}
        lines.get_mut().write_all(response.as_bytes()).await.unwrap();
    });
    address
}

fn response(status: u16, code: &str) -> String {
    let body = if code.is_empty() { String::new() } else { format!("<Error><Code>{code}</Code></Error>") };
    format!("HTTP/1.1 {status} Status\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

#[test]
fn the_readme_shows_this_classifier() {
    assert_is_in_readme("of_sdk", include_str!("aws.rs"));
}

#[tokio::test]
async fn a_reply_counts_by_its_code_and_status() {
    for (status, code, expected) in [
        (200, "", CallReport::success()),
        (404, "NoSuchKey", report(Outcome::Ignored, "http_404")),
        (403, "AccessDenied", report(Outcome::Ignored, "http_403")),
        (503, "SlowDown", report(Outcome::Throttled, "http_429")),
        (500, "InternalError", CallReport::failure("http_500")),
        (502, "", CallReport::failure("http_502")),
    ] {
        assert_eq!(get(mock(response(status, code)).await, TimeoutConfig::disabled()).await, expected, "{code}");
    }
}

#[tokio::test]
async fn a_missing_key_or_parameter_does_not_trip_the_breaker() {
    let (agent, s3) = (FakeAgent::new(), s3(mock(response(404, "NoSuchKey")).await, TimeoutConfig::disabled()));
    let client = agent.client();
    for key in [Some("a".to_owned()), None] {
        client.call("files", s3.get_object().bucket("files").set_key(key).send(), of_sdk).await.unwrap_err();
    }
    client.flush().await.unwrap();
    let outcomes: Vec<_> = agent.outcomes("files").iter().map(|call| call.outcome).collect();
    assert_eq!(outcomes, [Outcome::Ignored; 2]);
}

#[tokio::test]
async fn a_refused_or_lost_connection_fails() {
    let (dead, _socket) = dead_address();
    assert_eq!(get(dead, TimeoutConfig::disabled()).await, CallReport::failure(REFUSED));
    assert_eq!(get(mock(String::new()).await, TimeoutConfig::disabled()).await, CallReport::failure("connect"));
}

#[tokio::test]
async fn each_timeout_of_the_sdk_is_a_timeout() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (timeouts, limit) = (TimeoutConfig::builder, Duration::from_millis(100));
    for timeouts in [
        timeouts().operation_timeout(limit),
        timeouts().operation_attempt_timeout(limit),
        timeouts().read_timeout(limit),
    ] {
        assert_eq!(get(silent.local_addr().unwrap(), timeouts.build()).await, CallReport::of(Outcome::Timeout));
    }
}
