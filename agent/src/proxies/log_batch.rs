//! Batches the call outcomes from Envoy's and nginx's logs for the driver.
//!
//! A permitted or watched call is reported at once, because it steers a recovery. Other calls are sent four times a second,
//! with equal ones merged, so a busy proxy costs the driver little. The driver may hold a batch until the next one,
//! because an application may still report the same calls. So an empty batch follows the last one.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{CallReport, Outcome};
use hyper::HeaderMap;
use hyper::header::{HeaderValue, RETRY_AFTER};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::attempt::Attempt;
use crate::core::name::ServiceName;
use crate::core::proxy::{ProxyId, ProxyKind, WaitingCalls, WatchedCall};
use crate::counters::Counters;
use crate::mail::{Mail, PermittedCall, ProxiedCalls, ProxyMail};

/// What is read from the logs of one kind of proxy.
#[derive(Debug)]
pub struct ProxyLog {
    proxy: ProxyKind,
    mailbox: mpsc::Sender<Mail>,
    counters: Arc<Counters>,
    /// A batch for each sending user, so that one user's lines cannot displace another's.
    batches: BTreeMap<Option<u32>, Gathered>,
    /// When the batches are due; `None` while there are none.
    due: Option<Instant>,
    /// Whether an unparsable line has been logged.
    is_strange: bool,
}

/// One thing that a log line reports. A line may have several, or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEntry {
    /// An attempt without a permit.
    Passed(ProxiedCalls),
    /// The outcome of a call with a permit.
    Permitted(PermittedCall),
    /// nginx has read a gate, and rejected a call to this service if there is one.
    Gated(Option<ServiceName>),
    /// An attempt without a permit has waited a second or more for its response.
    Waiting(ServiceName, WaitingCalls),
    /// Such an attempt has just waited its first second for this instance.
    Delayed(ServiceName),
    Started(WatchedCall),
    Ended(WatchedCall, Vec<ProxiedCalls>),
}

/// Returns the report of an attempt. `retry_after` is the value of that response header.
pub fn report(attempt: Attempt, took: Option<Duration>, retry_after: Option<&str>) -> CallReport {
    let header = retry_after.and_then(|value| HeaderValue::from_str(value).ok());
    let call = match header {
        Some(value) => attempt.report_with(&HeaderMap::from_iter([(RETRY_AFTER, value)])),
        None => attempt.report(),
    };
    took.into_iter().fold(call, CallReport::took)
}

/// Reverses the `\xNN` with which nginx logs quotes, backslashes and all bytes outside printable ASCII.
pub fn unescaped(logged: &str) -> Cow<'_, str> {
    let Some((first, escapes)) = logged.split_once("\\x") else { return logged.into() };
    let mut bytes = first.as_bytes().to_vec();
    for part in escapes.split("\\x") {
        let (hex, rest) = part.split_at_checked(2).unwrap_or(("", part));
        bytes.extend(u8::from_str_radix(hex, 16).into_iter().chain(rest.bytes()));
    }
    String::from_utf8_lossy(&bytes).into_owned().into()
}

impl ProxyLog {
    /// Creates an empty log for a proxy.
    pub fn new(proxy: ProxyKind, mailbox: mpsc::Sender<Mail>, counters: Arc<Counters>) -> Self {
        Self { proxy, mailbox, counters, batches: BTreeMap::new(), due: None, is_strange: false }
    }

    /// Handles a line that user `uid` sent; `entries` is `None` if `text` could not be parsed.
    pub async fn take(&mut self, uid: Option<u32>, text: &str, entries: Option<Vec<LogEntry>>) {
        if entries.is_none() && !std::mem::replace(&mut self.is_strange, true) {
            let line: String = text.chars().take(SHOWN_MAX).collect();
            tracing::warn!(
                proxy = ?self.proxy,
                ?line,
                "ignoring proxy log lines that are not in the documented format; if the proxy's configuration is from \
                 0.1.0, its calls are not guarded until you replace it"
            );
        }
        for entry in entries.into_iter().flatten() {
            match entry {
                LogEntry::Passed(call) => {
                    let is_added = self.batch(uid).await.add(call);
                    self.counters.proxy_logs_dropped.add((!is_added).into());
                }
                LogEntry::Gated(service) => self.batch(uid).await.add_gated(service),
                LogEntry::Waiting(service, calls) => self.batch(uid).await.add_waiting(service, calls),
                LogEntry::Delayed(instance) => count(&mut self.batch(uid).await.delayed, instance),
                LogEntry::Permitted(call) => self.send(uid, ProxyMail::Permitted(call)).await,
                LogEntry::Started(call) => self.send(uid, ProxyMail::Started(call)).await,
                LogEntry::Ended(call, attempts) => self.send(uid, ProxyMail::Ended(call, attempts)).await,
            }
        }
    }

