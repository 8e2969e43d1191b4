//! Sequences of member lists. `a?` is silent, `a!` has left, `a*` is a gateway, `a-` misses hosts and `a+` misses none.
//! `A` is another host at the address of `a`.

use std::ops::Range;

use super::*;
use crate::members::AgentInfo;

fn member(word: &str) -> MemberView {
    let (name, mark) = word.split_at(1);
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
        agent: ["*", "+", "-"].contains(&mark).then(|| AgentInfo {
            is_gateway: mark == "*",
            misses_hosts: mark == "-",
            ..AgentInfo::default()
        }),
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

/// Runs agents from their start until they are killed, in seconds. Values arrive after a second, and a kill is noticed
/// after four. Returns how many hosts each survivor misses in the end.
fn missed_by_survivors(lives: &[Range<u64>]) -> Vec<usize> {
    let mut agents = vec![(MissingHosts::default(), Vec::new(), AgentInfo::default()); lives.len()];
    let uptime = |life: &Range<u64>, second: u64| MonoTime::from_millis((second - life.start) * 1_000);
    for second in 0..END {
        let published: Vec<_> = agents.iter().map(|(.., info)| info.clone()).collect();
        for (me, life) in lives.iter().enumerate().filter(|(_, life)| life.contains(&second)) {
            let is_known = |peer: &usize| *peer != me && lives[*peer].start < second && lives[*peer].end > life.start;
            let view = |peer: usize| MemberView {
                liveness: if second < lives[peer].end + 4 { Liveness::Live } else { Liveness::Silent },
                agent: Some(published[peer].clone()),
                ..member(&char::from(b'a' + peer as u8).to_string())
            };
            let ((missing, members, info), now) = (&mut agents[me], uptime(life, second));
            let before = std::mem::replace(members, (0..lives.len()).filter(is_known).map(view).collect());
            missing.update(now, &before, members);
            (info.misses_hosts, info.cluster_size) = (missing.any(now), missing.cluster_size(now));
        }
    }
    let survivors = agents.iter().zip(lives).filter(|(_, life)| life.end == END);
    survivors.map(|((missing, ..), life)| missing.forgotten(uptime(life, END), &[]).count()).collect()
}

const END: u64 = 900;

/// Kills all hosts in turn, `pace` seconds apart. Each replacement starts `lead` seconds before the kill.
fn waves(hosts: usize, waves: usize, pace: u64, lead: i64) -> Vec<Range<u64>> {
    let mut lives = vec![0..END; hosts];
    for host in 0..hosts * waves {
        let killed = 200 + pace * host as u64;
        lives[host].end = killed;
        lives.push(killed.saturating_add_signed(-lead)..END);
    }
    lives
}

#[test]
#[ignore = "needs an optimized build"]
fn a_wave_of_replacements_leaves_no_host_missing_and_hides_no_later_kill() {
    for hosts in [2, 3, 6] {
        for (rounds, pace, lead) in [
            (1, 0, 10),
            (1, 0, 90),
            (1, 3, 30),
            (2, 3, 3),
            (2, 8, 8),
            (3, 8, 8),
            (2, 8, -3),
            (2, 15, 8),
            (2, 30, 8),
            (2, 30, -10),
        ] {
            let (mut lives, case) = (waves(hosts, rounds, pace, lead), (hosts, rounds, pace, lead));
            assert_eq!(missed_by_survivors(&lives), vec![0; hosts], "{case:?}");
            lives[hosts * rounds].end = lives[hosts * rounds - 1].end + 25;
            assert_eq!(missed_by_survivors(&lives), vec![1; hosts - 1], "{case:?}");
        }
    }
}

#[test]
fn hosts_that_start_together_do_not_replace_each_other() {
    assert_eq!(missed_by_survivors(&[0..END, 5..END, 10..40]), [1, 1]);
    assert_eq!(missed_by_survivors(&[0..END, 200..END, 200..END, 200..240]), [1, 1, 1]);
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
