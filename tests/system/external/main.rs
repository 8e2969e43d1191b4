//! Tests with other programs. `cargo test` runs them only by name: `--test external`.
//!
//! They need root, IPv6 on loopback, and `net.unix.max_dgram_qlen` of at least 512. They also need Chromium,
//! chromedriver, curl, Envoy, HAProxy, iproute2, nginx, openssl, Prometheus, schemathesis, tmux and unshare.

mod dashboard;
mod http;
mod ipv6;
mod prometheus;
mod proxies;
mod reboot;
mod run;
mod tls;
mod top;
mod users;
