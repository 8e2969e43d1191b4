//! Changes the content of a user's file and nothing else about it.
//!
//! A rename is atomic, but it makes a new file. So it is used only if the copy can have the same owner, mode and extended
//! attributes, which include ACLs and security labels. Otherwise, and for a file with hard links or one that is a mount
//! point, the file is overwritten in place.

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;

use rustix::fs::{XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;

use super::replace::{PRIVATE, sync_directory, with_suffix};

/// Why a file was not edited.
#[derive(Debug, thiserror::Error)]
pub enum EditError {
    /// Another program has changed the file, or holds its lock. Nothing was written.
    #[error("the file has changed")]
    Changed,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Replaces the content of a file with `new`, if it is still `old`. Symbolic links are followed.
///
/// # Errors
/// [`EditError`].
pub fn edit(path: &Path, old: &[u8], new: &[u8]) -> Result<(), EditError> {
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file").into());
    }
    let path = path.canonicalize()?;
    let original = File::open(&path)?;
    // The lock keeps two edits apart. On a file system without locks, only the comparison with `old` does.
    if matches!(original.try_lock(), Err(TryLockError::WouldBlock)) {
        return Err(EditError::Changed);
    }
    if original.metadata()?.nlink() == 1 {
        match replace_by_copy(&path, &original, old, new) {
            Err(EditError::Io(error)) if NO_EQUAL_COPY.contains(&error.kind()) => {}
            replaced => return replaced.and_then(|()| Ok(sync_directory(&path)?)),
        }
    }
    overwrite(&path, old, new)
}

fn replace_by_copy(path: &Path, original: &File, old: &[u8], new: &[u8]) -> Result<(), EditError> {
    // People keep their own files in this directory, so a plain `.new` may be taken.
    let beside = with_suffix(path, &format!(".new-{}", std::process::id()));
    let mut copy = OpenOptions::new().write(true).create_new(true).mode(PRIVATE).open(&beside)?;
    let mut replace = || {
        copy.write_all(new)?;
        copy_metadata(original, &copy)?;
        copy.sync_all()?;
        check_unchanged(path, old)?;
        Ok(fs::rename(&beside, path)?)
    };
    replace().inspect_err(|_| drop(fs::remove_file(&beside)))
}

fn overwrite(path: &Path, old: &[u8], new: &[u8]) -> Result<(), EditError> {
    let file = OpenOptions::new().write(true).open(path)?;
    check_unchanged(path, old)?;
    let write = |bytes: &[u8]| {
        file.write_all_at(bytes, 0)?;
        file.set_len(bytes.len() as u64)?;
        file.sync_all()
    };
    // The old content needs no new blocks, so it can be restored on a full disk.
    Ok(write(new).inspect_err(|_| drop(write(old)))?)
}

fn check_unchanged(path: &Path, old: &[u8]) -> Result<(), EditError> {
    if fs::read(path)? == old { Ok(()) } else { Err(EditError::Changed) }
}

fn copy_metadata(from: &File, to: &File) -> io::Result<()> {
    let metadata = from.metadata()?;
    fchown(to, Some(metadata.uid()), Some(metadata.gid()))?;
    let (wanted, inherited) = (attributes(from)?, attributes(to)?);
    // A new file inherits the default ACL of its directory.
    for (name, _) in inherited.iter().filter(|(name, _)| wanted.iter().all(|(known, _)| known != name)) {
        fremovexattr(to, OsStr::from_bytes(name))?;
    }
    for (name, value) in wanted.iter().filter(|attribute| !inherited.contains(attribute)) {
        fsetxattr(to, OsStr::from_bytes(name), value, XattrFlags::empty())?;
    }
    to.set_permissions(metadata.permissions())
}

/// Returns the name and value of each extended attribute.
fn attributes(file: &File) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut buffer = vec![0; ATTRIBUTE_BYTES_MAX];
    let names = match flistxattr(file, &mut buffer[..]) {
        Err(Errno::NOTSUP) => Vec::new(),
        length => buffer[..length?].to_vec(),
    };
    let read = |name: &[u8]| {
        let length = fgetxattr(file, OsStr::from_bytes(name), &mut buffer[..])?;
        Ok((name.to_vec(), buffer[..length].to_vec()))
    };
    names.split(|byte| *byte == 0).filter(|name| !name.is_empty()).map(read).collect()
}

/// Errors that rule out a copy, though the file itself may be writable: a foreign or unmapped owner, a protected
/// attribute or directory, a bind mount, or a name that is too long for the suffix.
const NO_EQUAL_COPY: [ErrorKind; 6] = [
    ErrorKind::PermissionDenied,
    ErrorKind::InvalidInput,
    ErrorKind::Unsupported,
    ErrorKind::ReadOnlyFilesystem,
    ErrorKind::ResourceBusy,
    ErrorKind::InvalidFilename,
];

/// Linux's limit on the list of attribute names, and on each value.
const ATTRIBUTE_BYTES_MAX: usize = 64 * 1024;

#[cfg(test)]
mod tests;
