//! The formats of the values and messages that agents exchange. Each is validated once, when it is read.

pub(super) mod agent_info;
pub(super) mod compact;
pub(super) mod copies;
pub(super) mod digest;
pub(super) mod drill;
pub(super) mod entry;
pub(super) mod fleet;
pub(super) mod heartbeat;
pub(super) mod host_status;
mod incidents;
pub(super) mod instances;
pub(super) mod keys;
pub(super) mod overrides;
pub(super) mod pings;
mod rate_limits;
mod reductions;
mod rejections;
pub(super) mod report_names;
pub(super) mod reports;
pub(super) mod shares;
pub(super) mod varint;
