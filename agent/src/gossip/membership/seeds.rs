//! Seed peers: literal addresses, and names that are resolved periodically.
//!
//! A name may cover many hosts, fail to resolve at startup, or change later. So names are resolved for as long as the
//! agent runs. Chitchat's own resolver would delay its start and run in an unsupervised task.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::sync::watch;

/// The configured seeds, split into addresses and names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Seeds {
    /// Written as addresses.
    pub(crate) addresses: Vec<SocketAddr>,
    /// Names with ports.
    pub(crate) names: Vec<String>,
}

/// A configured seed and its addresses, which are empty if the name does not resolve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seed {
    pub(crate) written: String,
    pub(crate) addresses: Vec<SocketAddr>,
}

impl Seed {
    /// Whether the seed refers only to this agent, as happens when all hosts share one list. A host's own name often
    /// resolves to loopback on that host.
    pub(crate) fn is_only(&self, here: SocketAddr) -> bool {
        let is_here = |at: &SocketAddr| *at == here || at.ip().is_loopback() && !here.ip().is_loopback();
        !self.addresses.is_empty() && self.addresses.iter().all(is_here)
    }
}

impl Seeds {
    /// Returns the literal seeds followed by `resolved`.
    pub(crate) fn with(&self, resolved: &[Seed]) -> Vec<Seed> {
        let written = self.addresses.iter().map(|at| Seed { written: at.to_string(), addresses: vec![*at] });
        written.chain(resolved.iter().cloned()).collect()
    }

    pub(crate) fn of(seeds: &[String]) -> Self {
        let mut reported = Self::default();
        for seed in seeds {
            match seed.parse() {
                Ok(address) => reported.addresses.push(address),
                Err(_) => reported.names.push(seed.clone()),
            }
        }
        reported
    }
}

/// Resolves the names periodically and publishes each result. `here` is this agent's advertised address.
pub(crate) async fn resolve(names: Vec<String>, here: SocketAddr, resolved: watch::Sender<Vec<Seed>>) {
    if names.is_empty() {
        return std::future::pending().await;
    }
    // Each name is logged once, and again only if it has resolved in between.
    let mut unresolved = BTreeSet::new();
    let mut is_warned = false;
    loop {
        let mut seeds = Vec::new();
        for name in &names {
            let mut addresses = Vec::new();
            match lookup_host(name).await {
                Ok(found) => {
                    addresses = select(found.collect(), here);
                    unresolved.remove(name);
                }
                Err(error) if unresolved.insert(name) => {
                    tracing::warn!(seed = %name, %error, "cannot resolve a seed's name; retrying");
                }
                Err(_) => {}
            }
            seeds.push(Seed { written: name.clone(), addresses });
        }
        let mut addresses = seeds.iter().flat_map(|seed| &seed.addresses);
        let is_lost = addresses.clone().all(|seed| *seed == here);
        // The configuration already rejects such a seed if it is a literal address.
        let beyond = addresses.find(|seed| here.ip().is_loopback() && !seed.ip().is_loopback());
        if let Some(seed) = beyond.filter(|_| !std::mem::replace(&mut is_warned, true)) {
            tracing::warn!(
                %seed, listen = %here,
                "a seed is not on loopback, but this agent gossips only there: set gossip.listen and a keyring"
            );
        }
        let pause = if is_lost { RETRY } else { REFRESH };
        resolved.send_replace(seeds);
        tokio::time::sleep(pause).await;
    }
}

/// Selects the addresses to contact: those of this agent's address family, if the name has any.
fn select(mut found: Vec<SocketAddr>, here: SocketAddr) -> Vec<SocketAddr> {
    let is_same_family = |address: &SocketAddr| address.is_ipv4() == here.is_ipv4();
    if found.iter().any(is_same_family) {
        found.retain(is_same_family);
    }
    found.truncate(PER_NAME_MAX);
    found
}

/// Most addresses taken from one name: any of them leads to all the others.
const PER_NAME_MAX: usize = 16;

/// The retry delay while no name resolves to another host.
const RETRY: Duration = Duration::from_secs(5);

/// The refresh interval: a typical DNS TTL for a changing set of hosts.
const REFRESH: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_names_are_told_apart() {
        let seeds = Seeds::of(&["10.0.0.1:7".to_owned(), "agents.local:7".to_owned(), "[::1]:7".to_owned()]);
        assert_eq!(seeds.addresses, ["10.0.0.1:7".parse().unwrap(), "[::1]:7".parse().unwrap()]);
        assert_eq!(seeds.names, ["agents.local:7"]);
    }

    #[test]
    fn a_seed_that_stands_for_this_agent_and_others_is_a_seed() {
        let seed = |addresses: &[&str]| Seed {
            written: "agents.local:7".to_owned(),
            addresses: addresses.iter().map(|at| at.parse().unwrap()).collect(),
        };
        let here = "10.0.0.1:7".parse().unwrap();
        assert!(seed(&["10.0.0.1:7"]).is_only(here) && seed(&["127.0.1.1:7"]).is_only(here));
        assert!(!seed(&["10.0.0.1:7", "10.0.0.2:7"]).is_only(here) && !seed(&[]).is_only(here));
        assert!(!seed(&["127.0.0.2:7"]).is_only("127.0.0.1:7".parse().unwrap()));
    }

    #[test]
    fn a_dual_stack_name_gives_addresses_of_the_agents_family() {
        let family = |ip: &str| Vec::from_iter((1..=20).map(|port| SocketAddr::new(ip.parse().unwrap(), port)));
        let (v4, v6) = (family("192.0.2.1"), family("2001:db8::1"));
        for (own, other) in [(&v4, &v6), (&v6, &v4)] {
            assert_eq!(select([&other[..], own].concat(), own[0]), own[..PER_NAME_MAX]);
            assert_eq!(select(other.clone(), own[0]), other[..PER_NAME_MAX]);
        }
    }

    #[tokio::test]
    async fn a_name_becomes_addresses() {
        let (reported, mut resolved) = watch::channel(Vec::new());
        let here = SocketAddr::from(([127, 0, 0, 1], 7));
        let resolving = tokio::spawn(resolve(vec!["localhost:7".to_owned()], here, reported));
        let found = resolved.wait_for(|seeds| !seeds.is_empty()).await.unwrap().clone();
        let [Seed { written, addresses }] = &found[..] else { panic!("{found:?}") };
        assert!(written == "localhost:7" && !addresses.is_empty());
        assert!(addresses.iter().all(|address| address.ip().is_loopback() && address.port() == 7));
        resolving.abort();
    }
}
