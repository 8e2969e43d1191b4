//! A client's reports on its worker pools, and the agent's limits in reply.
//!
//! The enums of requests and responses are frozen. So these frames have no id, and begin with a byte that no id does.

use bytes::BytesMut;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use tokio_util::codec::{Decoder, Encoder};

use super::{Codec, LENGTH_LEN, WireError};

/// How one service uses one pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolReport {
    pub service: String,
    /// The size of the pool, or 0 if it is unknown.
    pub workers: u32,
    pub source: SizeSource,
    /// The number that the processes of a shared pool have in common, or 0 for a pool within one process.
    pub group: u64,
    /// In a shared pool, the most workers that this process has.
    pub threads: u32,
    /// The service's calls in flight. Those of one request count once, unless they fill its own pool.
    pub held: u32,
    /// The calls that the client has rejected for this pool since its last report, and those that shadow mode allowed.
    pub rejected: u32,
    pub would_reject: u32,
    /// A client that sends them asks again after a rejection with the code `pool_wait`.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "trailing")]
    pub details: Option<PoolDetails>,
    /// The size of the service's own pool. It is sent only after details.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "trailing")]
    pub connections: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolDetails {
    pub learned: Learned,
    pub kind: PoolKind,
}

/// What a pool knows of a service, with all names below it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Learned {
    pub samples: u32,
    /// The mean latency, and the share of the answers that came during a shortage of workers.
    pub latency_us: u64,
    pub shortage_ppm: u32,
}

/// What the workers of a pool do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PoolKind {
    #[default]
    Unknown,
    /// Any free worker takes the next request.
    Requests,
    /// Each process accepts requests even while its threads are busy.
    RequestsByProcess,
    Tasks,
    /// Each request has a virtual thread, so no smaller pool lies behind the default size.
    VirtualThreads,
}

/// Tells the agent which workers of a shared pool the calls hold. It gets no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerNote {
    /// The following acquires are for the request with this number, inside `depth` other calls. With 0, they hold no worker.
    Calls { request: u64, depth: u32 },
    /// The remaining calls of this request hold no worker.
    Ended { request: u64 },
}

/// This bit is set in the number of a request that is a request scope.
pub const SCOPE_BIT: u64 = 1 << 62;

/// Where the size of a pool comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum SizeSource {
    /// The client does not know it, so the agent assumes one.
    #[default]
    Assumed,
    /// The library's default for event loops, goroutines and virtual threads.
    Default,
    /// The application's server.
    Server,
    /// The option `workers`, or `BREAKERD_WORKERS`.
    Option,
}

impl SizeSource {
    /// In the order of their numbers.
    pub const ALL: [Self; 4] = [Self::Assumed, Self::Default, Self::Server, Self::Option];

    #[must_use]
    pub fn as_str(self) -> &'static str {
        ["assumed", "default", "server", "option"][self as usize]
    }
}

/// What a client enforces by itself for one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    pub service: String,
    pub mode: ReserveMode,
    /// The most calls in flight while the agent does not answer, or 0 for any number.
    pub max_concurrent: u32,
    /// What earlier processes have learned, in reply to a report with details.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "trailing")]
    pub learned: Option<Learned>,
}

/// Whether a service's calls are kept from the last workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReserveMode {
    Off,
    Shadow,
    Enforce,
}

/// A request or response, or else a frame of this module.
#[derive(Debug, PartialEq, Eq)]
pub enum Mixed<F, W> {
    Frame(F),
    Workers(W),
}

/// Reads both kinds of frame from one stream.
#[derive(Debug)]
pub struct MixedDecoder<F, W>(Codec<F, W>);

impl<F, W> Default for MixedDecoder<F, W> {
    fn default() -> Self {
        Self(Codec::default())
    }
}

impl<F: DeserializeOwned, W: DeserializeOwned> Decoder for MixedDecoder<F, W> {
    type Item = Mixed<F, W>;
    type Error = WireError;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Self::Item>, WireError> {
        Ok(if is_next(buffer) { decode(buffer)?.map(Mixed::Workers) } else { self.0.decode(buffer)?.map(Mixed::Frame) })
    }
}

/// Whether the buffer begins with a frame of this module.
#[must_use]
pub fn is_next(buffer: &[u8]) -> bool {
    matches!(buffer.get(LENGTH_LEN), Some(&(MARKER | NOTE_MARKER)))
}

/// Whether that frame is a [`WorkerNote`].
#[must_use]
pub fn is_note_next(buffer: &[u8]) -> bool {
    buffer.get(LENGTH_LEN) == Some(&NOTE_MARKER)
}

/// Reads a last field that the sender may omit.
#[expect(clippy::unnecessary_wraps, reason = "serde requires this signature")]
fn trailing<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    Ok(Option::deserialize(deserializer).unwrap_or(None))
}

/// Takes such a frame from the buffer, if it is complete.
///
/// # Errors
/// If it is malformed or too large.
pub fn decode<T: DeserializeOwned>(buffer: &mut BytesMut) -> Result<Option<T>, WireError> {
    Ok(Codec::<(u8, T), ()>::default().decode(buffer)?.map(|(_, message)| message))
}

/// Appends such a frame.
///
/// # Errors
/// If it is too large.
pub fn encode<T: Serialize>(message: &T, buffer: &mut BytesMut) -> Result<(), WireError> {
    Codec::<(), (u8, &T)>::default().encode(&(MARKER, message), buffer)
}

/// The largest size of a pool.
pub const WORKERS_MAX: u32 = 1_000_000;

const MARKER: u8 = 0xFF;
const NOTE_MARKER: u8 = 0xFE;
