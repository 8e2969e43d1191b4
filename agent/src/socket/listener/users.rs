//! Decides whether the uid of a connection identifies a user.
//!
//! In a user namespace the kernel reports all unmapped users as one overflow uid, usually 65534. That is also the uid
//! of `nobody`, so an agent running as `nobody` would mistake them all for its own user. They are treated as unknown
//! instead. Where every user is mapped, as outside containers, 65534 is an ordinary user. (`user_namespaces(7)`)
//! An unknown user may acquire and report, but gets no detached permits, so its permits end with the connection.
//!
//! A container chooses its own uid, so that uid proves no right. But it cannot enter the agent's PID namespace, and the
//! kernel reports process 0 for a client outside it. Such clients can be mapped to a range of their own, as a user
//! namespace would do. They keep their per-user breakers and detached permits, and match no operator.

use std::fs;

/// The users whom the kernel can tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UidMap {
    /// The overflow uid, if any users are unmapped.
    unmapped: Option<u32>,
    /// Whether clients outside the agent's PID namespace are mapped to [`FOREIGN_UID_MIN`] and above.
    separates_containers: bool,
}

impl UidMap {
    /// Reads the mapping of this process's user namespace, which it never leaves.
    pub(crate) fn known() -> Self {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        Self::parse(&read("/proc/self/uid_map"), &read("/proc/sys/kernel/overflowuid"))
    }

    /// Parses `uid_map` and `overflowuid`. A line of the map has the first uid inside, the first outside, and a count.
    fn parse(map: &str, overflow: &str) -> Self {
        let counts = map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok());
        let all_mapped = counts.sum::<u64>() >= u64::from(u32::MAX);
        Self {
            unmapped: (!all_mapped).then(|| overflow.trim().parse().unwrap_or(OVERFLOW)),
            separates_containers: false,
        }
    }

    pub(super) fn separating_containers(self) -> Self {
        Self { separates_containers: true, ..self }
    }

    /// Returns the user of a client with these peer credentials.
    pub(super) fn client(self, uid: u32, pid: Option<i32>) -> Option<u32> {
        let is_foreign = self.separates_containers && pid.is_none_or(|pid| pid == 0);
        self.name(uid).map(|uid| if is_foreign { uid | FOREIGN_UID_MIN } else { uid })
    }

    /// Whether a result of [`Self::client`] is known to be from the agent's own container.
    pub(super) fn is_of_own_container(self, user: u32) -> bool {
        self.separates_containers && user < FOREIGN_UID_MIN
    }

    /// Returns `uid`, or `None` if it stands for any unmapped user.
    pub(crate) fn name(self, uid: u32) -> Option<u32> {
        Some(uid).filter(|uid| self.unmapped != Some(*uid))
    }
}

/// The first user of other containers. Kubernetes and systemd allocate no uid from here on.
pub const FOREIGN_UID_MIN: u32 = 1 << 31;

/// The kernel's default overflow uid, used if `/proc` does not give one.
const OVERFLOW: u32 = 65_534;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_of_other_containers_differ_from_local_ones_only_if_separated() {
        let trusting = UidMap::parse("0 0 4294967295\n", "65534\n");
        let separating = trusting.separating_containers();
        for uid in [0, 65_525, FOREIGN_UID_MIN - 1] {
            assert_eq!(trusting.client(uid, Some(0)), Some(uid));
            assert_eq!(separating.client(uid, Some(7)), Some(uid));
            assert!(separating.is_of_own_container(uid) && !trusting.is_of_own_container(uid));
            for pid in [Some(0), None] {
                assert_eq!(separating.client(uid, pid), Some(FOREIGN_UID_MIN + uid));
            }
        }
        assert!(!separating.is_of_own_container(separating.client(FOREIGN_UID_MIN, Some(0)).unwrap()));
    }

    #[test]
    fn where_all_are_mapped_every_number_is_a_user() {
        let users = UidMap::parse("         0          0 4294967295\n", "65534\n");
        for uid in [0, 1_000, OVERFLOW, u32::MAX - 1] {
            assert_eq!(users.name(uid), Some(uid));
        }
    }

    #[test]
    fn the_overflow_uid_of_a_partial_map_names_no_user() {
        let container = "0 100000 65536\n";
        for (map, overflow, nobody) in [
            (container, "65534\n", 65_534),
            ("65534 1000 1\n", "65534\n", 65_534),
            ("0 1000 1\n1 100000 65536\n", "99\n", 99),
            // Not mapped at all yet, and a system without `/proc`.
            ("", "65534\n", 65_534),
            ("", "", 65_534),
        ] {
            let users = UidMap::parse(map, overflow);
            assert_eq!(users.name(nobody), None, "{map:?} {overflow:?}");
            assert_eq!((users.name(0), users.name(1_000)), (Some(0), Some(1_000)), "{map:?} {overflow:?}");
        }
    }
}
