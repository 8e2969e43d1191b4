//! The wire format of a host's evidence on the instances of a service, and of the faults that accompany it.

use serde::{Deserialize, Serialize};

use super::digest::is_valid_name;
use crate::core::instances::{Counts, Evidence, Faults, InstanceEvidence, LISTED_MAX, is_instance};
use crate::core::name::{HostId, ServiceName};
use crate::mail::GossipNews;

#[derive(Serialize, Deserialize)]
pub(crate) struct WireInstances {
    host: String,
    service: String,
    /// Each instance with its run of failures.
    listed: Vec<(String, WireCounts, u8)>,
    rest: WireCounts,
}

/// A message of its own, which agents of 0.2.2 drop.
#[derive(Serialize, Deserialize)]
pub(crate) struct WireFaults {
    host: String,
    service: String,
    listed: Vec<(String, WireCounts)>,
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
