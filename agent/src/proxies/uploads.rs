//! Tells a cancelled upload from a call that waited for its response, where a proxy shows only the request's size.

/// The usual size of the requests that a service answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestSizes {
    /// A moving average in bytes.
    usual: Option<u64>,
}

impl RequestSizes {
    pub(crate) const UNKNOWN: Self = Self { usual: None };

    pub(crate) fn record_answered(&mut self, bytes: u64) {
        self.usual = Some(self.usual.map_or(bytes, |usual| usual - usual / 8 + bytes / 8));
    }

    /// Whether a caller that left after sending `bytes` was probably still sending. In a hang, the abandoned requests
    /// have the usual size. A cancelled upload is far larger than a small request, or only a part of a large one.
    pub(crate) fn is_upload(self, bytes: u64) -> bool {
        let usual = self.usual.unwrap_or(0);
        bytes >= UPLOAD_MIN && (bytes / 4 > usual || usual >= LARGE && bytes.abs_diff(usual) > usual / 10)
    }
}

/// Whether an unfinished gRPC request is an upload. With fewer bytes, it is a stream that waits for a reply.
pub(crate) fn is_grpc_upload(bytes: u64) -> bool {
    bytes >= 4 * 1024
}

/// Whether an upload that has stopped may be blocked by the service. With fewer bytes, the buffers on the way have room.
pub(crate) fn may_be_blocked(bytes: u64) -> bool {
    bytes >= 256 * 1024
}

/// A smaller request arrives in one packet.
const UPLOAD_MIN: u64 = 1_000;

/// Requests of this size take several round trips.
const LARGE: u64 = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_of_the_usual_size_is_no_cancelled_upload() {
        for (usual, bytes, is_upload) in [
            (0, 300, false),
            (100, 5_000, true),
            (3_000, 5_000, false),
            (1 << 20, 300_000, true),
            (1 << 20, 1 << 20, false),
            (u64::MAX, 0, false),
        ] {
            let mut sizes = RequestSizes::default();
            (0..3).for_each(|_| sizes.record_answered(usual));
            assert_eq!(sizes.is_upload(bytes), is_upload, "{bytes} after {usual}");
        }
    }
}
