//! Who is at the other end of a connection, as far as the kernel can say.
//!
//! In a user namespace the kernel shows every user whom the namespace does not map as one and the same, usually 65534.
//! That is also `nobody`'s number, so an agent that runs as `nobody` there would take all of them for itself. They are
//! nobody to us. Where every user is mapped, as outside of containers, 65534 is a user like any other.
//! (`user_namespaces(7)`)

use std::fs;

/// The users whom the kernel can tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Users {
    /// The number that stands for all who are not mapped, if there are any.
    unmapped: Option<u32>,
}

impl Users {
    /// Those of the namespace this process is in, where it stays.
    pub(super) fn known() -> Self {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        Self::told(&read("/proc/self/uid_map"), &read("/proc/sys/kernel/overflowuid"))
    }

    /// From what the kernel says: in each line of the map the first user inside, the first outside, and how many.
    fn told(map: &str, overflow: &str) -> Self {
        let counts = map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok());
        let all_mapped = counts.sum::<u64>() >= u64::from(u32::MAX);
        Self { unmapped: (!all_mapped).then(|| overflow.trim().parse().unwrap_or(OVERFLOW)) }
    }

    /// Whom this number stands for; `None` if it may be anybody.
    pub(super) fn name(self, uid: u32) -> Option<u32> {
        Some(uid).filter(|uid| self.unmapped != Some(*uid))
    }
}

/// What stands for them where the kernel does not say: its default.
const OVERFLOW: u32 = 65_534;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_all_are_mapped_every_number_is_a_user() {
        let users = Users::told("         0          0 4294967295\n", "65534\n");
        for uid in [0, 1_000, OVERFLOW, u32::MAX - 1] {
            assert_eq!(users.name(uid), Some(uid));
        }
    }

    #[test]
    fn where_some_are_not_the_number_that_stands_for_them_is_nobody() {
        let container = "0 100000 65536\n";
        for (map, overflow, nobody) in [
            (container, "65534\n", 65_534),
            ("65534 1000 1\n", "65534\n", 65_534),
            ("0 1000 1\n1 100000 65536\n", "99\n", 99),
            // Not mapped at all yet, and a system without `/proc`.
            ("", "65534\n", 65_534),
            ("", "", 65_534),
        ] {
            let users = Users::told(map, overflow);
            assert_eq!(users.name(nobody), None, "{map:?} {overflow:?}");
            assert_eq!((users.name(0), users.name(1_000)), (Some(0), Some(1_000)), "{map:?} {overflow:?}");
        }
    }
}
