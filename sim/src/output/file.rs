//! Opens the files that results go to. They may be pipes, or standard output by another name.

use std::fs::{self, File};
use std::io::{self, stdout};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Opens a path for writing, and empties it if it is a file of its own.
///
/// # Errors
/// If it cannot be written.
pub fn create(path: &Path) -> io::Result<File> {
    // Opening standard output again would start at another offset, and fails for a socket.
    if is_stdout(path) { standard_output() } else { File::create(path) }
}

/// Returns whether a path cannot be read back, because it is a pipe, a device or standard output.
pub fn is_stream(path: &Path) -> bool {
    is_stdout(path) || fs::metadata(path).is_ok_and(|file| !file.is_file())
}

/// Returns whether a path names standard output.
pub fn is_stdout(path: &Path) -> bool {
    let identity = |file: fs::Metadata| (file.dev(), file.ino());
    let ours = standard_output().and_then(|file| file.metadata()).map(identity);
    fs::metadata(path).map(identity).is_ok_and(|theirs| ours.is_ok_and(|ours| ours == theirs))
}

fn standard_output() -> io::Result<File> {
    stdout().as_fd().try_clone_to_owned().map(File::from)
}
