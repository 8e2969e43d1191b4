//! Claims the folder that keeps an agent's files across reboots, and moves those from beside the socket into it.
//!
//! A file is deleted only after all have been copied and synced, so an interruption loses none. If both places have a file, an
//! agent has run beside the socket since the last move. The newer file then counts, and the older one gets the suffix `.old-` and
//! its time. An agent that cannot write to the folder starts from copies of its files, so its newer ones lack nothing.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::UNIX_EPOCH;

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
/// If the folder cannot be written, or is another user's or another agent's. The files beside the socket then stay there.
pub fn claim(folder: &Path, uid: u32, socket: &Path) -> io::Result<Claim> {
    // Root can write anywhere, and must leave nothing behind in a folder that it will not use.
    let owner = fs::metadata(folder).map(|found| found.uid());
    if let Some(owner) = owner.ok().filter(|owner| *owner != uid) {
        return Err(io::Error::other(format!("it belongs to user {owner}")));
    }
    let claim = take_over(folder, socket);
    if claim.as_ref().is_err_and(|error| error.kind() != ErrorKind::ResourceBusy) {
        for beside in EXTENSIONS.iter().map(|extension| socket.with_extension(extension)).filter(|file| !file.exists())
        {
            // The caller reports that the folder is unusable.
            copy(&folder.join(beside.file_name().unwrap_or_default()), &beside).ok();
        }
    }
    claim
}

fn take_over(folder: &Path, socket: &Path) -> io::Result<Claim> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    access(folder, Access::WRITE_OK | Access::EXEC_OK)?;
    let claim = lock(&folder.join("agent.lock"))?;
    if !wait_until_closed(&socket.with_extension("state")) {
        return Err(io::Error::new(ErrorKind::ResourceBusy, "the previous agent is still saving its state"));
    }
    let sources = Vec::from_iter(
        EXTENSIONS.iter().map(|extension| socket.with_extension(extension)).filter(|file| file.exists()),
    );
    for source in &sources {
        let explain =
            |error: io::Error| io::Error::new(error.kind(), format!("cannot move {}: {error}", source.display()));
        copy_into(folder, source).map_err(explain)?;
    }
    for source in sources {
        match fs::remove_file(&source) {
            Ok(()) => tracing::info!("moved {} to {}", source.display(), folder.display()),
            Err(error) => {
                tracing::warn!(%error, "copied {} to {}, but cannot delete it", source.display(), folder.display());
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
    Err(io::Error::new(ErrorKind::ResourceBusy, "another agent uses it"))
}

fn copy_into(folder: &Path, source: &Path) -> io::Result<()> {
    let current = folder.join(source.file_name().unwrap_or_default());
    let modified = |path: &Path| fs::metadata(path)?.modified();
    let (theirs, ours) = (modified(source)?, modified(&current).ok());
    let Some(ours) = ours.filter(|ours| *ours != theirs) else { return copy(source, &current) };
    let since_1970 = ours.min(theirs).duration_since(UNIX_EPOCH).unwrap_or_default();
    let old = with_suffix(&current, &format!(".old-{}", since_1970.as_millis()));
    if ours < theirs {
        copy(&current, &old)?;
        copy(source, &current)?;
    } else {
        copy(source, &old)?;
    }
    tracing::warn!("{} and {} differ; the older one is now {}", source.display(), current.display(), old.display());
    Ok(())
}

/// Replaces `target` atomically. The copy keeps its time, by which a later move compares it.
fn copy(source: &Path, target: &Path) -> io::Result<()> {
    let mut file = File::open(source)?;
    let (modified, mut copy) = (file.metadata()?.modified()?, create_replacement(target, PRIVATE)?);
    if let Err(error) =
        io::copy(&mut file, &mut copy).and_then(|_| copy.set_modified(modified)).and_then(|()| copy.sync_all())
    {
        // A partial copy would keep a full disk full.
        fs::remove_file(with_suffix(target, ".new")).ok();
        return Err(error);
    }
    install_replacement(target)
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
    use std::time::Duration;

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
            File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(at_seconds)).unwrap();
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
    fn of_several_files_the_newest_counts_and_the_others_are_kept() {
        let places = Places::new();
        for (text, at) in [("second", 20), ("third", 30), ("first", 10)] {
            places.leave("keys", text, at);
            places.claim().unwrap();
        }
        assert_eq!(
            ["keys", "keys.old-20000", "keys.old-10000"].map(|file| places.kept(file)),
            ["third", "second", "first"]
        );
    }

    #[test]
    fn an_agent_that_cannot_use_the_folder_starts_from_copies_of_its_files() {
        let places = Places::new();
        places.leave("state", "overrides", 1);
        drop(places.claim().unwrap());
        // Not even root can open this as the lock.
        let lock = places.folder.join("agent.lock");
        fs::remove_file(&lock).and_then(|()| fs::create_dir(&lock)).unwrap();
        assert!(places.claim().is_err());
        assert_eq!(fs::read_to_string(places.socket.with_extension("state")).unwrap(), "overrides");
        places.leave("state", "overrides and more", 2);
        assert!(places.claim().is_err());
        fs::remove_dir(lock).unwrap();
        places.claim().unwrap();
        assert_eq!(places.kept("state"), "overrides and more");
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
