//! The state file: a redb database to which a save writes only the records that changed, in one synced transaction.
//! Changed counts may wait for a later save (`pacing`).
//!
//! Whenever the file cannot be updated in place, the next save builds a new one beside it and renames it. That one path
//! covers the first start, the migration from format 1, a removed file, and recovery from a failed write. The old file
//! stays whole until then.
//!
//! Everything here blocks.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use redb::backends::{FileBackend, InMemoryBackend};
use redb::{
    Database, DatabaseError, ReadOnlyDatabase, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition,
    WriteTransaction,
};

use super::first_format::{self, BYTES_MAX, is_first_format};
use super::pacing::Pacing;
use super::records::{self, Decoder, Record, SAVED_AT, ServiceRecords, fingerprint};
use super::replace::{PRIVATE, create_replacement, install_replacement, replace, with_suffix};
use super::saved::Saved;
use crate::seal::keyring::{Keyring, Ring};

/// Where the state and the key changes are saved.
pub struct Store {
    // Declared before the database, which waits for an open transaction when it is dropped.
    transaction: Option<WriteTransaction>,
    /// `None` until a complete save has created it.
    database: Option<Arc<Database>>,
    medium: Medium,
    /// The stored records, by the fingerprint of their key.
    stored: BTreeMap<u64, Stored>,
    pacing: Pacing,
    /// The key changes that are known to be on disk.
    keys: Option<String>,
}

/// What the previous run left.
#[derive(Debug, Default)]
pub struct Loaded {
    pub saved: Option<Saved>,
    /// Why a file was set aside, and where it is now.
    pub set_aside: Option<String>,
}

/// How much of the state a save covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Records that its pages do not have stay as they are.
    Partial,
    /// Records that its pages do not have are deleted.
    Complete,
}

/// A disk in memory that outlives an agent, for simulations.
#[derive(Clone)]
pub struct MemoryDisk {
    database: Arc<Database>,
    keys: Arc<Mutex<Option<String>>>,
}

enum Medium {
    Files { state: PathBuf, keys: PathBuf, file: StateFile },
    Memory(MemoryDisk),
}

/// How the database relates to the file at the state's path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StateFile {
    /// It is that file, which has this device and inode.
    Installed((u64, u64)),
    /// It will replace that file.
    Replacement,
    /// Another process holds that file.
    Locked,
}

#[derive(Clone, Copy)]
struct Stored {
    fingerprint: u64,
    /// Whether the save in progress has the record.
    is_seen: bool,
}

type Failure = Box<dyn Error>;

impl Store {
    /// Opens the state file of `node`. A file that is damaged, or of another node, is set aside.
    pub fn open(state: PathBuf, keys: PathBuf, node: &str) -> (Self, Loaded) {
        let path = state.clone();
        let mut store = Self::on(Medium::Files { state, keys, file: StateFile::Replacement });
        let read = catch_unwind(AssertUnwindSafe(|| store.read_file(&path)));
        let (suffix, why) = match read.unwrap_or_else(|_panic| Err("it is not a valid database".into())) {
            Ok(Some(saved)) if saved.node != node => {
                (".other", format!("it belongs to node {}, and this agent is {node}", saved.node.escape_debug()))
            }
            Ok(saved) => return (store, Loaded { saved, set_aside: None }),
            Err(error) => (".damaged", error.to_string()),
        };
        store.abandon();
        (store, Loaded { saved: None, set_aside: Some(set_aside(&path, suffix, &why)) })
    }

    /// Opens a disk in memory.
    pub fn in_memory(disk: &MemoryDisk, node: &str) -> (Self, Loaded) {
        let mut store = Self::on(Medium::Memory(disk.clone()));
        let saved = store.read_records(&disk.database).ok().filter(|saved| saved.node == node);
        store.database = Some(Arc::clone(&disk.database));
        (store, Loaded { saved, set_aside: None })
    }

    /// Begins a save. Returns the scope that it must have, which is `wanted` unless the file has to be built anew.
    pub fn begin(&mut self, wanted: Scope) -> Result<Scope, String> {
        self.stored.values_mut().for_each(|stored| stored.is_seen = false);
        if let Medium::Files { state, file: StateFile::Installed(identity), .. } = &self.medium
            && fs::metadata(state).ok().is_none_or(|found| (found.dev(), found.ino()) != *identity)
        {
            self.abandon();
        }
        match wanted {
            Scope::Partial => self.pacing.write_all(),
            Scope::Complete => self.pacing.begin_periodic_save(),
        }
        if self.database.is_some() {
            return Ok(wanted);
        }
        self.attempt(Self::create).map(|()| Scope::Complete)
    }

    /// Adds a page to the save. `has_agent` says that it has the state that belongs to no service.
    pub fn stage(&mut self, page: Saved, has_agent: bool) -> Result<(), String> {
        if page.ended {
            self.pacing.write_all();
        }
        self.attempt(|store| {
            let (mut records, services) = records::encode(page, has_agent);
            for ServiceRecords { records: of_service, id, state } in services {
                if store.pacing.admit(id, state) || !store.stored.contains_key(&id) {
                    records.extend(of_service);
                } else {
                    of_service.iter().for_each(|record| store.keep(record));
                }
            }
            store.write(records)
        })
    }

