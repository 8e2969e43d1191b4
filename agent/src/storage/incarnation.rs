//! The agent's incarnation number, kept in a file so that it only ever rises.
//!
//! If an agent restarts with its old number, peers give it its old state back. So each run takes the larger of the last
//! number plus one and the wall clock in milliseconds. The file covers a clock that stepped back; the clock covers a
//! lost file.
//!
//! A file without a plausible number is set aside, and counts as lost. If the clock is then behind the last number too,
//! gossip raises the incarnation as soon as a peer shows that number.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use super::replace::{DEFAULT_MODE, replace};
use super::store::set_aside;

/// Takes the next incarnation from the file at `path` and writes it there.
///
/// # Errors
/// Any I/O error.
pub fn next(path: &Path, wall_clock_ms: u64) -> io::Result<u64> {
    let incarnation = read(path)?.map_or(FIRST, |previous| previous + 1).max(wall_clock_ms);
    store(path, incarnation)?;
    Ok(incarnation)
}

/// Writes an incarnation that gossip had to raise, unless the file already holds a higher one.
///
/// # Errors
/// As [`next`].
pub fn raise(path: &Path, incarnation: u64) -> io::Result<()> {
    match read(path)? {
        Some(previous) if previous >= incarnation => Ok(()),
        _ => store(path, incarnation),
    }
}

fn read(path: &Path) -> io::Result<Option<u64>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut text = Vec::new();
    file.take(LEN_MAX + 1).read_to_end(&mut text)?;
    let number = std::str::from_utf8(&text).ok().and_then(|text| text.trim_ascii_end().parse().ok());
    let number = number.filter(|number| *number < INCARNATION_MAX);
    if number.is_none() {
        let outcome = set_aside(path, ".damaged", "expected the agent's last incarnation, one decimal number");
        tracing::warn!("{outcome}");
    }
    Ok(number)
}

fn store(path: &Path, incarnation: u64) -> io::Result<()> {
    replace(path, &format!("{incarnation}\n"), DEFAULT_MODE)
}

/// The highest plausible incarnation: milliseconds until the year 10889. A higher claim under our node id is false, and
/// outbidding it could leave no number for the next restart.
pub const INCARNATION_MAX: u64 = 1 << 48;

/// Zero means "none", so a host whose clock says 1970 starts at one.
const FIRST: u64 = 1;

/// Longest file in bytes: twenty digits and a line ending of either style.
const LEN_MAX: u64 = 22;

#[cfg(test)]
mod tests;
