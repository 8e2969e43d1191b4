//! Links between the pages of the manual: each leads to a file that is there, and to a heading of it. Source
//! files that a page names must exist too.

use std::fs;
use std::path::{Component, Path, PathBuf};

use crate::tidy::{Fault, Source, root};

/// A page of the manual.
#[derive(Clone, Debug)]
pub struct ManualPage {
    /// Its path below the root.
    pub path: String,
    /// What is in it.
    pub text: String,
}

/// Every page of the repository.
///
/// # Panics
/// If a page cannot be read.
pub fn pages() -> Vec<ManualPage> {
    let mut found = Vec::new();
    let libraries = ["client", "client/go", "client/java", "client/node", "client/python"];
    for folder in ["", "agent", "agent/docs", "agent/docs/internals", "sim"].into_iter().chain(libraries) {
        let entries = fs::read_dir(root().join(folder)).expect("a folder of the workspace can be read");
        for path in entries.filter_map(Result::ok).map(|entry| entry.path()) {
            if path.extension().is_some_and(|extension| extension == "md") {
                let below = path.strip_prefix(root()).expect("invariant: it was found below the root");
                let text = fs::read_to_string(&path).expect("a page is text");
                found.push(ManualPage { path: below.display().to_string(), text });
            }
        }
    }
    found
}

impl ManualPage {
    /// Links that lead nowhere.
    pub fn broken_links(&self, pages: &[Self]) -> Vec<Fault> {
        let links = prose(&self.text).flat_map(|(line, text)| {
            let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
            targets.map(move |target| (line, target)).collect::<Vec<_>>()
        });
        links
            .filter(|(_, target)| !target.contains("://") && !self.leads(target, pages))
            .map(|(line, target)| Fault { path: self.path.clone(), line, what: format!("links to {target}") })
            .collect()
    }

    /// Source files that the page names in backticks, by the end of their path, and that do not exist.
    pub fn missing_sources(&self, sources: &[Source]) -> Vec<Fault> {
        let quoted = prose(&self.text).flat_map(|(line, text)| text.split('`').map(move |name| (line, name)));
        quoted
            .filter(|(_, name)| {
                name.ends_with(".rs") && !sources.iter().any(|source| Path::new(&source.path).ends_with(name))
            })
            .map(|(line, name)| Fault { path: self.path.clone(), line, what: format!("names {name}") })
            .collect()
    }

    fn leads(&self, target: &str, pages: &[Self]) -> bool {
        let (file, heading) = target.split_once('#').unwrap_or((target, ""));
        let path = match file {
            "" => PathBuf::from(&self.path),
            file => plain(&Path::new(&self.path).parent().unwrap_or(Path::new("")).join(file)),
        };
        let is_there = || pages.iter().any(|page| Path::new(&page.path) == path) || root().join(&path).exists();
        match heading {
            "" => is_there(),
            heading => pages
                .iter()
                .filter(|page| Path::new(&page.path) == path)
                .any(|page| prose(&page.text).any(|(_, line)| line.starts_with('#') && anchor(line) == heading)),
        }
    }
}

/// The lines that are not code, with their numbers.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_code = false;
    text.lines().enumerate().map(|(index, line)| (index + 1, line)).filter(move |(_, line)| {
        let fence = line.starts_with("```");
        in_code ^= fence;
        !in_code && !fence
    })
}

/// By what a link names a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// A path without its detours.
fn plain(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut plain, part| {
        match part {
            Component::ParentDir => drop(plain.pop()),
            part => plain.push(part),
        }
        plain
    })
}
