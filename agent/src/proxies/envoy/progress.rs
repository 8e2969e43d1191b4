//! Follows large uploads through Envoy's periodic log lines, to find those that the service has stopped reading.

use std::collections::BTreeMap;

use crate::core::proxy::WaitingCalls;
use crate::proxies::uploads::may_be_blocked;

/// The latest uploads by request. Envoy's two logs end a request in either order, so entries are only displaced.
#[derive(Debug, Default)]
pub(super) struct UploadProgress {
    newer: BTreeMap<String, Upload>,
    older: BTreeMap<String, Upload>,
}

#[derive(Clone, Copy, Debug)]
struct Upload {
    bytes: u64,
    is_blocked: bool,
}

impl UploadProgress {
    /// Records the bytes sent up to a periodic line. An upload waits for the service while that number stays the same.
    pub(super) fn record(&mut self, request: &str, bytes: u64) -> Option<WaitingCalls> {
        if !may_be_blocked(bytes) || request.len() > REQUEST_MAX {
            return None;
        }
        let was_blocked = self.blocked_at(request).is_some();
        let is_blocked = self.get(request).is_some_and(|upload| upload.bytes == bytes);
        if self.newer.len() >= UPLOADS_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(request.to_owned(), Upload { bytes, is_blocked });
        let (began, ended) = ((!was_blocked).into(), (!is_blocked).into());
        (was_blocked || is_blocked).then_some(WaitingCalls { began, ended, ..WaitingCalls::default() })
    }

    /// Returns the bytes that an upload had sent, if it was blocked at its last periodic line.
    pub(super) fn blocked_at(&self, request: &str) -> Option<u64> {
        self.get(request).filter(|upload| upload.is_blocked).map(|upload| upload.bytes)
    }

    fn get(&self, request: &str) -> Option<&Upload> {
        self.newer.get(request).or_else(|| self.older.get(request))
    }
}

/// Most uploads in each of the two maps.
const UPLOADS_MAX: usize = 2_048;

/// Longest key in bytes: a connection's number and a request id.
const REQUEST_MAX: usize = 64;
