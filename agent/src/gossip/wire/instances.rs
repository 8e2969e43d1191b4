//! The wire format of a host's evidence on the instances of a service, and of what views need beside it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::is_valid_name;
use crate::core::instances::{
    Counts, Evidence, Faults, InstanceEvidence, LISTED_MAX, LatestCall, LatestCalls, RunReport, is_instance,
};
use crate::core::name::{HostId, ServiceName};
use crate::encoding::millis;
use crate::mail::GossipNews;

#[derive(Serialize, Deserialize)]
pub(crate) struct WireInstances {
    host: String,
    service: String,
    /// Each instance with its run of failures.
    listed: Vec<(String, WireCounts, u8)>,
    rest: WireCounts,
}

/// A message of its own.
#[derive(Serialize, Deserialize)]
pub(crate) struct WireFaults {
    host: String,
    service: String,
    listed: Vec<(String, WireCounts)>,
}

/// A message of its own.
#[derive(Serialize, Deserialize)]
pub(crate) struct WireLatestCalls {
    host: String,
    service: String,
    /// Each instance with the age of the call in milliseconds, and its run unless it was answered.
    listed: Vec<(String, u32, Option<WireRun>)>,
}

#[derive(Serialize, Deserialize)]
struct WireRun {
    lasted_ms: u64,
    first_host: Option<String>,
    calls: WireCounts,
    is_confirmed: bool,
    is_slow: bool,
}

/// The good, failed and slow calls, in hundredths.
type WireCounts = [u32; 3];

impl WireInstances {
    pub(crate) fn of(host: &HostId, service: &ServiceName, evidence: &Evidence) -> Self {
        let listed = evidence
            .listed
            .iter()
            .map(|(name, of)| (name.to_string(), to_wire(of.counts), of.run.try_into().unwrap_or(u8::MAX)));
        let (host, service) = (host.as_str().to_owned(), service.for_peers().into_owned());
        Self { host, service, listed: listed.collect(), rest: to_wire(evidence.rest) }
    }

    /// Returns `None` if it is malformed.
    pub(crate) fn into_news(self, has_queue: bool) -> Option<GossipNews> {
        let Self { host, service, listed, rest } = self;
        if !is_valid(&host, listed.iter().map(|(name, ..)| name)) {
            return None;
        }
        let listed = listed
            .into_iter()
            .map(|(name, of, run)| (name.into(), InstanceEvidence { counts: from_wire(of), run: run.into() }));
        let evidence = Evidence { listed: listed.collect(), rest: from_wire(rest), has_queue };
        Some(GossipNews::Instances {
            host: HostId::new(&host),
            service: ServiceName::from_peer(&service).ok()?,
            evidence,
        })
    }
}

impl WireFaults {
    pub(crate) fn of(host: &HostId, service: &ServiceName, faults: &Faults) -> Self {
        let listed = faults.iter().map(|(name, counts)| (name.to_string(), to_wire(*counts))).collect();
        Self { host: host.as_str().to_owned(), service: service.for_peers().into_owned(), listed }
    }

    /// Returns `None` if it is malformed.
    pub(crate) fn into_news(self) -> Option<GossipNews> {
        let Self { host, service, listed } = self;
        let service = ServiceName::from_peer(&service).ok()?;
        is_valid(&host, listed.iter().map(|(name, _)| name)).then(|| {
            let faults = listed.into_iter().map(|(name, counts)| (name.into(), from_wire(counts))).collect();
            GossipNews::Faults { host: HostId::new(&host), service, faults }
        })
    }
}

impl WireLatestCalls {
    pub(crate) fn of(host: &HostId, service: &ServiceName, calls: LatestCalls) -> Self {
        let listed = calls.into_iter().map(|(name, LatestCall { ago, run })| {
            (name.to_string(), millis(ago).try_into().unwrap_or(u32::MAX), run.map(WireRun::of))
        });
        Self { host: host.as_str().to_owned(), service: service.for_peers().into_owned(), listed: listed.collect() }
    }

    /// Returns `None` if it is malformed.
    pub(crate) fn into_news(self) -> Option<GossipNews> {
        let Self { host, service, listed } = self;
        let service = ServiceName::from_peer(&service).ok()?;
        let are_hosts_valid =
            listed.iter().filter_map(|(_, _, run)| run.as_ref()?.first_host.as_deref()).all(is_valid_name);
        (are_hosts_valid && is_valid(&host, listed.iter().map(|(name, ..)| name))).then(|| {
            let calls = listed.into_iter().map(|(name, ago_ms, run)| {
                (
                    name.into(),
                    LatestCall { ago: Duration::from_millis(ago_ms.into()), run: run.map(WireRun::into_report) },
                )
            });
            GossipNews::LatestCalls { host: HostId::new(&host), service, calls: calls.collect() }
        })
    }
}

impl WireRun {
    fn of(RunReport { lasted, first_host, calls, is_confirmed, is_slow }: RunReport) -> Self {
        let first_host = first_host.map(|host| host.as_str().to_owned());
        Self { lasted_ms: millis(lasted), first_host, calls: to_wire(calls), is_confirmed, is_slow }
    }

    fn into_report(self) -> RunReport {
        let Self { lasted_ms, first_host, calls, is_confirmed, is_slow } = self;
        let (lasted, first_host) = (Duration::from_millis(lasted_ms), first_host.as_deref().map(HostId::new));
        RunReport { lasted, first_host, calls: from_wire(calls), is_confirmed, is_slow }
    }
}

fn is_valid<'a>(host: &str, mut instances: impl ExactSizeIterator<Item = &'a String>) -> bool {
    is_valid_name(host) && instances.len() <= LISTED_MAX && instances.all(|name| is_instance(name))
}

fn to_wire(Counts { good, failed, slow }: Counts) -> WireCounts {
    [good, failed, slow].map(|calls| (calls * 100.0).round() as u32)
}

fn from_wire(counts: WireCounts) -> Counts {
    let [good, failed, slow] = counts.map(|hundredths| f64::from(hundredths) / 100.0);
    Counts { good, failed, slow }
}
