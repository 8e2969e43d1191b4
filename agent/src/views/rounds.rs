//! Bounds the gossip that views cause, however many are requested.
//!
//! Peers' reports are cached by scope for a second. Beyond that, rounds of questions take turns within a budget, and a
//! request that finds it used up gets older reports. The list of services has a budget of its own, so that neither it
//! nor the detailed views can starve the other.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Mutex as AsyncMutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::survey::{ROUND_TIME, Round, Surveyor};
use crate::history::host_report::Scope;
use crate::mail::Roster;

#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// The latest round of each scope, with the time at which it ended.
    cache: Mutex<BTreeMap<Scope, (Instant, Arc<Round>)>>,
    /// Each is locked during a round.
    of_list: Arc<AsyncMutex<Budget>>,
    of_details: Arc<AsyncMutex<Budget>>,
}

/// A leaky bucket.
#[derive(Debug, Default)]
struct Budget {
    /// When the rounds so far are paid for.
    paid_at: Option<Instant>,
}

impl Rounds {
    /// The most recent reports that the budget allows. They are empty if no round ends in time.
    pub(super) async fn latest(self: &Arc<Self>, surveyor: &Surveyor, scope: &Scope, roster: &Roster) -> Arc<Round> {
        if roster.hosts.iter().all(|host| host.address.is_none()) {
            return Arc::default();
        }
        if let Some(fresh) = self.cached(scope, FRESH) {
            return fresh;
        }
        let refreshed = timeout(WAIT_MAX, self.refresh(surveyor, scope, roster)).await;
        refreshed.ok().flatten().or_else(|| self.cached(scope, STALE_MAX)).unwrap_or_default()
    }

    async fn refresh(self: &Arc<Self>, surveyor: &Surveyor, scope: &Scope, roster: &Roster) -> Option<Arc<Round>> {
        let budget = if *scope == Scope::Services { &self.of_list } else { &self.of_details };
        let mut budget = Arc::clone(budget).lock_owned().await;
        let ready_at = budget.ready_at().filter(|at| *at > Instant::now());
        if let Some(cached) = self.cached(scope, if ready_at.is_some() { STALE_MAX } else { FRESH }) {
            return Some(cached);
        }
        if let Some(at) = ready_at {
            sleep_until(at).await;
        }
        let roster = roster.clone();
        let (rounds, surveyor, scope) = (Arc::clone(self), surveyor.clone(), scope.clone());
        // The round has a task of its own, so that it is paid for and cached even if the request is cancelled.
        let round = tokio::spawn(async move {
            let mut round = surveyor.round(&scope, &roster, ROUND_TIME).await;
            if let Some(earlier) = rounds.cached(&scope, STALE_MAX) {
                round.fill_from(&earlier);
            }
            let round = Arc::new(round);
            budget.spend(Instant::now(), round.bytes);
            rounds.cache().insert(scope, (Instant::now(), Arc::clone(&round)));
            tokio::spawn(async move {
                sleep(STALE_MAX).await;
                rounds.cache().retain(|_, (at, _)| at.elapsed() < STALE_MAX);
            });
            round
        });
        round.await.ok()
    }

    fn cached(&self, scope: &Scope, age_max: Duration) -> Option<Arc<Round>> {
        self.cache().get(scope).filter(|(at, _)| at.elapsed() < age_max).map(|(_, round)| Arc::clone(round))
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<Scope, (Instant, Arc<Round>)>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Budget {
    fn ready_at(&self) -> Option<Instant> {
        self.paid_at?.checked_sub(BURST)
    }

    fn spend(&mut self, now: Instant, bytes: usize) {
        let cost = Duration::from_millis(bytes as u64 * 1_000 / BYTES_PER_SECOND).max(COST_MIN);
        self.paid_at = Some(self.paid_at.map_or(now, |at| at.max(now)) + cost);
    }
}

/// Reports of this age are used without asking again.
const FRESH: Duration = Duration::from_secs(1);

/// Older reports are dropped. The largest round is paid for sooner.
const STALE_MAX: Duration = Duration::from_secs(30);

/// The longest that a request waits for its turn and its round.
const WAIT_MAX: Duration = Duration::from_secs(4);

/// The rate of each of the two budgets.
const BYTES_PER_SECOND: u64 = 500_000;

/// Limits each budget to five rounds a second.
const COST_MIN: Duration = Duration::from_millis(200);

/// How far rounds may run ahead of their budget.
const BURST: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests;
