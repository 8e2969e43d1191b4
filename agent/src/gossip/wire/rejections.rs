//! The tagged form of a period of rejections.

use breaker_client::views::{GoverningSetting, RejectionCause, RejectionPeriod};
use prost::Message;

#[derive(Message)]
pub(super) struct WirePeriod {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(string, tag = "2")]
    code: String,
    #[prost(uint64, tag = "3")]
    first_ms: u64,
    #[prost(uint64, tag = "4")]
    last_ms: u64,
    #[prost(uint64, tag = "5")]
    calls: u64,
    #[prost(bool, tag = "6")]
    is_ongoing: bool,
    #[prost(bool, tag = "7")]
    is_limit: bool,
    #[prost(message, optional, tag = "8")]
    cause: Option<WireCause>,
}

#[derive(Message)]
struct WireCause {
    #[prost(string, tag = "1")]
    text: String,
    #[prost(string, optional, tag = "2")]
    measured: Option<String>,
    #[prost(string, optional, tag = "3")]
    limit: Option<String>,
    #[prost(message, repeated, tag = "4")]
    settings: Vec<WireSetting>,
}

#[derive(Message)]
struct WireSetting {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    value: String,
    #[prost(string, tag = "3")]
    source: String,
    #[prost(string, optional, tag = "4")]
    layer: Option<String>,
}

impl WirePeriod {
    pub(super) fn of(period: RejectionPeriod) -> Self {
        let RejectionPeriod { service, code, first_ms, last_ms, calls, is_ongoing, is_limit, cause } = period;
        let setting = |GoverningSetting { key, value, source, layer }| WireSetting { key, value, source, layer };
        let cause = cause.map(|RejectionCause { text, measured, limit, settings, .. }| WireCause {
            text,
            measured,
            limit,
            settings: settings.into_iter().map(setting).collect(),
        });
        Self { service, code, first_ms, last_ms, calls, is_ongoing, is_limit, cause }
    }

    pub(super) fn into_period(self) -> RejectionPeriod {
        let Self { service, code, first_ms, last_ms, calls, is_ongoing, is_limit, cause } = self;
        let setting = |WireSetting { key, value, source, layer }| GoverningSetting { key, value, source, layer };
        let cause = cause.map(|WireCause { text, measured, limit, settings }| RejectionCause {
            code: code.clone(),
            text,
            measured,
            limit,
            settings: settings.into_iter().map(setting).collect(),
        });
        RejectionPeriod { service, code, first_ms, last_ms, calls, is_ongoing, is_limit, cause }
    }
}
