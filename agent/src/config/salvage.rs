//! The configuration of an agent that must start although its file is invalid (`--tolerate-invalid-config`).
//!
//! The host's valid settings are kept, because a reload cannot apply them later. No part of the policy is kept: with a
//! key missing, the rest could reject calls that its author meant to allow.

use super::yaml::error::Findings;
use super::yaml::tree::Node;
use super::{Config, ConfigErrors, Given, GivenBy, Overrides, parsed, text_of};

impl Config {
    /// Returns the valid host settings of a file, with the default policy in shadow mode. Gossip is off if its
    /// remaining settings contradict each other.
    ///
    /// # Errors
    /// If the overrides are invalid.
    pub fn salvage(bytes: &[u8], file: &str, overrides: &Overrides) -> Result<Self, ConfigErrors> {
        let tree = text_of(bytes, file).and_then(|text| parsed(&text, file)).unwrap_or_else(|_| Node::nothing());
        let Self { node, socket, http, proxies, gossip, fleet, .. } = Self::read(&tree, file, &mut Findings::default());
        let shadow = Self::load("circuit_breaker: {enforce: 0%}", file)?;
        let config = Self { node, socket, http, proxies, gossip, fleet, is_salvaged: true, ..shadow };
        config.clone().apply(overrides).or_else(|_| {
            let off = Given { text: "off".to_owned(), by: GivenBy::Default };
            Self { fleet: None, ..config }.apply(&Overrides { gossip_listen: Some(off), ..overrides.clone() })
        })
    }

    /// Whether this stands in for an invalid file.
    pub fn is_salvaged(&self) -> bool {
        self.is_salvaged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn salvaged(text: &str) -> Config {
        let listen = Given { text: "10.0.0.5:7373".to_owned(), by: GivenBy::Environment };
        let overrides = Overrides { gossip_listen: Some(listen), ..Overrides::default() };
        Config::salvage(text.as_bytes(), "test.yaml", &overrides).unwrap()
    }

    #[test]
    fn valid_host_settings_are_kept_and_the_policy_is_not() {
        let config = salvaged(
            "socket: {trust_other_containers: false}\ngossip: {keyring: /keys, intervall: 1s}\n\
             unknown_services: refuse\nservices: {pay: {}}",
        );
        assert!(config.gossip.on.value && !config.socket.trust_other_containers.value);
        assert_eq!((config.names().count(), config.unknown_services.value), (0, crate::config::UnknownServices::Admit));
    }

    #[test]
    fn gossip_is_off_without_its_keyring() {
        for text in ["gossip: {keyrnig: /keys}", "gossip: [", ""] {
            assert!(!salvaged(text).gossip.on.value, "{text}");
        }
    }
}
