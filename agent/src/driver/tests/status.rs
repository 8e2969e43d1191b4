//! Tests status pages and the member list: each page fits in a frame, each entry appears once, and reading changes
//! nothing.

use std::net::SocketAddr;

use breaker_client::wire::{AgentCodec, FRAME_MAX, Member, Presence};
use bytes::BytesMut;
use tokio_util::codec::Encoder;

use super::*;
use crate::core::digest::Liveness;
use crate::core::members::MemberView;
use crate::core::name::{HostId, ServiceName};
use crate::driver::queries::status::merged;
use crate::mail::GossipNews;

/// The largest answers there are: the bytes of a frame with the highest number.
fn frame_len(response: Response) -> usize {
    let mut bytes = BytesMut::new();
    AgentCodec::default().encode(&ResponseFrame { id: u32::MAX, response }, &mut bytes).expect("it fits in a frame");
    bytes.len()
}

/// All pages from the first to the last, each checked for its size.
fn pages(fixture: &mut Fixture, client: &mut Client, limit: u32, peers: WithPeers) -> Vec<StatusPage> {
    let mut pages: Vec<StatusPage> = Vec::new();
    loop {
        let after = pages.last().and_then(|page| page.next.clone());
        if !pages.is_empty() && after.is_none() {
            return pages;
        }
        let page = fixture.page(client, after, limit, peers);
        assert!(!page.services.is_empty() && page.services.len() <= limit as usize);
        assert!(frame_len(Response::Status(page.clone())) <= FRAME_MAX + 4);
        pages.push(page);
    }
}

fn names(pages: &[StatusPage]) -> Vec<String> {
    pages.iter().flat_map(|page| &page.services).map(|service| service.service.clone()).collect()
}

/// A name of 200 bytes, the longest there is.
fn long_name(number: usize) -> String {
    format!("{number:0>200}")
}

fn peer_id(number: usize) -> String {
    format!("{number:0>64}")
}

#[test]
#[ignore = "needs an optimized build"]
fn pages_of_ten_thousand_services_with_the_longest_names_fit_and_show_each_once() {
    let mut fixture = Fixture::new();
    let mut root = fixture.connect(Some(0));
    let expected: Vec<String> = (0..SERVICES_MAX).map(long_name).collect();
    let reason = "r".repeat(200);
    for service in &expected {
        let (action, reason) = (WireAction::ForceOpen, Some(reason.clone()));
        let request = Request::Operate { service: service.clone(), action, for_ms: Some(1_000_000), reason };
        assert_eq!(fixture.ask(&mut root, request), Response::Done);
    }
    for limit in [10_000, 7] {
        let pages = pages(&mut fixture, &mut root, limit, WithPeers::Yes);
        assert_eq!(names(&pages), expected);
        assert!(pages.iter().all(|page| page.agent.services == SERVICES_MAX as u64));
    }
}

#[test]
fn two_lists_of_names_are_one_and_what_is_in_both_is_there_once() {
    let of = |names: &str| names.chars().map(|name| ServiceName::parse(&name.to_string()).unwrap()).collect::<Vec<_>>();
    for (ours, theirs, all) in
        [("bd", "abce", "abcde"), ("", "ab", "ab"), ("ab", "", "ab"), ("a", "a", "a"), ("ac", "bd", "abcd")]
    {
        let (ours, theirs) = (of(ours), of(theirs));
        let both: Vec<ServiceName> = merged(ours.iter(), theirs.iter()).cloned().collect();
        assert_eq!(both, of(all));
    }
}

#[test]
fn an_agent_without_services_has_one_empty_page() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.pass(SECOND);
    let page = fixture.page(&mut client, None, 100, WithPeers::Yes);
    assert!(page.services.is_empty() && page.next.is_none());
    let agent = page.agent;
    assert_eq!((agent.node.as_str(), agent.zone.as_deref(), agent.incarnation), ("me", Some("here"), 3));
    assert_eq!((agent.up_ms, agent.connections, agent.gossip), (1_000, 1, GossipHealth::Off));
    assert!(agent.counters.is_sorted_by(|a, b| a.name < b.name));
}

