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
use breaker_tests::harness::{free_address, wait_for};
use breaker_tests::proxies::{
    Backend, Ground, ProxyAddresses, changed, envoy, envoy_with, haproxy_with, nginx_with, printed, response, send,
    status_of, wait_paced,
};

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

const JUDGES_HANGS: &str = "adaptive_concurrency: on";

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
fn haproxy_does_not_count_slow_or_small_uploads() {
    let instances = [(); 2].map(|()| Backend::start().address);
    let ground =
        Ground::with_keys(JUDGES_HANGS, |addresses| haproxy_with(&addresses.before(instances), &printed("haproxy.md")));
    ground.wait_for_baseline();
    let names = names(instances);
    let upload = || [(); CALLERS].map(|()| send(ground.address, ("POST /", "Content-Length: 900\r\n", "part")));
    // Calls that begin together would be no stall in any case.
    let first = upload();
    sleep(LONG_WAIT);
    let second = upload();
    assert_stays_healthy(&ground, &names);
    drop((first, second));
    assert_stays_healthy(&ground, &names);
    assert!(!ground.agent.log().contains("concurrency limit started"));
}

#[test]
fn a_pause_in_an_upload_is_no_latency_behind_envoy() {
    let backends = [(); 2].map(|()| Backend::start());
    let ground = Ground::with_keys("sliding_window: {size: 1h, minimum_throughput: 1}", |addresses| {
        envoy(&addresses.before(backends.each_ref().map(|backend| backend.address)))
    });
    let total_latency = |calls| {
        wait_paced("the calls to be counted", || {
            let window = Some(ground.service("payments")?.window).filter(|window| window.total == calls)?;
            Some(Duration::from_micros(window.average_us? * calls))
        })
    };
    let before = total_latency(1);
    let began = Instant::now();
    let mut caller = send(ground.address, ("POST /", "Content-Length: 4\r\n", "bo"));
    wait_for("the upload to begin", || {
        (backends.iter().map(|backend| backend.calls()).sum::<u64>() == 2).then_some(())
    });
    sleep(LONG_WAIT);
    caller.write_all(b"dy").expect("the proxy reads");
    assert_eq!(status_of(&response(caller)), Some(200));
    // Load lengthens both sides alike. Envoy rounds its times to milliseconds.
    let without_pause = began.elapsed() - LONG_WAIT + Duration::from_millis(5);
    let after = total_latency(2);
    assert!(after <= before + without_pause, "{before:?}, {after:?}, {without_pause:?}");
}

fn check(proxy: fn(&ProxyAddresses, &str) -> Command, config: &str, unguarded: fn(&str) -> String) {
    let connections = Arc::new(AtomicUsize::new(0));
    let instances = [(); 2].map(|()| instance(Arc::clone(&connections)));
    let wait_for_connections = |count| {
        wait_for(&format!("{count} connections"), || (connections.load(Ordering::SeqCst) == count).then_some(()));
    };
    let start = |config: &str| Ground::with_keys(JUDGES_HANGS, |addresses| proxy(&addresses.before(instances), config));
    let (without, with) = (start(&unguarded(config)), start(config));
    with.wait_for_baseline();

    for (request, status) in COMPLETE {
        let [expected, found] = [&without, &with].map(|ground| response(send(ground.address, request)));
        assert_eq!(found, expected, "{request:?}");
        assert_eq!(status_of(&found), Some(status), "{request:?}");
    }

    let names = names(instances);
    for request in UNFINISHED {
        wait_for_connections(0);
        let mut callers = Vec::from([(); CALLERS].map(|()| send(with.address, request)));
        callers.push(send(without.address, request));
        for caller in callers.iter_mut().filter(|_| !request.0.starts_with("GET")) {
            caller.write_all(&vec![b'x'; 20_000]).expect("the proxy reads");
        }
        wait_for_connections(callers.len());
        assert_stays_healthy(&with, &names);
    }
    wait_for_connections(0);
    assert_stays_healthy(&with, &names);

    wait_for("the hang to open the service", || {
        let mut callers = [(); CALLERS].map(|()| send(with.address, ("POST /hang", "Content-Length: 4\r\n", "body")));
        callers[0].set_read_timeout(Some(LONG_WAIT)).expect("it is not zero");
        callers[0].read_exact(&mut [0]).ok();
        (with.state() != State::Closed).then_some(())
    });
}

fn names([one, other]: [SocketAddr; 2]) -> [String; 3] {
    [format!("payments/{one}"), format!("payments/{other}"), "payments".to_owned()]
}

/// Waits without an answer from the service, and then until the agent has counted a later call.
fn assert_stays_healthy(ground: &Ground, names: &[String]) {
    // In parts, so that one freeze of the machine cannot use up the wait.
    (0..10).for_each(|_| sleep(LONG_WAIT / 10));
    let before = ground.counted("payments").0;
    assert_eq!(ground.call().status, 200);
    wait_paced("the proxy to have reported", || (ground.counted("payments").0 > before).then_some(()));
    for name in names {
        let status = ground.service(name).expect("it has had calls");
        assert_eq!((status.state, status.window.failed), (State::Closed, 0), "{name}");
    }
}

/// Longer than a caller must wait to count as a timeout, and than the period of any proxy's reports.
const LONG_WAIT: Duration = Duration::from_millis(1_500);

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