    /// Ends the save. When this returns, it is on disk. If nothing changed, nothing is written.
    pub fn commit(&mut self, scope: Scope, at_ms: u64) -> Result<(), String> {
        self.attempt(|store| {
            if scope == Scope::Complete {
                store.delete_unseen()?;
            }
            let Some(transaction) = store.transaction.take() else { return Ok(()) };
            transaction.open_table(RECORDS)?.insert(SAVED_AT, at_ms.to_string().as_bytes())?;
            transaction.commit()?;
            store.install()
        })
    }

    /// Saves the operators' changes to the keyring, unless they are saved already.
    pub fn save_keys(&mut self, ring: &Ring) -> Result<(), String> {
        let Some(changes) = ring.changes() else { return Ok(()) };
        match &self.medium {
            Medium::Files { keys, .. } if self.keys.as_ref() == Some(&changes) && keys.exists() => return Ok(()),
            Medium::Files { keys, .. } => {
                replace(keys, &changes, PRIVATE).map_err(|error| format!("{}: {error}", keys.display()))?;
            }
            Medium::Memory(disk) => *disk.keys.lock().unwrap_or_else(PoisonError::into_inner) = Some(changes.clone()),
        }
        self.keys = Some(changes);
        Ok(())
    }

    /// Closes the database. A later save builds a new file.
    pub fn abandon(&mut self) {
        self.transaction = None;
        self.database = None;
        self.stored.clear();
        self.pacing = Pacing::default();
        if let Medium::Files { file: file @ StateFile::Installed(_), .. } = &mut self.medium {
            *file = StateFile::Replacement;
        }
    }

    fn on(medium: Medium) -> Self {
        let (stored, pacing) = Default::default();
        Self { transaction: None, database: None, medium, stored, pacing, keys: None }
    }

    /// Runs one step of a save. After a failure the database may not be used again.
    fn attempt(&mut self, step: impl FnOnce(&mut Self) -> Result<(), Failure>) -> Result<(), String> {
        let done = catch_unwind(AssertUnwindSafe(|| step(self)));
        done.unwrap_or_else(|_panic| Err("the database is damaged".into())).map_err(|error| {
            self.abandon();
            match &self.medium {
                Medium::Files { state, .. } => {
                    // A partial replacement would keep a full disk full.
                    fs::remove_file(with_suffix(state, ".new")).ok();
                    format!("{}: {error}", state.display())
                }
                Medium::Memory(_) => error.to_string(),
            }
        })
    }

    fn read_file(&mut self, path: &Path) -> Result<Option<Saved>, Failure> {
        let mut file = match File::open(path) {
            Err(error) if [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory].contains(&error.kind()) => {
                return Ok(None);
            }
            opened => opened?,
        };
        if is_first_format(&mut file)? {
            return Ok(Some(first_format::read(file)?));
        }
        let found = file.metadata()?;
        match open_in_place(path) {
            Ok(database) => {
                let saved = self.read_records(&database)?;
                self.database = Some(Arc::new(database));
                self.set_file(StateFile::Installed((found.dev(), found.ino())));
                Ok(Some(saved))
            }
            Err(DatabaseError::DatabaseAlreadyOpen) => {
                self.set_file(StateFile::Locked);
                Ok(None)
            }
            // Opening writes to the file, which a read-only or full disk refuses. A copy can still be read.
            Err(_) => {
                let mut bytes = Vec::new();
                file.take(BYTES_MAX).read_to_end(&mut bytes)?;
                let copy = InMemoryBackend::new();
                copy.set_len(bytes.len() as u64)?;
                copy.write(0, &bytes)?;
                drop(bytes);
                let saved = self.read_records(&database(copy)?)?;
                self.stored.clear();
                Ok(Some(saved))
            }
        }
    }

    fn read_records(&mut self, database: &Database) -> Result<Saved, Failure> {
        let table = database.begin_read()?.open_table(RECORDS)?;
        let mut decoder = Decoder::new(table.get(SAVED_AT)?.ok_or("it has no records")?.value())?;
        for record in table.iter()? {
            let (key, value) = record?;
            let (key, value) = (key.value(), value.value());
            decoder.add(key, value).map_err(|why| format!("record {}: {why}", key.escape_debug()))?;
            if key != SAVED_AT {
                self.stored
                    .insert(fingerprint(key.as_bytes()), Stored { fingerprint: fingerprint(value), is_seen: false });
            }
        }
        Ok(decoder.finish())
    }

    fn set_file(&mut self, new: StateFile) {
        if let Medium::Files { file, .. } = &mut self.medium {
            *file = new;
        }
    }

