//! Batches the call outcomes from Envoy's and nginx's logs for the driver.
//!
//! A call with a permit is reported at once, because it steers a recovery. Other calls are sent four times a second,
//! with equal ones merged, so a busy proxy costs the driver little. The driver may hold a batch until the next one,
//! because an application may still report the same calls. So an empty batch follows the last one.

use std::future::pending;
use std::time::Duration;

use breaker_client::wire::{CallReport, Outcome};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::mail::{Mail, PermittedCall, ProxiedCalls, ProxyKind};

/// What is read from a proxy's log.
#[derive(Debug)]
pub struct ProxyLog {
    proxy: ProxyKind,
    mailbox: mpsc::Sender<Mail>,
    gathered: Gathered,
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
    pub fn new(proxy: ProxyKind, mailbox: mpsc::Sender<Mail>) -> Self {
        Self { proxy, mailbox, gathered: Gathered::default(), is_strange: false }
    }

    /// Handles a line; `line` is `None` if `text` could not be parsed.
    pub async fn take(&mut self, text: &str, line: Option<ProxyLogLine>) {
        match line {
            Some(ProxyLogLine::Permitted(call)) => drop(self.mailbox.send(Mail::Permitted(call)).await),
            Some(ProxyLogLine::Passed(calls)) => {
                calls.into_iter().for_each(|(service, call)| self.gathered.add(service, call));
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
        self.gathered.due().await;
    }

    pub async fn tell(&mut self) {
        let told = Mail::Proxied { proxy: self.proxy, calls: self.gathered.take() };
        self.mailbox.send(told).await.ok();
    }
}

/// Pending calls in order. Order matters because consecutive failures, and their instances, decide what is refused. So
/// only calls between two failures are merged.
#[derive(Debug, Default)]
struct Gathered {
    calls: Vec<ProxiedCalls>,
    /// The index of the first call after the last failure.
    since_failure: usize,
    /// When the batch is due; `None` while idle.
    due: Option<Instant>,
}

impl Gathered {
    /// Adds a call to a service or instance. It is dropped if the batch is full.
    fn add(&mut self, service: String, call: CallReport) {
        self.due.get_or_insert_with(|| Instant::now() + FLUSH_EVERY);
        let call = CallReport { duration_us: call.duration_us.map(rounded), ..call };
        let is_failure = !matches!(call.outcome, Outcome::Success | Outcome::Ignored | Outcome::Cancelled);
        let mut alike = self.calls[self.since_failure..].iter_mut();
        if let Some(alike) = alike.find(|one| !is_failure && one.call == call && one.service == service) {
            alike.calls = alike.calls.saturating_add(1);
        } else if self.calls.len() < DIFFERENT_MAX {
            self.calls.push(ProxiedCalls { service, call, calls: 1 });
        }
        if is_failure {
            self.since_failure = self.calls.len();
        }
    }

    /// Waits until the batch is due; forever while idle.
    async fn due(&self) {
        match self.due {
            Some(due) => sleep_until(due).await,
            None => pending().await,
        }
    }

    /// Removes and returns the pending calls.
    fn take(&mut self) -> Vec<ProxiedCalls> {
        self.due = (!self.calls.is_empty()).then(|| Instant::now() + FLUSH_EVERY);
        self.since_failure = 0;
        std::mem::take(&mut self.calls)
    }
}

/// Truncates a duration to six significant bits, so that more calls merge. The result is up to 3 % too short.
fn rounded(us: u64) -> u64 {
    let lost = (u64::BITS - us.leading_zeros()).saturating_sub(6);
    us >> lost << lost
}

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
        gathered.take().into_iter().map(|told| (told.service, told.call, told.calls)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn calls_that_are_alike_are_told_together_and_silence_once() {
        let mut gathered = Gathered::default();
        for (service, us) in [("a", 1_000), ("b", 1_001), ("a", 1_001), ("a", 9_000)] {
            gathered.add(service.to_owned(), took(us));
        }
        gathered.due().await;
        let [a, b] = ["a", "b"].map(str::to_owned);
        assert_eq!(told(&mut gathered), [(a.clone(), took(992), 2), (b, took(992), 1), (a, took(8_960), 1)]);
        gathered.due().await;
        assert_eq!(gathered.take(), []);
        assert!(tokio::time::timeout(Duration::from_secs(3_600), gathered.due()).await.is_err());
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

    #[test]
    fn a_flood_of_different_calls_is_cut_off() {
        let mut gathered = Gathered::default();
        for number in 0..2 * DIFFERENT_MAX {
            gathered.add(format!("payments/{number}"), CallReport::success());
        }
        assert_eq!(gathered.take().len(), DIFFERENT_MAX);
    }
}
