//! Calls that need no permit, as the libraries make them: decided from a copy of the agent's decision, and reported in
//! batches. This is a client of the line protocol. Every other call asks through the Rust client.
//!
//! The same connection reports on worker pools.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::CallResult;
use crate::world::kinds::NOT_FOUND;

/// One host's connection.
#[derive(Default)]
pub struct Batches {
    is_for_pools_only: bool,
    services: Mutex<BTreeMap<String, Tally>>,
    changed: Notify,
    failed: Notify,
}

/// A call that was allowed without asking.
pub(super) struct BatchedCall<'a> {
    batches: &'a Batches,
    service: String,
    began: Instant,
    pub(super) terms: Terms,
}

#[derive(Clone)]
pub(super) struct Terms {
    ticket: String,
    pub(super) may_retry: bool,
}

#[derive(Default)]
struct Tally {
    is_watched: bool,
    /// Set while the agent allows all calls without a permit or a timeout.
    terms: Option<Terms>,
    allowed: u32,
    in_flight: u32,
    /// By the size of each pool: the workers that are held, and the unreported rejections.
    pools: BTreeMap<u32, (u32, u32)>,
    is_reserve_lifted: bool,
    /// Unsent lines.
    lines: Vec<String>,
}

impl Batches {
    pub fn new(has_batches: bool) -> Self {
        Self { is_for_pools_only: !has_batches, ..Self::default() }
    }

    pub(super) fn is_reserve_enforced(&self, service: &str) -> bool {
        self.lock().get(service).is_none_or(|tally| !tally.is_reserve_lifted)
    }

    pub(super) fn record_pool(&self, service: &str, workers: u32, held: u32, is_rejected: bool) {
        let mut services = self.lock();
        let pool = services.entry(service.to_owned()).or_default().pools.entry(workers).or_default();
        *pool = (held, pool.1 + u32::from(is_rejected));
    }

    /// Stays connected to the host's agent, through its restarts.
    pub async fn run(&self, dial: impl Fn() -> io::Result<DuplexStream>) -> ! {
        loop {
            if let Ok(stream) = dial() {
                // An error means that the agent has stopped.
                self.converse(stream).await.ok();
            }
            for tally in self.lock().values_mut() {
                *tally = Tally {
                    in_flight: tally.in_flight,
                    is_reserve_lifted: tally.is_reserve_lifted,
                    ..Tally::default()
                };
            }
            sleep(RECONNECT_AFTER).await;
        }
    }

