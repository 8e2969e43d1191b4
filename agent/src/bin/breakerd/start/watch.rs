//! Requests a reload when the configuration file or the token file changes (`--watch-config`).
//!
//! The files are polled. Kubernetes updates a mounted ConfigMap by replacing a symbolic link above the file, which
//! inotify on the file does not report. A change counts once two polls agree, so that a file is not read while it is
//! being written.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

/// The files that the latest load read, whether or not they were valid.
#[derive(Debug, Default)]
pub(crate) struct LoadedFiles(Mutex<Versions>);

/// `None` stands for a path that holds no regular file.
type Versions = Vec<(PathBuf, Option<Version>)>;

/// Differs whenever a file is replaced or written, or its permissions change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    inode: (u64, u64),
    size: u64,
    changed: (i64, i64),
}

impl LoadedFiles {
    /// Forgets the files of the previous load.
    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    /// Records a file. Call it before reading the file, so that no change is missed in between.
    pub(crate) fn record(&self, path: &Path) {
        let version = Version::of(path);
        self.lock().push((path.to_owned(), version));
    }

    /// Notifies `reload` of each change, until the runtime stops.
    pub(super) async fn watch(self: Arc<Self>, reload: Arc<Notify>) {
        let mut previous = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let files = Arc::clone(&self);
            // A network file system can block for long.
            let Ok(current) = tokio::task::spawn_blocking(move || files.changed()).await else { return };
            if current.is_some() && current == previous {
                tracing::info!("a configuration file has changed: reloading");
                reload.notify_one();
            }
            previous = current;
        }
    }

    /// Returns the current versions, if they differ from the loaded ones.
    fn changed(&self) -> Option<Versions> {
        let loaded = self.lock().clone();
        let current: Versions = loaded.iter().map(|(path, _)| (path.clone(), Version::of(path))).collect();
        (current != loaded).then_some(current)
    }

    fn lock(&self) -> MutexGuard<'_, Versions> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Version {
    fn of(path: &Path) -> Option<Self> {
        let file = std::fs::metadata(path).ok().filter(std::fs::Metadata::is_file)?;
        Some(Self { inode: (file.dev(), file.ino()), size: file.size(), changed: (file.ctime(), file.ctime_nsec()) })
    }
}

/// A change applies within two intervals. Kubernetes itself takes about a minute to deliver one.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
