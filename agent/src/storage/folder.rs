//! Claims the folder that keeps an agent's files across reboots, and moves those from beside the socket into it.
//!
//! A file is deleted only after all have been copied and synced, so an interruption loses none. If both places have a file, an
//! agent has run beside the socket since the last move, as after a rollback. The newer file then counts, and the older one
//! gets the suffix `.old`.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{Access, access};

use super::replace::{PRIVATE, create_replacement, install_replacement, with_suffix};
use super::store::{LOCK_ATTEMPTS, LOCK_PAUSE, wait_until_closed};

/// Keeps other agents out of the folder until it is dropped.
#[derive(Debug)]
pub struct Claim {
    _lock: File,
}

/// Creates the folder of the user `uid` if it is missing, and takes over the files of the agent at `socket`. It blocks.
///
/// # Errors
/// If the folder cannot be written, or is another user's or another agent's. The files beside the socket are then untouched.
pub fn claim(folder: &Path, uid: u32, socket: &Path) -> io::Result<Claim> {
    // Root can write anywhere, and must leave nothing behind in a folder that it will not use.
    let owner = fs::metadata(folder).map(|found| found.uid());
    if let Some(owner) = owner.ok().filter(|owner| *owner != uid) {
        return Err(io::Error::other(format!("it belongs to user {owner}")));
    }
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    access(folder, Access::WRITE_OK | Access::EXEC_OK)?;
    let claim = lock(&folder.join("agent.lock"))?;
    if !wait_until_closed(&socket.with_extension("state")) {
        return Err(io::Error::other("the previous agent is still saving its state"));
    }
    let mut copied = Vec::new();
    for source in EXTENSIONS.map(|extension| socket.with_extension(extension)) {
        let is_copied = copy_into(folder, &source);
        let explain =
            |error: io::Error| io::Error::new(error.kind(), format!("cannot move {}: {error}", source.display()));
        if is_copied.map_err(explain)? {
            copied.push(source);
        }
    }
    for source in copied {
        match fs::remove_file(&source) {
            Ok(()) => tracing::info!("moved {} to {}", source.display(), folder.display()),
            Err(error) => {
                tracing::warn!(%error, "copied {} to {}, but cannot delete it", source.display(), folder.display())
            }
        }
    }
    Ok(claim)
}

/// Takes the lock, and waits a moment if the previous run is still stopping.
fn lock(path: &Path) -> io::Result<Claim> {
    let file = OpenOptions::new().write(true).create(true).truncate(false).mode(PRIVATE).open(path)?;
    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
            Err(TryLockError::Error(error)) => return Err(error),
            Ok(()) => return Ok(Claim { _lock: file }),
        }
    }
    Err(io::Error::other("another agent uses it"))
}

/// Returns whether `source` exists. The copy keeps its time, by which a later move compares it.
fn copy_into(folder: &Path, source: &Path) -> io::Result<bool> {
    let mut file = match File::open(source) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        opened => opened?,
    };
    let modified = file.metadata()?.modified()?;
    let current = folder.join(source.file_name().unwrap_or_default());
    let (old, present) =
        (with_suffix(&current, ".old"), fs::metadata(&current).and_then(|found| found.modified()).ok());
    let target = if present > Some(modified) { &old } else { &current };
    let mut copy = create_replacement(target, PRIVATE)?;
    if let Err(error) =
        io::copy(&mut file, &mut copy).and_then(|_| copy.set_modified(modified)).and_then(|()| copy.sync_all())
    {
        // A partial copy would keep a full disk full.
        fs::remove_file(with_suffix(target, ".new")).ok();
        return Err(error);
    }
    if let Some(present) = present.filter(|present| *present != modified) {
        if present < modified {
            fs::rename(&current, &old)?;
        }
        tracing::warn!(
            "{} and {} both exist; the older one is now {}",
            source.display(),
            current.display(),
            old.display()
        );
    }
    install_replacement(target).map(|()| true)
}

/// All files that an agent may have left, by the extension that replaces the socket's.
const EXTENSIONS: [&str; 10] = [
    "state",
    "keys",
    "peers",
    "gateways",
    "incarnation",
    "state.v1",
    "state.other",
    "state.damaged",
    "keys.damaged",
    "incarnation.damaged",
];

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::{Duration, SystemTime};

    use super::*;

    struct Places {
        socket: PathBuf,
        folder: PathBuf,
        _root: tempfile::TempDir,
    }

    impl Places {
        fn new() -> Self {
            let root = tempfile::tempdir().unwrap();
            Self { socket: root.path().join("agent.sock"), folder: root.path().join("state/breakerd"), _root: root }
        }

        fn claim(&self) -> io::Result<Claim> {
            claim(&self.folder, rustix::process::geteuid().as_raw(), &self.socket)
        }

        fn leave(&self, extension: &str, text: &str, at_seconds: u64) {
            let path = self.socket.with_extension(extension);
            fs::write(&path, text).unwrap();
            File::open(path).unwrap().set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(at_seconds)).unwrap();
        }

        fn kept(&self, extension: &str) -> String {
            fs::read_to_string(self.folder.join(format!("agent.{extension}"))).unwrap()
        }
    }

    #[test]
    fn all_files_move_into_a_private_folder() {
        let places = Places::new();
        EXTENSIONS.iter().for_each(|extension| places.leave(extension, extension, 1));
        places.claim().unwrap();
        for extension in EXTENSIONS {
            assert_eq!(places.kept(extension), extension);
            assert!(!places.socket.with_extension(extension).exists());
        }
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
        assert_eq!((mode(&places.folder), mode(&places.folder.join("agent.keys"))), (0o700, 0o600));
    }

    #[test]
    fn of_two_files_the_newer_counts_and_the_older_is_kept() {
        let places = Places::new();
        for (text, at, expected) in [("second", 20, None), ("third", 30, Some("second")), ("first", 10, Some("first"))]
        {
            places.leave("keys", text, at);
            places.claim().unwrap();
            if let Some(old) = expected {
                assert_eq!((places.kept("keys").as_str(), places.kept("keys.old").as_str()), ("third", old));
            }
        }
    }

    #[test]
    fn a_move_that_fails_deletes_nothing_and_the_next_completes_it() {
        let places = Places::new();
        ["state", "keys"].iter().for_each(|extension| places.leave(extension, extension, 1));
        let obstacle = places.folder.join("agent.keys.new");
        fs::create_dir_all(&obstacle).unwrap();
        assert!(places.claim().unwrap_err().to_string().contains("agent.keys"));
        assert!(places.socket.with_extension("state").exists());
        fs::remove_dir(obstacle).unwrap();
        places.claim().unwrap();
        assert_eq!([places.kept("state"), places.kept("keys")], ["state", "keys"]);
    }

    #[test]
    fn a_folder_of_another_user_or_agent_is_refused() {
        let places = Places::new();
        let _first = places.claim().unwrap();
        places.leave("state", "state", 1);
        let other = rustix::process::geteuid().as_raw() + 1;
        assert!(
            claim(&places.folder, other, &places.socket).unwrap_err().to_string().starts_with("it belongs to user")
        );
        assert_eq!(places.claim().unwrap_err().to_string(), "another agent uses it");
        assert!(places.socket.with_extension("state").exists());
    }
}
