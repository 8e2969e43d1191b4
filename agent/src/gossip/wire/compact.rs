//! Compression of chitchat's messages. Every exchange lists every host at about fifty bytes each, most of which are
//! zero or repeat the previous entry.
//!
//! The list of known incarnations (chitchat's own "digest") is delta-encoded: names without their shared prefix,
//! numbers as variable-length differences. A list of a hundred hosts shrinks to under a third in a few microseconds. A
//! general compressor would do no better on the list and cost ten times as much. Chitchat already compresses the rest.
//!
//! ```text
//! whole      0 | the message
//! compact    1 | kind, 1 | count | entries | what follows the list
//! entry      shared, rest of the id | generation | family and port | address | heartbeat | forgotten, newest version
//! ```
//! Numbers are [variable-length](super::varint). Any message reads back to the byte, or it is sent whole.
//!
//! **Invariant:** no input decompresses to more than [`MESSAGE_MAX`] bytes.

use super::digest::Malformed;
use super::varint::{ByteReader, put, unzigzag, zigzag};
use crate::seal::MESSAGE_MAX;

pub fn compress(message: &[u8]) -> Vec<u8> {
    compress_list(message).filter(|small| small.len() <= message.len()).unwrap_or_else(|| [&[WHOLE], message].concat())
}

pub fn decompress(small: &[u8]) -> Result<Vec<u8>, Malformed> {
    let (form, rest) = small.split_first().ok_or(Malformed)?;
    let message = match *form {
        WHOLE => rest.to_vec(),
        COMPACT => decompress_list(rest)?,
        _ => return Err(Malformed),
    };
    if message.len() <= MESSAGE_MAX { Ok(message) } else { Err(Malformed) }
}

/// One known incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Incarnation<'a> {
    id: &'a [u8],
    generation: u64,
    address: IpOctets,
    port: u16,
    heartbeat: u64,
    forgotten: u64,
    newest: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IpOctets {
    V4([u8; 4]),
    V6([u8; 16]),
}

fn compress_list(message: &[u8]) -> Option<Vec<u8>> {
    let mut reader = ByteReader(message.strip_prefix(&MAGIC)?);
    let kind = reader.byte()?;
    let count = if matches!(kind, SYN | SYN_ACK) { reader.u16()? } else { return None };
    let mut small = vec![COMPACT, kind];
    put(&mut small, count.into());
    let mut before = Incarnation::default();
    for _ in 0..count {
        let incarnation = reader.incarnation()?;
        incarnation.put_after(&before, &mut small);
        before = incarnation;
    }
    small.extend_from_slice(reader.0);
    Some(small)
}

fn decompress_list(small: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut reader = ByteReader(small);
    let mut message = MAGIC.to_vec();
    message.push(reader.byte().ok_or(Malformed)?);
    let count = reader.number().and_then(|count| u16::try_from(count).ok()).ok_or(Malformed)?;
    message.extend_from_slice(&count.to_le_bytes());
    let (mut before, mut id) = (Incarnation::default(), Vec::new());
    for _ in 0..count {
        let numbers = reader.incarnation_after(&before, &mut id).ok_or(Malformed)?;
        Incarnation { id: &id, ..numbers }.write(&mut message);
        if message.len() > MESSAGE_MAX {
            return Err(Malformed);
        }
        before = numbers;
    }
    message.extend_from_slice(reader.0);
    Ok(message)
}

