//! Replaces the host names in chitchat's messages with short references, so that traffic does not depend on them.
//!
//! A SYN names each incarnation by a *mark*, four bytes of a hash of its id. The SYN-ACK refers to the SYN's entries by
//! position and carries only the differences, usually one byte for each.
//!
//! ```text
//! SYN        2 | count | entries, by rising heartbeat | the other entries and the cluster's name, compressed
//! entry      mark, 4 | heartbeat minus the previous one | versions
//! SYN-ACK    3 | hash of the SYN, 8 | one answer for each entry | the other entries and the values, compressed
//! answer     0 if not listed, else 1 + 2 * zigzag(heartbeat difference) + (1 if versions follow) | versions
//! versions   forgotten | newest minus forgotten
//! ```
//!
//! Peers need no shared state. A receiver skips a mark that it does not know. It learns that incarnation from the answer
//! to its own next SYN, which spells out whatever the SYN lacked. This module does no I/O.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use chitchat::{ChitchatId, Serializable};

use super::roster::Listed;
use super::roster::listing::Listing;
use super::wire::compact::{ABBREVIATED_SYN, ABBREVIATED_SYN_ACK, compress, decompress};
use super::wire::digest::Malformed;
use super::wire::varint::{ByteReader, put, unzigzag, zigzag};
use crate::core::fnv::Fnv;
use crate::core::time::MonoTime;

/// Encodes and decodes the state plane's messages for one incarnation.
#[derive(Debug, Default)]
pub struct Abbreviator {
    /// The incarnations in our latest SYN, in its order.
    known: Vec<Known>,
    /// Positions in `known`, or `None` for a mark that several incarnations share.
    by_mark: BTreeMap<Mark, Option<usize>>,
    /// Our abbreviated SYNs that await an answer, oldest first.
    unanswered: VecDeque<Unanswered>,
}

/// A received message in chitchat's format.
#[derive(Debug)]
pub struct Expanded {
    pub message: Vec<u8>,
    /// Present if it was an abbreviated SYN.
    pub question: Option<Question>,
}

/// A peer's abbreviated SYN, kept until it is answered.
#[derive(Debug)]
pub struct Question {
    hash: u64,
    /// `None` for an unknown mark.
    entries: Vec<Option<Listed>>,
}

type Mark = [u8; 4];

#[derive(Debug)]
struct Known {
    id: ChitchatId,
    mark: Mark,
    since: MonoTime,
}

#[derive(Debug)]
struct Unanswered {
    hash: u64,
    entries: Vec<Listed>,
    sent: MonoTime,
}

impl Abbreviator {
    /// Encodes any message but the answer to a [`Question`]. A SYN is abbreviated if the peer `reads_marks`.
    pub fn encode(&mut self, message: &[u8], reads_marks: bool, now: MonoTime) -> Vec<u8> {
        let Some(mut listing) = Listing::read(message).filter(Listing::is_syn) else { return compress(message) };
        self.learn(&listing.list, now);
        if !reads_marks {
            return compress(message);
        }
        let mut marked = Vec::with_capacity(self.known.len());
        for (entry, known) in std::mem::take(&mut listing.list).into_iter().zip(&self.known) {
            if now.since(known.since) >= SPELLED_OUT_FOR && self.find(known.mark).is_some() {
                marked.push((known.mark, entry));
            } else {
                listing.list.push(entry);
            }
        }
        marked.sort_by_key(|(_, entry)| entry.heartbeat);
        let (mut encoded, mut previous) = (vec![ABBREVIATED_SYN], 0);
        put(&mut encoded, marked.len() as u64);
        for (mark, entry) in &marked {
            encoded.extend_from_slice(mark);
            put(&mut encoded, entry.heartbeat - std::mem::replace(&mut previous, entry.heartbeat));
            put_versions(&mut encoded, entry);
        }
        encoded.extend(compress(&listing.to_bytes()));
        self.unanswered.retain(|syn| now.since(syn.sent) < ANSWER_WAIT);
        if self.unanswered.len() == UNANSWERED_MAX {
            self.unanswered.pop_front();
        }
        let entries = marked.into_iter().map(|(_, entry)| entry).collect();
        self.unanswered.push_back(Unanswered { hash: Fnv::of(&encoded).value(), entries, sent: now });
        encoded
    }

    /// Decodes a message of any form. Returns `None` for the answer to a SYN that is no longer remembered.
    pub fn decode(&mut self, encoded: &[u8]) -> Result<Option<Expanded>, Malformed> {
        match encoded.split_first() {
            Some((&ABBREVIATED_SYN, rest)) => {
                let mut reader = ByteReader(rest);
                let entries = self.read_marked(&mut reader).ok_or(Malformed)?;
                let message = expand(reader.0, entries.iter().flatten().cloned(), true)?;
                Ok(Some(Expanded { message, question: Some(Question { hash: Fnv::of(encoded).value(), entries }) }))
            }
            Some((&ABBREVIATED_SYN_ACK, rest)) => {
                let mut reader = ByteReader(rest);
                let hash = reader.u64().ok_or(Malformed)?;
                let position = self.unanswered.iter().position(|syn| syn.hash == hash);
                let Some(syn) = position.and_then(|position| self.unanswered.remove(position)) else { return Ok(None) };
                let entries = read_answers(&mut reader, syn.entries).ok_or(Malformed)?;
                Ok(Some(Expanded { message: expand(reader.0, entries, false)?, question: None }))
            }
            _ => Ok(Some(Expanded { message: decompress(encoded)?, question: None })),
        }
    }

