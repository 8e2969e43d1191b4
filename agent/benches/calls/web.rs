//! Measures a real HTTP client and server on this machine, without a breaker and with each breaker in front of the
//! client. All contenders use the same connection, because two connections differ by more than a breaker costs.
//!
//! One contender keeps its state in Redis, as shared breakers usually do: a read before each call and a write after it.
//! Redis is started here if it is installed.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use breaker_client::layer::BreakerLayer;
use tokio::runtime::Runtime;
use tower_layer::Layer;
use tower_service::Service;

use crate::summary::Row;
use crate::turns::{at, median};

pub(crate) fn rows(socket: &Path) -> Vec<Row> {
    let runtime = Runtime::new().expect("a runtime starts");
    let address = serve();
    runtime.block_on(async {
        let client = crate::client(socket);
        crate::by_page(&client, "web").await;
        let service = client.service("web");
        let resilient =
            tower_resilience_circuitbreaker::CircuitBreakerLayer::builder().build().expect("valid defaults");
        let mut resilient = resilient.layer(Web(address));
        let mut layered = BreakerLayer::new(
            client.clone(),
            |(): &()| std::borrow::Cow::Borrowed("web"),
            |_| breaker_client::wire::CallReport::success(),
        )
        .layer(Web(address));
        let mut redis = Redis::start(&socket.with_extension("redis"));
        let mut took: [Vec<f64>; 5] = Default::default();
        for _ in 0..TURNS {
            for (which, took) in took.iter_mut().enumerate() {
                for _ in 0..CALLS_A_TURN {
                    let began = Instant::now();
                    match which {
                        0 => get(address),
                        1 => {
                            let permit = service.acquire().await.expect("it is closed");
                            get(address);
                            permit.success();
                        }
                        2 => layered.call(()).await.expect("it is closed"),
                        3 => assert!(resilient.call(()).await.is_ok()),
                        _ => {
                            let Some(redis) = &mut redis else { continue };
                            assert!(redis.is_closed());
                            get(address);
                            redis.succeeded();
                        }
                    }
                    took.push(began.elapsed().as_nanos() as f64 / 1e3);
                }
            }
        }
        let names = ["no breaker", "ours", "our layer", "tower-resilience", "state in a Redis"];
        let none = (median(took[0].iter().copied()), at(took[0].iter().copied(), 0.99));
        let mut rows = Vec::new();
        for (name, took) in names.iter().zip(&took) {
            if took.is_empty() {
                eprintln!("HTTP with the {name} is not measured: there is no redis-server here");
                continue;
            }
            let (each, p99) = (median(took.iter().copied()), at(took.iter().copied(), 0.99));
            rows.push(Row::new(format!("HTTP, {name}"), 1e6 / each, "/s").to(none.0 / each, "none"));
            rows.push(Row::new(format!("HTTP, {name}, p99"), p99, "us").to(p99 / none.1, "none"));
        }
        rows
    })
}

const TURNS: usize = 101;
const CALLS_A_TURN: usize = 200;

/// A connection that is kept, as HTTP clients keep theirs.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn to(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).expect("the server listens");
        stream.set_nodelay(true).expect("it is a socket");
        Self(BufReader::new(stream))
    }

    fn get(&mut self) {
        self.0.get_mut().write_all(b"GET / HTTP/1.1\r\nhost: web\r\n\r\n").expect("the server reads");
        read_answer(&mut self.0);
    }
}

/// The same call as a service of tower.
#[derive(Clone)]
struct Web(SocketAddr);

thread_local! {
    static KEPT: std::cell::RefCell<Option<Connection>> = const { std::cell::RefCell::new(None) };
}

impl Service<()> for Web {
    type Response = ();
    type Error = std::convert::Infallible;
    type Future = std::future::Ready<Result<(), Self::Error>>;

    fn poll_ready(&mut self, _: &mut std::task::Context<'_>) -> std::task::Poll<Result<(), Self::Error>> {
        std::task::Poll::Ready(Ok(()))
    }

    fn call(&mut self, (): ()) -> Self::Future {
        get(self.0);
        std::future::ready(Ok(()))
    }
}

/// A call on this thread's connection.
fn get(address: SocketAddr) {
    KEPT.with_borrow_mut(|kept| kept.get_or_insert_with(|| Connection::to(address)).get());
}

fn serve() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
    let address = listener.local_addr().expect("it is bound");
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || {
                stream.set_nodelay(true).expect("it is a socket");
                let mut stream = BufReader::new(stream);
                let mut line = String::new();
                while stream.read_line(&mut line).is_ok_and(|read| read > 0) {
                    if line == "\r\n" {
                        let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello";
                        stream.get_mut().write_all(answer).expect("the client reads");
                    }
                    line.clear();
                }
            });
        }
    });
    address
}

fn read_answer(stream: &mut impl BufRead) {
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        assert!(stream.read_line(&mut line).is_ok_and(|read| read > 0), "the server answers");
    }
    stream.read_exact(&mut [0; 5]).expect("and says hello");
}

/// A Redis with the state of one breaker.
struct Redis {
    server: Child,
    line: BufReader<UnixStream>,
}

impl Redis {
    fn start(socket: &Path) -> Option<Self> {
        let mut server = Command::new("redis-server");
        server.args(["--port", "0", "--save", "", "--unixsocket"]).arg(socket).stdout(Stdio::null());
        let server = server.spawn().ok()?;
        let began = Instant::now();
        let stream = loop {
            match UnixStream::connect(socket) {
                Ok(stream) => break stream,
                Err(_) if began.elapsed() < Duration::from_secs(10) => std::thread::yield_now(),
                Err(error) => panic!("the Redis does not listen: {error}"),
            }
        };
        let mut redis = Self { server, line: BufReader::new(stream) };
        assert_eq!(redis.ask(b"SET state closed\r\n"), "+OK\r\n");
        Some(redis)
    }

    fn is_closed(&mut self) -> bool {
        self.ask(b"GET state\r\n") == "$6\r\n" && self.read_line() == "closed\r\n"
    }

    fn succeeded(&mut self) {
        assert!(self.ask(b"INCR successes\r\n").starts_with(':'));
    }

    fn ask(&mut self, words: &[u8]) -> String {
        self.line.get_mut().write_all(words).expect("the Redis reads");
        self.read_line()
    }

    fn read_line(&mut self) -> String {
        let mut line = String::new();
        self.line.read_line(&mut line).expect("the Redis answers");
        line
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        self.server.kill().ok();
        self.server.wait().ok();
    }
}
