//! The settings of a gateway: its pool's name, and how it reaches the gateways of other pools.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use super::PlainName;
use super::gossip::GossipSettings;
use super::source::{Source, Sourced};
use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;

/// What makes an agent a gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FleetSettings {
    pub pool: Sourced<PlainName>,
    /// The gossip between gateways. Its cluster name and interval are fixed.
    pub gossip: GossipSettings,
}

impl FleetSettings {
    /// The settings of a gateway of this pool, on loopback.
    fn of(pool: PlainName) -> Self {
        let gossip = GossipSettings {
            listen: Sourced::default(SocketAddr::from((Ipv4Addr::LOCALHOST, PORT))),
            cluster: Sourced::default(PlainName::constant("breakerd-fleet")),
            interval: Sourced::default(INTERVAL),
            ..GossipSettings::default()
        };
        Self { pool: Sourced::default(pool), gossip }
    }

    /// Returns `None` for a missing or empty section.
    pub(crate) fn read(found: Option<&Found<'_>>, findings: &mut Findings) -> Option<Self> {
        let found = found?;
        let section = found.section(KEYS, findings);
        let pool = Sourced::read(&section, "pool", None, findings, Some);
        if section.found("pool").is_none() && KEYS.iter().any(|key| section.found(key).is_some()) {
            found.complain(findings, "expected the key pool, with the name of this host's region");
        }
        let mut settings = Self::of(pool.value?);
        settings.pool.source = pool.source;
        settings.gossip.read_addresses(&section, findings);
        Some(settings)
    }

    /// Reports settings that contradict each other or those of the pool's gossip.
    pub(crate) fn check(&self, pool: &GossipSettings, findings: &mut Findings) {
        let (listen, source) = (self.gossip.listen.value, self.gossip.listen.source);
        if !pool.on.value {
            self.pool.source.complain(findings, "fleet.pool", "a gateway needs gossip, which is off".to_owned());
        } else if listen == pool.listen.value && listen.port() != 0 {
            let source = if source == Source::Default { pool.listen.source } else { source };
            source.complain(findings, "fleet.listen", format!("{listen} is also gossip.listen; choose another port"));
        }
        self.gossip.check("fleet", findings);
    }
}

const KEYS: &[&str] = &["pool", "listen", "advertise", "seeds", "keyring"];

const PORT: u16 = 7375;

/// Twice a pool's interval. A gateway is then silent after 6 s, which suits a wide-area link.
const INTERVAL: Duration = Duration::from_secs(1);
