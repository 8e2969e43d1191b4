//! Keeps the failures of a few instances from tripping their service.
//!
//! A chosen call is guarded under its service's name, and its instance is reported just before its outcome. If callers
//! have another instance to turn to, that outcome counts in the totals and views, and not towards a trip.

use std::time::Duration;

use super::Registry;
use crate::time::MonoTime;

impl Registry {
    /// Announces failures that are confined to an instance.
    pub fn expect_instance_failures(&mut self, now: MonoTime, service: &str, calls: u32) {
        let Some(slot) = self.services.find(service) else { return };
        let (expected, until) = &mut self.services.at_mut(slot).instance_failures;
        (*expected, *until) = (calls.saturating_add(if now < *until { *expected } else { 0 }), now + REPORTED_WITHIN);
    }
}

const REPORTED_WITHIN: Duration = Duration::from_secs(1);
