//! Decides whether a parent's failures are confined to at most four children, while another one succeeds.
//!
//! Those children have breakers of their own. Failures of more children count as an outage of the whole service.
//! Otherwise the service would trip only after each of its instances had failed.

use std::time::Duration;

use crate::time::MonoTime;

/// The children whose latest call succeeded, and those whose latest call failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Children {
    serving: Latest,
    failing: Latest,
}

/// The serial numbers of children, with the time of each one's latest call. The most recent comes last.
type Latest = Vec<(u32, MonoTime)>;

impl Children {
    pub(super) fn record(&mut self, now: MonoTime, child: u32, has_failed: bool) {
        self.serving.retain(|(serial, _)| *serial != child);
        self.failing.retain(|(serial, _)| *serial != child);
        let latest = if has_failed { &mut self.failing } else { &mut self.serving };
        if latest.len() > FEW {
            latest.remove(0);
        }
        latest.push((child, now));
    }

    pub(super) fn confine_failures(&self, now: MonoTime) -> bool {
        let count = |latest: &Latest| latest.iter().filter(|(_, at)| now.since(*at) < RECENT).count();
        count(&self.serving) > 0 && count(&self.failing) <= FEW
    }
}

const FEW: usize = 4;
const RECENT: Duration = Duration::from_secs(10);
