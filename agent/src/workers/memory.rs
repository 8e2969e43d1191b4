//! Keeps what pools have learned of their services, for the processes that follow them.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::reserve::{FIRST_SAMPLES, service_of};
use breaker_client::wire::workers::{Learned, PoolReport};

use crate::core::time::MonoTime;

#[derive(Debug, Default)]
pub(super) struct Memory(BTreeMap<Key, (Learned, MonoTime)>);

/// The user, the size of the pool, and the service. The size tells a batch job from a server of the same user.
type Key = (Option<u32>, u32, String);

impl Memory {
    pub(super) fn get(&self, uid: Option<u32>, report: &PoolReport) -> Option<Learned> {
        self.0.get(&key(uid, report)).map(|(learned, _)| *learned)
    }

    /// Stores what a pool has learned, unless it is new and another knew more.
    pub(super) fn store(&mut self, now: MonoTime, uid: Option<u32>, report: &PoolReport, learned: Learned) {
        let is_kept = match self.get(uid, report) {
            Some(known) => learned.samples >= known.samples.min(FIRST_SAMPLES + 1),
            None => learned.samples > 0 && report.workers > 1 && self.0.len() < SERVICES_MAX,
        };
        if is_kept {
            self.0.insert(key(uid, report), (learned, now));
        }
    }

    pub(super) fn sweep(&mut self, now: MonoTime) {
        self.0.retain(|_, (_, at)| now.since(*at) <= KEPT_FOR);
    }
}

fn key(uid: Option<u32>, report: &PoolReport) -> Key {
    (uid, report.workers, service_of(&report.service).to_owned())
}

pub(super) const SERVICES_MAX: usize = 50_000;

/// What a pool has learned outlasts its processes, and the pause between the runs of a daily job.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(2 * 86_400);
