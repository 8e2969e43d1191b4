//! Tests agents that are separated by a pause, a suspend or a partition, or that never met: how they reconnect, how
//! much traffic that takes, and which notices they raise meanwhile.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, advance, sleep};

use super::cluster::{Agent, INTERVAL, key};
use super::fabric::Fabric;
use crate::clock::Clock;
use crate::storage::peers::SavedPeers;

/// Datagrams all of them send in the next second.
async fn sent_in_a_second(agents: &[Agent]) -> u64 {
    let sent = || agents.iter().map(|agent| agent.counted("seal_sent")).sum::<u64>();
    let before = sent();
    sleep(Duration::from_secs(1)).await;
    sent() - before
}

/// Chitchat's timer makes up for each turn it missed. Here all are paused at once.
#[tokio::test(start_paused = true)]
async fn a_pause_of_any_length_is_followed_by_no_flood() {
    for (away, lives) in [(2, 1), (25, 1), (35, 2), (36_000, 2)] {
        let fabric = Fabric::default();
        let mut agents = Agent::three(&fabric, Some(&key(1)));
        agents[0].until(|seen| seen.live(["b", "c"])).await;
        sleep(Duration::from_secs(1)).await;
        let baseline = sent_in_a_second(&agents).await;
        advance(Duration::from_secs(away)).await;
        let after = sent_in_a_second(&agents).await;
        // A new incarnation repeats its handshakes. Making up for the missed turns would give a factor above `away`.
        let factor = if lives == 1 { 2 } else { 4 };
        assert!(after <= baseline * factor, "{after} datagrams after {away} s away, {baseline} before");
        agents[0].until(|seen| seen.member("b").filter(|b| b.incarnation == lives)).await;
        agents[0].until(|seen| seen.live(["b", "c"])).await;
        for agent in &agents {
            assert_eq!((agent.counted("gossip_away"), agent.counted("gossip_deaths")), (1, 0));
            assert_eq!(agent.amiss(), [""; 0]);
        }
    }
}

static SLEPT: AtomicU64 = AtomicU64::new(0);

/// The runtime's clock, which stands still while the host sleeps, and the sleep.
fn with_sleep() -> Duration {
    static BEGUN: OnceLock<Instant> = OnceLock::new();
    BEGUN.get_or_init(Instant::now).elapsed() + Duration::from_secs(SLEPT.load(Ordering::Relaxed))
}

#[tokio::test(start_paused = true)]
async fn a_host_that_slept_begins_anew() {
    let fabric = Fabric::default();
    let mut a = Agent::start(&fabric, "a", 1, Some(key(1)));
    let mut b = Agent::with_clock(&fabric, "b", Clock::reading(with_sleep));
    b.until(|seen| seen.live(["a"])).await;
    sleep(Duration::from_secs(1)).await;
    SLEPT.store(3_600, Ordering::Relaxed);
    a.until(|seen| seen.member("b").filter(|b| b.incarnation == 2)).await;
    b.until(|seen| seen.live(["a"])).await;
    assert_eq!(b.counted("gossip_away"), 1);
}

