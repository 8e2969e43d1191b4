//! Hosts that vanished without announcing their departure.
//!
//! Gossip forgets such a host after ten minutes, but its applications may still run, so views must not look complete.
//! It counts as missing until it returns, until a new host takes its place, or for a day. Autoscaling therefore never
//! makes a cluster look larger than it has been.

use std::time::Duration;

use super::MemberView;
use crate::core::digest::Liveness;
use crate::core::time::MonoTime;

/// The missing hosts, the longest missing first. They are no more than were once live together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MissingHosts(Vec<MissingHost>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct MissingHost {
    member: MemberView,
    since: MonoTime,
    /// The number of live and missing peers when it vanished.
    peers: usize,
}

impl MissingHosts {
    /// Records a change of the member list. Both lists are in order of id.
    pub fn update(&mut self, now: MonoTime, before: &[MemberView], after: &[MemberView]) {
        let live = |members: &[MemberView]| members.iter().filter(|member| member.is_live()).count();
        let is_absent = |member: &MemberView| {
            MemberView::find(after, &member.node).is_none_or(|member| member.liveness == Liveness::Silent)
        };
        let peers = live(before) + self.0.len();
        self.0.retain(|host| is_absent(&host.member) && now.since(host.since) < MISSING_FOR);
        for member in before.iter().filter(|member| member.is_live() && is_absent(member)) {
            let member = MemberView { liveness: Liveness::Silent, ..member.clone() };
            self.0.push(MissingHost { member, since: now, peers });
        }
        let live = live(after);
        while let Some(replaced) = self.0.iter().position(|host| live + self.0.len() > host.peers) {
            self.0.remove(replaced);
        }
    }

    /// The missing hosts that `members` no longer lists.
    pub fn forgotten<'a>(&'a self, now: MonoTime, members: &'a [MemberView]) -> impl Iterator<Item = &'a MemberView> {
        let missing = self.0.iter().filter(move |host| now.since(host.since) < MISSING_FOR);
        missing.map(|host| &host.member).filter(|member| MemberView::find(members, &member.node).is_none())
    }
}

/// Long enough that a host that died at night is still shown in the morning.
const MISSING_FOR: Duration = Duration::from_secs(24 * 3_600);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::name::HostId;

    /// The forgotten hosts some time after these member lists. `a?` is silent, and `a!` has left.
    fn forgotten(lists: &[&str], after: Duration) -> String {
        let member = |word: &str| MemberView {
            node: HostId::new(&word[..1]),
            zone: None,
            address: ([127, 0, 0, 1], 1).into(),
            incarnation: 1,
            liveness: match &word[1..] {
                "?" => Liveness::Silent,
                "!" => Liveness::Left,
                _ => Liveness::Live,
            },
            last_contact: Duration::ZERO,
            digests: 0,
            agent: Default::default(),
        };
        let (mut missing, mut members) = (MissingHosts::default(), Vec::new());
        for list in lists {
            let before = std::mem::replace(&mut members, list.split(' ').map(member).collect());
            missing.update(MonoTime::START, &before, &members);
        }
        missing.forgotten(MonoTime::START + after, &members).map(|member| member.node.as_str()).collect()
    }

    #[test]
    fn killed_host_is_missing_for_a_day() {
        let lists = ["a b", "a b?", "a"];
        assert_eq!(forgotten(&lists, MISSING_FOR - Duration::from_secs(1)), "b");
        assert_eq!(forgotten(&lists, MISSING_FOR), "");
    }

    #[test]
    fn only_hosts_that_vanished_and_were_not_replaced_are_missing() {
        let cases: [(&[&str], &str); 7] = [
            (&["a b", "a b?"], ""),
            (&["a b", "a b!", "a"], ""),
            (&["a b?", "a"], ""),
            (&["a b", "a", "a b", "a b!", "a"], ""),
            (&["a b", "a b?", "a b? c", "a c"], ""),
            (&["a b c", "a", "a d"], "c"),
            (&["a b", "a", "a!", "a", "a?", "a"], "b"),
        ];
        for (lists, expected) in cases {
            assert_eq!(forgotten(lists, Duration::ZERO), expected, "{lists:?}");
        }
    }
}
