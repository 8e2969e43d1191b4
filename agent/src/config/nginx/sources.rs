//! Reads a configuration and the files that it includes, each once and without its marked lines.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use super::marks::Unmarked;
use super::report::Note;
use super::syntax::{Directive, SyntaxError, parse};

/// Access to the files of a configuration.
pub trait Files {
    /// Returns a file's canonical path and its content. It may stop reading after [`BYTES_MAX`] + 1 bytes.
    ///
    /// # Errors
    /// If the file cannot be read.
    fn read(&self, path: &Path) -> io::Result<(PathBuf, Vec<u8>)>;

    /// Returns the paths that match a pattern of glob(7), in alphabetical order.
    ///
    /// # Errors
    /// If the pattern is invalid, or a directory cannot be read.
    fn matching(&self, pattern: &Path) -> io::Result<Vec<PathBuf>>;
}

#[derive(Debug)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    pub(super) original: Vec<u8>,
    pub(super) unmarked: Unmarked,
    pub(super) directives: Vec<Directive>,
    /// The files that each `include` names, by its offset.
    pub(super) includes: BTreeMap<usize, Vec<usize>>,
}

impl Source {
    pub(super) fn note(&self, offset: usize, reason: impl Into<String>) -> Note {
        Note::new(&self.path, self.unmarked.line(offset), reason)
    }
}

/// The main file is the first of the result.
pub(super) fn load(main: &Path, files: &dyn Files) -> Result<Vec<Source>, Note> {
    let directory = main.parent().unwrap_or(main);
    let mut loader =
        Loader { files, directory, sources: Vec::new(), known: BTreeMap::new(), open: Vec::new(), bytes: 0 };
    loader.load(main, false, &|reason| Note::new(main, 0, reason))?;
    Ok(loader.sources)
}

/// Whether a block within `http` can contain a location or its settings.
pub(super) fn is_context(name: &str) -> bool {
    matches!(name, "server" | "location" | "if" | "limit_except")
}

struct Loader<'a> {
    files: &'a dyn Files,
    /// nginx resolves all relative includes against the directory of the main file.
    directory: &'a Path,
    sources: Vec<Source>,
    known: BTreeMap<PathBuf, usize>,
    /// The chain of includes that is being read.
    open: Vec<usize>,
    bytes: usize,
}

impl Loader<'_> {
    fn load(&mut self, path: &Path, in_http: bool, error: &dyn Fn(String) -> Note) -> Result<usize, Note> {
        let shown = path.display();
        let (canonical, original) =
            self.files.read(path).map_err(|why| error(format!("cannot read {shown}: {why}")))?;
        match self.known.get(&canonical) {
            Some(index) if self.open.contains(index) => return Err(error(format!("{shown} includes itself"))),
            Some(index) => return Ok(*index),
            None => self.bytes += original.len(),
        }
        if self.bytes > BYTES_MAX || self.sources.len() == FILES_MAX {
            return Err(error(format!("the configuration exceeds {} MiB or {FILES_MAX} files", BYTES_MAX >> 20)));
        }
        if self.open.len() > INCLUDE_DEPTH_MAX {
            return Err(error(format!("includes are nested more than {INCLUDE_DEPTH_MAX} deep")));
        }
        let unmarked = parse(&original).and_then(|parsed| Unmarked::of(&original, &parsed));
        let unmarked = unmarked.map_err(|SyntaxError { offset, text }| {
            Note::new(path, original[..offset].split(|byte| *byte == b'\n').count(), text)
        })?;
        let parsed = parse(&unmarked.text).map_err(|error| Note::new(path, unmarked.line(error.offset), error.text))?;
        let index = self.sources.len();
        self.known.insert(canonical, index);
        let (path, includes) = (path.to_owned(), BTreeMap::new());
        self.sources.push(Source { path, original, unmarked, directives: Vec::new(), includes });
        self.open.push(index);
        self.follow(index, &parsed.directives, in_http)?;
        self.open.pop();
        self.sources[index].directives = parsed.directives;
        Ok(index)
    }

    fn follow(&mut self, file: usize, directives: &[Directive], in_http: bool) -> Result<(), Note> {
        for directive in directives {
            match &directive.body {
                Some(body) if directive.name == "http" || (in_http && is_context(&directive.name)) => {
                    self.follow(file, &body.directives, true)?;
                }
                None if directive.name == "include" => {
                    let place = self.sources[file].note(directive.span.start, "");
                    let error = |reason| Note { reason, ..place.clone() };
                    let path = self.directory.join(directive.first());
                    let paths = if directive.first().contains(['*', '?', '[']) {
                        self.files
                            .matching(&path)
                            .map_err(|why| error(format!("cannot list {}: {why}", path.display())))?
                    } else {
                        vec![path]
                    };
                    let included =
                        paths.iter().map(|path| self.load(path, in_http, &error)).collect::<Result<_, _>>()?;
                    self.sources[file].includes.insert(directive.span.start, included);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// The limit on all files together.
pub const BYTES_MAX: usize = 16 << 20;

const FILES_MAX: usize = 10_000;

const INCLUDE_DEPTH_MAX: usize = 16;
