//! Edits of real files.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;

use rustix::fs::setxattr;
use tempfile::TempDir;

use super::*;

/// A directory with one file, which holds [`OLD`].
struct Scratch {
    directory: TempDir,
    file: PathBuf,
}

impl Scratch {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.yaml");
        fs::write(&file, OLD).unwrap();
        Self { directory, file }
    }

    fn metadata(&self) -> impl PartialEq + std::fmt::Debug + use<> {
        let file = File::open(&self.file).unwrap();
        let mut attributes = attributes(&file).unwrap();
        attributes.sort();
        let metadata = file.metadata().unwrap();
        (metadata.mode(), metadata.uid(), metadata.gid(), attributes)
    }

    fn files(&self) -> usize {
        fs::read_dir(&self.directory).unwrap().count()
    }
}

/// An ACL that lets the owner read and write, and the current user read by name.
fn acl() -> Vec<u8> {
    let (user, nobody) = (rustix::process::geteuid().as_raw(), u32::MAX);
    let entries: [(u16, u16, u32); 5] =
        [(1, 6, nobody), (2, 4, user), (4, 0, nobody), (16, 4, nobody), (32, 0, nobody)];
    let entries =
        entries.map(|(tag, bits, id)| [&tag.to_le_bytes()[..], &bits.to_le_bytes(), &id.to_le_bytes()].concat());
    [2_u32.to_le_bytes().to_vec(), entries.concat()].concat()
}

#[test]
fn an_acl_and_a_symbolic_link_survive_an_atomic_edit() {
    let scratch = Scratch::new();
    setxattr(&scratch.file, "system.posix_acl_access", &acl(), XattrFlags::empty()).unwrap();
    let link = scratch.directory.path().join("link");
    symlink("a.yaml", &link).unwrap();
    let (before, mut reader) = (scratch.metadata(), File::open(&scratch.file).unwrap());
    edit(&link, OLD, NEW).unwrap();
    assert_eq!((fs::read(&scratch.file).unwrap(), scratch.metadata()), (NEW.to_vec(), before));
    assert!(link.is_symlink() && scratch.files() == 2);
    assert_eq!(io::read_to_string(&mut reader).unwrap().as_bytes(), OLD, "an open reader sees the old file whole");
}

#[test]
fn the_default_acl_of_the_directory_is_not_added() {
    let scratch = Scratch::new();
    fs::set_permissions(&scratch.file, fs::Permissions::from_mode(0o640)).unwrap();
    setxattr(scratch.directory.path(), "system.posix_acl_default", &acl(), XattrFlags::empty()).unwrap();
    let before = scratch.metadata();
    edit(&scratch.file, OLD, NEW).unwrap();
    assert_eq!(scratch.metadata(), before);
}

#[test]
fn hard_links_get_the_new_content() {
    let scratch = Scratch::new();
    let link = scratch.directory.path().join("link");
    fs::hard_link(&scratch.file, &link).unwrap();
    edit(&scratch.file, OLD, NEW).unwrap();
    assert_eq!(fs::read(&link).unwrap(), NEW);
    assert!(matches!(edit(&scratch.file, OLD, b"other"), Err(EditError::Changed)));
}

#[test]
fn a_concurrent_edit_is_kept() {
    let scratch = Scratch::new();
    assert!(matches!(edit(&scratch.file, b"what was read earlier", NEW), Err(EditError::Changed)));
    let editor = File::open(&scratch.file).unwrap();
    editor.lock().unwrap();
    assert!(matches!(edit(&scratch.file, OLD, NEW), Err(EditError::Changed)));
    assert_eq!((fs::read(&scratch.file).unwrap(), scratch.files()), (OLD.to_vec(), 1));
}

const OLD: &[u8] = b"the old content";

const NEW: &[u8] = b"shorter";
