//! Pings of real servers and commands that pass, fail, answer too much or nothing, or cannot start.

mod tls;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::config::Config;

/// Returns the order to ping a service that has a check with these keys.
fn request(keys: &str) -> PingRequest {
    let yaml = format!("services: {{web: {{circuit_breaker: {{health_check: {{{keys}}}}}}}}}");
    let config = Config::load(&yaml, "test.yaml").unwrap();
    let (service, check) = config.health_checks().first_key_value().unwrap();
    PingRequest { service: service.clone(), check: check.clone() }
}

/// Pings once, with a timeout that a busy machine keeps.
async fn result(keys: &str) -> Result<(), PingError> {
    over_the_network().unwrap()(request(&format!("{keys}, timeout: 20s"))).await
}

async fn assert_fails(keys: &str, expected: &str) {
    let result = result(keys).await;
    assert!(matches!(&result, Err(PingError::Failed(why)) if why.contains(expected)), "{keys}: {result:?}");
}

async fn assert_cannot_start(keys: &str, expected: &str) {
    let result = result(keys).await;
    assert!(matches!(&result, Err(PingError::CannotStart(why)) if why.contains(expected)), "{keys}: {result:?}");
}

/// Answers one connection with these bytes, and then stays silent.
async fn server(response: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, response) = (listener.local_addr().unwrap().to_string(), response.to_owned());
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let _ = stream.read(&mut [0; 1_024]).await;
        let _ = stream.write_all(response.as_bytes()).await;
        std::future::pending::<()>().await;
    });
    address
}

async fn http(response: &str) -> String {
    format!("http: 'http://{}/health?deep=1'", server(response).await)
}

#[tokio::test]
async fn by_default_only_a_status_from_200_to_299_passes() {
    let long = format!("HTTP/1.1 200 OK\r\nx: {}\r\n\r\n", "x".repeat(1 << 20));
    for (response, expected) in [
        ("HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n", "503"),
        ("HTTP/1.1 302 Found\r\nlocation: http://elsewhere/\r\n\r\n", "302"),
        ("SSH-2.0-OpenSSH_9.2\r\n", "invalid HTTP"),
        (long.as_str(), "too large"),
    ] {
        assert_fails(&http(response).await, expected).await;
    }
    result(&http("HTTP/1.1 204 No Content\r\n\r\n").await).await.unwrap();
    // A body without an end is not waited for.
    result(&http("HTTP/1.1 200 OK\r\ncontent-length: 99999999999\r\n\r\nx").await).await.unwrap();
}

#[tokio::test]
async fn expected_statuses_replace_the_default() {
    for (status, passes) in
        [(200, false), (204, true), (399, true), (400, false), (401, true), (403, true), (404, false)]
    {
        let check = http(&format!("HTTP/1.1 {status} So\r\n\r\n")).await;
        assert_eq!(
            result(&format!("{check}, expected_statuses: [204, 3xx, 401-403]")).await.is_ok(),
            passes,
            "{status}"
        );
    }
}

#[tokio::test]
async fn a_closed_port_or_another_protocol_fails() {
    // Binding keeps other tests from taking the port.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = closed.local_addr().unwrap().port();
    assert_fails(&format!("tcp: 'localhost:{port}'"), "refused").await;
    assert_fails(&format!("grpc: '127.0.0.1:{port}'"), "refused").await;
    result(&format!("tcp: '{}'", server("").await)).await.unwrap();
    assert_fails(&format!("grpc: '{}/pay'", server("HTTP/1.1 400 Bad Request\r\n\r\n").await), "error").await;
}

#[tokio::test]
async fn a_command_that_ran_reports_by_its_exit_status() {
    result("command: ['true']").await.unwrap();
    assert_fails("command: [sh, -c, 'exit 3']", "exit status: 3").await;
    assert_fails("command: [sh, -c, 'kill -TERM $$']", "SIGTERM").await;
}

#[tokio::test]
async fn a_command_that_cannot_run_is_no_failure() {
    assert_cannot_start("command: [/no/such/program]", "No such file").await;
    assert_cannot_start("command: [/dev/null]", "Permission denied").await;
    assert_cannot_start("command: [sh, -c, /no/such/program]", "not found").await;
    assert_cannot_start("command: [sh, -c, /dev/null]", "not executable").await;
    assert_cannot_start("command: [sh, -c, 'ulimit -c 0; kill -SYS $$']", "crashed").await;
    assert_cannot_start("command: [sh, -c, 'exit 139']", "crashed").await;
    assert_fails("command: [sh, -c, 'exit 143']", "143").await;
}

/// The connection is open for as long as any of its processes lives.
#[tokio::test]
async fn a_command_that_takes_too_long_leaves_no_process_behind() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let script = format!("exec 3<>/dev/tcp/127.0.0.1/{}; sleep 1000; true", listener.local_addr().unwrap().port());
    let pinged = tokio::spawn(async move { result(&format!("command: [bash, -c, '{script}']")).await });
    let (mut lives, _) = listener.accept().await.unwrap();
    pinged.abort();
    assert_eq!(lives.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_silent_service_fails_at_the_timeout() {
    let (orders, ordered) = mpsc::channel(1);
    let (mailbox, mut mail) = mpsc::channel(1);
    tokio::spawn(run(
        over_the_network().unwrap(),
        crate::connection_limits::ConnectionLimits::FULL.pings,
        ordered,
        mailbox,
        CancellationToken::new(),
    ));
    let request = request(&format!("{}, timeout: 100ms", http("").await));
    orders.send(request.clone()).await.unwrap();
    let Some(Mail::Pinged { service, ended }) = mail.recv().await else { panic!("no result was reported") };
    assert_eq!((service, ended), (request.service, Err(failed("no response within 100ms"))));
}
