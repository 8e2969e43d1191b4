//! Tests that need root or another program. `tests/second-tier` installs the prerequisites and runs them.

mod compatibility;
mod conformance;
mod dashboard;
mod eventful;
mod examples;
mod http;
mod ipv6;
mod prometheus;
mod proxies;
mod python;
mod reboot;
mod run;
mod simulator;
mod tls;
mod top;
mod users;
