//! `breakerd nginx`: prints or writes the changes to nginx's files, and lists on standard error what is not guarded.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use breaker_agent::config::nginx::{self, BYTES_MAX, Change, Files, Note, Report, Selection};
use breaker_agent::storage::edit::edit;
use breaker_client::text::{visible, visible_json};
use similar::algorithms::{Capture, Compact, Replace, myers};
use similar::udiff::UnifiedHunkHeader;
use similar::{DiffOp, group_diff_ops};

use super::cli::{LogFormat, NginxCommand, NginxFiles};
use super::{BoxError, print};

pub(crate) fn run(command: &NginxCommand) -> Result<(), BoxError> {
    match command {
        NginxCommand::Guard { files, upstream, log_socket } => {
            let selection = Selection { upstreams: upstream.iter().cloned().collect(), log_socket: log_socket.clone() };
            apply(files, || nginx::guard(&files.file, &Disk, &selection))
        }
        NginxCommand::Unguard { files } => apply(files, || nginx::unguard(&files.file, &Disk)),
    }
}

fn apply(asked: &NginxFiles, derive: impl Fn() -> Result<Report, Note>) -> Result<(), BoxError> {
    let mut report = derive()?;
    let changes = std::mem::take(&mut report.changes);
    if asked.write {
        write(&changes)?;
        // The lines have moved.
        report = derive()?;
    }
    if asked.format == LogFormat::Json {
        let mut json = serde_json::to_value(report)?;
        let describe = |change: &Change| serde_json::json!({"file": change.path.to_string_lossy(), "diff": String::from_utf8_lossy(&diff(change))});
        json["changes"] = changes.iter().map(describe).collect();
        json["written"] = asked.write.into();
        return print(&visible_json(&format!("{json:#}\n")));
    }
    if !asked.write {
        let mut out = io::stdout().lock();
        changes.iter().try_for_each(|change| out.write_all(&diff(change)))?;
        out.flush()?;
    }
    Ok(summarize(&report, changes.len(), asked.write)?)
}

/// Writes all files or none, because each needs the definitions in the others.
fn write(changes: &[Change]) -> Result<(), BoxError> {
    for (done, change) in changes.iter().enumerate() {
        if let Err(error) = edit(&change.path, &change.old, &change.new) {
            let mut message = format!("cannot write {}: {error}", change.path.display());
            for Change { path, old, new } in &changes[..done] {
                if let Err(error) = edit(path, new, old) {
                    message += &format!("\ncannot restore {}: {error}", path.display());
                }
            }
            return Err(message.into());
        }
    }
    Ok(())
}

/// A unified diff with the file's own bytes, so that `patch` accepts it.
fn diff(change: &Change) -> Vec<u8> {
    let lines = |text| <[u8]>::split_inclusive(text, |byte| *byte == b'\n').collect::<Vec<_>>();
    let (old, new) = (lines(&change.old), lines(&change.new));
    let path = change.path.to_string_lossy();
    let mut text = format!("--- {0}\n+++ {0}\n", visible(&path)).into_bytes();
    for hunk in group_diff_ops(edits(&old, &new), CONTEXT_LINES) {
        text.extend(format!("{}\n", UnifiedHunkHeader::new(&hunk)).bytes());
        for line in hunk.iter().flat_map(|edit| edit.iter_changes(&old, &new)) {
            text.extend([line.tag().to_string().as_bytes(), line.value()].concat());
            if !text.ends_with(b"\n") {
                text.extend(b"\n\\ No newline at end of file\n");
            }
        }
    }
    text
}

/// Calls Myers' algorithm directly. The library's other entry points compile all of its algorithms, several times each.
#[expect(clippy::disallowed_methods, reason = "the deadline of a command is in real time")]
fn edits(old: &[&[u8]], new: &[&[u8]]) -> Vec<DiffOp> {
    let mut edits = Compact::new(Replace::new(Capture::new()), old, new);
    let deadline = Some(Instant::now() + DIFF_TIMEOUT);
    let Ok(()) = myers::diff_deadline(&mut edits, old, 0..old.len(), new, 0..new.len(), deadline);
    edits.into_inner().into_inner().into_ops()
}

fn summarize(report: &Report, files: usize, is_written: bool) -> io::Result<()> {
    let mut errors = io::stderr().lock();
    for (heading, notes) in [("Not guarded", &report.not_guarded), ("Guarded with a difference", &report.differences)] {
        if !notes.is_empty() {
            writeln!(errors, "{heading}:")?;
        }
        notes.iter().try_for_each(|note| writeln!(errors, "  {}", visible(&note.to_string())))?;
    }
    let services: BTreeSet<&str> = report.guarded.iter().map(|location| location.service.as_str()).collect();
    if !services.is_empty() {
        writeln!(errors, "Guarded services: {}", Vec::from_iter(services).join(", "))?;
    }
    let noun = if files == 1 { "file" } else { "files" };
    match (files, is_written) {
        (0, _) => writeln!(errors, "Nothing to change."),
        (_, false) => writeln!(errors, "Add --write to change {files} {noun}."),
        (_, true) => writeln!(errors, "Changed {files} {noun}. To apply: nginx -t && nginx -s reload"),
    }
}

struct Disk;

impl Files for Disk {
    fn read(&self, path: &Path) -> io::Result<(PathBuf, Vec<u8>)> {
        let canonical = path.canonicalize()?;
        // Opening a pipe could block. A link to /dev/null is a common way to disable a file.
        if !canonical.metadata()?.is_file() && canonical != Path::new("/dev/null") {
            return Err(io::Error::other("it is not a regular file"));
        }
        let mut bytes = Vec::new();
        File::open(&canonical)?.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        Ok((canonical, bytes))
    }

    fn matching(&self, pattern: &Path) -> io::Result<Vec<PathBuf>> {
        let options = glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
        // In glob(7), `**` is the same as `*`, and `[^` the same as `[!`.
        let pattern = pattern.to_string_lossy().replace("**", "*").replace("[^", "[!");
        glob::glob_with(&pattern, options).map_err(io::Error::other)?.map(|path| Ok(path?)).collect()
    }
}

/// After this time, a diff is still correct, but may be longer than necessary.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

const CONTEXT_LINES: usize = 3;
