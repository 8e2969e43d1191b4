//! Tests that every connection to the agent-check port is answered or closed in bounded time.

use tokio::sync::mpsc;

use super::*;
use crate::core::policy::Rate;
use crate::core::proxy::{Guidance, ProxyKind, ProxyRejection};
use crate::mail::{Mail, ProxyMail};

/// A port for agent checks, before a driver that knows `payments`, which is open, and `checkout`, which is closed.
async fn port() -> std::net::SocketAddr {
    let (mailbox, mut mails) = mpsc::channel(8);
    tokio::spawn(async move {
        while let Some(mail) = mails.recv().await {
            let Mail::Proxy(_, ProxyMail::Guide { service, answer }) = mail else {
                panic!("an agent check only asks: {mail:?}")
            };
            let reason = ProxyRejection { reason: "a probe failed".to_owned(), retry_after: None };
            let guidance = match service.top() {
                "payments" => Some((StateKind::Open, Rate::percent(0), Some(reason))),
                "checkout" => Some((StateKind::Closed, Rate::ALL, None)),
                _ => None,
            };
            let own_state = match service.as_str() {
                "payments/failing" | "payments/needed" => StateKind::Open,
                "payments/forced" => StateKind::ForcedOpen,
                _ => StateKind::Closed,
            };
            let guidance = guidance.map(|(state, share, rejection)| Guidance {
                state,
                own_state,
                share,
                weight: if service.as_str() == "checkout/slow" { Rate::percent(3) } else { Rate::ALL },
                spread: Rate::percent(if service.as_str().ends_with("/needed") { 60 } else { 0 }),
                enforced: Rate::ALL,
                is_limited: false,
                rejection,
            });
            answer.send(guidance).unwrap();
        }
    });
    serve(DriverHandle { mailbox, counters: Arc::default() }).await
}

async fn serve(driver: DriverHandle) -> std::net::SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(answer_checks(listener, CHECKS_MAX, ProxyId { kind: ProxyKind::HaProxy, uid: Some(0) }, driver));
    address
}

async fn ask(port: std::net::SocketAddr, question: &[u8]) -> String {
    let mut stream = TcpStream::connect(port).await.unwrap();
    stream.write_all(question).await.unwrap();
    let mut answer = String::new();
    // What was sent too much is not read, and the connection may end with a reset.
    stream.read_to_string(&mut answer).await.ok();
    answer
}

#[tokio::test]
async fn an_invalid_service_name_gets_no_answer() {
    let port = port().await;
    let long = "x".repeat(NAME_MAX + 1) + "\n";
    let huge = vec![b'x'; 1 << 20];
    for question in [&b"\n"[..], b"\r\n", b"two words\n", b"/\n", b"\xff\xfe\n", b"\0", long.as_bytes()] {
        assert_eq!(ask(port, question).await, "", "{question:?}");
    }
    let mut stream = TcpStream::connect(port).await.unwrap();
    stream.write_all(&huge).await.ok();
    drop(stream);
    // Says nothing for as long as it is let.
    assert_eq!(ask(port, b"").await, "");
    assert_eq!(ask(port, b"checkout\n").await, "up 100%\n", "and the port still answers");
}

#[tokio::test]
async fn one_port_answers_for_all_services_and_instances() {
    let port = port().await;
    for (question, answer) in [
        (&b"checkout\n"[..], "up 100%\n"),
        (b"checkout\r\n", "up 100%\n"),
        (b"checkout/slow soft\n", "up 3%\n"),
        (b"checkout/slow\n", "up 3%\n"),
        (b"checkout", "up 100%\n"),
        (b"payments\n", "down #open: a probe failed\n"),
        (b"payments/10.0.0.5:8080\n", "down #open: a probe failed\n"),
        (b"payments/10.0.0.5:8080 soft\n", "up 100%\n"),
        (b"payments/failing soft\n", "up 1%\n"),
        (b"payments/needed soft\n", "up 60%\n"),
        (b"payments/needed\n", "down #open: a probe failed\n"),
        (b"payments/forced soft\n", "down #open: a probe failed\n"),
        (b"never-heard-of\n", "up 100%\n"),
    ] {
        assert_eq!(ask(port, question).await, answer, "{question:?}");
    }
    let longest = "x".repeat(NAME_MAX) + "\r\n";
    assert_eq!(ask(port, longest.as_bytes()).await, "up 100%\n");
}

#[tokio::test]
async fn an_agent_that_cannot_say_leaves_haproxy_as_it_is() {
    let (mailbox, _full) = mpsc::channel(1);
    mailbox.try_send(Mail::Reading).unwrap();
    let port = serve(DriverHandle { mailbox, counters: Arc::default() }).await;
    assert_eq!(ask(port, b"payments\n").await, "");
}

#[tokio::test(start_paused = true)]
async fn silent_connections_hold_nobody_up_for_long() {
    // A paused clock jumps to the next timer whenever the test waits for a socket. This keeps each jump short.
    tokio::spawn(async {
        loop {
            sleep(Duration::from_millis(1)).await;
        }
    });
    let port = port().await;
    let mut silent = Vec::new();
    for _ in 0..CHECKS_MAX + 50 {
        silent.push(TcpStream::connect(port).await.unwrap());
    }
    let began = Instant::now();
    assert_eq!(ask(port, b"checkout\n").await, "up 100%\n");
    assert!(began.elapsed() < SILENCE_MAX / 2, "{:?}", began.elapsed());
}

const CHECKS_MAX: usize = crate::connection_limits::ConnectionLimits::FULL.agent_checks;
