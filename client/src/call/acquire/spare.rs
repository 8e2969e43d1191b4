//! Acquires the permit of a second attempt, which takes only spare room. It never waits, and a refusal is not counted.

use std::sync::Arc;
use std::time::Duration;

use super::agent;
use crate::call::nesting::{self, InnerCall};
use crate::call::permit::Permit;
use crate::client::Client;
use crate::fast_path::entry::ServiceEntry;
use crate::options::AcquireOptions;
use crate::request::RequestScope;

/// It may borrow an enclosing guard's slot, but neither that guard nor a request scope lifts a restriction.
pub(crate) async fn ask(
    client: &Client,
    entry: &Arc<ServiceEntry>,
    options: AcquireOptions,
) -> Option<Permit<'static>> {
    if is_congested(client, entry) {
        return None;
    }
    let client = client.clone().with_wait(NOMINAL_WAIT);
    let worker = client.try_take_worker(entry, false).ok()?;
    let inner = nesting::enclosing(&client, entry.path()).map(InnerCall::begin);
    let held = inner.as_ref().and_then(|inner| inner.occupy(entry, worker.as_ref()));
    let permit = match entry.pass_if_unrestricted(options.measured_by) {
        Some(pass) => Permit::passed(entry, pass),
        None => agent::attempt(&client, entry, options, held, worker.as_ref()).await.ok()?,
    };
    let permit = permit.holding(worker).into_owned().in_slot(inner.and_then(|inner| inner.take_loan()));
    Some(RequestScope::current().into_iter().fold(permit, Permit::in_request))
}

/// Returns whether a further call would wait, or pass those that do.
pub(crate) fn is_congested(client: &Client, entry: &ServiceEntry) -> bool {
    entry.has_waiting_calls() || client.pool().ledger().is_congested(entry)
}

/// The agent does not count the refusal of a call that states a wait.
const NOMINAL_WAIT: Duration = Duration::from_millis(1);
