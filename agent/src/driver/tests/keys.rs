//! Key changes that could split the cluster or get lost in a restart.

use breaker_client::wire::{KeyChange, KeyText};

use super::*;
use crate::core::digest::Liveness;
use crate::core::members::{AgentInfo, MemberView};
use crate::core::name::HostId;
use crate::mail::GossipNews;
use crate::seal::keyring::{Keyring, Ring};

/// A host and its peer `b`. Both seal with the first key, and an operator has installed the second.
struct Pair {
    fixture: Fixture,
    peer: Ring,
    second: Keyring,
}

fn keyring(seed: u8) -> Keyring {
    Keyring::generate(&mut StdRng::from_seed([seed; 32]))
}

impl Pair {
    fn new() -> Self {
        let (mut ring, second) = (Ring::of(&keyring(1)), keyring(2));
        ring.install(second.sealing()).unwrap();
        let mut fixture = Fixture::start("", GossipHealth::Running);
        fixture.driver = fixture.driver.with_keys(Some(ring.clone()));
        let mut pair = Self { fixture, peer: ring, second };
        pair.see_peer(Liveness::Live, false);
        pair
    }

    fn see_peer(&mut self, liveness: Liveness, is_unsaved: bool) {
        let (node, address) = (HostId::new("b"), "127.0.0.1:9".parse().unwrap());
        let agent = Some(AgentInfo { is_unsaved, ..AgentInfo::default() });
        let last_contact = Duration::ZERO;
        let view = MemberView { node, zone: None, address, incarnation: 1, liveness, last_contact, digests: 0, agent };
        self.fixture.receive(GossipNews::Members(vec![view]));
        self.fixture.receive(GossipNews::Keys { host: HostId::new("b"), status: self.peer.status(true) });
    }

    fn id(&self) -> String {
        self.second.sealing().id().to_string()
    }

    /// Returns the text of the refusal, if the change is refused.
    fn change(&mut self, change: KeyChange, force: bool) -> Option<String> {
        match self.fixture.question(Some(0), None, Request::ChangeKeys { change, force }) {
            Response::Failed(failure) => Some(failure.text),
            _ => None,
        }
    }

    /// How many keys open datagrams.
    fn accepted(&mut self) -> usize {
        self.fixture.pass(SECOND);
        let keys = self.fixture.published.borrow().keys.clone().unwrap();
        keys.ring.keyring_with(&keys.retiring).keys().count()
    }
}

#[test]
fn a_key_is_not_removed_while_a_member_that_has_it_is_unreachable() {
    let mut pair = Pair::new();
    let remove = KeyChange::Remove { id: pair.id() };
    pair.see_peer(Liveness::Silent, false);
    assert!(pair.change(remove.clone(), false).unwrap().contains("lock out b (silent)"));
    pair.fixture.receive(GossipNews::Members(Vec::new()));
    assert!(pair.change(remove.clone(), false).is_some(), "gossip has forgotten it, but it may return");
    assert_eq!(pair.change(remove, true), None);
    assert_eq!(pair.accepted(), 1);
}

#[test]
fn a_removed_key_is_accepted_until_every_member_has_followed() {
    let mut pair = Pair::new();
    assert_eq!(pair.change(KeyChange::Remove { id: pair.id() }, false), None);
    assert_eq!(pair.accepted(), 2);
    pair.peer.remove(pair.second.sealing().id()).unwrap();
    pair.see_peer(Liveness::Live, false);
    assert_eq!(pair.accepted(), 1);
}

#[test]
fn a_key_that_a_member_cannot_save_is_not_used() {
    let mut pair = Pair::new();
    pair.see_peer(Liveness::Live, true);
    assert!(pair.change(KeyChange::Use { id: pair.id() }, false).unwrap().contains("b (cannot save)"));
}

#[test]
fn a_change_is_published_only_after_its_save() {
    let mut pair = Pair::new();
    pair.fixture.driver.engine.outlets.save = Some(Arc::default());
    let mut root = pair.fixture.connect(Some(0));
    let change = KeyChange::Install { keyring: KeyText(keyring(3).to_string()) };
    pair.fixture.send(&mut root, [Request::ChangeKeys { change, force: false }]);
    assert_eq!(pair.accepted(), 2);
    let page = pair.fixture.driver.saved(pair.fixture.now, &SavePart::Commands);
    assert_eq!(page.keys.unwrap().keyring().keys().count(), 3);
    pair.fixture.driver.apply(pair.fixture.now, Mail::Saved { revision: page.revision, result: Ok(()) });
    assert_eq!(pair.accepted(), 3);
}

#[test]
fn a_killed_host_raises_a_notice_and_blocks_a_removal_until_it_is_replaced() {
    let mut pair = Pair::new();
    let successor = MemberView { node: HostId::new("c"), ..pair.fixture.driver.engine.members.peers()[0].clone() };
    let remove = KeyChange::Remove { id: pair.id() };
    for (members, is_missing) in [(vec![], true), (vec![successor], false)] {
        for _ in 0..4 {
            pair.fixture.receive(GossipNews::Members(members.clone()));
            pair.fixture.pass(SECOND * 60);
        }
        pair.fixture.receive(GossipNews::Keys { host: HostId::new("c"), status: pair.peer.status(true) });
        let notices = pair.fixture.driver.engine.notices.list();
        assert_eq!(notices.iter().any(|notice| notice.code == "hosts_missing"), is_missing);
        assert_eq!(pair.change(remove.clone(), false).is_some(), is_missing);
    }
}

#[test]
fn key_changes_are_refused_while_a_peer_awaits_hosts() {
    let mut pair = Pair::new();
    let agent = Some(AgentInfo { awaits_hosts: true, ..AgentInfo::default() });
    let peer = MemberView { agent, ..pair.fixture.driver.engine.members.peers()[0].clone() };
    pair.fixture.receive(GossipNews::Members(vec![peer]));
    assert!(pair.change(KeyChange::Use { id: pair.id() }, false).unwrap().contains("run the command on b"));
    pair.see_peer(Liveness::Live, false);
    assert_eq!(pair.change(KeyChange::Use { id: pair.id() }, false), None);
}