    /// Makes the incarnations of our own SYN the known ones, so the roster's limit also bounds this table.
    fn learn(&mut self, list: &[Listed], now: MonoTime) {
        if self.known.iter().map(|known| &known.id).eq(list.iter().map(|entry| &entry.id)) {
            return;
        }
        let mut before: BTreeMap<_, _> =
            self.known.drain(..).map(|known| (known.id, (known.mark, known.since))).collect();
        self.by_mark.clear();
        for (position, Listed { id, .. }) in list.iter().enumerate() {
            let (mark, since) = before.remove(id).unwrap_or_else(|| (mark_of(id), now));
            self.by_mark.entry(mark).and_modify(|shared| *shared = None).or_insert(Some(position));
            self.known.push(Known { id: id.clone(), mark, since });
        }
    }

    fn find(&self, mark: Mark) -> Option<&ChitchatId> {
        Some(&self.known.get((*self.by_mark.get(&mark)?)?)?.id)
    }

    fn read_marked(&self, reader: &mut ByteReader<'_>) -> Option<Vec<Option<Listed>>> {
        let count = reader.number().filter(|count| *count <= MARKED_MAX)?;
        let mut heartbeat = 0_u64;
        let mut read = || {
            let id = self.find(reader.array()?);
            heartbeat = heartbeat.checked_add(reader.number()?)?;
            let (forgotten, newest) = read_versions(reader)?;
            Some(id.map(|id| Listed { id: id.clone(), heartbeat, forgotten, newest }))
        };
        (0..count).map(|_| read()).collect()
    }
}

impl Question {
    /// Encodes chitchat's answer to this SYN.
    pub fn answer(self, message: &[u8]) -> Vec<u8> {
        let Some(mut listing) = Listing::read(message).filter(|listing| !listing.is_syn()) else {
            return compress(message);
        };
        let mut ours: BTreeMap<_, _> = listing.list.drain(..).map(|entry| (entry.id.clone(), entry)).collect();
        let mut encoded = [&[ABBREVIATED_SYN_ACK][..], &self.hash.to_le_bytes()].concat();
        for theirs in &self.entries {
            let difference = theirs.as_ref().and_then(|theirs| {
                let difference = zigzag(ours.get(&theirs.id)?.heartbeat.wrapping_sub(theirs.heartbeat));
                // A difference too large for an answer leaves the entry to be spelled out.
                let code = difference.checked_mul(2)?.checked_add(2)? - 1;
                Some((code, theirs, ours.remove(&theirs.id)?))
            });
            match difference {
                None => put(&mut encoded, 0),
                Some((code, theirs, entry)) if (theirs.forgotten, theirs.newest) == (entry.forgotten, entry.newest) => {
                    put(&mut encoded, code);
                }
                Some((code, _, entry)) => {
                    put(&mut encoded, code + 1);
                    put_versions(&mut encoded, &entry);
                }
            }
        }
        listing.list = ours.into_values().collect();
        encoded.extend(compress(&listing.to_bytes()));
        encoded
    }
}

/// Applies a SYN-ACK's answers to the entries of our SYN.
fn read_answers(reader: &mut ByteReader<'_>, asked: Vec<Listed>) -> Option<Vec<Listed>> {
    let mut entries = Vec::with_capacity(asked.len());
    for mut entry in asked {
        let Some(code) = reader.number()?.checked_sub(1) else { continue };
        entry.heartbeat = entry.heartbeat.wrapping_add(unzigzag(code >> 1));
        if code & 1 == 1 {
            (entry.forgotten, entry.newest) = read_versions(reader)?;
        }
        entries.push(entry);
    }
    Some(entries)
}

/// Decompresses the enclosed message and adds the abbreviated entries to its list.
fn expand(enclosed: &[u8], entries: impl IntoIterator<Item = Listed>, is_syn: bool) -> Result<Vec<u8>, Malformed> {
    let message = decompress(enclosed)?;
    let mut listing = Listing::read(&message).filter(|listing| listing.is_syn() == is_syn).ok_or(Malformed)?;
    listing.list.extend(entries);
    Ok(listing.to_bytes())
}

fn put_versions(encoded: &mut Vec<u8>, entry: &Listed) {
    put(encoded, entry.forgotten);
    put(encoded, entry.newest.wrapping_sub(entry.forgotten));
}

fn read_versions(reader: &mut ByteReader<'_>) -> Option<(u64, u64)> {
    let forgotten = reader.number()?;
    Some((forgotten, reader.number()?.wrapping_add(forgotten)))
}

fn mark_of(id: &ChitchatId) -> Mark {
    let [a, b, c, d, ..] = Fnv::of(&id.serialize_to_vec()).mixed().to_le_bytes();
    [a, b, c, d]
}

/// How long a new incarnation is named in full, so that a join spreads in both directions of an exchange. Peers also
/// learn of a shared mark before it is used.
const SPELLED_OUT_FOR: Duration = Duration::from_secs(3);

/// How long a SYN is remembered. A later answer is dropped.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// Most SYNs remembered: more than half a second's worth at the highest rate of urgent exchanges.
const UNANSWERED_MAX: usize = 32;

/// Most marks in a SYN: twice the roster's limit.
const MARKED_MAX: u64 = 2_048;

#[cfg(test)]
mod tests;
