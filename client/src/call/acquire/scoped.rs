//! Acquires inside a request scope. The permit carries the scope, so that it can be reported anywhere.

use std::sync::Arc;

use super::{Acquire, AcquireResult, AgentExchange, ask, inside};
use crate::call::permit::Permit;
use crate::call::{holder, nesting};
use crate::client::Client;
use crate::error::Rejected;
use crate::fast_path::entry::{PageDecision, ServiceEntry};
use crate::request::{self, RequestScope};
use crate::wire::Pick;

impl<'s> Acquire<'s> {
    /// Returns the page's answer, or else a future that asks the agent; `None` if the scope has ended. Neither tells
    /// the listener.
    #[cold]
    pub(crate) fn in_request<'f>(&self) -> Option<Result<AcquireResult<'s>, AgentExchange<'f>>> {
        let (scope, &Self { client, entry, options, .. }) = (RequestScope::current()?, self);
        let outer = nesting::is_inside().then(|| nesting::enclosing(client, entry.path())).flatten();
        if !self.is_counted && !outer.as_ref().is_some_and(|outer| outer.claim_first_inner_call()) {
            scope.count_call(entry);
        }
        let continues = scope.is_continued_by(entry);
        let asking: AgentExchange<'f> = match outer {
            Some(outer) => inside(outer, client, entry, options),
            None => match self.decide_in_request(continues) {
                Ok(answer) => return Some(Ok(answer.map(|permit| permit.in_request(scope)))),
                Err(pick) => {
                    let (client, entry) = (client.clone(), Arc::clone(entry));
                    Box::pin(
                        async move { ask(&client, &entry, options, Some(pick), None).await.map(Permit::into_owned) },
                    )
                }
            },
        };
        Some(Err(Box::pin(async move {
            let permit = if continues { scope.clone().continuing(asking).await } else { asking.await }?;
            Ok(permit.in_request(scope))
        })))
    }

    /// Like [`Self::in_request`], but keeps the future.
    #[cold]
    pub(super) fn join_request(&mut self) -> Option<Box<AcquireResult<'s>>> {
        self.in_request()?.map_err(|asking| self.asking = Some(asking)).ok().map(Box::new)
    }

    fn decide_in_request(&self, continues: bool) -> Result<AcquireResult<'s>, Pick> {
        let &Self { client, entry, options, .. } = self;
        holder::acquiring();
        if let Some(permit) = self.of_holder() {
            return Ok(Ok(permit));
        }
        let decision = if !continues || !client.liveness().is_connected() {
            client.decide_at_once(entry, options.measured_by)
        } else if client.wait().is_zero() && !entry.needs_worker() {
            entry.pass_or_ask(options.measured_by)
        } else {
            PageDecision::Ask(Pick::Agent)
        };
        match decision {
            PageDecision::Go(pass) => Ok(Ok(Permit::passed(entry, pass))),
            PageDecision::Reject { word, until } => Ok(Err(Rejected::by_page(word, until))),
            PageDecision::Ask(pick) => Err(pick),
        }
    }
}

/// Returns whether the running acquire continues a request, so that only the agent may reject it.
pub(super) fn continues(client: &Client, entry: &ServiceEntry) -> bool {
    request::progress(entry).is_some() && client.liveness().is_connected()
}
