//! Pings of services that answer well, badly, with too much, or not at all.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::config::HealthCheck;
use crate::core::name::ServiceName;

/// Serves one connection with these bytes, and stays silent then.
async fn server(answer: Vec<u8>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut asked = [0; 1_024];
        let _ = stream.read(&mut asked).await;
        let _ = stream.write_all(&answer).await;
        std::future::pending::<()>().await;
    });
    address
}

async fn http(answer: &str) -> Result<(), String> {
    let address = server(answer.as_bytes().to_vec()).await;
    ping(Ping::Http { address, path: "/health?deep=1".to_owned() }).await
}

#[tokio::test]
async fn only_a_good_status_is_a_good_answer() {
    let long = format!("HTTP/1.1 200 OK\r\nx: {}\r\n\r\n", "x".repeat(1 << 20));
    for (answer, wrong) in [
        ("HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n", "503"),
        ("HTTP/1.1 302 Found\r\nlocation: http://elsewhere/\r\n\r\n", "302"),
        ("SSH-2.0-OpenSSH_9.2\r\n", "invalid HTTP"),
        (long.as_str(), "too large"),
    ] {
        let said = http(answer).await.unwrap_err();
        assert!(said.contains(wrong), "{said}");
    }
    http("HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
    // A body without an end is not waited for.
    http("HTTP/1.1 200 OK\r\ncontent-length: 99999999999\r\n\r\nx").await.unwrap();
}

#[tokio::test]
async fn a_port_where_nobody_listens_is_a_bad_answer() {
    // Binding keeps other tests from taking the port.
    let silent = tokio::net::TcpSocket::new_v4().unwrap();
    silent.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = silent.local_addr().unwrap().to_string();
    assert!(ping(Ping::Tcp { address: address.clone() }).await.unwrap_err().contains("refused"));
    assert!(ping(Ping::Grpc { address, service: String::new() }).await.unwrap_err().contains("refused"));
    ping(Ping::Tcp { address: server(Vec::new()).await }).await.unwrap();
    let no_grpc = server(b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec()).await;
    assert!(ping(Ping::Grpc { address: no_grpc, service: "pay".to_owned() }).await.is_err());
}

#[tokio::test]
async fn a_command_says_by_its_exit_status_how_the_service_is() {
    let run = |words: &[&str]| ping(Ping::Command { words: words.iter().map(|word| (*word).to_owned()).collect() });
    run(&["true"]).await.unwrap();
    assert!(run(&["sh", "-c", "exit 3"]).await.unwrap_err().contains('3'));
    assert!(run(&["/no/such/program"]).await.unwrap_err().contains("No such file"));
}

/// The connection is open for as long as any of its processes lives.
#[tokio::test]
async fn a_command_that_takes_too_long_leaves_no_process_behind() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let script = format!("exec 3<>/dev/tcp/127.0.0.1/{}; sleep 1000; true", listener.local_addr().unwrap().port());
    let words = ["bash", "-c", &script].map(str::to_owned).to_vec();
    let pinged = tokio::spawn(ping(Ping::Command { words }));
    let (mut lives, _) = listener.accept().await.unwrap();
    pinged.abort();
    assert_eq!(lives.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_service_that_says_nothing_takes_no_longer_than_its_time_limit() {
    let (orders, ordered) = mpsc::channel(1);
    let (mailbox, mut mail) = mpsc::channel(1);
    tokio::spawn(run(over_the_network(), ordered, mailbox, CancellationToken::new()));
    let service = ServiceName::parse("payments").unwrap();
    let ping = Ping::Http { address: server(Vec::new()).await, path: "/".to_owned() };
    let check =
        HealthCheck { ping, interval: Duration::from_secs(1), timeout: Duration::from_millis(50), unhealthy_after: 3 };
    orders.send(PingOrder { service: service.clone(), check }).await.unwrap();
    let Some(Mail::Pinged { service: of, ended }) = mail.recv().await else { panic!("nothing was told") };
    assert_eq!((of, ended), (service, Err("no answer within 50ms".to_owned())));
}
