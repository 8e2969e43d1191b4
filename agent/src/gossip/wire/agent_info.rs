//! The wire format of what an agent publishes about itself: a value of the state plane, validated once when read.
//!
//! An agent writes it before its host status, because 0.2.5 takes a peer that has only the latter for an older release.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::digest::Malformed;
use crate::core::members::AgentInfo;

#[derive(Serialize, Deserialize)]
pub(crate) struct WireAgent {
    full_name: Option<String>,
    overrides: u64,
    /// Bit 0: drills are allowed; bit 1: the last save failed; bit 2: it is a gateway; bit 3: always set, or 0.2.5 would
    /// send no tagged reports. Bit 4: it is newer than 0.2.5; bit 5: it awaits hosts; bit 6: it misses no hosts; bit 7: it
    /// misses some.
    flags: u8,
    clock_skew_s: i64,
}

impl WireAgent {
    pub(crate) fn of(info: &AgentInfo) -> Self {
        Self {
            full_name: info.full_name.as_deref().map(str::to_owned),
            overrides: info.overrides,
            flags: u8::from(info.allows_drills)
                | u8::from(info.is_unsaved) << 1
                | u8::from(info.is_gateway) << 2
                | 1 << 3
                | u8::from(!info.may_be_too_old) << 4
                | u8::from(info.awaits_hosts) << 5
                | if info.misses_hosts { 128 } else { 64 },
            clock_skew_s: info.clock_skew_s,
        }
    }

    pub(crate) fn into_info(self) -> Result<AgentInfo, Malformed> {
        let Self { full_name, overrides, flags, clock_skew_s } = self;
        if full_name.as_ref().is_some_and(|name| name.chars().any(char::is_control)) {
            return Err(Malformed);
        }
        let (allows_drills, is_unsaved, is_gateway) = (flags & 1 != 0, flags & 2 != 0, flags & 4 != 0);
        Ok(AgentInfo {
            full_name: full_name.map(Arc::from),
            overrides,
            allows_drills,
            is_unsaved,
            is_gateway,
            awaits_hosts: flags & 32 != 0,
            misses_hosts: flags & 128 != 0,
            cluster_size: None,
            clock_skew_s,
            may_be_too_old: flags & 16 == 0,
        })
    }
}