    async fn batch(&mut self, uid: Option<u32>) -> &mut Gathered {
        while self.batches.len() >= SENDERS_MAX && !self.batches.contains_key(&uid) {
            self.flush().await;
        }
        self.due.get_or_insert_with(|| Instant::now() + FLUSH_EVERY);
        self.batches.entry(uid).or_default()
    }

    async fn send(&self, uid: Option<u32>, mail: ProxyMail) {
        self.mailbox.send(Mail::Proxy(ProxyId { kind: self.proxy, uid }, mail)).await.ok();
    }

    pub fn is_due(&self) -> bool {
        self.due.is_some_and(|due| due <= Instant::now())
    }

    /// Waits until a batch is due.
    pub async fn due(&self) {
        match self.due {
            Some(due) => sleep_until(due).await,
            None => pending().await,
        }
    }

    /// Sends all batches. A user is forgotten after an empty one.
    pub async fn flush(&mut self) {
        for (uid, Gathered { calls, gated, waiting, delayed, .. }) in std::mem::take(&mut self.batches) {
            if !calls.is_empty() {
                self.batches.insert(uid, Gathered::default());
            }
            if let Some(rejected) = gated {
                self.send(uid, ProxyMail::Gated(rejected)).await;
            }
            if !waiting.is_empty() {
                self.send(uid, ProxyMail::Waiting(waiting)).await;
            }
            if !delayed.is_empty() {
                self.send(uid, ProxyMail::Delayed(delayed)).await;
            }
            self.send(uid, ProxyMail::Calls(calls)).await;
        }
        self.due = (!self.batches.is_empty()).then(|| Instant::now() + FLUSH_EVERY);
    }
}

/// Pending calls in order. Order matters because consecutive failures, and their instances, decide what is rejected. So
/// only calls between two failures are merged.
#[derive(Debug, Default)]
struct Gathered {
    calls: Vec<ProxiedCalls>,
    /// The index of the first call after the last failure.
    since_failure: usize,
    /// Rejected calls by service; `None` unless the proxy reads the gates.
    gated: Option<BTreeMap<ServiceName, u32>>,
    waiting: BTreeMap<ServiceName, WaitingCalls>,
    delayed: BTreeMap<ServiceName, u32>,
}

impl Gathered {
    /// Adds a call to a service or instance. Returns `false` if it was dropped because the batch is full.
    fn add(&mut self, mut new: ProxiedCalls) -> bool {
        new.call.duration_us = new.call.duration_us.map(rounded);
        let is_failure = !matches!(new.call.outcome, Outcome::Success | Outcome::Ignored | Outcome::Cancelled);
        let is_alike = |one: &&mut ProxiedCalls| {
            !is_failure
                && one.call == new.call
                && one.target == new.target
                && one.is_stream == new.is_stream
                && one.timing == new.timing
        };
        if let Some(alike) = self.calls[self.since_failure..].iter_mut().find(is_alike) {
            alike.calls = alike.calls.saturating_add(1);
        } else if self.calls.len() < DIFFERENT_MAX {
            self.calls.push(new);
        } else {
            return false;
        }
        if is_failure {
            self.since_failure = self.calls.len();
        }
        true
    }

    fn add_waiting(&mut self, service: ServiceName, calls: WaitingCalls) {
        if self.waiting.len() < DIFFERENT_MAX || self.waiting.contains_key(&service) {
            self.waiting.entry(service).or_default().merge(calls);
        }
    }

    fn add_gated(&mut self, rejected: Option<ServiceName>) {
        let gated = self.gated.get_or_insert_default();
        if let Some(service) = rejected {
            count(gated, service);
        }
    }
}

