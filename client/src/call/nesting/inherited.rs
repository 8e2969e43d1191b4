//! Carries the enclosing guards into another task or thread.

use std::future::{Future, poll_fn};
use std::pin::pin;

use super::{Frame, STACK, Scope, share_at};
use crate::call::holder::{self, Holder};
use crate::call::permit::{Delegate, HeldPermit};
use crate::request::RequestScope;
use crate::wire::CallReport;

/// A snapshot of the guards that enclose the running code, to pass to another task or thread.
///
/// A guard in another task or thread shares the enclosing guard's permit only through this value. Without it, the inner
/// call is counted in addition to the outer one, and recovery takes a few more requests. It also carries the [request
/// scope](crate::request).
///
/// ```no_run
/// # async fn charge() {}
/// # async fn example() {
/// tokio::spawn(breaker_client::EnclosingGuards::current().around(charge())).await.ok();
/// # }
/// ```
#[derive(Debug)]
#[must_use = "it has no effect without `around` or `run`"]
pub struct EnclosingGuards {
    scopes: Vec<Scope>,
    holders: Vec<Holder>,
    request: Option<RequestScope>,
}

impl EnclosingGuards {
    /// Captures the guards that enclose the caller, and the permits for probes that the caller holds.
    pub fn current() -> Self {
        let scopes =
            STACK.with_borrow_mut(|stack| (0..stack.len()).filter_map(|index| inherit(stack, index)).collect());
        Self { scopes, holders: Holder::all(), request: RequestScope::current() }
    }

    /// Runs a future inside these guards.
    pub async fn around<T>(mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        poll_fn(|context| self.enclose(|| future.as_mut().poll(context))).await
    }

    /// Runs a function inside these guards.
    pub fn run<T>(mut self, function: impl FnOnce() -> T) -> T {
        self.enclose(function)
    }

    fn enclose<T>(&mut self, run: impl FnOnce() -> T) -> T {
        let run = || match &self.request {
            Some(request) => request.enclose(run),
            None => run(),
        };
        holder::working_for(&mut self.holders, || enclose(&mut self.scopes, run))
    }
}

/// Returns a scope that lends the permit of a frame, and reports nothing itself.
fn inherit(stack: &mut Vec<Frame>, index: usize) -> Option<Scope> {
    let client = stack[index].permit.entry().client()?;
    let shared = share_at(stack, &client, index)?;
    let HeldPermit::Boxed(lender) = &stack[index].permit else { return None };
    let permit = lender.delegated(&client, Box::new(Silent)).into();
    Some(Scope { frame: Some(Frame { permit, shared: Some(shared), flight: None }) })
}

fn enclose<T>(scopes: &mut [Scope], run: impl FnOnce() -> T) -> T {
    match scopes.split_first_mut() {
        Some((outer, inner)) => outer.enclose(|| enclose(inner, run)),
        None => run(),
    }
}

#[derive(Debug)]
struct Silent;

impl Delegate for Silent {
    fn report(self: Box<Self>, _: CallReport) {}
}
