//! Schedules the reports on a pool, and counts the rejections for them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use crate::wire::workers::PoolReport;

/// Which services to report on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// Those with a first call, or with the first rejection of an interval.
    Urgent,
    /// Those with unreported rejections.
    Rejections,
    /// All in use. It begins a new interval.
    All,
}

/// The services in use, by their index in the ledger.
#[derive(Debug)]
pub(super) struct Reports {
    active: BTreeMap<usize, Activity>,
    urgent: BTreeSet<usize>,
    on_urgent: Arc<Notify>,
}

#[derive(Debug, Default)]
pub(super) struct Activity {
    pub(super) rejected: u32,
    pub(super) would_reject: u32,
    /// What has happened in this interval.
    has_calls: bool,
    has_rejections: bool,
}

impl Reports {
    pub(super) fn new(on_urgent: Arc<Notify>) -> Self {
        Self { active: BTreeMap::new(), urgent: BTreeSet::new(), on_urgent }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.active.is_empty()
    }

    pub(super) fn record_call(&mut self, service: usize) -> &mut Activity {
        let activity = self.active.entry(service).or_insert_with(|| {
            self.urgent.insert(service);
            self.on_urgent.notify_one();
            Activity::default()
        });
        activity.has_calls = true;
        activity
    }

    pub(super) fn record_rejection(&mut self, service: usize, count: fn(&mut Activity) -> &mut u32) {
        let activity = self.record_call(service);
        *count(activity) = count(activity).saturating_add(1);
        if !std::mem::replace(&mut activity.has_rejections, true) {
            self.urgent.insert(service);
            self.on_urgent.notify_one();
        }
    }

    /// Returns the reports that are due. `describe` gives a service's report without its rejections.
    pub(super) fn take(&mut self, due: Due, describe: impl Fn(usize) -> PoolReport) -> Vec<PoolReport> {
        let mut services = take(&mut self.urgent);
        if due != Due::Urgent {
            let is_due = |of: &Activity| due == Due::All || of.rejected > 0 || of.would_reject > 0;
            services.extend(self.active.iter().filter(|(_, of)| is_due(of)).map(|(service, _)| service));
        }
        let report = |service| {
            let activity = self.active.get_mut(&service)?;
            let (rejected, would_reject) = (take(&mut activity.rejected), take(&mut activity.would_reject));
            let report = PoolReport { rejected, would_reject, ..describe(service) };
            if due == Due::All && !take(activity).has_calls && report.held == 0 {
                self.active.remove(&service);
            }
            Some(report)
        };
        services.into_iter().filter_map(report).collect()
    }
}

pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);