    fn create(&mut self) -> Result<(), Failure> {
        self.database = Some(match &self.medium {
            Medium::Files { file: StateFile::Locked, .. } => {
                return Err("another agent uses this file: give each its own STATE_DIRECTORY or socket name".into());
            }
            Medium::Files { state, .. } => Arc::new(database(FileBackend::new(create_replacement(state, PRIVATE)?))?),
            Medium::Memory(disk) => Arc::clone(&disk.database),
        });
        Ok(())
    }

    /// Moves a new file into place.
    fn install(&mut self) -> Result<(), Failure> {
        let Medium::Files { state, file: file @ StateFile::Replacement, .. } = &mut self.medium else { return Ok(()) };
        install_replacement(state)?;
        let installed = fs::metadata(state)?;
        *file = StateFile::Installed((installed.dev(), installed.ino()));
        Ok(())
    }

    fn write(&mut self, mut records: Vec<Record>) -> Result<(), Failure> {
        records.retain(|record| {
            let id = fingerprint(record.key.as_bytes());
            let before = match record.value {
                Some(_) => self.stored.insert(id, Stored { fingerprint: record.fingerprint, is_seen: true }),
                None => return self.stored.remove(&id).is_some(),
            };
            before.is_none_or(|before| before.fingerprint != record.fingerprint)
        });
        if records.is_empty() {
            return Ok(());
        }
        let mut table = self.transaction()?.open_table(RECORDS)?;
        for Record { key, value, .. } in records {
            match value {
                Some(value) => drop(table.insert(key.as_str(), value.as_slice())?),
                None => drop(table.remove(key.as_str())?),
            }
        }
        Ok(())
    }

    /// Keeps the stored version of a record, if there is one.
    fn keep(&mut self, record: &Record) {
        self.stored.entry(fingerprint(record.key.as_bytes())).and_modify(|stored| stored.is_seen = true);
    }

    fn delete_unseen(&mut self) -> Result<(), Failure> {
        if self.stored.values().all(|stored| stored.is_seen) {
            return Ok(());
        }
        let mut stored = std::mem::take(&mut self.stored);
        stored.retain(|_, stored| stored.is_seen);
        self.transaction()?.open_table(RECORDS)?.retain(|key, _| stored.contains_key(&fingerprint(key.as_bytes())))?;
        self.pacing.retain(|id| stored.contains_key(id));
        self.stored = stored;
        Ok(())
    }

    fn transaction(&mut self) -> Result<&WriteTransaction, Failure> {
        let transaction = match self.transaction.take() {
            Some(transaction) => transaction,
            None => self.database.as_ref().ok_or("no save is in progress")?.begin_write()?,
        };
        Ok(self.transaction.insert(transaction))
    }
}

impl MemoryDisk {
    /// The keys of `file` with the saved changes.
    pub fn keys(&self, file: &Keyring) -> Ring {
        let changes = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        changes.as_deref().and_then(|changes| Ring::restored(file, changes)).unwrap_or_else(|| Ring::of(file))
    }
}

impl Default for MemoryDisk {
    fn default() -> Self {
        let database = database(InMemoryBackend::new()).expect("invariant: an empty database can be made in memory");
        Self { database: Arc::new(database), keys: Arc::default() }
    }
}

/// Renames a file that cannot be used. Returns a sentence that says why, and where it is now.
pub fn set_aside(path: &Path, suffix: &str, why: &str) -> String {
    let aside = with_suffix(path, suffix);
    let moved = fs::rename(path, &aside)
        .map_or_else(|_| String::new(), |()| format!("; it was renamed to {}", aside.display()));
    format!("{} was not loaded: {why}{moved}", path.display())
}

/// Opens the file, and waits a moment if the previous run is still closing it.
fn open_in_place(path: &Path) -> Result<Database, DatabaseError> {
    let open = || database(FileBackend::new(OpenOptions::new().read(true).write(true).open(path)?));
    for _ in 0..LOCK_ATTEMPTS {
        match open() {
            Err(DatabaseError::DatabaseAlreadyOpen) => std::thread::sleep(LOCK_PAUSE),
            opened => return opened,
        }
    }
    open()
}

/// Returns whether no agent has the file open, and waits a moment for that. It does not change the file.
pub(super) fn wait_until_closed(path: &Path) -> bool {
    let open = || catch_unwind(|| ReadOnlyDatabase::open(path));
    (0..LOCK_ATTEMPTS).any(|_| {
        let is_open = matches!(open(), Ok(Err(DatabaseError::DatabaseAlreadyOpen)));
        if is_open {
            std::thread::sleep(LOCK_PAUSE);
        }
        !is_open
    })
}

fn database(backend: impl StorageBackend) -> Result<Database, DatabaseError> {
    Database::builder().set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true).create_with_backend(backend)
}

/// The table's name carries the version of the format.
const RECORDS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("breakerd-state 2");

/// Bounds the memory for cached and modified pages. The kernel caches the file anyway.
const CACHE_BYTES: usize = 512 << 10;

/// An agent stops within four seconds.
pub(super) const LOCK_ATTEMPTS: u32 = 80;
pub(super) const LOCK_PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests;