fn count(counts: &mut BTreeMap<ServiceName, u32>, name: ServiceName) {
    if counts.len() < DIFFERENT_MAX || counts.contains_key(&name) {
        let calls = counts.entry(name).or_default();
        *calls = calls.saturating_add(1);
    }
}

/// Truncates a duration to six significant bits, so that more calls merge. The result is up to 3 % too short.
fn rounded(us: u64) -> u64 {
    let lost = (u64::BITS - us.leading_zeros()).saturating_sub(6);
    us >> lost << lost
}

/// The upstream to which nginx passes rejected calls, and the file name of its only address, where nothing listens.
pub const REJECTION_UPSTREAM: &str = "breakerd_refused";

/// Most users with a batch. One more has the batches sent early.
const SENDERS_MAX: usize = 8;

/// How much of an unparsable line is logged.
const SHOWN_MAX: usize = 200;

/// How long calls wait. Applications report theirs within a tenth of a second.
const FLUSH_EVERY: Duration = Duration::from_millis(250);

/// Most different calls that wait: as many failures as a busy proxy makes in that time. About half a megabyte.
const DIFFERENT_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::proxy::Target;

    fn call_to(service: &str, call: CallReport) -> ProxiedCalls {
        ProxiedCalls::one(Target::new(&ServiceName::parse(service).unwrap(), None), call)
    }

    fn took(us: u64) -> CallReport {
        CallReport::success().took(Duration::from_micros(us))
    }

    fn told(gathered: &mut Gathered) -> Vec<(String, CallReport, u32)> {
        gathered
            .calls
            .drain(..)
            .map(|reported| (reported.target.name().to_string(), reported.call, reported.calls))
            .collect()
    }

    #[test]
    fn calls_that_are_alike_are_told_together() {
        let mut gathered = Gathered::default();
        for (service, us) in [("a", 1_000), ("b", 1_001), ("a", 1_001), ("a", 9_000)] {
            gathered.add(call_to(service, took(us)));
        }
        let [a, b] = ["a", "b"].map(str::to_owned);
        assert_eq!(told(&mut gathered), [(a.clone(), took(992), 2), (b, took(992), 1), (a, took(8_960), 1)]);
    }

    /// Instances that fail alternately must not seem to fail alone, and scattered failures must not seem consecutive.
    #[test]
    fn failures_keep_their_order() {
        let mut gathered = Gathered::default();
        let order = ["a", "a", "-a", "a", "-b", "-a", "-b", "a", "a"];
        for one in order {
            let call = if one.starts_with('-') { CallReport::failure("http_500") } else { CallReport::success() };
            gathered.add(call_to(one.trim_start_matches('-'), call));
        }
        let one = |(service, call, calls): (String, CallReport, u32)| {
            vec![if call.outcome == Outcome::Success { service } else { format!("-{service}") }; calls as usize]
        };
        assert_eq!(told(&mut gathered).into_iter().flat_map(one).collect::<Vec<_>>(), order);
    }

    #[test]
    fn durations_lose_little() {
        for us in (0..5_000).chain([u64::MAX, u64::MAX / 3]) {
            assert!(rounded(us) <= us && rounded(us) >= us / 32 * 31, "{us}: {}", rounded(us));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_is_cut_off_and_counted_without_displacing_another_users_calls() {
        let (mailbox, mut mails) = mpsc::channel(8);
        let mut log = ProxyLog::new(ProxyKind::Envoy, mailbox, Arc::default());
        let calls = |count| {
            (0..count)
                .map(|number| LogEntry::Passed(call_to(&format!("payments/{number}"), CallReport::success())))
                .collect()
        };
        log.take(Some(1), "", Some(calls(DIFFERENT_MAX + 5))).await;
        log.take(Some(2), "", Some(calls(3))).await;
        let mut batches = Vec::new();
        while tokio::time::timeout(Duration::from_secs(3_600), log.due()).await.is_ok() {
            log.flush().await;
        }
        while let Ok(Mail::Proxy(proxy, ProxyMail::Calls(calls))) = mails.try_recv() {
            batches.push((proxy.uid.unwrap(), calls.len()));
        }
        assert_eq!(batches, [(1, DIFFERENT_MAX), (2, 3), (1, 0), (2, 0)], "an empty batch follows the last one");
        assert_eq!(log.counters.proxy_logs_dropped.value(), 5);
    }
}
