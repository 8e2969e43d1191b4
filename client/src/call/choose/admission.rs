//! Finds an instance together with its permit: usually the service's, or else that of the instance's own breaker.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::call::permit::Permit;
use crate::call::service::Service;
use crate::deadline;
use crate::error::{AskError, Rejected};
use crate::instances::{ChosenCall, Next, Offer, Progress};
use crate::options::AcquireOptions;
use crate::request::RequestScope;
use crate::wire::{CallReport, Outcome, Reason, Request, State};

/// Waits for the blocking client, whose admission is then ready at its first poll.
pub(crate) trait Blocker: Sync {
    /// Acquires for a guard, and does not tell the listener.
    fn acquire<'s>(&self, service: &'s Service) -> Result<Permit<'s>, Rejected>;

    /// Runs a future, if this process can.
    fn run(&self, future: Pin<&mut dyn Future<Output = ()>>);
}

pub(crate) struct Admission<'s> {
    pub(crate) service: &'s Service,
    pub(crate) options: AcquireOptions,
    pub(crate) blocker: Option<&'s dyn Blocker>,
}

/// The state of one choice.
struct Search<'s> {
    began: Instant,
    progress: Progress,
    /// The service's permit.
    permit: Option<Permit<'s>>,
    /// The latest rejection by an instance.
    rejected: Option<Rejected>,
    has_waited: bool,
}

type Admitted<'s> = (Permit<'s>, ChosenCall);

