//! Replaces a file atomically, so that a crash leaves either the old or the new one.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Atomically replaces a file, and syncs it and its directory. The new one has the permissions `mode`, less the umask.
///
/// # Errors
/// Any I/O error. The file is then the old or the new one.
pub fn replace(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut file = create_replacement(path, mode)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    install_replacement(path)
}

/// Creates the file that [`install_replacement`] moves to `path`. It is in the same directory, because a rename is atomic
/// only within one file system.
pub(super) fn create_replacement(path: &Path, mode: u32) -> io::Result<File> {
    let beside = with_suffix(path, ".new");
    // A temporary file left by a crash may have wider permissions.
    fs::remove_file(&beside)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    OpenOptions::new().read(true).write(true).create_new(true).mode(mode).open(&beside)
}

pub(super) fn install_replacement(path: &Path) -> io::Result<()> {
    fs::rename(with_suffix(path, ".new"), path)?;
    sync_directory(path)
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Makes a rename to `path` survive a power loss.
pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// For the agent's own user only.
pub const PRIVATE: u32 = 0o600;

/// The default mode, restricted only by the umask.
pub const DEFAULT_MODE: u32 = 0o666;
