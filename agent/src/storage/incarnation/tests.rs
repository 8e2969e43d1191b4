//! The number only rises, whatever the clock does, and a file that is something else is left alone.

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
fn a_file_that_is_something_else_is_refused_and_left_as_it_was() {
    let file = unused_path();
    let longest = format!("{}\r\n", u64::MAX - 1);
    for (content, ok) in [("", false), ("-1", false), ("12x", false), ("7\n", true), (longest.as_str(), true)] {
        fs::write(&file, content).unwrap();
        assert_eq!(next(&file, 0).is_ok(), ok, "{content:?}");
    }
    for content in [format!("{}\n", u64::MAX), format!(" {longest}"), "7".repeat(1_000)] {
        fs::write(&file, &content).unwrap();
        let error = next(&file, 0).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert!(error.to_string().contains("expected the agent's last incarnation"), "{error}");
        assert_eq!(fs::read_to_string(&file).unwrap(), content);
    }
}
