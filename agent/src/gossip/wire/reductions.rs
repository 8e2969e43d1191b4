//! The tagged form of what a report says about instances.

use breaker_client::views::{BadCalls, ReducedInstance};
use prost::Message;

use crate::history::host_report::{Balance, OutlierChange, Timestamp};

#[derive(PartialEq, Message)]
pub(super) struct WireBalance {
    #[prost(uint64, tag = "1")]
    in_use: u64,
    #[prost(uint64, tag = "2")]
    reduced: u64,
    #[prost(bool, tag = "3")]
    is_confined: bool,
    #[prost(uint64, optional, tag = "4")]
    unix_ms: Option<u64>,
    #[prost(uint64, optional, tag = "5")]
    ago_ms: Option<u64>,
}

#[derive(Message)]
pub(super) struct WireOutlierChange {
    #[prost(uint64, tag = "1")]
    ago_ms: u64,
    #[prost(string, tag = "2")]
    instance: String,
    #[prost(bool, tag = "3")]
    is_over: bool,
    #[prost(string, tag = "4")]
    text: String,
}

#[derive(Message)]
pub(super) struct WireReduction {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(string, tag = "2")]
    instance: String,
    #[prost(uint64, tag = "3")]
    unix_ms: u64,
    #[prost(uint64, tag = "4")]
    ago_ms: u64,
    #[prost(uint32, tag = "5")]
    weight_ppm: u32,
    #[prost(uint32, tag = "6")]
    share_ppm: u32,
    #[prost(bool, tag = "7")]
    is_applied: bool,
    #[prost(bool, tag = "8")]
    is_needed: bool,
    #[prost(message, optional, tag = "9")]
    calls: Option<WireBadCalls>,
    #[prost(message, optional, tag = "10")]
    siblings: Option<WireBadCalls>,
    #[prost(uint32, tag = "11")]
    evidence_hosts: u32,
    #[prost(bool, tag = "12")]
    is_failing: bool,
    #[prost(uint32, tag = "13")]
    fault_calls: u32,
}

#[derive(Message)]
struct WireBadCalls {
    #[prost(uint32, tag = "1")]
    failed_ppm: u32,
    #[prost(uint32, tag = "2")]
    slow_ppm: u32,
}

impl WireBalance {
    pub(super) fn of(Balance { in_use, reduced, is_confined, since }: Balance) -> Self {
        let (unix_ms, ago_ms) = since.map(|since| (since.unix_ms, since.ago_ms)).unzip();
        Self { in_use, reduced, is_confined, unix_ms, ago_ms }
    }

    pub(super) fn to_balance(&self) -> Balance {
        let since = self.unix_ms.zip(self.ago_ms).map(|(unix_ms, ago_ms)| Timestamp { unix_ms, ago_ms });
        Balance { in_use: self.in_use, reduced: self.reduced, is_confined: self.is_confined, since }
    }
}

impl WireOutlierChange {
    pub(super) fn of(OutlierChange { ago_ms, instance, is_over, text }: OutlierChange) -> Self {
        Self { ago_ms, instance, is_over, text }
    }

    pub(super) fn into_change(self) -> OutlierChange {
        OutlierChange { ago_ms: self.ago_ms, instance: self.instance, is_over: self.is_over, text: self.text }
    }
}

impl WireReduction {
    pub(super) fn of((Timestamp { unix_ms, ago_ms }, of): (Timestamp, ReducedInstance)) -> Self {
        let rates = |BadCalls { failed_ppm, slow_ppm }| WireBadCalls { failed_ppm, slow_ppm };
        Self {
            service: of.service,
            instance: of.instance,
            unix_ms,
            ago_ms,
            weight_ppm: of.weight_ppm,
            share_ppm: of.share_ppm,
            is_applied: of.is_applied,
            is_needed: of.is_needed,
            is_failing: of.is_failing,
            calls: Some(rates(of.calls)),
            siblings: of.siblings.map(rates),
            evidence_hosts: of.evidence_hosts,
            fault_calls: of.fault_calls,
        }
    }

    pub(super) fn into_reduction(self) -> (Timestamp, ReducedInstance) {
        let rates = |WireBadCalls { failed_ppm, slow_ppm }| BadCalls { failed_ppm, slow_ppm };
        let instance = ReducedInstance {
            service: self.service,
            instance: self.instance,
            weight_ppm: self.weight_ppm,
            share_ppm: self.share_ppm,
            hosts: 1,
            is_applied: self.is_applied,
            is_needed: self.is_needed,
            is_failing: self.is_failing,
            calls: self.calls.map(rates).unwrap_or_default(),
            siblings: self.siblings.map(rates),
            evidence_hosts: self.evidence_hosts,
            fault_calls: self.fault_calls,
        };
        (Timestamp { unix_ms: self.unix_ms, ago_ms: self.ago_ms }, instance)
    }
}
