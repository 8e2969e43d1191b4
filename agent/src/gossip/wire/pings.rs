//! The wire format of health checks: lists of marks for the services a host checks, and ping results for failing ones.
//!
//! The marks are written once, when the configuration is read, three bytes each.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::digest::Malformed;
use crate::core::checks::{CHECKS_MAX, MARK_BITS, Mark, NEEDED_MAX, Pings};

/// Ping results without their service.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct WirePings {
    failed: u32,
    needed: u32,
    interval_ms: u32,
    number: u32,
}

impl From<Pings> for WirePings {
    fn from(Pings { failed, needed, interval, number }: Pings) -> Self {
        Self { failed, needed, interval_ms: interval.as_millis().try_into().unwrap_or(u32::MAX), number }
    }
}

impl WirePings {
    /// Validates and decodes the results.
    pub(crate) fn into_pings(self) -> Result<Pings, Malformed> {
        let Self { failed, needed, interval_ms, number } = self;
        if failed <= needed && (1..=NEEDED_MAX).contains(&needed) {
            Ok(Pings { failed, needed, interval: Duration::from_millis(interval_ms.into()), number })
        } else {
            Err(Malformed)
        }
    }
}

/// Marks in lists that each fit into a value.
pub(crate) fn lists(marks: &BTreeSet<Mark>) -> Vec<Vec<u8>> {
    let bytes = |mark: &Mark| mark.0.to_be_bytes().into_iter().skip(4 - MARK_BYTES);
    let marks: Vec<&Mark> = marks.iter().collect();
    marks.chunks(LIST_MAX).map(|list| list.iter().flat_map(|mark| bytes(mark)).collect()).collect()
}

/// The marks of a list.
pub(crate) fn marks(list: &[u8]) -> Result<BTreeSet<Mark>, Malformed> {
    if list.len() > LIST_MAX * MARK_BYTES || !list.len().is_multiple_of(MARK_BYTES) {
        return Err(Malformed);
    }
    let bits = |mark: &[u8]| mark.iter().fold(0, |bits, byte| bits << 8 | u32::from(*byte));
    Ok(list.chunks(MARK_BYTES).map(|mark| Mark(bits(mark))).collect())
}

const MARK_BYTES: usize = MARK_BITS as usize / 8;

/// Most marks in a list: 1.5 KB, the same as the host's status.
const LIST_MAX: usize = 500;

/// Most lists of a host.
pub(crate) const LISTS_MAX: usize = CHECKS_MAX / LIST_MAX;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::name::ServiceName;

    #[test]
    fn marks_come_back_from_their_lists() {
        for count in [0, 1, LIST_MAX, LIST_MAX + 1, CHECKS_MAX] {
            let checked: BTreeSet<Mark> =
                (0..count).map(|number| Mark::of(&ServiceName::parse(&format!("s{number}")).unwrap())).collect();
            let written = lists(&checked);
            assert!(written.len() <= LISTS_MAX);
            let read: BTreeSet<Mark> = written.iter().flat_map(|list| marks(list).unwrap()).collect();
            assert_eq!(read, checked);
        }
        assert!(marks(&[1, 2]).is_err());
        assert!(marks(&vec![0; (LIST_MAX + 1) * MARK_BYTES]).is_err());
    }
}
