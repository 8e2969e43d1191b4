//! Gives the HTTP socket the permissions of a main socket that the service manager created.
//!
//! The manager could create the HTTP socket too. But it would then accept connections while the agent is down or has
//! HTTP turned off, and proxies would wait for their timeouts instead of failing over at once.
//!
//! An agent that is not root cannot give a file to another user, nor to a group that it is not in. It copies what it
//! can, and warns if that locks somebody out.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use breaker_agent::config::{SocketSettings, Source};
use breaker_agent::socket::access::who_may_connect;
use breaker_agent::socket::listener::{Access, BindError, UnixSocket};
use breaker_agent::socket::path::ListenPath;

/// Binds a socket with the `inherited` permissions. A mode or owner that is set in the configuration takes precedence.
pub(super) fn bind(
    location: &ListenPath,
    inherited: Access,
    configured: Access,
    settings: &SocketSettings,
) -> Result<UnixSocket, BindError> {
    let mode = if settings.mode.source == Source::Default { inherited.mode } else { configured.mode };
    if settings.owner.value.is_some() {
        return UnixSocket::bind(location, Access { mode, ..configured });
    }
    let wanted = Access { mode, ..inherited };
    let socket = UnixSocket::bind(location, wanted)
        .or_else(|_| UnixSocket::bind(location, Access { owner: None, ..wanted }))
        .or_else(|_| UnixSocket::bind(location, Access { owner: None, group: None, ..wanted }))?;
    if access_of(&location.path).is_ok_and(|actual| locks_out(wanted, actual)) {
        tracing::warn!(
            socket = %location.path.display(),
            clients = who_may_connect(&location.path),
            "cannot give the HTTP socket the owner of the main socket; grant access with SocketGroup, and add the \
             agent to that group with SupplementaryGroups"
        );
    }
    Ok(socket)
}

/// Reads the mode and owner of a socket file.
pub(super) fn access_of(socket: &Path) -> io::Result<Access> {
    let file = std::fs::metadata(socket)?;
    Ok(Access { mode: file.mode() & 0o777, owner: Some(file.uid()), group: Some(file.gid()) })
}

/// Whether `wanted` admits a user or a group that `actual` does not. Root connects regardless of permissions.
fn locks_out(wanted: Access, actual: Access) -> bool {
    let is_lost = |wanted: Option<u32>, actual| wanted != actual && wanted != Some(0);
    let (group_may, others_may) = (wanted.mode & 0o020 != 0, wanted.mode & 0o002 != 0);
    !others_may && (is_lost(wanted.owner, actual.owner) || group_may && is_lost(wanted.group, actual.group))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lost_user_or_group_that_had_access_is_locked_out() {
        for (mode, owner, group, expected) in [
            (0o660, 7, 7, false),
            (0o660, 0, 7, false),
            (0o660, 7, 8, true),
            (0o600, 7, 8, false),
            (0o600, 8, 7, true),
            (0o666, 8, 8, false),
        ] {
            let wanted = Access { mode, owner: Some(owner), group: Some(group) };
            let actual = Access { mode, owner: Some(7), group: Some(7) };
            assert_eq!(locks_out(wanted, actual), expected, "{wanted:?}");
        }
    }
}
