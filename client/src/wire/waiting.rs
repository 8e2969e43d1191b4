//! The frames for calls that can wait for their permit, and for the slots of nested guards.

use std::time::Duration;

use bytes::BytesMut;
use serde::{Deserialize, Serialize};
use tokio_util::codec::Encoder;

use super::instances::{ChoiceReport, Lookup, SecondAttempt};
use super::{CALLS_MARKER, Codec, LENGTH_LEN, RequestFrame, WireError};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum WaitMessage {
    /// An `Acquire` of a call with this wait. It is answered as usual, but a refusal does not count as a rejection.
    Attempt { wait_us: u64, frame: RequestFrame },
    /// It gets no reply.
    Report(WaitReport),
    /// Keeps this permit's slot of `max_concurrent` taken after its report. It gets no reply.
    Hold { permit: u64 },
    /// Ends a hold. It gets no reply.
    Release { permit: u64 },
    /// An `Acquire` that may borrow a held slot. It is an attempt, unless its wait is zero.
    Inner { held: u64, wait_us: u64, frame: RequestFrame },
    /// Calls to instances. They share this marker, because no other byte is free.
    Choice(ChoiceReport),
    /// Like `Inner`, for a call whose request had a success `ago_us` ago on the first `levels` segments of its name.
    Continued { levels: u8, ago_us: u64, held: Option<u64>, wait_us: u64, frame: RequestFrame },
    /// This process handles the calls to a service. It gets no reply.
    Serves { service: String },
    /// It gets no reply.
    SecondAttempt(SecondAttempt),
    /// It gets no reply.
    Lookup(Lookup),
    /// This process begins a test of an instance. It gets no reply.
    Testing { service: String, instance: String },
    /// This process's own scheduler has just been late by this time. It gets no reply.
    Lag { delay_us: u64 },
}

/// One queue of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitReport {
    pub service: String,
    /// The wait of any of its calls.
    pub wait_us: u64,
    pub calls: u32,
    /// The number of calls since the last report that were rejected because the agent still refused them when their
    /// wait ended.
    pub rejected: u32,
}

/// Whether a call with this wait belongs to a job, and not to a request.
#[must_use]
pub fn is_job(wait: Duration) -> bool {
    wait > Duration::from_secs(3)
}

/// Whether the buffer begins with such a frame. [`super::workers::decode`] reads it.
#[must_use]
pub fn is_next(buffer: &[u8]) -> bool {
    buffer.get(LENGTH_LEN) == Some(&CALLS_MARKER)
}

/// Appends such a frame.
///
/// # Errors
/// If it is too large.
pub fn encode(message: &WaitMessage, buffer: &mut BytesMut) -> Result<(), WireError> {
    Codec::<(), (u8, &WaitMessage)>::default().encode(&(CALLS_MARKER, message), buffer)
}

/// The most waiting calls of one client.
pub const WAITING_MAX: u32 = 100_000;

/// The most services that one client serves.
pub const SERVED_MAX: usize = 64;
