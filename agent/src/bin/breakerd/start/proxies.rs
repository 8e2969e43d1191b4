//! Binds the listeners for this host's proxies. Each configured one must work, or the agent does not start.

use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use breaker_agent::config::ProxySettings;
use breaker_agent::proxies::{Doors, NginxEndpoints};
use rustix::net::sockopt::set_socket_passcred;

pub(super) fn doors(settings: &ProxySettings) -> Result<Doors, String> {
    let agent_check = match settings.agent_check.value {
        None => None,
        Some(address) => Some(super::http::listen(address).map_err(|error| {
            let error = super::bind_error::explain(&error, address, "proxies.agent_check.listen");
            format!("cannot listen for HAProxy on {address}: {error}")
        })?),
    };
    Ok(Doors {
        agent_check,
        haproxy: settings.haproxy_stats.value.clone(),
        nginx: settings.nginx_log.value.as_deref().map(nginx).transpose()?,
    })
}

fn nginx(path: &Path) -> Result<NginxEndpoints, String> {
    let waiting = std::fs::read_to_string(QUEUE).ok().and_then(|lines| lines.trim().parse::<u32>().ok());
    if let Some(lines) = waiting.filter(|lines| *lines < LINES_MIN) {
        tracing::warn!(
            "the kernel queues only {lines} log lines for the agent, so a busy nginx loses some: run `sysctl -w \
             net.unix.max_dgram_qlen=512` and restart the agent"
        );
    }
    let has_long_queue = waiting >= Some(LONG_QUEUE);
    Ok(NginxEndpoints { log: log(path)?, has_long_queue, gates: path.with_added_extension("d") })
}

/// Binds the socket that nginx logs to. It is open to all users: nginx's workers may lack access to the agent's own
/// socket, and here they can only report calls. The kernel names the sender of each line.
fn log(path: &Path) -> Result<UnixDatagram, String> {
    let wrong = |error: std::io::Error| format!("proxies.nginx.log {}: {error}", path.display());
    // Remove a dead socket left by an earlier run.
    let is_socket = std::fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    if is_socket && UnixDatagram::unbound().and_then(|socket| socket.connect(path)).is_err() {
        std::fs::remove_file(path).map_err(wrong)?;
    }
    let socket = UnixDatagram::bind(path).map_err(wrong)?;
    socket.set_nonblocking(true).map_err(wrong)?;
    set_socket_passcred(&socket, true).map_err(|error| wrong(error.into()))?;
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o666)).map_err(wrong)?;
    Ok(socket)
}

/// The sysctl for the queue length of Unix datagram sockets. A socket keeps the value it was created with.
const QUEUE: &str = "/proc/sys/net/unix/max_dgram_qlen";

/// How many lines nginx must be able to queue before the agent reads them. With the kernel's default of 10 and fifty
/// calls in flight, a fifth of the lines were lost. With systemd's 512, none were.
const LINES_MIN: u32 = 128;

/// systemd's value, with which the agent reads lines in batches.
const LONG_QUEUE: u32 = 512;
