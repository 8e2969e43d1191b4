//! An instance that answers each call in a thread of its own, and can fail, be slow or hang.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock, RwLockWriteGuard};
use std::thread::{scope, sleep, spawn};
use std::time::Duration;

use super::exchange::{exchange, status_of};

/// The instance. It serves until the test program ends, and holds WebSockets open.
#[derive(Debug)]
pub struct Backend {
    /// Where it listens.
    pub address: SocketAddr,
    calls: AtomicU64,
    fails_every: AtomicU64,
    latency_ms: AtomicU64,
    hang: RwLock<()>,
}

impl Backend {
    /// Starts an instance that answers at once.
    pub fn start() -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.2:0").expect("loopback has a free port");
        let address = listener.local_addr().expect("it is bound");
        let backend =
            Arc::new(Self { address, calls: 0.into(), fails_every: 0.into(), latency_ms: 0.into(), hang: ().into() });
        let serving = Arc::clone(&backend);
        spawn(move || {
            for stream in listener.incoming().flatten() {
                let backend = Arc::clone(&serving);
                spawn(move || backend.answer(&stream));
            }
        });
        backend
    }

    /// The calls whose headers have arrived.
    pub fn calls(&self) -> u64 {
        self.calls.load(Ordering::SeqCst)
    }

    /// Answers every nth call with 500, or none for 0.
    pub fn fail_every(&self, nth: u64) {
        self.fails_every.store(nth, Ordering::SeqCst);
    }

    /// Delays every answer.
    pub fn delay_ms(&self, ms: u64) {
        self.latency_ms.store(ms, Ordering::SeqCst);
    }

    /// Holds all answers until the result is dropped.
    pub fn hold(&self) -> RwLockWriteGuard<'_, ()> {
        self.hang.write().expect("no holder has panicked")
    }

    /// Has 60 users call a proxy, at most 200 a second. All must succeed. Returns how many of them this instance got.
    pub fn calls_of_sixty(&self, proxy: SocketAddr) -> u64 {
        let before = self.calls();
        scope(|callers| {
            for user in 0..60 {
                let request = format!("GET /?user={user}");
                callers.spawn(move || assert_eq!(status_of(&exchange(proxy, &request, &[], "")), Some(200)));
                sleep(Duration::from_millis(5));
            }
        });
        self.calls() - before
    }

    fn answer(&self, mut stream: &TcpStream) -> io::Result<()> {
        let (mut reader, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            if reader.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let (head, number) = (head.to_lowercase(), self.calls.fetch_add(1, Ordering::SeqCst) + 1);
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        reader.read_exact(&mut vec![0; length.unwrap_or(0)])?;
        drop(self.hang.read());
        sleep(Duration::from_millis(self.latency_ms.load(Ordering::SeqCst)));
        let status = match (number.is_multiple_of(self.fails_every.load(Ordering::SeqCst)), head.contains(UPGRADE)) {
            (true, _) => "500 Internal Server Error",
            (false, false) => "200 OK",
            (false, true) => return stream.write_all(SWITCHING).and_then(|()| reader.read_exact(&mut [0])),
        };
        stream.write_all(format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").as_bytes())
    }
}

const UPGRADE: &str = "upgrade: websocket";

const SWITCHING: &[u8] = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
                           Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n";
