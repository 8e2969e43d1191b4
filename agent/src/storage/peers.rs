//! The addresses of recent peers, kept in a file so that an agent can rejoin when its seeds are gone.
//!
//! The file is only a hint. One that cannot be read counts as empty, and is replaced.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, Read};
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::replace::{PRIVATE, replace};
use crate::runner::Runner;

/// Peers' addresses, and the configuration under which they were found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPeers {
    pub cluster: String,
    pub seeds: BTreeSet<String>,
    pub addresses: BTreeSet<SocketAddr>,
}

impl SavedPeers {
    /// Loads the file, and saves each later value of the returned channel until that is dropped.
    pub fn in_file(path: PathBuf) -> watch::Sender<Self> {
        let loaded = File::open(&path).ok().and_then(|file| Self::read(BufReader::new(file)));
        let (sender, changes) = watch::channel(loaded.unwrap_or_default());
        tokio::spawn(save_changes(path, changes));
        sender
    }

    /// Returns `None` for a document that is malformed or exceeds a limit.
    pub fn read(document: impl Read) -> Option<Self> {
        let saved: Self = serde_json::from_reader(document.take(FILE_BYTES_MAX)).ok()?;
        (saved.addresses.len() <= SAVED_PEERS_MAX).then_some(saved)
    }
}

async fn save_changes(path: PathBuf, mut changes: watch::Receiver<SavedPeers>) {
    let mut is_failing = false;
    while changes.changed().await.is_ok() {
        let (text, file) = (serde_json::to_string(&*changes.borrow_and_update()), path.clone());
        let save = move || replace(&file, &text?, PRIVATE);
        let result = Runner::Blocking.run(|| save().map_err(|error| error.to_string())).await;
        if let (Err(error), false) = (&result, is_failing) {
            tracing::warn!(%error, file = %path.display(), "cannot save the peers; a restart will depend on the seeds");
        }
        is_failing = result.is_err();
    }
}

/// Most addresses saved. Any one that still has an agent leads to all the others.
pub const SAVED_PEERS_MAX: usize = 64;

/// Enough for a thousand seeds with the longest names.
const FILE_BYTES_MAX: u64 = 512 * 1_024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_rejects_truncated_and_oversized_documents() {
        let document = |peers| {
            let addresses = (1..=u16::MAX).take(peers).map(|port| ([127, 0, 0, 1], port).into()).collect();
            serde_json::to_vec(&SavedPeers { addresses, ..SavedPeers::default() }).unwrap()
        };
        let full = document(SAVED_PEERS_MAX);
        assert_eq!(SavedPeers::read(&full[..]).unwrap().addresses.len(), SAVED_PEERS_MAX);
        assert_eq!(SavedPeers::read(&full[..full.len() - 1]), None);
        assert_eq!(SavedPeers::read(&document(SAVED_PEERS_MAX + 1)[..]), None);
        assert_eq!(SavedPeers::read(std::io::repeat(b' ')), None);
    }
}
