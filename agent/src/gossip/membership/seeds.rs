//! Seed peers: literal addresses, and names that are resolved periodically.
//!
//! A name may cover many hosts, fail to resolve at startup, or change later. So names are resolved for as long as the
//! agent runs. Chitchat's own resolver would delay its start and run in an unsupervised task.

use std::collections::BTreeSet;
use std::io;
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

    fn leads_to_cluster(&self, here: SocketAddr, live: &BTreeSet<SocketAddr>) -> bool {
        self.addresses.iter().any(|at| live.contains(at)) || self.is_only(here) && !live.is_empty()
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
///
/// A name that leads to no `live` peer is resolved more often, because its addresses may be stale.
pub(crate) async fn resolve<F: Future<Output = io::Result<Vec<SocketAddr>>>>(
    names: Vec<String>,
    here: SocketAddr,
    live: watch::Receiver<BTreeSet<SocketAddr>>,
    resolved: watch::Sender<Vec<Seed>>,
    lookup: impl Fn(String) -> F,
) {
    if names.is_empty() {
        return std::future::pending().await;
    }
    let mut seeds: Vec<_> = names.into_iter().map(|written| Seed { written, addresses: Vec::new() }).collect();
    // Each name is logged once, and again only if it has resolved in between.
    let mut unresolved = BTreeSet::new();
    let mut is_warned = false;
    for round in (0..REFRESH.as_secs() / RETRY.as_secs()).cycle() {
        for seed in &mut seeds {
            if round > 0 && seed.leads_to_cluster(here, &live.borrow()) {
                continue;
            }
            let found = lookup(seed.written.clone()).await;
            match &found {
                Ok(_) => _ = unresolved.remove(&seed.written),
                Err(error) if unresolved.insert(seed.written.clone()) => {
                    tracing::warn!(seed = %seed.written, %error, "cannot resolve a seed's name; retrying");
                }
                Err(_) => {}
            }
            seed.addresses = select(found.unwrap_or_default(), here);
        }
        // The configuration already rejects such a seed if it is a literal address.
        let mut addresses = seeds.iter().flat_map(|seed| &seed.addresses);
        let beyond = addresses.find(|seed| here.ip().is_loopback() && !seed.ip().is_loopback());
        if let Some(seed) = beyond.filter(|_| !std::mem::replace(&mut is_warned, true)) {
            tracing::warn!(
                %seed, listen = %here,
                "a seed is not on loopback, but this agent gossips only there: set gossip.listen and a keyring"
            );
        }
        resolved.send_replace(seeds.clone());
        tokio::time::sleep(RETRY).await;
    }
}

/// Asks the system's resolver.
pub(crate) async fn lookup(name: String) -> io::Result<Vec<SocketAddr>> {
    Ok(lookup_host(name).await?.collect())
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

/// The retry delay for a name that leads to no live peer.
const RETRY: Duration = Duration::from_secs(5);

/// The refresh interval: a typical DNS TTL for a changing set of hosts.
const REFRESH: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::future::ready;

    use tokio::time::Instant;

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
        let found = lookup("localhost:7".to_owned()).await.unwrap();
        assert!(!found.is_empty() && found.iter().all(|address| address.ip().is_loopback() && address.port() == 7));
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_is_resolved_sooner_unless_it_leads_to_a_live_peer() {
        let [here, peer, stale] = [1, 2, 3].map(|host| SocketAddr::from(([10, 0, 0, host], 7)));
        for (first, live, expected) in [
            (vec![stale], vec![], RETRY),
            (vec![stale, here], vec![], RETRY),
            (vec![stale], vec![peer], RETRY),
            (vec![here], vec![], RETRY),
            (vec![], vec![peer], RETRY),
            (vec![here], vec![peer], REFRESH),
            (vec![stale, peer], vec![peer], REFRESH),
        ] {
            let (began, (reported, mut resolved)) = (Instant::now(), watch::channel(Vec::new()));
            let answer = |_name| ready(Ok(if began.elapsed().is_zero() { first.clone() } else { vec![here, peer] }));
            let peers = watch::channel(live.iter().copied().collect()).1;
            tokio::select! {
                () = resolve(vec!["agents.test:7".to_owned()], here, peers, reported, answer) => unreachable!(),
                _ = resolved.wait_for(|seeds| seeds.iter().any(|seed| seed.addresses == [here, peer])) => {}
            }
            assert_eq!(began.elapsed(), expected, "{first:?} with {live:?}");
        }
    }
}
