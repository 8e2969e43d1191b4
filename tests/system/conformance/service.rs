//! An HTTP service that answers, stays silent, streams or stalls, by the path. It counts its requests.
//!
//! `/status/CODE` has that status, and `/status/CODE/SECONDS` also a `Retry-After`.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use breaker_client::State;
use breaker_tests::harness::{Agent, wait_until};

use super::application::Application;

/// Only ends a case that fails. On a busy machine, a ramp rises slowly and agents drop late gossip.
pub(crate) const DEADLINE: Duration = Duration::from_secs(300);

pub(crate) struct Service {
    pub(crate) address: SocketAddr,
    is_down: AtomicBool,
    pub(crate) requests: AtomicUsize,
}

impl Service {
    pub(crate) fn start() -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let service =
            Arc::new(Self { address: listener.local_addr().unwrap(), is_down: false.into(), requests: 0.into() });
        let server = Arc::clone(&service);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let server = Arc::clone(&server);
                thread::spawn(move || server.answer(&stream));
            }
        });
        service
    }

    fn answer(&self, mut stream: &TcpStream) {
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
        let Some(request) = lines.next() else { return };
        lines.find(String::is_empty);
        let is_down = self.is_down.load(Ordering::SeqCst);
        self.requests.fetch_add(usize::from(!is_down), Ordering::SeqCst);
        let chosen;
        let response = match request.split(' ').nth(1) {
            _ if is_down => "HTTP/1.1 503 Down\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
            Some(path) if path.starts_with("/status/") => {
                let (code, wait) = path["/status/".len()..].split_at(3);
                let wait = wait.replace('/', "\r\nRetry-After: ");
                chosen = format!("HTTP/1.1 {code} Status{wait}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
                &chosen
            }
            Some("/silent") => "",
            Some("/events") => {
                "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
            }
            Some("/stalled") => "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n",
            _ => {
                // The latency lets a rejection cancel the other requests of its fan-out.
                thread::sleep(Duration::from_millis(20));
                "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok"
            }
        };
        stream.write_all(response.as_bytes()).ok();
        // The connection stays open until the caller closes it.
        lines.next();
    }

    pub(crate) fn requests(&self) -> usize {
        self.requests.load(Ordering::SeqCst)
    }

    /// Runs a command on all hosts at once. Returns whether each answer begins with `expected`.
    pub(crate) fn call(&self, hosts: &mut [Application], command: &str, expected: &str) -> bool {
        let command = command.replace("URL", &format!("http://{}", self.address));
        hosts.iter().for_each(|host| host.send(&command));
        hosts.iter_mut().map(|host| host.receive(&command)).filter(|answer| !answer.starts_with(expected)).count() == 0
    }

    pub(crate) fn states(&self, agents: &[Agent]) -> Vec<State> {
        agents.iter().map(|agent| agent.service(&self.address.to_string()).state).collect()
    }

    pub(crate) fn is_protected(&self, agents: &[Agent]) -> bool {
        self.states(agents).iter().all(|state| matches!(state, State::Open | State::HalfOpen))
    }

    pub(crate) fn fail_until_tripped(&self, hosts: &mut [Application], agents: &[Agent]) {
        self.is_down.store(true, Ordering::SeqCst);
        // If the calls are slow, one of each round is a probe.
        wait_until("a trip", DEADLINE, || {
            ((0..5).any(|_| self.call(hosts, "get URL/ok", "rejected")) || self.is_protected(agents)).then_some(())
        });
        self.requests.store(0, Ordering::SeqCst);
        self.is_down.store(false, Ordering::SeqCst);
    }
}