impl Incarnation<'_> {
    /// Appends the entry in chitchat's format.
    fn write(&self, message: &mut Vec<u8>) {
        let len = u16::try_from(self.id.len()).unwrap_or(u16::MAX);
        message.extend_from_slice(&len.to_le_bytes());
        message.extend_from_slice(self.id);
        message.extend_from_slice(&self.generation.to_le_bytes());
        match self.address {
            IpOctets::V4(octets) => {
                message.push(4);
                message.extend_from_slice(&octets);
            }
            IpOctets::V6(octets) => {
                message.push(6);
                message.extend_from_slice(&octets);
            }
        }
        message.extend_from_slice(&self.port.to_le_bytes());
        for number in [self.heartbeat, self.forgotten, self.newest] {
            message.extend_from_slice(&number.to_le_bytes());
        }
    }

    /// Appends the entry as a delta from `before`.
    fn put_after(&self, before: &Incarnation<'_>, small: &mut Vec<u8>) {
        let shared = before.id.iter().zip(self.id).take_while(|(a, b)| a == b).count();
        put(small, shared as u64);
        put(small, (self.id.len() - shared) as u64);
        small.extend_from_slice(&self.id[shared..]);
        put(small, zigzag(self.generation.wrapping_sub(before.generation)));
        let port = zigzag(u64::from(self.port).wrapping_sub(before.port.into()));
        match self.address {
            IpOctets::V4(octets) => {
                put(small, port << 1);
                let apart = u64::from(u32::from_be_bytes(octets)).wrapping_sub(before.address.as_v4().into());
                put(small, zigzag(apart));
            }
            IpOctets::V6(octets) => {
                put(small, port << 1 | 1);
                small.extend_from_slice(&octets);
            }
        }
        put(small, zigzag(self.heartbeat.wrapping_sub(before.heartbeat)));
        put(small, self.forgotten);
        put(small, self.newest.wrapping_sub(self.forgotten));
    }
}

impl IpOctets {
    fn as_v4(self) -> u32 {
        match self {
            Self::V4(octets) => u32::from_be_bytes(octets),
            Self::V6(_) => 0,
        }
    }
}

impl Default for IpOctets {
    fn default() -> Self {
        Self::V4([0; 4])
    }
}

impl<'a> ByteReader<'a> {
    fn incarnation(&mut self) -> Option<Incarnation<'a>> {
        let len = self.u16()?;
        let id = self.take(len.into())?;
        let generation = self.u64()?;
        let address = match self.byte()? {
            4 => IpOctets::V4(self.array()?),
            6 => IpOctets::V6(self.array()?),
            _ => return None,
        };
        let port = self.u16()?;
        let (heartbeat, forgotten, newest) = (self.u64()?, self.u64()?, self.u64()?);
        Some(Incarnation { id, generation, address, port, heartbeat, forgotten, newest })
    }

    /// Reads the next entry. `id` holds the previous id and is updated in place.
    fn incarnation_after(&mut self, before: &Incarnation<'_>, id: &mut Vec<u8>) -> Option<Incarnation<'static>> {
        let shared = usize::try_from(self.number()?).ok().filter(|shared| *shared <= id.len())?;
        let rest = usize::try_from(self.number()?).ok()?;
        id.truncate(shared);
        id.extend_from_slice(self.take(rest)?);
        u16::try_from(id.len()).ok()?;
        let generation = self.number_apart(before.generation)?;
        let port_and_family = self.number()?;
        let port = u16::try_from(unzigzag(port_and_family >> 1).wrapping_add(before.port.into())).ok()?;
        let address = if port_and_family & 1 == 0 {
            let address = u32::try_from(self.number_apart(before.address.as_v4().into())?).ok()?;
            IpOctets::V4(address.to_be_bytes())
        } else {
            IpOctets::V6(self.array()?)
        };
        let heartbeat = self.number_apart(before.heartbeat)?;
        let forgotten = self.number()?;
        let newest = self.number()?.wrapping_add(forgotten);
        Some(Incarnation { id: &[], generation, address, port, heartbeat, forgotten, newest })
    }
}

const WHOLE: u8 = 0;
const COMPACT: u8 = 1;

/// The forms of [abbreviated](crate::gossip::abbreviation) messages, which contain one of the above.
pub(crate) const ABBREVIATED_SYN: u8 = 2;
pub(crate) const ABBREVIATED_SYN_ACK: u8 = 3;

/// What each message of chitchat 0.11 begins with, its version included.
pub(crate) const MAGIC: [u8; 3] = [0x53, 0xB0, 0];

/// An ACK without values.
pub(crate) const EMPTY_ACK: [u8; 5] = [MAGIC[0], MAGIC[1], MAGIC[2], 2, 0];

/// The kinds that begin with a list.
pub(crate) const SYN: u8 = 0;
pub(crate) const SYN_ACK: u8 = 1;

#[cfg(test)]
mod tests;
