//! All that differs by operating system: the calls with which a client trusts an agent and receives its page.
//!
//! The agent needs Linux. Elsewhere the library finds none, and works as on a host whose agent is down.

pub(crate) use self::calls::{CLOSE_ON_EXEC, ONLY_AS_OWNER, cannot_shrink};

#[cfg(target_os = "linux")]
mod calls {
    use std::os::fd::OwnedFd;

    use rustix::fs::{OFlags, SealFlags, fcntl_get_seals};
    use rustix::net::RecvFlags;

    /// Keeps a received file descriptor from child processes.
    pub(crate) const CLOSE_ON_EXEC: RecvFlags = RecvFlags::CMSG_CLOEXEC;

    /// Lets only a file's real owner, or root, open it.
    pub(crate) const ONLY_AS_OWNER: OFlags = OFlags::NOATIME;

    /// Returns whether shared memory is sealed against shrinking.
    pub(crate) fn cannot_shrink(memory: &OwnedFd) -> bool {
        fcntl_get_seals(memory).is_ok_and(|seals| seals.contains(SealFlags::SHRINK))
    }
}

#[cfg(not(target_os = "linux"))]
mod calls {
    use std::os::fd::OwnedFd;

    use rustix::fs::OFlags;
    use rustix::net::RecvFlags;

    /// No received file descriptor is kept.
    pub(crate) const CLOSE_ON_EXEC: RecvFlags = RecvFlags::empty();

    /// Without user namespaces, the uid identifies a file's owner.
    pub(crate) const ONLY_AS_OWNER: OFlags = OFlags::empty();

    /// Without seals, no shared memory is safe to map.
    pub(crate) fn cannot_shrink(_: &OwnedFd) -> bool {
        false
    }
}
