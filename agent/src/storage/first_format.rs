//! Reads format 1 of the state file: a line `breakerd-state 1 CHECKSUM`, then one JSON document.
//!
//! The checksum is FNV-1a of the document, in hexadecimal. The file is read twice and never held in memory, because it
//! has tens of megabytes on a host with thousands of services.

use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

use super::saved::Saved;
use crate::core::fnv::Fnv;

/// Whether the file begins as format 1 does. Rewinds it.
pub(super) fn is_first_format(file: &mut (impl Read + Seek)) -> io::Result<bool> {
    let mut head = Vec::new();
    file.take(HEAD.len() as u64).read_to_end(&mut head)?;
    file.rewind()?;
    Ok(head == HEAD.as_bytes())
}

pub fn read(file: impl Read + Seek) -> io::Result<Saved> {
    let mut file = BufReader::new(file);
    let mut head = String::new();
    file.by_ref().take(HEAD_MAX).read_line(&mut head)?;
    let expected = head.strip_prefix(HEAD).and_then(|sum| u64::from_str_radix(sum.trim_end(), 16).ok());
    if expected.is_none() || expected != Some(checksum(file.by_ref().take(BYTES_MAX))?) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "its checksum does not match"));
    }
    file.seek(SeekFrom::Start(head.len() as u64))?;
    Ok(serde_json::from_reader(file)?)
}

/// Hashes the input without its trailing whitespace.
fn checksum(mut input: impl BufRead) -> io::Result<u64> {
    let (mut all, mut trimmed) = (Fnv::NOTHING, Fnv::NOTHING);
    loop {
        let chunk = input.fill_buf()?;
        let (len, (text, space)) = (chunk.len(), chunk.split_at(chunk.trim_ascii_end().len()));
        if len == 0 {
            return Ok(trimmed.value());
        }
        if !text.is_empty() {
            trimmed = all.with(text);
            all = trimmed;
        }
        all = all.with(space);
        input.consume(len);
    }
}

pub(super) const HEAD: &str = "breakerd-state 1 ";

/// Longest first line in bytes.
const HEAD_MAX: u64 = 64;

/// Largest file that is read: four times what 10,000 services with the longest names and full histories take.
pub(super) const BYTES_MAX: u64 = 512 << 20;
