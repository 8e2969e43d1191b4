//! The workload of the conformance suite. `tests/system/conformance/workload.rs` describes its steps.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::{Client, EnclosingGuards, Rejected, RetryPolicy, Service};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Wrapped, act, cause_in, classify, guard, wrap};

const PAUSE: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(crate) struct Workload {
    counts: watch::Sender<Counts>,
    may_proceed: watch::Sender<bool>,
    is_cancelled: watch::Sender<bool>,
}

#[derive(Default)]
struct Counts {
    sent: usize,
    running: usize,
    held: usize,
    peak: usize,
    results: Vec<String>,
}

/// A caller, and the steps that it has yet to take.
#[derive(Clone)]
struct Caller {
    workload: Arc<Workload>,
    client: Client,
    steps: Vec<String>,
}

/// Counts a query as running until it is dropped.
struct Running<'w> {
    counts: &'w watch::Sender<Counts>,
    held: usize,
}

impl Workload {
    pub(crate) fn start(client: &Client, callers: usize, steps: &[&str]) -> Arc<Self> {
        let workload = Arc::<Self>::default();
        for _ in 0..callers {
            let steps = steps.iter().map(ToString::to_string).collect();
            tokio::spawn(Caller { workload: Arc::clone(&workload), client: client.clone(), steps }.call());
        }
        workload
    }

    pub(crate) fn progress(&self) -> String {
        let Counts { sent, held, peak, results, .. } = &*self.counts.borrow();
        format!("{sent} {held} {peak} {}", results.join(" "))
    }

    pub(crate) fn proceed(&self) {
        self.may_proceed.send_replace(true);
    }

    pub(crate) fn cancel(&self) {
        self.is_cancelled.send_replace(true);
    }

    async fn query(&self, action: &str) -> Result<(), Wrapped> {
        let running = Running { counts: &self.counts, held: usize::from(action == "hold") };
        self.counts.send_modify(|counts| {
            counts.sent += 1;
            counts.running += 1;
            counts.held += running.held;
            counts.peak = counts.peak.max(counts.running);
        });
        if action == "hold" {
            until_set(&self.may_proceed).await;
        }
        sleep(PAUSE).await;
        act(action).await
    }
}

impl Caller {
    async fn call(self) {
        let result = tokio::select! {
            result = self.run("hold") => match result {
                Ok(()) => "ok".to_owned(),
                Err(error) => cause_in::<Rejected>(&error).map_or("failed".to_owned(), |of| of.code().into_owned()),
            },
            () = until_set(&self.workload.is_cancelled) => "cancelled".to_owned(),
        };
        self.workload.counts.send_modify(|counts| counts.results.push(result));
    }

    fn run(&self, action: &str) -> Pin<Box<dyn Future<Output = Result<(), Wrapped>> + Send>> {
        let (caller, action) = (self.clone(), action.to_owned());
        Box::pin(async move { caller.take_step(&action).await })
    }

    async fn take_step(mut self, action: &str) -> Result<(), Wrapped> {
        if self.steps.is_empty() {
            return self.workload.query(action).await;
        }
        let step = self.steps.remove(0);
        match step.split(':').collect::<Vec<_>>()[..] {
            ["guard", name, wait_ms] => guard(self.service(name, wait_ms), self.run(action)).await,
            ["retry", name, wait_ms] => {
                // The retry loop is also the guard of the next step.
                self.steps.remove(0);
                let (policy, mut next) = (RetryPolicy { most: 2, pause: PAUSE, pause_max: PAUSE }, "fail");
                let attempt = || self.run(std::mem::replace(&mut next, action));
                self.service(name, wait_ms).call_with_retry(policy, attempt, classify).await.map_err(wrap)
            }
            [verb @ ("repeat" | "linger"), first] => {
                match self.run(first).await {
                    Err(error) if cause_in::<Rejected>(&error).is_some() => return Err(error),
                    _ => sleep(PAUSE).await,
                }
                if verb == "repeat" { self.run(action).await } else { self.workload.query(action).await }
            }
            ["parallel", count] => {
                let branches = 0..count.parse::<usize>().expect("a count is a number");
                let calls: JoinSet<_> = branches.map(|_| EnclosingGuards::current().around(self.run(action))).collect();
                calls.join_all().await.into_iter().collect()
            }
            _ => panic!("unknown step: {step}"),
        }
    }

    fn service(&self, name: &str, wait_ms: &str) -> Service {
        self.client.service(name).with_wait(Duration::from_millis(wait_ms.parse().expect("a wait is a number")))
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.counts.send_modify(|counts| {
            counts.running -= 1;
            counts.held -= self.held;
        });
    }
}

async fn until_set(flag: &watch::Sender<bool>) {
    flag.subscribe().wait_for(|is_set| *is_set).await.ok();
}
