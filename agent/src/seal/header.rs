//! The layout of a datagram's plaintext: header and body.
//!
//! ```text
//! plane, 1 | sender's boot id, 8 | counter, 8 | receiver's boot id as last heard, 8 | body
//! part     message, 4 | index, 1 | count, 1 | bytes of the message            plane 0 to 2
//! hello    counter of the datagram it answers, 8                              plane 255, the transport's own
//! ```
//! All integers are little endian. A boot id of zero means "unknown". The first four fields keep their positions in all
//! later versions, so that replays are detected before anything else is parsed.

use std::num::NonZeroU64;

use rand_core::CryptoRng;

use super::Plane;

/// A random id for one start of a transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BootId(NonZeroU64);

/// A datagram's sender, sequence number and receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) sender: BootId,
    pub(super) counter: u64,
    /// The receiver's boot id, as far as the sender knows it.
    pub(super) receiver: Option<BootId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Body<'a> {
    /// A part of a message.
    Part { plane: Plane, part_number: PartNumber, bytes: &'a [u8] },
    /// An answer to a datagram that named a stale boot id.
    Hello { answers: u64 },
}

/// Where a part belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartNumber {
    pub(super) message: u32,
    pub(super) index: u8,
    pub(super) count: u8,
}

/// Why a body is not understood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BodyError {
    UnknownPlane,
    Malformed,
}

impl BootId {
    pub(super) fn draw(rng: &mut impl CryptoRng) -> Self {
        loop {
            if let Some(id) = NonZeroU64::new(rng.next_u64()) {
                return Self(id);
            }
        }
    }
}

/// Encodes the plaintext of one datagram.
pub(super) fn write(header: Header, body: Body<'_>) -> Vec<u8> {
    let mut text = Vec::with_capacity(TEXT_MAX);
    text.push(match body {
        Body::Part { plane, .. } => plane.number(),
        Body::Hello { .. } => HELLO,
    });
    text.extend_from_slice(&header.sender.0.get().to_le_bytes());
    text.extend_from_slice(&header.counter.to_le_bytes());
    text.extend_from_slice(&header.receiver.map_or(0, |boot| boot.0.get()).to_le_bytes());
    match body {
        Body::Part { part_number: PartNumber { message, index, count }, bytes, .. } => {
            text.extend_from_slice(&message.to_le_bytes());
            text.extend_from_slice(&[index, count]);
            text.extend_from_slice(bytes);
        }
        Body::Hello { answers } => text.extend_from_slice(&answers.to_le_bytes()),
    }
    text
}

/// Parses the header. Returns `None` if the text is too short or names no sender.
pub(super) fn read(text: &[u8]) -> Option<(Header, UnparsedBody<'_>)> {
    let (&plane, rest) = text.split_first()?;
    let (sender, rest) = take_u64(rest)?;
    let (counter, rest) = take_u64(rest)?;
    let (receiver, body) = take_u64(rest)?;
    let sender = BootId(NonZeroU64::new(sender)?);
    let receiver = NonZeroU64::new(receiver).map(BootId);
    Some((Header { sender, counter, receiver }, UnparsedBody { plane, body }))
}

pub(super) struct UnparsedBody<'a> {
    plane: u8,
    body: &'a [u8],
}

impl<'a> UnparsedBody<'a> {
    /// Whether this is a message's first part. Only that gets a hello, so there is one per message and none per hello.
    pub(super) fn begins(&self) -> bool {
        matches!(self.read(), Ok(Body::Part { part_number, .. }) if part_number.index == 0)
    }

    pub(super) fn read(&self) -> Result<Body<'a>, BodyError> {
        if self.plane == HELLO {
            return match take_u64(self.body) {
                Some((answers, [])) => Ok(Body::Hello { answers }),
                _ => Err(BodyError::Malformed),
            };
        }
        let plane = Plane::of(self.plane).ok_or(BodyError::UnknownPlane)?;
        let (message, rest) = self.body.split_first_chunk().ok_or(BodyError::Malformed)?;
        let (&[index, count], bytes) = rest.split_first_chunk().ok_or(BodyError::Malformed)?;
        let part_number = PartNumber { message: u32::from_le_bytes(*message), index, count };
        Ok(Body::Part { plane, part_number, bytes })
    }
}

fn take_u64(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((u64::from_le_bytes(*number), rest))
}

/// The start of every counter. The releases that count from zero cut their messages into other parts, and are refused.
pub(super) const FIRST_COUNTER: u64 = 1 << 62;

/// The length of all parts of a message but the last. It gives datagrams of 1,200 bytes, which fit an MTU of 1,280 with IPv4
/// and IPv6.
pub(super) const PART_MAX: usize = 1_124;

/// Bytes before those of the message, in a part.
pub(super) const PART_HEADER_LEN: usize = 1 + 3 * 8 + 4 + 2;

const TEXT_MAX: usize = PART_HEADER_LEN + PART_MAX;

const HELLO: u8 = 255;
