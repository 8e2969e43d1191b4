//! Tests that need root or another program. `tests/second-tier` installs the prerequisites and runs them.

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
