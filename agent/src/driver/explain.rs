//! Reads everything that `explain` shows of this host in one turn, so that its parts describe the same moment.

use std::cell::RefCell;
use std::future::ready;

use breaker_client::AskError;
use breaker_client::queries::{Explanation, Queries, Source};
use breaker_client::views::{CalledInstances, HostVerdict, LatencyBaseline, RateLimitUse, Rejections, WorkerUse};
use breaker_client::wire::{Failure, FailureCode, Request, RequestFrame, Response};
use futures_util::FutureExt;

use super::convert::answers;
use super::{Asker, Driver};
use crate::core::time::MonoTime;
use crate::encoding::reason;

/// Answers the questions that make up an explanation, without waiting.
struct Turn<'d> {
    driver: RefCell<&'d mut Driver>,
    now: MonoTime,
    asker: Asker<'static>,
}

impl Driver {
    pub(super) fn explanation(
        &mut self,
        now: MonoTime,
        uid: Option<u32>,
        service: &str,
    ) -> Result<Explanation, Failure> {
        let paced = self.engine.services().view(service).filter(|view| view.paces_jobs());
        let job_pace = paced.and_then(|view| view.waiters.as_ref()?.pace.cause(now, &view.totals));
        let second_attempts = self.second_attempts(service);
        let queries = Queries(Turn { driver: RefCell::new(self), now, asker: Asker { uid, ..Asker::default() } });
        let explanation = queries.explanation(service).now_or_never().expect("invariant: a turn never waits");
        let mut explanation = explanation.map_err(|error| match error {
            AskError::Failed(failure) => failure,
            other => answers::failure(FailureCode::InvalidArgument, other.to_string()),
        })?;
        explanation.job_pace = job_pace.as_ref().map(reason);
        explanation.second_attempts = second_attempts;
        Ok(explanation)
    }
}

impl Source for Turn<'_> {
    fn send(&self, request: Request) -> impl Future<Output = Result<Response, AskError>> + Send {
        let answer = self.driver.borrow_mut().answer(self.now, self.asker, RequestFrame { id: 0, request });
        ready(match answer.expect("invariant: no question about this host is deferred").response {
            Response::Failed(failure) => Err(AskError::Failed(failure)),
            response => Ok(response),
        })
    }

    fn verdicts(&self, service: Option<&str>) -> impl Future<Output = Result<Vec<HostVerdict>, AskError>> + Send {
        ready(Ok(service.map(|service| self.driver.borrow_mut().own_verdicts(self.now, service)).unwrap_or_default()))
    }

    fn workers(&self, service: Option<String>) -> impl Future<Output = Result<Vec<WorkerUse>, AskError>> + Send {
        ready(Ok(self.driver.borrow().queries().workers(self.now, service.as_deref())))
    }

    fn rate_limits(&self, service: Option<String>) -> impl Future<Output = Result<Vec<RateLimitUse>, AskError>> + Send {
        ready(Ok(self.driver.borrow().queries().rate_limits(self.now, service.as_deref())))
    }

    fn instances(&self, service: &str) -> impl Future<Output = Result<CalledInstances, AskError>> + Send {
        ready(self.driver.borrow().queries().called_instances(self.now, service).map_err(AskError::Failed))
    }

    fn rejections(&self, service: &str) -> impl Future<Output = Result<Option<Rejections>, AskError>> + Send {
        ready(Ok(Some(self.driver.borrow().rejections_of(self.now, service))))
    }

    fn latency_baseline(
        &self,
        service: &str,
    ) -> impl Future<Output = Result<Option<LatencyBaseline>, AskError>> + Send {
        ready(Ok(answers::latency_baseline(self.driver.borrow().engine.services(), service)))
    }
}
