//! More incarnations than chitchat can list, announced by a peer that stands for the rest of a large cluster.

use std::net::{Ipv6Addr, SocketAddr};
use std::ops::Range;

use chitchat::ChitchatId;

use super::cluster::{Agent, digest, key};
use super::fabric::Fabric;
use super::hostile::{Insider, syn, syn_of};
use crate::core::breaker::state::StateKind;
use crate::core::digest::Liveness;
use crate::gossip::roster::listing::Listing;
use crate::gossip::wire::compact::decompress;

/// A SYN that lists hosts with the longest ids and IPv6 addresses.
fn longest(hosts: Range<u16>, incarnation: u64, heartbeat: u64) -> Vec<u8> {
    let address = SocketAddr::from((Ipv6Addr::LOCALHOST, 6_666));
    syn_of(hosts.map(|host| ChitchatId::new(format!("{host:064}"), incarnation, address)), heartbeat)
}

#[tokio::test(start_paused = true)]
#[ignore = "needs an optimized build"]
async fn restarts_of_500_hosts_leave_gossip_and_the_state_of_running_peers_intact() {
    let fabric = Fabric::default();
    let [mut a, b, mut c] = Agent::three(&fabric, Some(&key(1)));
    b.publish([digest("payments", StateKind::Open, 20, 12)]);
    a.until(|seen| seen.heard("b", "payments").and(seen.live(["b", "c"]))).await;
    let insider = Insider::new(&fabric, key(1));
    for incarnation in 1..=3 {
        for heartbeat in 1..=6 {
            insider.send(&a, &longest(0..497, incarnation, heartbeat)).await;
            assert!(a.now().heard("b", "payments").and(a.now().live(["b", "c"])).is_some());
        }
        let current = a.now().members.iter().filter(|member| member.incarnation == incarnation).count();
        assert!(current >= 497, "{current} in incarnation {incarnation}");
    }
    assert!(a.counted("gossip_members_evicted") >= 900);
    a.publish([digest("cart", StateKind::Open, 20, 12)]);
    b.publish([]);
    c.until(|seen| seen.heard("a", "cart")).await;
    a.until(|seen| seen.heard("b", "payments").is_none().then_some(())).await;
    let mut d = Agent::start(&fabric, "d", 1, Some(key(1)));
    d.until(|seen| seen.heard("a", "cart").and(seen.live(["a", "b", "c"]))).await;
    for agent in [&a, &b, &c, &d] {
        assert_eq!((agent.counted("gossip_deaths"), agent.counted("gossip_unreadable")), (0, 0));
        assert_eq!((agent.raised(), agent.amiss()), (vec![], vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn more_running_hosts_than_fit_raise_a_notice_while_it_lasts() {
    let fabric = Fabric::default();
    let mut a = Agent::start(&fabric, "a", 1, Some(key(1)));
    let insider = Insider::new(&fabric, key(1));
    for heartbeat in 1..=24 {
        insider.send(&a, &longest(0..540, 1, heartbeat)).await;
        a.now();
    }
    assert_eq!((a.amiss(), a.counted("gossip_size_alarms")), (vec!["limit_members".to_owned()], 1));
    a.until(|seen| seen.members.iter().all(|member| member.liveness == Liveness::Silent).then_some(())).await;
    a.until(|seen| seen.members.iter().all(|member| member.last_contact.as_secs() >= 5).then_some(())).await;
    assert!(!a.amiss().contains(&"limit_members".to_owned()));
    assert_eq!(a.counted("gossip_deaths"), 0);
}

#[tokio::test(start_paused = true)]
async fn the_answer_repeats_declined_entries_so_that_the_peer_does_not_send_their_state() {
    let fabric = Fabric::default();
    let a = Agent::start(&fabric, "a", 1, Some(key(1)));
    let insider = Insider::new(&fabric, key(1));
    let asked = syn(0..1_040);
    let answer = decompress(&insider.exchange(&a, &asked).await).unwrap();
    let [asked, answer] = [&asked, &answer].map(|message| Listing::read(message).unwrap().list);
    assert!(asked.iter().all(|entry| answer.contains(entry)));
    let answer = decompress(&insider.exchange(&a, &syn(0..0)).await).unwrap();
    assert_eq!(Listing::read(&answer).unwrap().list.len(), 1, "none of them has shown a second heartbeat");
}
