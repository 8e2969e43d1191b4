//! The files that `breakerd nginx guard` reads. Guarding them must be idempotent and reversible.

#![no_main]

use std::io;
use std::path::{Path, PathBuf};

use breaker_agent::config::nginx::{Files, Report, Selection, guard, unguard};

/// The files are named `0`, `1` and so on. Every pattern matches all but the first two.
#[derive(Clone, Debug, PartialEq)]
struct Memory(Vec<Vec<u8>>);

impl Files for Memory {
    fn read(&self, path: &Path) -> io::Result<(PathBuf, Vec<u8>)> {
        let index = index(path).filter(|index| *index < self.0.len()).ok_or(io::ErrorKind::NotFound)?;
        Ok((index.to_string().into(), self.0[index].clone()))
    }

    fn matching(&self, _pattern: &Path) -> io::Result<Vec<PathBuf>> {
        Ok((2..self.0.len()).map(|index| index.to_string().into()).collect())
    }
}

impl Memory {
    fn with(&self, report: Report) -> Self {
        let mut files = self.clone();
        for change in report.changes {
            files.0[index(&change.path).expect("the file was read")] = change.new;
        }
        files
    }
}

fn index(path: &Path) -> Option<usize> {
    path.to_str()?.parse().ok()
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let (main, files) = (Path::new("0"), Memory(input.split(|byte| *byte == 0).map(<[u8]>::to_vec).collect()));
    let selection = Selection { upstreams: Default::default(), log_socket: "/run/nginx.log".to_owned() };
    let Ok(report) = guard(main, &files, &selection) else { return };
    let unguarded = |files: &Memory| files.with(unguard(main, files).expect("the files were valid"));
    let guarded = files.with(report);
    assert_eq!(unguarded(&guarded), unguarded(&files));
    assert!(guard(main, &guarded, &selection).expect("the result is valid").changes.is_empty());
    if !input.windows(2).any(|pair| pair == b"#b") {
        assert_eq!(unguarded(&guarded), files);
    }
});
