//! Envoy: reads call outcomes from its access log. Its requests arrive through `http/proxies.rs`.

pub(crate) mod log;
pub(super) mod otlp;
mod progress;
