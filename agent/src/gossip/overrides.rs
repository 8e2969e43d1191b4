//! The wire format of a cluster-wide override: a value of the state plane, validated once when read.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::Action;
use serde::{Deserialize, Serialize};

use super::digest_wire::{Malformed, is_valid_name, millis};
use super::heartbeat::{Stamp, WireStamp};
use crate::commands;
use crate::core::cluster::overrides::Order;
use crate::core::name::{HostId, ServiceName};

/// An override without its service, and when it was written.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct WireOrder {
    number: u64,
    host: String,
    uid: u32,
    command: Action,
    reason: Option<String>,
    lasting_ms: Option<u64>,
    stamp: WireStamp,
}

impl WireOrder {
    pub(super) fn of(order: &Order, stamp: Stamp) -> Self {
        Self {
            number: order.number,
            host: order.host.to_string(),
            uid: order.uid,
            command: commands::written(order.command),
            reason: order.reason.as_deref().map(str::to_owned),
            lasting_ms: order.lasting.map(millis),
            stamp: stamp.into(),
        }
    }

    /// Validates and decodes the override and its stamp.
    pub(super) fn into_order(self, service: ServiceName) -> Result<(Order, Stamp), Malformed> {
        let Self { number, host, uid, command, reason, lasting_ms, stamp } = self;
        let is_plain = |text: &String| text.len() <= REASON_MAX && !text.chars().any(char::is_control);
        if !is_valid_name(&host) || !reason.as_ref().is_none_or(is_plain) {
            return Err(Malformed);
        }
        let order = Order {
            service,
            number,
            host: HostId::new(&host),
            uid,
            command: commands::read(command),
            reason: reason.map(Arc::from),
            age: Duration::ZERO,
            lasting: lasting_ms.map(Duration::from_millis),
        };
        Ok((order, stamp.into()))
    }
}

/// Longest reason, in bytes.
const REASON_MAX: usize = 200;
