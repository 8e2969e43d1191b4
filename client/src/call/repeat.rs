//! Calls that may get a second attempt on another instance. `rule` decides on it, and `race` runs both attempts.

mod race;
mod rule;

use std::time::Duration;

use futures_util::FutureExt;

pub use self::rule::RepeatableCall;
use super::attempt::Attempt;
use super::service::Service;
use crate::deadline;
use crate::error::CallError;
use crate::instances::{Offer, Order};
use crate::options::AcquireOptions;
use crate::wire::CallReport;

/// A handle for calls that may safely run twice. See [`Service::repeatable`].
#[derive(Clone, Copy, Debug)]
pub struct Repeatable<'s>(&'s Service);

impl Service {
    /// States that a call may run twice, even at the same time: a read, or a write with an idempotency key.
    ///
    /// The call gets at most one more attempt, which starts as soon as the first has failed or has run for longer than
    /// the service's recent calls. That attempt spends from the retry budget, needs a closed breaker, and never waits
    /// for a worker or a permit. If it succeeds, the first attempt is dropped. Otherwise the caller gets the first
    /// one's result.
    ///
    /// Both attempts run in the caller's task, within its deadline. The policy's timeout applies to each.
    ///
    /// Two nested repeatable choices can each make a second attempt, so mark only the outer one.
    #[must_use]
    pub fn repeatable(&self) -> Repeatable<'_> {
        Repeatable(self)
    }
}

impl Repeatable<'_> {
    /// Like [`Service::choose`], with a second attempt on another instance.
    ///
    /// # Errors
    /// [`CallError`] of the first attempt, unless the second has succeeded.
    pub async fn choose<'i, S: AsRef<str>, T, E, F: Future<Output = Result<T, E>>>(
        self,
        instances: &'i [S],
        make: impl Fn(&'i S) -> F,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.run(instances, Order::Any, make, classify).await
    }

    /// Like [`Service::choose_in_order`], with a second attempt on the first other entry that is not failing.
    ///
    /// # Errors
    /// [`CallError`] of the first attempt, unless the second has succeeded.
    pub async fn choose_in_order<'i, S: AsRef<str>, T, E, F: Future<Output = Result<T, E>>>(
        self,
        instances: &'i [S],
        make: impl Fn(&'i S) -> F,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.run(instances, Order::Preference, make, classify).await
    }

    async fn run<'i, S: AsRef<str>, T, E, F: Future<Output = Result<T, E>>>(
        self,
        instances: &'i [S],
        order: Order,
        make: impl Fn(&'i S) -> F,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        if deadline::is_over() {
            return Err(CallError::Timeout(Duration::ZERO));
        }
        let (offer, options) = (Offer::of_task(instances, order), AcquireOptions::default());
        let (permit, chosen) = self.0.acquire_among(&offer, options).await.map_err(CallError::Rejected)?;
        let call = RepeatableCall::begin(self.0, &offer, options, &permit, &chosen);
        let attempt =
            |permit, chosen| Service::run_chosen(permit, chosen, instances, &make, &classify).map(Attempt::into_parts);
        call.race(attempt(permit, chosen), || Some(()), |(), permit, chosen| attempt(permit, chosen)).await
    }
}
