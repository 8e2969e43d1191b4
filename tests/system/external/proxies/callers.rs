//! Each way to send a request or to leave, with and without breakerd. Only a hang opens the service.
//!
//! The requests have the methods of RFC 9110 and the framings of RFC 9112.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{PATIENCE, free_address, wait_for};

use super::envoy::envoy_with;
use super::ground::{Ground, ProxyAddresses, changed, printed, status_of};
use super::haproxy::haproxy_with;
use super::nginx::nginx_with;
use super::unguarded::{unguarded_envoy, unguarded_haproxy, unguarded_nginx};

/// A method and target, further headers, and a body.
type Request = (&'static str, &'static str, &'static str);

const COMPLETE: [(Request, u16); 15] = [
    (("GET /a%2Fb?c=%20&c", "", ""), 200),
    (("GET http://shop/absolute", "", ""), 200),
    (("HEAD /", "", ""), 200),
    (("DELETE /", "Cookie: a=1\r\nX-Twice: 1\r\nX-Twice: 2\r\n", ""), 200),
    (("OPTIONS /", "Origin: http://cart\r\n", ""), 200),
    (("PROPFIND /", "Content-Length: 0\r\n", ""), 200),
    (("POST /", "Content-Length: 4\r\n", "body"), 200),
    (("PUT /", "Transfer-Encoding: chunked\r\n", "4\r\nbody\r\n0\r\n\r\n"), 200),
    (("PATCH /", "Expect: 100-continue\r\nContent-Length: 4\r\n", "body"), 200),
    (("GET /", "Accept: text/event-stream\r\n", ""), 200),
    (("GET /206", "Range: bytes=0-\r\n", ""), 206),
    (("GET /304", "If-None-Match: \"a\"\r\n", ""), 304),
    (("GET /307", "", ""), 307),
    (("GET /404", "", ""), 404),
    (("POST /", "Content-Length: many\r\n", ""), 400),
];

const UNFINISHED: [Request; 3] = [
    ("POST /", "Content-Length: 900000\r\n", ""),
    ("PUT /", "Transfer-Encoding: chunked\r\n", "90000\r\n"),
    ("GET /download", "", ""),
];

/// Several times the failures that open the service.
const CALLERS: usize = 14;

#[test]
fn behind_nginx() {
    let unbuffered = "listen 80; proxy_request_buffering off; proxy_http_version 1.1;";
    check(nginx_with, &changed(&printed("nginx.md"), "listen 80;", unbuffered), unguarded_nginx);
}

#[test]
fn behind_envoy() {
    check(envoy_with, &printed("envoy.md"), unguarded_envoy);
}

#[test]
fn behind_haproxy() {
    check(
        haproxy_with,
        &changed(&printed("haproxy.md"), "mode http", "mode http\n option abortonclose"),
        unguarded_haproxy,
    );
}

#[test]
fn haproxy_does_not_count_slow_silent_or_small_uploads() {
    let instances = [(); 2].map(|()| instance(Arc::default()));
    let config = changed(&printed("haproxy.md"), "server 10s", "server 5s");
    let ground = Ground::start(|addresses| haproxy_with(&ProxyAddresses { instances, ..addresses.clone() }, &config));
    wait_for_baseline(&ground);
    let names = names(instances);
    let [silent, cancelled] = [(); 2].map(|()| {
        let callers = [(); CALLERS].map(|()| send(&ground, ("POST /", "Content-Length: 900\r\n", "part")));
        assert_stays_healthy(&ground, &names);
        callers
    });
    assert_stays_healthy(&ground, &names);
    drop(cancelled);
    assert_eq!(silent.map(|caller| status_of(&response(caller))), [Some(504); CALLERS]);
    assert_stays_healthy(&ground, &names);
    assert!(!ground.agent.log().contains("concurrency limit started"));
}

#[test]
fn a_slow_upload_is_no_slow_call_behind_envoy() {
    let instances = [(); 2].map(|()| instance(Arc::default()));
    let config = printed("envoy.md");
    let ground = Ground::start(|addresses| envoy_with(&ProxyAddresses { instances, ..addresses.clone() }, &config));
    let policy = "circuit_breaker: {failure_criteria: {slow_call_rate: 50%, slow_call_duration: 600ms}}";
    ground.agent.plan().folder().write("config.yaml", policy);
    ground.agent.ctl(&["reload"]).well();
    let callers = [(); 20].map(|()| send(&ground, ("POST /", "Content-Length: 4\r\n", "bo")));
    sleep(Duration::from_millis(800));
    for mut caller in callers {
        caller.write_all(b"dy").expect("the proxy reads");
        assert_eq!(status_of(&response(caller)), Some(200));
    }
    wait_for("the calls to be counted", || {
        let status = ground.agent.service("payments");
        assert_eq!((status.state, status.window.slow), (State::Closed, 0));
        (status.window.total > 20).then_some(())
    });
}

fn check(proxy: fn(&ProxyAddresses, &str) -> Command, config: &str, unguarded: fn(&str) -> String) {
    let connections = Arc::new(AtomicUsize::new(0));
    let instances = [(); 2].map(|()| instance(Arc::clone(&connections)));
    let wait_for_connections = |count| {
        wait_for(&format!("{count} connections"), || (connections.load(Ordering::SeqCst) == count).then_some(()));
    };
    let start =
        |config: &str| Ground::start(|addresses| proxy(&ProxyAddresses { instances, ..addresses.clone() }, config));
    let (without, with) = (start(&unguarded(config)), start(config));
    wait_for_baseline(&with);

    for (request, status) in COMPLETE {
        let [expected, found] = [&without, &with].map(|ground| response(send(ground, request)));
        assert_eq!(found, expected, "{request:?}");
        assert_eq!(status_of(&found), Some(status), "{request:?}");
    }

    let names = names(instances);
    for request in UNFINISHED {
        wait_for_connections(0);
        let mut callers = Vec::from([(); CALLERS].map(|()| send(&with, request)));
        callers.push(send(&without, request));
        for caller in callers.iter_mut().filter(|_| !request.0.starts_with("GET")) {
            caller.write_all(&vec![b'x'; 20_000]).expect("the proxy reads");
        }
        wait_for_connections(callers.len());
        assert_stays_healthy(&with, &names);
    }
    wait_for_connections(0);
    assert_stays_healthy(&with, &names);

    wait_for("the hang to open the service", || {
        let mut callers = [(); CALLERS].map(|()| send(&with, ("POST /hang", "Content-Length: 4\r\n", "body")));
        callers[0].set_read_timeout(Some(LONG_WAIT)).expect("it is not zero");
        callers[0].read_exact(&mut [0]).ok();
        (with.state() != State::Closed).then_some(())
    });
}

fn wait_for_baseline(ground: &Ground) {
    wait_for("a baseline", || {
        (ground.call().status == 200 && ground.agent.service("payments").window.total >= 20).then_some(())
    });
}

fn names([one, other]: [SocketAddr; 2]) -> [String; 3] {
    [format!("payments/{one}"), format!("payments/{other}"), "payments".to_owned()]
}

fn assert_stays_healthy(ground: &Ground, names: &[String]) {
    let began = Instant::now();
    wait_for("the proxy to have reported", || {
        for name in names {
            let status = ground.agent.service(name);
            assert_eq!((status.state, status.window.failed), (State::Closed, 0), "{name}");
        }
        (began.elapsed() >= LONG_WAIT).then_some(())
    });
}

/// Longer than any proxy takes to report, and than a caller must wait to count as a timeout.
const LONG_WAIT: Duration = Duration::from_millis(1_500);

fn send(ground: &Ground, (line, headers, body): Request) -> TcpStream {
    let mut stream = TcpStream::connect(ground.address).expect("the proxy listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("it is not zero");
    let request = format!("{line} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n{headers}\r\n{body}");
    stream.write_all(request.as_bytes()).expect("the proxy reads");
    stream
}

/// The final response, without the headers that vary.
fn response(stream: TcpStream) -> String {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let lines = lines.skip_while(|line| line.is_empty() || line.starts_with("HTTP/1.1 100"));
    let varies = |line: &str| {
        ["date:", "x-request-id:", "x-envoy-upstream-service-time:"].iter().any(|name| line.contains(name))
    };
    lines.filter(|line| !varies(&line.to_lowercase())).collect::<Vec<_>>().join("\n")
}

/// Starts an instance that counts its open connections.
fn instance(connections: Arc<AtomicUsize>) -> SocketAddr {
    let address = free_address();
    let listener = TcpListener::bind(address).expect("the address is free");
    spawn(move || {
        for stream in listener.incoming().flatten() {
            let connections = Arc::clone(&connections);
            spawn(move || {
                connections.fetch_add(1, Ordering::SeqCst);
                echo(&stream).ok();
                connections.fetch_sub(1, Ordering::SeqCst);
            });
        }
    });
    address
}

/// Returns each line of the request in a header. A path that is a number is the status.
fn echo(mut stream: &TcpStream) -> io::Result<()> {
    let (mut reader, mut request) = (BufReader::new(stream), String::new());
    while !request.ends_with("\r\n\r\n") && reader.read_line(&mut request)? > 0 {}
    let head = request.to_lowercase();
    while head.contains("chunked") && !request.ends_with("\n0\r\n\r\n") {
        if reader.read_line(&mut request)? == 0 {
            return Ok(());
        }
    }
    let mut body =
        vec![0; head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0)];
    reader.read_exact(&mut body)?;
    match head.split(' ').nth(1).unwrap_or_default().trim_start_matches('/') {
        "hang" => {}
        "download" => stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 900000\r\n\r\nfirst")?,
        path => {
            let (status, body) = (path.parse().unwrap_or(200), String::from_utf8_lossy(&body));
            let seen: String = request.lines().flat_map(|line| ["X-Seen: >", line, "\r\n"]).collect();
            let length = body.len();
            return write!(
                stream,
                "HTTP/1.1 {status} Any\r\n{seen}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
            );
        }
    }
    io::copy(&mut reader, &mut io::sink()).map(drop)
}
