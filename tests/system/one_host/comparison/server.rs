//! An HTTP/1 server that records the bytes of each complete request, and responds as its path says.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use breaker_tests::harness::eventually;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// Longer than the shortest wait that counts as abandoned.
pub(super) const MOMENT: Duration = Duration::from_millis(50);

/// For the cases of timeouts. Their request, and any response, must arrive within it.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// What a server has received.
#[derive(Clone, Default)]
pub(super) struct Requests {
    complete: Arc<Mutex<Vec<String>>>,
    has_begun: Arc<AtomicBool>,
}

impl Requests {
    pub(super) fn begin(&self) {
        self.has_begun.store(true, Ordering::Relaxed);
    }

    pub(super) fn add(&self, request: String) {
        self.complete.lock().expect("no panic").push(request);
    }

    pub(super) fn take(&self) -> Vec<String> {
        self.has_begun.store(false, Ordering::Relaxed);
        std::mem::take(&mut self.complete.lock().expect("no panic"))
    }

    /// Runs a call. If its case says so, drops it a moment after it has reached the server.
    pub(super) async fn unless_cancelled<T>(&self, case: &str, call: impl Future<Output = T>) -> Option<T> {
        let arrival = async {
            let is_sent = || case == "cancelled upload" || !self.complete.lock().expect("no panic").is_empty();
            eventually("the request", || async { (self.has_begun.load(Ordering::Relaxed) && is_sent()).then_some(()) })
                .await;
            sleep(MOMENT).await;
        };
        tokio::select! {
            ended = call => Some(ended),
            () = arrival, if case.starts_with("cancelled") => None,
        }
    }
}

pub(super) async fn start(requests: Requests) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, requests.clone()));
        }
    });
    address
}

async fn read_until(stream: &mut TcpStream, is_complete: impl Fn(&str) -> bool) -> io::Result<String> {
    let mut text = String::new();
    while !is_complete(&text) {
        text.push(stream.read_u8().await?.into());
    }
    Ok(text)
}

async fn serve(mut stream: TcpStream, requests: Requests) -> io::Result<()> {
    loop {
        let head = read_until(&mut stream, |head| head.ends_with("\r\n\r\n")).await?;
        requests.begin();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0);
        let is_complete =
            |body: &str| if head.contains("chunked") { body.ends_with("0\r\n\r\n") } else { body.len() == length };
        requests.add(format!("{head}{}", read_until(&mut stream, is_complete).await?));
        let path = head.split([' ', '?']).nth(1).expect("a request line");
        let response = match path {
            "/hang" => continue,
            "/close" => return Ok(()),
            "/head" => "200 OK\r\ncontent-length: 5\r\n\r\n",
            "/empty" => "204 No Content\r\n\r\n",
            "/missing" => "404 Not Found\r\ncontent-length: 2\r\n\r\nno",
            "/down" => "503 Service Unavailable\r\ncontent-length: 2\r\n\r\nno",
            "/redirect" => "307 Temporary Redirect\r\nlocation: /ok\r\ncontent-length: 0\r\n\r\n",
            "/loop" => "302 Found\r\nlocation: /loop\r\ncontent-length: 0\r\n\r\n",
            "/upgrade" => "101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: test\r\n\r\nhello",
            "/events" => "200 OK\r\ncontent-type: text/event-stream\r\n\r\ndata: 1\n\n",
            "/trailers" => "200 OK\r\ntransfer-encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\nsum: 1\r\n\r\n",
            "/stall" | "/broken" | "/drip" => "200 OK\r\ncontent-length: 9999\r\n\r\nhello",
            _ => "200 Fine\r\nset-cookie: a\r\nset-cookie: b\r\ncontent-length: 5\r\n\r\nhello",
        };
        stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await?;
        match path {
            "/broken" => return Ok(()),
            "/drip" => loop {
                sleep(2 * MOMENT).await;
                stream.write_all(b".").await?;
            },
            _ => {}
        }
    }
}
