//! The reports from which one view is built, arranged by service and on one timeline.

use std::collections::BTreeMap;

use breaker_client::views::Coverage;
use breaker_client::wire::Presence;

use crate::core::name::HostId;
use crate::history::copies::IncidentCopy;
use crate::history::host_report::{BUCKET_MS, HostFacts, ReportPage, ServiceReport};
use crate::mail::RosterHost;

pub(super) struct HostReports<'a> {
    /// In order of name.
    pub(super) hosts: Vec<HostPages<'a>>,
    digests: &'a [(HostId, ServiceReport)],
    unix_ms: u64,
    /// How long this host's current bucket has lasted.
    elapsed_ms: u64,
}

/// What one host has answered.
pub(super) struct HostPages<'a> {
    pub(super) host: &'a RosterHost,
    /// Each page after its age in milliseconds. None if the host has not answered.
    pub(super) pages: Vec<(u64, &'a ReportPage)>,
    pub(super) is_complete: bool,
}

/// One host's report of one service.
#[derive(Clone, Copy)]
pub(super) struct ServiceOnHost<'a> {
    pub(super) host: &'a RosterHost,
    pub(super) report: &'a ServiceReport,
    /// To be added to the report's ages.
    pub(super) age_ms: u64,
    /// How long the report's first bucket had lasted.
    pub(super) elapsed_ms: u64,
    /// How many buckets of this host have begun since that one.
    pub(super) shift: usize,
}

/// The buckets that are finished in all reports.
#[derive(Clone, Copy)]
pub(super) struct Timeline {
    /// The newest of them. This host's current bucket is 0.
    pub(super) newest: usize,
    /// When it ended, in milliseconds since 1970.
    pub(super) until_ms: u64,
}

impl<'a> HostReports<'a> {
    pub(super) fn new(mut hosts: Vec<HostPages<'a>>, digests: &'a [(HostId, ServiceReport)], unix_ms: u64) -> Self {
        hosts.sort_by_key(|of| &of.host.node);
        let own = hosts.iter().find(|of| of.host.presence == Presence::Myself).and_then(|of| of.pages.last());
        let elapsed_ms = own.map_or(0, |(age_ms, page)| age_ms + page.bucket_elapsed_ms);
        Self { hosts, digests, unix_ms, elapsed_ms }
    }

    pub(super) fn coverage(&self) -> Coverage {
        let count = |is_so: fn(&HostPages<'_>) -> bool| self.hosts.iter().filter(|of| is_so(of)).count() as u64;
        let own = self.hosts.iter().find(|of| of.host.presence == Presence::Myself);
        let missing = self.hosts.iter().filter(|of| of.pages.is_empty());
        Coverage {
            node: own.map(|of| of.host.node.clone()).unwrap_or_default(),
            hosts: count(|_| true),
            answered: count(|of| !of.pages.is_empty()),
            missing: first_few(missing.map(|of| of.host.node.as_str())),
            truncated: count(|of| !of.is_complete),
            age_ms: self.pages().map(|(_, age_ms, _)| age_ms).max().unwrap_or(0),
            at_ms: self.unix_ms,
        }
    }

    /// All pages, each with its host and its age.
    pub(super) fn pages(&self) -> impl Iterator<Item = (&'a RosterHost, u64, &'a ReportPage)> {
        self.hosts.iter().flat_map(|of| of.pages.iter().map(|(age_ms, page)| (of.host, *age_ms, *page)))
    }

    /// The incidents that hosts keep for others. Most appear twice.
    pub(super) fn copies(&self) -> Vec<IncidentCopy> {
        self.pages().flat_map(|(_, age_ms, page)| page.copies.iter().map(move |copy| copy.aged(age_ms))).collect()
    }

    /// The reports of each service, at most one for each host. A failure digest stands in for a missing report.
    pub(super) fn by_service(&self) -> BTreeMap<&'a str, Vec<ServiceOnHost<'a>>> {
        let reported = self.pages().flat_map(|(host, age_ms, page)| {
            let (elapsed_ms, shift) = (page.bucket_elapsed_ms.min(BUCKET_MS), self.shift(age_ms, page));
            page.services.iter().map(move |report| ServiceOnHost { host, report, age_ms, elapsed_ms, shift })
        });
        let hosts: BTreeMap<&HostId, &RosterHost> = self.hosts.iter().map(|of| (&of.host.id, of.host)).collect();
        let derived = self.digests.iter().filter_map(|(id, report)| {
            Some(ServiceOnHost { host: hosts.get(id)?, report, age_ms: 0, elapsed_ms: 0, shift: 0 })
        });
        let mut services: BTreeMap<&str, Vec<ServiceOnHost<'_>>> = BTreeMap::new();
        for on_host in reported.chain(derived) {
            services.entry(&on_host.report.service).or_default().push(on_host);
        }
        for on_hosts in services.values_mut() {
            on_hosts.sort_by_key(|on_host| &on_host.host.node);
            on_hosts.dedup_by_key(|on_host| &on_host.host.node);
        }
        services
    }

    pub(super) fn timeline(&self) -> Timeline {
        let behind = self.pages().map(|(_, age_ms, page)| self.shift(age_ms, page)).max().unwrap_or(0);
        Timeline {
            newest: behind + 1,
            until_ms: self.unix_ms.saturating_sub(self.elapsed_ms + behind as u64 * BUCKET_MS),
        }
    }

    /// Buckets are matched by age, so a host with a wrong clock is off by half a bucket at most.
    fn shift(&self, age_ms: u64, page: &ReportPage) -> usize {
        let began_ms = age_ms + page.bucket_elapsed_ms.min(BUCKET_MS);
        usize::try_from((began_ms + BUCKET_MS / 2).saturating_sub(self.elapsed_ms) / BUCKET_MS).unwrap_or(0)
    }
}

impl<'a> HostPages<'a> {
    pub(super) fn facts(&self) -> Option<&'a HostFacts> {
        self.pages.first()?.1.host.as_ref()
    }
}

/// As many names as fit in a line.
pub(super) fn first_few<'a>(names: impl Iterator<Item = &'a str>) -> Vec<String> {
    names.take(5).map(str::to_owned).collect()
}

/// Adds up numbers from peers, which may be of any size.
pub(super) fn sum(numbers: impl Iterator<Item = u64>) -> u64 {
    numbers.fold(0, u64::saturating_add)
}