#[test]
fn status_requests_need_a_valid_limit_and_valid_names() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let status = |service: Option<&str>, after: Option<&str>, limit| Request::Status {
        service: service.map(str::to_owned),
        after: after.map(str::to_owned),
        limit,
        peers: WithPeers::No,
    };
    for limit in [0, 10_001, u32::MAX] {
        let answer = fixture.ask(&mut client, status(None, None, limit));
        assert_eq!(refused(&answer), FailureCode::InvalidArgument, "{limit}");
    }
    for limit in [1, 10_000] {
        assert!(matches!(fixture.ask(&mut client, status(None, None, limit)), Response::Status(_)), "{limit}");
    }
    for (service, after) in [(Some("a//b"), None), (None, Some(""))] {
        let answer = fixture.ask(&mut client, status(service, after, 1));
        assert_eq!(refused(&answer), FailureCode::InvalidName);
    }
}

#[test]
fn looking_changes_nothing() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    fixture.trip(&mut client, S);
    // Its time in Open is over, and nobody has called it for long.
    fixture.pass(SECOND * 60);
    let before = fixture.driver.engine.registry.clone();
    fixture.page(&mut client, None, 100, WithPeers::Yes);
    fixture.service(&mut client, "never-called");
    fixture.ask(&mut client, Request::Query { service: S.into() });
    fixture.ask(&mut client, Request::Query { service: "never-called".into() });
    fixture.ask(&mut client, Request::Members);
    assert_eq!(fixture.driver.engine.registry, before);
}

fn members(fixture: &mut Fixture, client: &mut Client) -> Vec<Member> {
    let answer = fixture.ask(client, Request::Members);
    assert!(frame_len(answer.clone()) <= FRAME_MAX + 4);
    match answer {
        Response::Members(members) => members,
        other => panic!("{other:?}"),
    }
}

fn view(number: usize, zone: Option<&str>) -> MemberView {
    MemberView {
        node: HostId::new(&peer_id(number)),
        zone: zone.map(Arc::from),
        address: SocketAddr::from(([0xffff; 8], u16::MAX)),
        incarnation: u64::MAX,
        liveness: Liveness::Silent,
        last_contact: SECOND,
        digests: usize::MAX,
        agent: Default::default(),
    }
}

#[test]
fn members_are_ourselves_and_then_the_others_in_order_of_name() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    assert_eq!(members(&mut fixture, &mut client).len(), 1);
    fixture.receive(GossipNews::Members(vec![view(2, None), view(1, None)]));
    fixture.receive(GossipNews::Health { health: GossipHealth::Degraded, incarnation: 9 });
    fixture.pass(SECOND * 2);
    let members = members(&mut fixture, &mut client);
    let nodes: Vec<&str> = members.iter().map(|member| member.node.as_str()).collect();
    assert_eq!(nodes, ["me", &peer_id(1), &peer_id(2)]);
    assert_eq!((members[0].presence, members[0].incarnation, members[0].heard_ms), (Presence::Myself, 9, None));
    assert_eq!((members[1].presence, members[1].heard_ms), (Presence::Silent, Some(3_000)));
    assert_eq!(fixture.page(&mut client, None, 1, WithPeers::No).agent.gossip, GossipHealth::Degraded);
}

#[test]
fn a_cluster_too_large_for_one_frame_is_listed_as_far_as_it_fits() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect(None);
    let zone = "z".repeat(64);
    fixture.receive(GossipNews::Members((0..1_000).map(|number| view(number, Some(&zone))).collect()));
    let listed = members(&mut fixture, &mut client);
    assert!(listed.len() > 250 && listed.len() < 400, "{}", listed.len());
    let one_more = Member { node: peer_id(listed.len()), ..listed[1].clone() };
    let too_many = [listed, vec![one_more; 2]].concat();
    let mut bytes = BytesMut::new();
    let frame = ResponseFrame { id: u32::MAX, response: Response::Members(too_many) };
    assert!(AgentCodec::default().encode(&frame, &mut bytes).is_err(), "two more would have fitted");
}
