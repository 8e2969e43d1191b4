//! What the integration tests share: the workspace's files, and real agents to start, call and abuse.

pub mod abuse;
pub mod circles;
pub mod harness;
pub mod links;
pub mod proxies;
pub mod tidy;
