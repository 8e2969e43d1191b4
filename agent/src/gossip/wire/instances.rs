//! The wire format of a host's evidence on the instances of a service.

use serde::{Deserialize, Serialize};

use super::digest::is_valid_name;
use crate::core::instances::{Counts, Evidence, InstanceEvidence, LISTED_MAX, is_instance};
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

/// The good, failed and slow calls, in hundredths.
type WireCounts = [u32; 3];

impl WireInstances {
    pub(crate) fn of(host: &HostId, service: &ServiceName, evidence: &Evidence) -> Self {
        let counts = |Counts { good, failed, slow }| [good, failed, slow].map(|calls| (calls * 100.0).round() as u32);
        let listed = evidence
            .listed
            .iter()
            .map(|(name, of)| (name.to_string(), counts(of.counts), of.run.try_into().unwrap_or(u8::MAX)));
        let (host, service) = (host.as_str().to_owned(), service.for_peers().into_owned());
        Self { host, service, listed: listed.collect(), rest: counts(evidence.rest) }
    }

    /// Returns `None` if it is malformed.
    pub(crate) fn into_news(self, has_queue: bool) -> Option<GossipNews> {
        let Self { host, service, listed, rest } = self;
        if !is_valid_name(&host) || listed.len() > LISTED_MAX || !listed.iter().all(|(name, ..)| is_instance(name)) {
            return None;
        }
        let counts = |counts: WireCounts| {
            let [good, failed, slow] = counts.map(|hundredths| f64::from(hundredths) / 100.0);
            Counts { good, failed, slow }
        };
        let listed = listed
            .into_iter()
            .map(|(name, of, run)| (name.into(), InstanceEvidence { counts: counts(of), run: run.into() }));
        let evidence = Evidence { listed: listed.collect(), rest: counts(rest), has_queue };
        Some(GossipNews::Instances {
            host: HostId::new(&host),
            service: ServiceName::from_peer(&service).ok()?,
            evidence,
        })
    }
}
