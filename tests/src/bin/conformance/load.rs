//! Starts calls that stay in flight.

use std::time::Duration;

use breaker_client::{CallReport, Service, request};
use futures_util::future::join_all;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

#[derive(Clone, Copy, Default)]
pub(crate) struct Load {
    pub(crate) requests: usize,
    /// The concurrent calls of each request.
    pub(crate) calls: usize,
    pub(crate) gap: Duration,
    /// Zero if the calls last until their release.
    pub(crate) took: Duration,
    pub(crate) is_scoped: bool,
}

impl Load {
    /// Returns how many calls were allowed.
    pub(crate) async fn start(self, service: &Service, release: &watch::Sender<()>, held: &mut JoinSet<()>) -> usize {
        let (decided, mut decisions) = mpsc::unbounded_channel();
        for _ in 0..self.requests {
            let calls =
                join_all((0..self.calls).map(|_| self.call(service.clone(), decided.clone(), release.subscribe())));
            held.spawn(async move { drop(if self.is_scoped { request::scope(calls).await } else { calls.await }) });
            if !self.gap.is_zero() {
                sleep(self.gap).await;
            }
        }
        drop(decided);
        let mut started = 0;
        while decisions.recv().await.is_some() {
            started += 1;
        }
        started
    }

    async fn call(self, service: Service, decided: mpsc::UnboundedSender<()>, mut released: watch::Receiver<()>) {
        let work = async move {
            decided.send(()).ok();
            drop(decided);
            if self.took.is_zero() {
                return released.changed().await;
            }
            sleep(self.took).await;
            Ok(())
        };
        service.call(work, |_| CallReport::success()).await.ok();
    }
}
