//! The stored files. The first byte selects one; a state that parses is saved, and an agent starts from it.

#![no_main]

use std::io::Cursor;
use std::sync::LazyLock;

use breaker_agent::core::fnv::Fnv;
use breaker_agent::daemon::Persistence;
use breaker_agent::seal::keyring::{Keyring, Ring};
use breaker_agent::storage::peers::SavedPeers;
use breaker_agent::storage::saved::Saved;
use breaker_agent::storage::{MemoryDisk, RecordDecoder, Scope, Store, incarnation, read_first_format};
use breaker_fuzz::{Agent, NOW_MS, block_on, pieces};

static KEYRING: LazyLock<Keyring> =
    LazyLock::new(|| Keyring::parse(include_str!("../../../tests/data/acdfae3/keyring")).unwrap());

/// The first piece is the time of the save. Each other piece is a key, a newline and a value.
fn records(input: &[u8]) -> Option<Saved> {
    let pieces = pieces(input);
    let mut decoder = RecordDecoder::new(pieces[0]).ok()?;
    for record in &pieces[1..] {
        let (key, value) = record.split_at(record.iter().position(|byte| *byte == b'\n')?);
        decoder.add(std::str::from_utf8(key).ok()?, &value[1..]).ok()?;
    }
    Some(decoder.finish())
}

fn first_format(document: &[u8]) -> Option<Saved> {
    let _ = read_first_format(Cursor::new(document));
    let head = format!("breakerd-state 1 {:016x}\n", Fnv::of(document.trim_ascii_end()).value());
    read_first_format(Cursor::new([head.as_bytes(), document].concat())).ok()
}

fn start_from(saved: Saved) {
    let (disk, at_ms, node) = (MemoryDisk::default(), saved.at_ms, saved.node.clone());
    let (mut store, _) = Store::in_memory(&disk, &node);
    store.begin(Scope::Complete).unwrap();
    store.stage(saved, true).unwrap();
    store.commit(Scope::Complete, at_ms).unwrap();
    block_on(async { Agent::with(Some(Persistence::in_memory(&disk, &node, NOW_MS))).request_everything().await });
}

fn incarnation(text: &[u8]) {
    let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
    std::fs::write(&path, text).unwrap();
    // Raising to zero reads the file and never writes it.
    let _ = incarnation::raise(&path, 0);
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    match input {
        [b'1', document @ ..] => first_format(document).into_iter().for_each(start_from),
        [b'2', input @ ..] => records(input).into_iter().for_each(start_from),
        [b'i', text @ ..] => incarnation(text),
        [b'p', document @ ..] => drop(SavedPeers::read(document)),
        [b'r', text @ ..] => drop(Keyring::parse(&String::from_utf8_lossy(text))),
        [b'k', changes @ ..] => {
            if let Some(mut ring) = Ring::restored(&KEYRING, &String::from_utf8_lossy(changes)) {
                let _ = (ring.keyring(), ring.status(true), ring.choose(ring.seals()), ring.changes());
            }
        }
        _ => {}
    }
});
