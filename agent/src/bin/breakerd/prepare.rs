//! `breakerd prepare`: gives mounted directories to the agent's user, in an image that has no `chown`.
//!
//! A new host-path volume belongs to root, and an old one may hold the files of an earlier user. This runs as root, so
//! it follows no symbolic link inside a directory. The agent keeps its sockets and its state at the top level.

use std::os::unix::fs::{chown, lchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Makes `owner` the user and the group of each directory and of its entries.
pub(crate) fn run(directories: &[PathBuf], owner: u32) -> Result<(), String> {
    directories.iter().try_for_each(|directory| {
        transfer(directory, owner).map_err(|error| format!("cannot give {} to {owner}: {error}", directory.display()))
    })
}

fn transfer(directory: &Path, owner: u32) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        lchown(entry?.path(), Some(owner), Some(owner))?;
    }
    chown(directory, Some(owner), Some(owner))
}
