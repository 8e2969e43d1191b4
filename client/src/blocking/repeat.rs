//! Repeatable calls for the blocking client. The second attempt follows the first on the same thread.

use super::Service;
use crate::call::repeat::RepeatableCall;
use crate::error::CallError;
use crate::instances::{Offer, Order};
use crate::options::AcquireOptions;
use crate::wire::{CallReport, Outcome};

/// A handle for calls that may safely run twice. See [`Service::repeatable`].
#[derive(Clone, Copy, Debug)]
pub struct Repeatable<'s>(&'s Service);

impl Service {
    /// Like [`crate::Service::repeatable`], but repeats on the same thread, and only after a failure other than a timeout.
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
    pub fn choose<'i, S: AsRef<str>, T, E>(
        self,
        instances: &'i [S],
        call: impl FnMut(&'i S) -> Result<T, E>,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.run(instances, Order::Any, call, classify)
    }

    /// Like [`Service::choose_in_order`], with a second attempt on the first other entry that is not failing.
    ///
    /// # Errors
    /// [`CallError`] of the first attempt, unless the second has succeeded.
    pub fn choose_in_order<'i, S: AsRef<str>, T, E>(
        self,
        instances: &'i [S],
        call: impl FnMut(&'i S) -> Result<T, E>,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.run(instances, Order::Preference, call, classify)
    }

    fn run<'i, S: AsRef<str>, T, E>(
        self,
        instances: &'i [S],
        order: Order,
        mut call: impl FnMut(&'i S) -> Result<T, E>,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        let (Service { service, thread }, offer) = (self.0, Offer::of_task(instances, order));
        let (permit, chosen) = self.0.admit(instances, order).map_err(CallError::Rejected)?;
        let rule = RepeatableCall::begin(service, &offer, AcquireOptions::default(), &permit, &chosen).blocking();
        // A call that exceeds the policy's timeout is not classified.
        let mut report = CallReport::of(Outcome::Timeout);
        let keep_report = |result: &_| {
            report = classify(result);
            report.clone()
        };
        let first = Service::run_permitted(permit, Some(&chosen), || call(&instances[chosen.index()]), keep_report);
        let second = rule.end_first(&report).and_then(|cause| {
            let ((), permit, chosen) = thread.wait_for(rule.admit_second(cause, || Some(())))??;
            let (result, report) =
                Service::attempt_permitted(permit, Some(&chosen), || call(&instances[chosen.index()]), &classify)
                    .into_parts();
            rule.end_second(&report).then_some(result)
        });
        second.unwrap_or(first.map_err(CallError::Failed))
    }
}
