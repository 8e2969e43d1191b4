//! Choosing for the blocking client. It runs the async admission, and blocks where that would wait.

use std::pin::Pin;

use futures_util::FutureExt;

use super::{Service, Thread};
use crate::call::attempt::Attempt;
use crate::call::choose::{Admission, Blocker};
use crate::call::permit::Permit;
use crate::call::retry::RetryPolicy;
use crate::error::{CallError, Rejected};
use crate::instances::{ChosenCall, Offer, Order};
use crate::options::AcquireOptions;
use crate::wire::CallReport;

impl Service {
    /// Like [`Self::call`], but passes `call` one of `instances`. See [`crate::Service::choose`].
    ///
    /// # Errors
    /// [`CallError`] says whether the call was rejected or failed.
    pub fn choose<'i, S: AsRef<str>, T, E>(
        &self,
        instances: &'i [S],
        call: impl FnOnce(&'i S) -> Result<T, E>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        let (permit, chosen) = self.admit(instances, Order::Any).map_err(CallError::Rejected)?;
        Self::run_permitted(permit, Some(&chosen), || call(&instances[chosen.index()]), classify)
            .map_err(CallError::Failed)
    }

    /// See [`crate::Service::choose_in_order`].
    ///
    /// # Errors
    /// [`CallError`] says whether the call was rejected or failed.
    pub fn choose_in_order<'i, S: AsRef<str>, T, E>(
        &self,
        instances: &'i [S],
        call: impl FnOnce(&'i S) -> Result<T, E>,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        let (permit, chosen) = self.admit(instances, Order::Preference).map_err(CallError::Rejected)?;
        Self::run_permitted(permit, Some(&chosen), || call(&instances[chosen.index()]), classify)
            .map_err(CallError::Failed)
    }

    /// See [`crate::Service::choose_with_retry`].
    ///
    /// # Errors
    /// [`CallError`] of the last attempt.
    pub fn choose_with_retry<'i, S: AsRef<str>, T, E>(
        &self,
        policy: RetryPolicy,
        instances: &'i [S],
        mut call: impl FnMut(&'i S) -> Result<T, E>,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>> {
        self.repeat(policy, || match self.admit(instances, Order::Any) {
            Ok((permit, chosen)) => {
                Self::attempt_permitted(permit, Some(&chosen), || call(&instances[chosen.index()]), &classify)
            }
            Err(rejected) => Attempt::not_made(CallError::Rejected(rejected)),
        })
    }

    pub(super) fn admit<S: AsRef<str>>(
        &self,
        instances: &[S],
        order: Order,
    ) -> Result<(Permit<'_>, ChosenCall), Rejected> {
        let admission =
            Admission { service: &self.service, options: AcquireOptions::default(), blocker: Some(&*self.thread) };
        admission
            .admit(&Offer::of_task(instances, order))
            .now_or_never()
            .expect("invariant: the blocker does all waiting")
    }
}

impl Blocker for Thread {
    fn acquire<'s>(&self, service: &'s crate::Service) -> Result<Permit<'s>, Rejected> {
        self.complete(service, service.acquire().for_choice())
    }

    fn run(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        self.wait_for(future);
    }
}
