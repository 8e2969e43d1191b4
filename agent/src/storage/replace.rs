//! Files that are replaced, never rewritten: a crash leaves the old or the new one.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

/// Atomically replaces a file. The new one has the permissions `mode`, less the umask.
///
/// # Errors
/// Any I/O error. The file is then unchanged.
pub fn replace(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    // In the same directory, because a rename is atomic only within one file system.
    let mut beside = path.as_os_str().to_owned();
    beside.push(".new");
    // A temporary file left by a crash may have wider permissions.
    fs::remove_file(&beside)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&beside)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&beside, path)
}

/// Atomically replaces a file, keeping its owner and permissions.
///
/// # Errors
/// Any I/O error. The file is then unchanged.
pub fn replace_alike(path: &Path, text: &str) -> io::Result<()> {
    // Replace a symlink's target, not the link.
    let path = path.canonicalize()?;
    let found = path.metadata()?;
    let mut beside = path.clone().into_os_string();
    // People keep their own files in this folder, so a plain `.new` may be taken.
    beside.push(format!(".new-{}", std::process::id()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(PRIVATE).open(&beside)?;
    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| fchown(&file, Some(found.uid()), Some(found.gid())))
        .and_then(|()| file.set_permissions(found.permissions()))
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(&beside, &path));
    if written.is_err() {
        fs::remove_file(&beside).ok();
    }
    written
}

/// For the agent's own user only.
pub const PRIVATE: u32 = 0o600;

/// The default mode, restricted only by the umask.
pub const USUAL: u32 = 0o666;
