//! Adds the guard to an nginx configuration, and removes it again.
//!
//! `sources` reads the files with `syntax`, and `marks` takes out the lines of an earlier run, so each run starts from the
//! user's own text. `tree` applies nginx's inheritance. `location` derives each guard, with `pass`, `server` and
//! `cache_key`. `plan` resolves their conflicts, and `layout` places the `lines`. Nothing here writes a file.

mod cache_key;
mod layout;
mod lines;
mod location;
mod marks;
mod pass;
mod plan;
mod report;
mod server;
mod sources;
mod syntax;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::path::Path;

pub use self::lines::is_plain;
use self::marks::Insertion;
use self::plan::Plan;
pub use self::report::{Change, Guarded, Note, Report};
use self::sources::Source;
pub use self::sources::{BYTES_MAX, Files};
use self::tree::Tree;

/// What to guard.
#[derive(Debug)]
pub struct Selection {
    /// Upstreams as `proxy_pass` names them, each with its service if that has another name. Empty for all.
    pub upstreams: BTreeMap<String, Option<String>>,
    /// The agent's `proxies.nginx.log`. It must be [plain](is_plain).
    pub log_socket: String,
}

/// Guards the configuration whose main file is `main`.
///
/// # Errors
/// If a file cannot be read or parsed, a limit is exceeded, there is no `http` block, or a selected upstream is not used.
pub fn guard(main: &Path, files: &dyn Files, selection: &Selection) -> Result<Report, Note> {
    let sources = sources::load(main, files)?;
    let tree = Tree::of(&sources)?;
    let no_http =
        || Note::new(main, 0, "found no http block; name the main file, because a site inherits its settings");
    let http = tree.http().ok_or_else(no_http)?;
    let plan = Plan::of(http, selection)?;
    Ok(Report { changes: changes(&sources, layout::place(http, &plan, &selection.log_socket)), ..plan.report() })
}

/// Removes the marked lines from a file and from those that it includes.
///
/// # Errors
/// If a file cannot be read or parsed, or a limit is exceeded.
pub fn unguard(main: &Path, files: &dyn Files) -> Result<Report, Note> {
    Ok(Report { changes: changes(&sources::load(main, files)?, BTreeMap::new()), ..Report::default() })
}

fn changes(sources: &[Source], mut insertions: BTreeMap<usize, Vec<Insertion>>) -> Vec<Change> {
    let change = |(file, source): (usize, &Source)| {
        let new = source.unmarked.with(insertions.remove(&file).unwrap_or_default());
        (new != source.original).then(|| Change { path: source.path.clone(), old: source.original.clone(), new })
    };
    sources.iter().enumerate().filter_map(change).collect()
}
