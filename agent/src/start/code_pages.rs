//! Releases the code pages that only startup needed.
//!
//! Mapped pages of the executable count as the process's memory, and the kernel maps many around each function that
//! runs. Reading options, configuration and keys touches 1.8 MB of code that an idle agent never runs again. Code that
//! does run again is paged back in within microseconds.

#![expect(unsafe_code, reason = "mapped memory is given back; the safety argument is below")]

use std::fs;
use std::time::Duration;

use rustix::mm::{Advice, madvise};

/// Waits until the agent has joined its peers, then releases the code pages.
pub(super) async fn release() {
    tokio::time::sleep(SETTLED_AFTER).await;
    let program = fs::read_link("/proc/self/exe").unwrap_or_default();
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    for (start, length) in maps.lines().filter_map(|line| code(line, program.to_str()?)) {
        // SAFETY: this is a read-only mapping of code, identical to its file. The kernel pages it back in on the next
        // access, starting with this function.
        let given = unsafe { madvise(std::ptr::with_exposed_provenance_mut(start), length, Advice::LinuxDontNeed) };
        // A failure only costs memory.
        given.ok();
    }
}

/// Returns the start and length of a mapping in `/proc/self/maps`, if it holds the program's code.
fn code(line: &str, program: &str) -> Option<(usize, usize)> {
    let mut words = line.strip_suffix(program)?.split_whitespace();
    let (start, end) = words.next()?.split_once('-')?;
    let (start, end) = (usize::from_str_radix(start, 16).ok()?, usize::from_str_radix(end, 16).ok()?);
    (words.next() == Some("r-xp")).then_some((start, end.checked_sub(start)?))
}

/// Long enough for a first answer of every peer.
const SETTLED_AFTER: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::code;

    #[test]
    fn only_code_of_the_program_itself_is_given_back() {
        let line = |range, rights, path| format!("{range} {rights} 001a9000 fe:00 9312                       {path}");
        let found = |line: &str| code(line, "/usr/bin/breakerd");
        assert_eq!(found(&line("1000-3000", "r-xp", "/usr/bin/breakerd")), Some((0x1000, 0x2000)));
        assert_eq!(found(&line("1000-3000", "r--p", "/usr/bin/breakerd")), None, "relocated data would be lost");
        assert_eq!(found(&line("1000-3000", "rw-p", "/usr/bin/breakerd")), None);
        assert_eq!(found(&line("1000-3000", "r-xp", "/usr/lib/libc.so.6")), None);
        assert_eq!(found("7ffc-7ffd r-xp 00000000 00:00 0 [vdso]"), None);
        assert_eq!(found(""), None);
    }
}
