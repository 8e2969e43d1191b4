//! Raises a notice when two applications use one name for breakers of their own, such as resilience4j's `default`.
//!
//! They probably mean different services, and one's outage would reject the other's calls. Peers exchange only hashes.

use std::collections::{BTreeMap, BTreeSet};

use super::Driver;
use crate::core::fnv::Fnv;
use crate::core::name::HostId;
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;
use crate::mail::{CLAIMS_PUBLISHED_MAX, ClaimHashes, ConnectionId};
use crate::notices::{Source, notice};

/// Which applications use which services.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// The application of each connection, by service.
    own: BTreeMap<(ServiceName, ConnectionId), Box<str>>,
    pub(super) of_peers: BTreeMap<HostId, ClaimHashes>,
}

impl Claims {
    pub(super) fn add(&mut self, connection: ConnectionId, service: &str, application: &str) {
        let Some(service) = ServiceName::parse(service).ok().filter(|_| self.own.len() < CLAIMS_MAX) else { return };
        let application =
            application[..application.floor_char_boundary(APPLICATION_MAX)].replace(char::is_control, " ");
        self.own.insert((service, connection), application.into());
    }

    pub(super) fn disconnect(&mut self, gone: ConnectionId) {
        self.own.retain(|(_, connection), _| *connection != gone);
    }

    /// Returns who else claims a service: an application here, or one on a peer.
    fn rival(&self, service: &ServiceName, applications: &BTreeSet<&str>) -> Option<String> {
        if let Some(other) = applications.iter().nth(1) {
            return Some((*other).to_owned());
        }
        let (service, own) = (hash(service.as_str()), hash(applications.first()?));
        let differs =
            |claims: &ClaimHashes| claims.range((service, 0)..=(service, u32::MAX)).any(|claim| claim.1 != own);
        self.of_peers.iter().find(|(_, claims)| differs(claims)).map(|(host, _)| format!("an application on {host}"))
    }
}

impl Driver {
    /// Raises one notice for all collisions, or clears it. Returns the claims to publish.
    pub(super) fn review_claims(&mut self, now: MonoTime) -> ClaimHashes {
        let mut by_service: BTreeMap<&ServiceName, BTreeSet<&str>> = BTreeMap::new();
        for ((service, _), application) in &self.claims.own {
            by_service.entry(service).or_default().insert(application);
        }
        by_service.retain(|service, _| !self.engine.config.is_shared(service));
        let raised = by_service.iter().find_map(|(service, applications)| {
            let (first, rival) = (applications.first()?, self.claims.rival(service, applications)?);
            let text = format!(
                "{first} and {rival} both have a breaker named {service}, so the failures of one reject the calls of the \
                 other. Give each application its own breakerd.namespace, or set shared: true if they mean one service"
            );
            Some(notice("name_collision", text))
        });
        self.engine.notices.update(Source::Claims, raised.into_iter().collect(), now);
        let hashes = by_service.iter().flat_map(|(service, applications)| {
            applications.iter().map(|application| (hash(service.as_str()), hash(application)))
        });
        // The lowest hashes are the same services on all hosts.
        hashes.collect::<ClaimHashes>().into_iter().take(CLAIMS_PUBLISHED_MAX).collect()
    }
}

fn hash(name: &str) -> u32 {
    Fnv::of(name.as_bytes()).mixed() as u32
}

/// All are reviewed every second. Further claims are not checked.
const CLAIMS_MAX: usize = 4_096;

/// In bytes.
const APPLICATION_MAX: usize = 200;