/// Chitchat forgets the dead after ten minutes, and then speaks with seeds alone.
#[tokio::test(start_paused = true)]
#[ignore = "needs an optimized build"]
async fn a_cut_of_an_hour_heals_within_seconds_without_a_living_seed() {
    let fabric = Fabric::default();
    let [a, mut b, mut c] = Agent::three(&fabric, Some(&key(1)));
    b.until(|seen| seen.live(["a", "c"])).await;
    c.until(|seen| seen.live(["a", "b"])).await;
    a.kill().await;
    fabric.freeze(true);
    for _ in 0..3_600 {
        sleep(Duration::from_secs(1)).await;
        b.now();
        c.now();
    }
    assert_eq!((b.now().members.len(), b.amiss()), (0, vec!["peers_missing".to_owned()]));
    fabric.freeze(false);
    let healed = Instant::now();
    b.until(|seen| seen.live(["c"])).await;
    c.until(|seen| seen.live(["b"])).await;
    assert!(healed.elapsed() <= Duration::from_secs(5), "{:?}", healed.elapsed());
    sleep(Duration::from_secs(1)).await;
    assert_eq!(b.amiss(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_departed_peer_is_not_contacted() {
    let fabric = Fabric::default();
    let [a, mut b, c] = Agent::three(&fabric, Some(&key(1)));
    b.until(|seen| seen.live(["a", "c"])).await;
    for agent in [a, c] {
        agent.shut_down().await;
    }
    for _ in 0..700 {
        sleep(Duration::from_secs(1)).await;
        b.now();
    }
    fabric.record();
    sleep(Duration::from_secs(60)).await;
    assert!(!fabric.recorded_to("127.0.0.1:1".parse().unwrap()).is_empty(), "the seed is");
    assert_eq!(fabric.recorded_to("127.0.0.1:3".parse().unwrap()).len(), 0);
    assert_eq!(b.amiss(), [""; 0]);
}

/// Neither can tell the other why it is not heard; each says what it sees.
#[tokio::test(start_paused = true)]
async fn two_that_never_meet_say_why_and_one_alone_says_nothing() {
    for (keys, first, second) in [
        ([Some(key(1)), Some(key(2))], "keys_differ", "seeds_unreached"),
        ([Some(key(1)), None], "keys_differ", "seeds_unreached"),
        ([None, Some(key(2))], "keys_differ", "seeds_unreached"),
    ] {
        let fabric = Fabric::default();
        let [of_a, of_b] = keys;
        let a = Agent::start(&fabric, "a", 1, of_a);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(a.amiss(), [""; 0], "its only seed is itself");
        let b = Agent::start(&fabric, "b", 1, of_b);
        sleep(INTERVAL * 30).await;
        assert_eq!((a.amiss(), b.amiss()), (vec![first.to_owned()], vec![second.to_owned()]));
    }
}

/// Agents a and b are separate clusters. The previous run knew a, through a seed on port 7 that is gone.
#[tokio::test(start_paused = true)]
async fn saved_peers_are_used_unless_the_host_has_moved() {
    for (cluster, seed, expected) in [("test", 7, "a"), ("test", 8, "a"), ("test", 2, "b"), ("other", 7, "")] {
        let fabric = Fabric::default();
        let [a, _b] = [("a", 1), ("b", 2)].map(|(node, port)| Agent::start_at(&fabric, node, port, 1, None, &[]));
        let saved =
            SavedPeers { cluster: cluster.into(), seeds: ["127.0.0.1:7".into()].into(), addresses: [a.address].into() };
        let mut z = Agent::with_saved(&fabric, &format!("127.0.0.1:{seed}"), saved);
        sleep(Duration::from_secs(20)).await;
        assert_eq!(String::from_iter(z.now().members.iter().map(|member| member.node.as_str())), expected);
        assert_eq!(a.counted("seal_received") > 0, expected == "a");
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_cannot_send_has_a_notice_until_it_can() {
    let fabric = Fabric::default();
    let [a, _b, mut c] = Agent::three(&fabric, None);
    c.until(|seen| seen.live(["a", "b"])).await;
    fabric.mute(Some(c.address));
    sleep(Duration::from_secs(15)).await;
    assert_eq!((a.amiss(), c.amiss()), (vec![], vec!["gossip_unanswered".to_owned()]));
    for second in 15..90 {
        sleep(Duration::from_secs(1)).await;
        assert!(!c.amiss().is_empty(), "after {second} s");
    }
    fabric.mute(None);
    sleep(Duration::from_secs(45)).await;
    assert_eq!(c.amiss(), [""; 0]);
}

/// Chitchat no longer lists the earlier run then, but it still hides the new one.
#[tokio::test(start_paused = true)]
async fn a_name_that_returns_after_six_minutes_with_a_lower_incarnation_is_seen() {
    let fabric = Fabric::default();
    let (mut a, b) = (Agent::start(&fabric, "a", 1, None), Agent::start(&fabric, "b", 9, None));
    a.until(|seen| seen.live(["b"])).await;
    b.kill().await;
    sleep(Duration::from_secs(360)).await;
    let _b = Agent::start_at(&fabric, "b", 5, 1, None, &["127.0.0.1:1"]);
    a.until(|seen| seen.member("b").filter(|b| b.is_live() && b.incarnation == 10)).await;
}
