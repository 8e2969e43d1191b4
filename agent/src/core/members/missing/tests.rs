//! Sequences of member lists. `a?` is silent, `a!` has left, `a*` is a gateway, `a-` misses hosts and `a+` misses none.
//! `A` is another host at the address of `a`.

use super::*;
use crate::core::members::{AgentInfo, PeerAgent};

fn member(word: &str) -> MemberView {
    let (name, mark) = word.split_at(1);
    let misses_hosts = ["+", "-"].contains(&mark).then_some(mark == "-");
    MemberView {
        node: HostId::new(name),
        zone: None,
        address: ([127, 0, 0, name.as_bytes()[0].to_ascii_lowercase()], 1).into(),
        incarnation: 1,
        liveness: match mark {
            "?" => Liveness::Silent,
            "!" => Liveness::Left,
            _ => Liveness::Live,
        },
        last_contact: Duration::ZERO,
        digests: 0,
        agent: PeerAgent::Current(AgentInfo { is_gateway: mark == "*", misses_hosts, ..AgentInfo::default() }),
    }
}

/// Applies the lists 30 s apart. Returns the result with the last list and its time.
fn after(lists: &str) -> (MissingHosts, Vec<MemberView>, MonoTime) {
    let (mut missing, mut members, mut now) = (MissingHosts::default(), Vec::new(), MonoTime::START);
    for (step, list) in (0..).zip(lists.split(", ")) {
        now = MonoTime::from_millis(step * 30_000);
        let before = std::mem::replace(&mut members, list.split(' ').map(member).collect());
        missing.update(now, &before, &members);
    }
    (missing, members, now)
}

fn forgotten(lists: &str, later: Duration) -> String {
    let (missing, members, now) = after(lists);
    missing.forgotten(now + later, &members).map(|member| member.node.as_str()).collect()
}

#[test]
fn killed_host_is_missing_for_a_day() {
    assert_eq!(forgotten("a b, a", MISSING_FOR - Duration::from_secs(1)), "b");
    assert_eq!(forgotten("a b, a", MISSING_FOR), "");
}

#[test]
fn only_hosts_that_vanished_and_were_not_replaced_are_missing() {
    for (case, lists, expected) in [
        ("still listed", "a b, a b?", ""),
        ("stopped", "a b, a b!, a", ""),
        ("late goodbye", "a b, a b?, a b!, a", ""),
        ("never live", "a b?, a", ""),
        ("returned", "a b, a, a b, a b!, a", ""),
        ("replaced afterwards", "a b, a b?, a b? c, a c", ""),
        ("replaced in advance", "a b, a b c, a b? c, a c", ""),
        ("earlier growth", "a b, a b c, a b c, a b c, a b c, a c", "b"),
        ("one of two replaced", "a b c, a, a d", "c"),
        ("address reused", "a b c, a, C a", "b"),
        ("a restart replaces nobody", "a b, a, a!, a, a?, a", "b"),
        ("rolling replacement in a partition", "a b, a, a, a c, a! c, a! c, a! c d, a! c! d", "b"),
        ("kills in a partition", "a b, a, a, a?, c, c?, d", "b"),
        ("this agent is the replacement", "a+ b, a+ b?, a+", ""),
        ("the witness agrees", "a+ b, a+ b?, a-", "b"),
        ("a restarted peer is no witness", "a+ b, a? b?, a+", "b"),
    ] {
        assert_eq!(forgotten(lists, Duration::ZERO), expected, "{case}");
    }
}

#[test]
fn a_new_agent_learns_of_lasting_absences_from_its_peers() {
    for (lists, expected) in [("a-, a-", false), ("a-, a-, a-", true), ("a-, a-, a+", false), ("a-, a-, a!", false)] {
        let (missing, _, now) = after(lists);
        assert_eq!(missing.reporter(now).is_some(), expected, "{lists}");
    }
}

#[test]
fn only_a_gateway_replaces_a_gateway() {
    for (lists, expected) in [("a b*, a, a c", true), ("a b*, a, a c*", false), ("a b*, a b!, a", false)] {
        assert_eq!(after(lists).0.has_lost_gateway(), expected, "{lists}");
    }
}

#[test]
fn departures_take_bounded_memory() {
    let named = |number| MemberView { node: HostId::new(&format!("{number:04}")), ..member("a") };
    let (mut missing, members) = (MissingHosts::default(), Vec::from_iter((0..=DEPARTURES_MAX).map(named)));
    missing.update(MonoTime::START, &[], &members);
    missing.update(MonoTime::START, &members, &[]);
    assert_eq!(missing.departures.len(), DEPARTURES_MAX);
}
