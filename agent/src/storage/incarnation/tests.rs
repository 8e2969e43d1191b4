//! The number only rises, whatever the clock does, and a file that is something else is set aside.

use std::fs;

use tempfile::{NamedTempFile, TempPath};

use super::*;

/// A path at which no file exists yet. The file is removed on drop.
fn unused_path() -> TempPath {
    let path = NamedTempFile::new().unwrap().into_temp_path();
    fs::remove_file(&path).unwrap();
    path
}

#[test]
fn incarnation_follows_the_clock_and_grows_even_if_it_does_not() {
    let file = unused_path();
    assert_eq!(next(&file, 1_000).unwrap(), 1_000);
    assert_eq!(next(&file, 2_000).unwrap(), 2_000);
    assert_eq!(next(&file, 2_000).unwrap(), 2_001);
    assert_eq!(next(&file, 5).unwrap(), 2_002);
    assert_eq!(fs::read_to_string(&file).unwrap(), "2002\n");
}

#[test]
fn without_a_file_and_a_clock_it_begins_at_one() {
    let file = unused_path();
    assert_eq!(next(&file, 0).unwrap(), 1);
}

#[test]
fn a_raised_one_is_kept_and_never_lowered() {
    let file = unused_path();
    raise(&file, 7).unwrap();
    raise(&file, 6).unwrap();
    assert_eq!(next(&file, 0).unwrap(), 8);
}

#[test]
fn a_file_without_a_plausible_number_is_set_aside_and_counts_as_lost() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a");
    fs::write(&file, "7\r\n").unwrap();
    assert_eq!(next(&file, 5).unwrap(), 8);
    let (highest, longest) = (format!("{}\n", u64::MAX), "7".repeat(1_000));
    for content in ["", "\n", "\0\0\0\0", "-1", "12x", &INCARNATION_MAX.to_string(), &highest, &longest] {
        fs::write(&file, content).unwrap();
        assert_eq!(next(&file, 5).unwrap(), 5, "{content:?}");
        assert_eq!(fs::read_to_string(folder.path().join("a.damaged")).unwrap(), content);
        fs::write(&file, content).unwrap();
        raise(&file, 9).unwrap();
        assert_eq!(next(&file, 5).unwrap(), 10, "{content:?}");
    }
}