impl<'s> Admission<'s> {
    pub(crate) async fn admit<S: AsRef<str>>(&self, offer: &Offer<'_, S>) -> Result<Admitted<'s>, Rejected> {
        let (client, entry) = (self.service.client(), self.service.entry());
        if offer.instances.is_empty() {
            let reason = Reason { code: "no_instances".to_owned(), text: "the list of instances is empty".to_owned() };
            return Err(client.reject_for_limit(entry, reason));
        }
        if let Some(scope) = RequestScope::current() {
            scope.count_call(entry);
        }
        self.search(offer).await.inspect_err(|rejected| client.notify_rejected(entry, rejected))
    }

    /// The rare steps are boxed, so that the usual future is small.
    async fn search<S: AsRef<str>>(&self, offer: &Offer<'_, S>) -> Result<Admitted<'s>, Rejected> {
        let (balancer, mut now) = (self.service.balancer(), Instant::now());
        let mut search =
            Search { began: now, progress: Progress::default(), permit: None, rejected: None, has_waited: false };
        loop {
            match balancer.update(|table| table.choose(now, offer, &search.progress, search.permit.is_some())) {
                Next::AwaitWeights => {
                    Box::pin(self.await_weights()).await;
                    search.progress.has_awaited_weights = true;
                }
                Next::AcquireForService => search.permit = Some(self.acquire_for_service(&mut search).await?),
                Next::Run(picked) => {
                    let permit = search.permit.expect("invariant: a call starts only with a permit");
                    return Ok((permit, ChosenCall::new(balancer, picked)));
                }
                Next::Acquire(picked) => {
                    if let Some(admitted) =
                        Box::pin(self.try_instance(&mut search, ChosenCall::new(balancer, picked))).await?
                    {
                        return Ok(admitted);
                    }
                }
                Next::NoInstance => Box::pin(self.end_round(&mut search)).await?,
            }
            now = Instant::now();
        }
    }

    /// The offer precedes any request, and the weights precede its answer.
    async fn await_weights(&self) {
        let query = Request::Query { service: self.service.path().to_owned() };
        let answer = self.wait_for(self.service.client().exchange_patiently(self.service.entry(), query)).await;
        if matches!(answer, Some(Err(AskError::Late(_)))) {
            self.service.balancer().update(|table| table.record_late_weights(Instant::now()));
        }
    }

    async fn acquire_for_service(&self, search: &mut Search<'s>) -> Result<Permit<'s>, Rejected> {
        let may_wait = !self.service.client().wait().is_zero();
        // The weights may expire during a wait.
        search.progress.has_awaited_weights &= !may_wait;
        if !std::mem::replace(&mut search.has_waited, may_wait) {
            return self.acquire(self.service).await;
        }
        let service = self.service.clone().with_wait(self.wait_left(search));
        self.acquire(&service).await.map(Permit::into_owned)
    }

    /// Returns `None` if the choice must pick again.
    async fn try_instance(
        &self,
        search: &mut Search<'s>,
        chosen: ChosenCall,
    ) -> Result<Option<Admitted<'s>>, Rejected> {
        let Some(path) = chosen.guarded_path(self.service.path()) else {
            let permit = match search.permit.take() {
                Some(permit) => permit,
                None => self.acquire_for_service(search).await?,
            };
            if chosen.is_current() {
                return Ok(Some((permit, chosen.started())));
            }
            search.permit = Some(permit);
            return Ok(None);
        };
        search.return_permit();
        let endpoint = self.service.client().service(path).with_wait(Duration::ZERO);
        let rejected = match self.acquire(&endpoint).await {
            Ok(permit) => return Ok(Some((permit.into_owned(), chosen.started()))),
            Err(rejected) => rejected,
        };
        if !self.is_of_service(&rejected).await {
            search.progress.skipped.insert(Arc::clone(&chosen.picked().name));
            (search.rejected, search.progress.needs_rejection) = (Some(rejected), false);
            return Ok(None);
        }
        // A queue paces the calls to a limited service. An open one may hide that this instance is open too.
        let left = self.wait_left(search);
        if left.is_zero() {
            Err(rejected)
        } else if matches!(rejected.state(), State::Open | State::ForcedOpen) {
            search.rejected = Some(rejected);
            self.end_round(search).await.map(|()| None)
        } else {
            let endpoint = endpoint.with_wait(left);
            Ok(Some((self.acquire(&endpoint).await?.into_owned(), chosen.started())))
        }
    }

    /// Returns whether an endpoint's rejection would meet its siblings too. The page does not name the breaker.
    async fn is_of_service(&self, rejected: &Rejected) -> bool {
        match (rejected.rejection(), rejected.state()) {
            (Some(rejection), _) => rejection.service.len() <= self.service.path().len(),
            (None, State::Closed) => false,
            (None, state) => self.wait_for(self.service.state()).await.flatten() == Some(state),
        }
    }

    /// No instance is usable. A call that can wait looks again, unless a test double has rejected it.
    async fn end_round(&self, search: &mut Search<'s>) -> Result<(), Rejected> {
        search.return_permit();
        let pause = self.wait_left(search).min(POLL_INTERVAL);
        let is_final = pause.is_zero()
            || self.service.client().is_closed()
            || deadline::remaining().is_some_and(|left| left <= 2 * pause)
            || search.rejected.as_ref().is_some_and(|rejected| rejected.code() == "test");
        if !is_final && self.wait_for(async { sleep(pause).await }).await.is_some() {
            (search.progress, search.has_waited) = (Progress::default(), true);
            return Ok(());
        }
        search.progress.needs_rejection = true;
        search.rejected.take().map_or(Ok(()), Err)
    }

    fn wait_left(&self, search: &Search<'_>) -> Duration {
        self.service.client().wait().saturating_sub(search.began.elapsed())
    }

    /// It does not tell the listener.
    async fn acquire<'a>(&self, service: &'a Service) -> Result<Permit<'a>, Rejected> {
        if let Some(blocker) = self.blocker {
            return blocker.acquire(service);
        }
        match service.acquire_with(self.options).for_choice().at_once() {
            Ok(answer) => answer,
            Err(acquire) => acquire.without_event().await,
        }
    }

    async fn wait_for<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let Some(blocker) = self.blocker else { return Some(future.await) };
        let mut result = None;
        blocker.run(pin!(async { result = Some(future.await) }));
        result
    }
}

impl Search<'_> {
    fn return_permit(&mut self) {
        if let Some(permit) = self.permit.take() {
            permit.deliver(CallReport::of(Outcome::Cancelled));
        }
    }
}

/// How often a waiting call looks for an instance while all reject.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
