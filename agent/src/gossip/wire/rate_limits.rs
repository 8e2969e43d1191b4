//! The tagged form of a rate limit's use, in a host's report.

use breaker_client::views::{RateLimitUse, RateShare};
use prost::Message;

#[derive(Message)]
pub(super) struct WireLimitUse {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(string, tag = "2")]
    limit: String,
    #[prost(uint32, tag = "3")]
    calls: u32,
    #[prost(uint64, tag = "4")]
    per_ms: u64,
    #[prost(bool, tag = "5")]
    is_enforced: bool,
    #[prost(uint64, tag = "6")]
    used: u64,
    #[prost(uint64, tag = "7")]
    hosts: u64,
    /// In millionths of a call. Absent if each host has the whole limit.
    #[prost(uint64, optional, tag = "8")]
    share: Option<u64>,
    #[prost(uint64, tag = "9")]
    own_used: u64,
}

impl WireLimitUse {
    pub(super) fn of(of: RateLimitUse) -> Self {
        let RateLimitUse { service, limit, calls, per_ms, is_enforced, used, hosts, share, .. } = of;
        let (share, own_used) = share.map(|of| ((of.calls * 1e6).round() as u64, of.used)).unzip();
        Self { service, limit, calls, per_ms, is_enforced, used, hosts, share, own_used: own_used.unwrap_or(0) }
    }

    pub(super) fn into_use(self) -> RateLimitUse {
        let mut of = RateLimitUse::default();
        (of.service, of.limit, of.calls, of.per_ms) = (self.service, self.limit, self.calls, self.per_ms);
        (of.is_enforced, of.used, of.hosts) = (self.is_enforced, self.used, self.hosts);
        of.is_per_host = self.share.is_none();
        if let Some(millionths) = self.share {
            let share = of.share.insert(RateShare::default());
            (share.calls, share.used) = (millionths as f64 / 1e6, self.own_used);
        }
        of
    }
}
