//! Which problem gives which notice, and that a working cluster gives none.

use super::*;
use crate::seal::keyring::KeyId;

fn address(host: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, host], 7_373))
}

fn seed(host: u8) -> Seed {
    Seed { written: address(host).to_string(), addresses: vec![address(host)] }
}

/// An agent past its grace period, without seeds, peers or problems.
fn alone() -> Connectivity<'static> {
    Connectivity {
        node: "web-1",
        here: address(1),
        cluster: "default",
        has_begun: true,
        seeds: Vec::new(),
        answered: Vec::new(),
        live: Vec::new(),
        missing: None,
        is_unanswered: false,
        refused: Vec::new(),
        settings: "sustained 64ms".into(),
        differing_settings: Vec::new(),
        namesake: None,
        excluded: 0,
    }
}

fn codes(connectivity: &Connectivity<'_>) -> Vec<String> {
    connectivity.notices().into_iter().map(|notice| notice.code).collect()
}

#[test]
fn an_agent_without_seeds_and_peers_has_nothing_to_say() {
    assert_eq!(alone().notices(), []);
}

#[test]
fn strangers_cannot_make_a_cluster_that_works_look_broken() {
    let refused: Vec<_> = (9..30).map(|host| (address(host), Refusal::OtherSecret)).collect();
    let well = Connectivity {
        seeds: vec![seed(2), seed(3)],
        answered: vec![address(2), address(3)],
        live: vec![address(2), address(3)],
        refused: refused.clone(),
        ..alone()
    };
    assert_eq!(well.notices(), []);
    let from_a_peer = Connectivity { refused: vec![(address(2), Refusal::OtherSecret)], ..well.clone() };
    assert_eq!(from_a_peer.notices(), [], "who is heard is no trouble, whoever speaks in its name");
    let without = Connectivity { refused, ..alone() };
    assert_eq!(codes(&without), ["keys_differ"], "one sentence, however many they are");
}

#[test]
fn an_agent_that_is_too_old_is_reported_although_it_is_no_seed_and_looks_live() {
    let refused = vec![(address(2), Refusal::TooOld)];
    assert_eq!(codes(&Connectivity { live: vec![address(2), address(3)], refused, ..alone() }), ["versions_differ"]);
}

#[test]
fn a_seed_that_cannot_be_understood_is_told_with_the_reason_first() {
    for (why, code, words) in [
        (Refusal::UnknownKey(KeyId(7)), "keys_differ", "key 00000007, which is not in this agent's keyring"),
        (Refusal::OtherChoice(KeyId(7)), "keys_differ", "`breakerctl keys use 00000007` on this host"),
        (Refusal::OtherSecret, "keys_differ", "different keys with the same ID"),
        (Refusal::Sealed, "keys_differ", "set gossip.keyring on this host"),
        (Refusal::Unsealed, "keys_differ", "set gossip.keyring on that host"),
        (Refusal::NotUnderstood, "versions_differ", "run the same release"),
        (Refusal::Unheard, "answers_lost", "from 10.0.0.1:7373 to 10.0.0.2:7373"),
        (Refusal::OtherCluster(Some("prod".to_owned())), "clusters_differ", "cluster prod and this agent to default"),
        (Refusal::OtherCluster(None), "clusters_differ", "another cluster"),
    ] {
        let connectivity = Connectivity {
            seeds: vec![seed(2), seed(3)],
            answered: vec![address(3)],
            live: vec![address(3)],
            refused: vec![(address(2), why)],
            ..alone()
        };
        let notices = connectivity.notices();
        assert_eq!(codes(&connectivity), [code, "seeds_unreached"]);
        assert!(notices[0].text.contains("10.0.0.2:7373") && notices[0].text.contains(words), "{}", notices[0].text);
    }
}

#[test]
fn seeds_that_never_answered_are_counted_and_named() {
    let name = |name: &str| Seed { written: name.to_owned(), addresses: Vec::new() };
    let seeds = vec![seed(2), name("agents.local:7373"), seed(3)];
    let connectivity = Connectivity { seeds, answered: vec![address(3)], ..alone() };
    let text = connectivity.notices().remove(0).text;
    assert!(
        text.starts_with(
            "1 of 3 seeds have responded; no response from 10.0.0.2:7373, agents.local:7373 (name not found): "
        ),
        "{text}"
    );
    let begins = Connectivity { has_begun: false, ..connectivity };
    assert_eq!(begins.notices(), [], "others may start later");
    let many = Connectivity { seeds: (2..=6).map(seed).collect(), ..alone() };
    assert!(many.notices()[0].text.contains("10.0.0.4:7373, 2 more: "), "{}", many.notices()[0].text);
    let here = SocketAddr::from(([127, 0, 0, 1], 7_373));
    let on_loopback = Connectivity { here, seeds: vec![seed(2)], ..alone() };
    assert!(on_loopback.notices()[0].text.contains("not on loopback"));
}

#[test]
fn peers_that_are_all_missing_and_a_namesake_are_told() {
    let missing = Missing { peers: 4, since: Duration::from_millis(90_007) };
    let text = Connectivity { missing: Some(missing), ..alone() }.notices().remove(0).text;
    assert!(text.starts_with("none of the 4 known peers is reachable (last contact 1m 30s ago)"), "{text}");
    assert_eq!(codes(&Connectivity { namesake: Some(address(7)), ..alone() }), ["name_taken"]);
}

#[test]
fn settings_that_should_be_the_same_are_named_where_they_are_not() {
    let others = ["b", "c"].map(|node| (HostId::new(node), Arc::from("sustained 256ms")));
    let connectivity = Connectivity { differing_settings: others.into(), ..alone() };
    let [Reason { code, text }] = &connectivity.notices()[..] else { panic!("{:?}", connectivity.notices()) };
    assert_eq!(code, "settings_differ");
    assert!(
        text.starts_with("b has sustained 256ms (1 more agents also differ), but this agent has sustained 64ms"),
        "{text}"
    );
}
