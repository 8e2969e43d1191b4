//! Batches the call outcomes from Envoy's and nginx's logs for the driver.
//!
//! A call with a permit is reported at once, because it steers a recovery. Other calls are sent four times a second,
//! with equal ones merged, so a busy proxy costs the driver little. The driver may hold a batch until the next one,
//! because an application may still report the same calls. So an empty batch follows the last one.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{CallReport, Outcome};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::counters::Counters;
use crate::mail::{Mail, PermittedCall, ProxiedCalls, ProxyId, ProxyKind};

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

/// One parsed log line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProxyLogLine {
    /// How a call went that had a permit.
    Permitted(PermittedCall),
    /// How calls without one went, each with its service or instance. One request may have made several, or none.
    Passed(Vec<(String, CallReport)>),
}

impl ProxyLog {
    /// Creates an empty log for a proxy.
    pub fn new(proxy: ProxyKind, mailbox: mpsc::Sender<Mail>, counters: Arc<Counters>) -> Self {
        Self { proxy, mailbox, counters, batches: BTreeMap::new(), due: None, is_strange: false }
    }

    /// Handles a line that user `uid` sent; `line` is `None` if `text` could not be parsed.
    pub async fn take(&mut self, uid: Option<u32>, text: &str, line: Option<ProxyLogLine>) {
        match line {
            Some(ProxyLogLine::Permitted(call)) => drop(self.mailbox.send(Mail::Permitted { uid, call }).await),
            Some(ProxyLogLine::Passed(calls)) => {
                while self.batches.len() >= SENDERS_MAX && !self.batches.contains_key(&uid) {
                    self.tell().await;
                }
                self.due.get_or_insert_with(|| Instant::now() + FLUSH_EVERY);
                let batch = self.batches.entry(uid).or_default();
                for (service, call) in calls {
                    self.counters.proxy_logs_dropped.add((!batch.add(service, call)).into());
                }
            }
            None if self.is_strange => {}
            None => {
                self.is_strange = true;
                let line: String = text.chars().take(SHOWN_MAX).collect();
                tracing::warn!(proxy = ?self.proxy, ?line, "a proxy's log has lines in another format than its page; they are left out");
            }
        }
    }

    /// Waits until a batch is due.
    pub async fn due(&self) {
        match self.due {
            Some(due) => sleep_until(due).await,
            None => pending().await,
        }
    }

    /// Sends all batches. A user is forgotten after an empty one.
    pub async fn tell(&mut self) {
        for (uid, Gathered { calls, .. }) in std::mem::take(&mut self.batches) {
            if !calls.is_empty() {
                self.batches.insert(uid, Gathered::default());
            }
            self.mailbox.send(Mail::Proxied { proxy: ProxyId { kind: self.proxy, uid }, calls }).await.ok();
        }
        self.due = (!self.batches.is_empty()).then(|| Instant::now() + FLUSH_EVERY);
    }
}

/// Pending calls in order. Order matters because consecutive failures, and their instances, decide what is refused. So
/// only calls between two failures are merged.
#[derive(Debug, Default)]
struct Gathered {
    calls: Vec<ProxiedCalls>,
    /// The index of the first call after the last failure.
    since_failure: usize,
}

impl Gathered {
    /// Adds a call to a service or instance. Returns `false` if it was dropped because the batch is full.
    fn add(&mut self, service: String, call: CallReport) -> bool {
        let call = CallReport { duration_us: call.duration_us.map(rounded), ..call };
        let is_failure = !matches!(call.outcome, Outcome::Success | Outcome::Ignored | Outcome::Cancelled);
        let mut alike = self.calls[self.since_failure..].iter_mut();
        if let Some(alike) = alike.find(|one| !is_failure && one.call == call && one.service == service) {
            alike.calls = alike.calls.saturating_add(1);
        } else if self.calls.len() < DIFFERENT_MAX {
            self.calls.push(ProxiedCalls { service, call, calls: 1 });
        } else {
            return false;
        }
        if is_failure {
            self.since_failure = self.calls.len();
        }
        true
    }
}

/// Truncates a duration to six significant bits, so that more calls merge. The result is up to 3 % too short.
fn rounded(us: u64) -> u64 {
    let lost = (u64::BITS - us.leading_zeros()).saturating_sub(6);
    us >> lost << lost
}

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

    fn took(us: u64) -> CallReport {
        CallReport::success().took(Duration::from_micros(us))
    }

    fn told(gathered: &mut Gathered) -> Vec<(String, CallReport, u32)> {
        gathered.calls.drain(..).map(|told| (told.service, told.call, told.calls)).collect()
    }

    #[test]
    fn calls_that_are_alike_are_told_together() {
        let mut gathered = Gathered::default();
        for (service, us) in [("a", 1_000), ("b", 1_001), ("a", 1_001), ("a", 9_000)] {
            gathered.add(service.to_owned(), took(us));
        }
        let [a, b] = ["a", "b"].map(str::to_owned);
        assert_eq!(told(&mut gathered), [(a.clone(), took(992), 2), (b, took(992), 1), (a, took(8_960), 1)]);
    }

    /// Instances that fail alternately must not seem to fail alone, and scattered failures must not seem consecutive.
    #[test]
    fn failures_stay_in_their_places() {
        let mut gathered = Gathered::default();
        let order = ["a", "a", "-a", "a", "-b", "-a", "-b", "a", "a"];
        for one in order {
            let call = if one.starts_with('-') { CallReport::failure("http_500") } else { CallReport::success() };
            gathered.add(one.trim_start_matches('-').to_owned(), call);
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
        let calls = |count| (0..count).map(|number| (format!("payments/{number}"), CallReport::success())).collect();
        log.take(Some(1), "", Some(ProxyLogLine::Passed(calls(DIFFERENT_MAX + 5)))).await;
        log.take(Some(2), "", Some(ProxyLogLine::Passed(calls(3)))).await;
        let mut batches = Vec::new();
        while tokio::time::timeout(Duration::from_secs(3_600), log.due()).await.is_ok() {
            log.tell().await;
        }
        while let Ok(Mail::Proxied { proxy, calls }) = mails.try_recv() {
            batches.push((proxy.uid.unwrap(), calls.len()));
        }
        assert_eq!(batches, [(1, DIFFERENT_MAX), (2, 3), (1, 0), (2, 0)], "an empty batch follows the last one");
        assert_eq!(log.counters.proxy_logs_dropped.value(), 5);
    }
}
