//! A directory of a test's own, gone on drop.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// A new directory in the temporary one. Other users may look into it, because some tests are about other users; its
/// name is short, because the path of a socket may have no more than 107 bytes.
#[derive(Debug)]
pub struct Folder {
    directory: TempDir,
}

impl Folder {
    /// Creates it.
    ///
    /// # Panics
    /// If that is impossible.
    pub fn new() -> Self {
        let directory = TempDir::with_prefix("brk-").expect("the temporary directory can be written");
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).expect("it is ours");
        Self { directory }
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// A path in it.
    pub fn join(&self, name: &str) -> PathBuf {
        self.path().join(name)
    }

    /// Writes a file in it; its path.
    ///
    /// # Panics
    /// If that is impossible.
    pub fn write(&self, name: &str, text: impl AsRef<[u8]>) -> PathBuf {
        let path = self.join(name);
        fs::write(&path, text).expect("the test's directory can be written");
        path
    }
}

impl Default for Folder {
    fn default() -> Self {
        Self::new()
    }
}
