//! The frames for choosing among instances. A client's are a `WaitMessage`, and the
//! agent's begin with the same marker.

use bytes::BytesMut;
use serde::{Deserialize, Serialize};
use tokio_util::codec::Encoder;

use super::{CALLS_MARKER, CallReport, Codec, WireError};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChoiceReport {
    pub service: String,
    /// The length of the longest recent list. Unless it is zero, the agent sends [`Weights`]: at once, and after each
    /// change for a minute.
    pub offered: u32,
    pub calls: Vec<ChosenCalls>,
}

/// Identical calls to one instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenCalls {
    pub instance: String,
    pub calls: u32,
    /// Whether they were already reported as overdue.
    pub was_overdue: bool,
    /// `None` for calls that have become overdue, and are still in flight.
    pub end: Option<CallReport>,
}

/// The second attempt of a repeatable call that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecondAttempt {
    pub service: String,
    /// Whether the first attempt was late. Otherwise it had failed.
    pub is_late: bool,
    /// Whether the caller got its success.
    pub has_saved: bool,
}

/// The answer to a lookup of a host name, in the address family that is in use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookup {
    pub service: String,
    /// The host name and port.
    pub name: String,
    /// Whether it only adds to the preceding one, which had [`ADDRESSES_PER_LOOKUP`] addresses.
    pub is_continued: bool,
    /// As the names of instances.
    pub addresses: Vec<String>,
}

/// Replaces the client's copy, together with the preceding frames that had `has_more`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Weights {
    pub service: String,
    /// Whether every call is guarded under the name of its instance.
    pub guards_all: bool,
    /// When a call in flight is overdue. Zero means never.
    pub slow_after_us: u64,
    /// The share of calls that go to a random instance whose weight is not zero.
    pub spread_ppm: u32,
    /// Any other instance has the full weight.
    pub instances: Vec<InstanceWeight>,
    pub has_more: bool,
    /// The instances that should get one call, because none has reached them since their failures. Each is encoded as a
    /// further entry, whose name has [`TEST_SUFFIX`].
    #[serde(skip)]
    pub to_test: Vec<String>,
    /// The instances that a balancer which makes tests calls only for those. They are encoded likewise, with [`OUT_SUFFIX`].
    #[serde(skip)]
    pub out: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceWeight {
    pub instance: String,
    /// Zero if its own breaker rejects all calls.
    pub weight_ppm: u32,
    /// Whether an ordered list leaves it.
    pub is_failing: bool,
    /// Whether its calls are guarded under its own name.
    pub is_guarded: bool,
}

/// Appends as many frames as the weights need. [`super::workers::decode`] reads one.
///
/// # Errors
/// If a name is too long.
pub fn encode(mut weights: Weights, buffer: &mut BytesMut) -> Result<(), WireError> {
    let tests = weights.to_test.drain(..).map(|name| name + TEST_SUFFIX);
    let marked = tests.chain(weights.out.drain(..).map(|name| name + OUT_SUFFIX));
    weights.instances.extend(marked.map(|instance| InstanceWeight {
        instance,
        weight_ppm: 1_000_000,
        is_failing: false,
        is_guarded: false,
    }));
    loop {
        let rest = weights.instances.split_off(weights.instances.len().min(INSTANCES_PER_FRAME));
        weights.has_more = !rest.is_empty();
        Codec::<(), (u8, &Weights)>::default().encode(&(CALLS_MARKER, &weights), buffer)?;
        if rest.is_empty() {
            return Ok(());
        }
        weights.instances = rest;
    }
}

/// No instance has such a name, so a client that does not test ignores the entry.
pub const TEST_SUFFIX: &str = "\u{1f}test";
pub const OUT_SUFFIX: &str = "\u{1f}out";

/// So many of the longest addresses fit in a line.
pub const ADDRESSES_PER_LOOKUP: usize = 64;

/// So many fit with the longest names.
const INSTANCES_PER_FRAME: usize = 256;