    /// Returns `None` if the call has to ask the agent.
    pub(super) fn allow(&self, service: &str) -> Option<BatchedCall<'_>> {
        if self.is_for_pools_only {
            return None;
        }
        let mut services = self.lock();
        let tally = services.entry(service.to_owned()).or_default();
        self.changed.notify_one();
        if !std::mem::replace(&mut tally.is_watched, true) {
            tally.lines.push(format!("pool\t{service}\t0\tassumed\t0\t0\t0\t0\t0\t{LEARNED}\nwatch\t{service}\n"));
        }
        let terms = tally.terms.clone()?;
        (tally.allowed, tally.in_flight) = (tally.allowed + 1, tally.in_flight + 1);
        Some(BatchedCall { batches: self, service: service.to_owned(), began: Instant::now(), terms })
    }

    async fn converse(&self, mut stream: DuplexStream) -> io::Result<()> {
        stream.write_all(HELLO).await?;
        stream.read_exact(&mut [0; HELLO.len()]).await?;
        let (mut lines, mut due) = (BufReader::new(stream).lines(), None);
        loop {
            let is_heartbeat = tokio::select! {
                biased;
                line = lines.next_line() => match line?.ok_or(io::ErrorKind::UnexpectedEof)? {
                    line if line.starts_with("heartbeat") => true,
                    line => { self.receive(&line); continue }
                },
                () = self.failed.notified() => false,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => false,
                () = self.changed.notified(), if due.is_none() => { due = Some(Instant::now() + BATCH_TIME); continue }
            };
            due = None;
            lines.get_mut().write_all(self.take_batch(is_heartbeat).as_bytes()).await?;
        }
    }

    fn receive(&self, line: &str) {
        let (fields, mut services) = (line.split('\t').collect::<Vec<_>>(), self.lock());
        let Some(tally) = fields.get(1).and_then(|service| services.get_mut(*service)) else { return };
        match fields[..] {
            ["decision", _, ticket, "1000000", "", retry, "none", ..] => {
                tally.terms = Some(Terms { ticket: ticket.to_owned(), may_retry: retry == "1" });
            }
            ["decision", ..] => tally.terms = None,
            ["limits", _, mode, ..] => tally.is_reserve_lifted = mode != "enforce",
            ["forget", ..] => (tally.terms, tally.is_watched) = (None, false),
            _ => {}
        }
    }

    fn take_batch(&self, is_heartbeat: bool) -> String {
        let mut batch = Vec::new();
        for (service, Tally { allowed, in_flight, lines, pools, .. }) in self.lock().iter_mut() {
            for (workers, (held, rejected)) in pools.iter_mut().filter(|_| is_heartbeat) {
                batch.push(format!("pool\t{service}\t{workers}\toption\t0\t0\t{held}\t{}\n", std::mem::take(rejected)));
            }
            if *allowed > 0 || !lines.is_empty() || is_heartbeat && *in_flight > 0 {
                batch.push(format!("used\t{service}\t{}\t0\t{in_flight}\t0\t0\n", std::mem::take(allowed)));
                batch.append(lines);
            }
        }
        batch.concat()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Tally>> {
        self.services.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl BatchedCall<'_> {
    /// `kind` maps the usual kind of a failure to that of the scenario.
    pub(super) fn report(self, result: CallResult, kind: impl FnOnce(&str) -> String) {
        let (Self { batches, service, terms, .. }, took) = (&self, self.began.elapsed().as_micros());
        let outcome = match result {
            CallResult::Well => format!("success\t{took}"),
            CallResult::Failed(usual) | CallResult::Made(usual) => format!("failure\t{took}\t{}", kind(usual)),
            CallResult::Throttled(None) => format!("throttled\t{took}"),
            CallResult::Throttled(Some(wait)) => format!("throttled\t{took}\t\t\t{}", wait.as_micros()),
            CallResult::NotFound => format!("ignored\t{took}\t{NOT_FOUND}"),
            CallResult::Late => format!("timeout\t{took}"),
            CallResult::Left { .. } => format!("abandoned\t{took}"),
            CallResult::Rejected | CallResult::Quiet { .. } => format!("cancelled\t{took}"),
        };
        if let Some(tally) = batches.lock().get_mut(service) {
            tally.in_flight -= 1;
            tally.lines.push(format!("report\t{service}\t{}\t{outcome}\n", terms.ticket));
        }
        if result.is_error() { &batches.failed } else { &batches.changed }.notify_one();
    }
}

/// These fields tell the agent that calls can wait.
const LEARNED: &str = "0\t0\t0";

const HELLO: &[u8; 8] = b"BRKD\x02\x80\x02\x80";

/// How long successes and counts wait for their batch. Failures are sent at once.
const BATCH_TIME: Duration = Duration::from_millis(10);
const RECONNECT_AFTER: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_precede_outcomes_and_a_limit_makes_calls_ask() {
        let batches = Batches::default();
        assert!(batches.allow("db").is_none() && batches.take_batch(false).ends_with("watch\tdb\n"));
        batches.receive("decision\tdb\tticket\t1000000\t\t1\tnone\t0");
        let [first, _second] = [(); 2].map(|()| batches.allow("db").unwrap());
        first.report(CallResult::Well, str::to_owned);
        assert!(batches.take_batch(false).starts_with("used\tdb\t2\t0\t1\t0\t0\nreport\tdb\tticket\tsuccess\t"));
        assert_eq!(
            [false, true].map(|is_heartbeat| batches.take_batch(is_heartbeat)),
            ["", "used\tdb\t0\t0\t1\t0\t0\n"]
        );
        batches.receive("decision\tdb\tticket\t1000000\t\t0\trequired\t0");
        assert!(batches.allow("db").is_none());
    }
}
