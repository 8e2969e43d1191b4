//! Gossip is made to die, by bytes that do nothing without the key: it is said within a second, the breakers work on,
//! and gossip comes back.

use std::io::ErrorKind;
use std::net::UdpSocket;

use breaker_agent::seal::keyring::Keyring;
use breaker_client::wire::GossipHealth;
use breaker_tests::abuse::{deadly_acknowledgement, forgeries, refused};
use breaker_tests::harness::{Cluster, policy, wait_for};

use crate::scenarios::gossip_death::{self, own};

const SEED: u64 = 7;

#[test]
fn an_acknowledgement_that_kills_gossip_does_nothing_without_the_key() {
    let cluster = Cluster::start(2, &policy("failure_threshold: 1, recovery_timeout: 10m"));
    let [victim, other] = &cluster.agents[..] else { panic!("there are two") };
    assert_eq!(other.ctl(&["run", "cart", "--", "false"]).code, 1);
    wait_for("the victim to hear of it", || (!victim.service("cart").peers.is_empty()).then_some(()));
    let ring = Keyring::read(&cluster.ring).expect("a keyring").keyring;
    let stranger = UdpSocket::bind("127.0.0.1:0").expect("loopback has a free port");
    stranger.set_nonblocking(true).expect("a socket can be so");
    let forged = forgeries(&deadly_acknowledgement(&own(victim)), &ring, SEED);
    let before = refused(&victim.status());
    for datagram in &forged {
        stranger.send_to(datagram, victim.gossip_address()).expect("loopback takes every datagram");
    }
    let all = forged.len() as u64;
    wait_for("all of them to be refused", || (refused(&victim.status()) >= before + all).then_some(()));
    let reply = stranger.recv(&mut [0; 1]).map_err(|error| error.kind());
    assert_eq!(reply, Err(ErrorKind::WouldBlock), "a stranger got a reply");
    assert_eq!(refused(&victim.status()), before + all);
    assert_eq!(victim.counter("gossip_deaths"), 0);
    assert_eq!(victim.status().agent.gossip, GossipHealth::Running);
    assert_eq!(victim.service("cart").peers.len(), 1);
    wait_for("both to hear each other", || cluster.is_whole().then_some(()));
}

#[test]
fn failed_gossip_is_reported_and_restarts_while_breakers_work() {
    gossip_death::failed_gossip_is_reported_and_restarts_while_breakers_work();
}
