//! Reads and replaces the list of incarnations in one of chitchat's messages, which its types keep private.

use chitchat::{ChitchatId, Deserializable, Serializable};

use super::Listed;
use crate::gossip::wire::compact::{MAGIC, SYN, SYN_ACK};

/// A serialized message that begins with a list.
#[derive(Debug)]
pub struct Listing<'a> {
    kind: u8,
    pub(in crate::gossip) list: Vec<Listed>,
    /// The cluster's name in a SYN, and values in a SYN-ACK.
    rest: &'a [u8],
}

impl<'a> Listing<'a> {
    /// Returns `None` if the message is of another kind, or if chitchat could not read its list either.
    pub fn read(message: &'a [u8]) -> Option<Self> {
        let (&kind, mut rest) = message.strip_prefix(&MAGIC)?.split_first()?;
        let count = if matches!(kind, SYN | SYN_ACK) { u16::deserialize(&mut rest).ok()? } else { return None };
        let list = (0..count).map(|_| read_entry(&mut rest).ok()).collect::<Option<_>>()?;
        Some(Self { kind, list, rest })
    }

    /// Whether it opens an exchange, which chitchat answers with its own list.
    pub(crate) fn is_syn(&self) -> bool {
        self.kind == SYN
    }

    /// Whether chitchat will reject it without reading the list.
    pub(crate) fn is_foreign(&self, cluster: &str) -> bool {
        self.is_syn() && self.rest != cluster.serialize_to_vec()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut message = [&MAGIC[..], &[self.kind]].concat();
        let count = u16::try_from(self.list.len()).expect("invariant: a message or a roster has under 4,000 entries");
        count.serialize(&mut message);
        for Listed { id, heartbeat, forgotten, newest } in &self.list {
            id.serialize(&mut message);
            [heartbeat, forgotten, newest].into_iter().for_each(|number| number.serialize(&mut message));
        }
        message.extend_from_slice(self.rest);
        message
    }
}

fn read_entry(bytes: &mut &[u8]) -> anyhow::Result<Listed> {
    Ok(Listed {
        id: ChitchatId::deserialize(bytes)?,
        heartbeat: u64::deserialize(bytes)?,
        forgotten: u64::deserialize(bytes)?,
        newest: u64::deserialize(bytes)?,
    })
}
