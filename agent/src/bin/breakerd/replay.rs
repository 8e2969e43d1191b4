//! `breakerd replay`: replays a trace or recorded calls, and prints the results line by line.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use breaker_agent::config::Config;
use breaker_agent::replay::advice::{Access, AccessReader};
use breaker_agent::replay::{Calls, Lines, Replay, warned};
use breaker_client::text::visible_json;
use serde::Serialize;

use crate::progress::Progress;
use crate::{BoxError, cli};

/// Plays a trace through the policy of a service.
pub(crate) fn trace(asked: &cli::Replay, config: &Config) -> Result<(), BoxError> {
    let (Some(service), Some(file)) = (&asked.service, &asked.trace) else {
        return Err("replay needs a service and a trace".into());
    };
    let mut replay = Replay::new(config, service, asked.seed)?;
    let mut trace = Lines::new(open_input(file)?);
    let mut out = BufWriter::new(io::stdout().lock());
    while let Some(line) = trace.next_line().transpose() {
        let outcomes = line.map_err(Into::into).and_then(|line| Ok(replay.line(line.trim())?));
        match outcomes {
            Ok(outcomes) => print(&mut out, &outcomes)?,
            Err(error) => {
                let error: BoxError = error;
                out.flush()?;
                return Err(format!("{}:{}: {error}", file.display(), trace.number()).into());
            }
        }
    }
    Ok(out.flush()?)
}

/// Replays recorded calls and prints the warnings they would have caused.
pub(crate) fn calls(file: &Path) -> Result<(), BoxError> {
    let calls = Calls::read(Progress::of(&[file]).counting(open_input(file)?));
    let calls = calls.map_err(|error| format!("{}: {error}", file.display()))?;
    let mut out = BufWriter::new(io::stdout().lock());
    let mut warnings = warned(&calls).peekable();
    if warnings.peek().is_none() {
        writeln!(io::stderr(), "no warnings in {} calls", calls.count())?;
    }
    warnings.try_for_each(|warned| print(&mut out, &warned))?;
    Ok(out.flush()?)
}

/// Reads the access logs. A file that is named twice, as by overlapping patterns, is read once.
pub(crate) fn access_logs(asked: &cli::Replay) -> Result<Access, BoxError> {
    let mut seen = BTreeSet::new();
    let is_new = |file: &&Path| seen.insert(file.canonicalize().unwrap_or_else(|_unresolved| file.to_path_buf()));
    let files: Vec<&Path> = asked.access_log.iter().map(PathBuf::as_path).filter(is_new).collect();
    let format = asked.log_format.clone().unwrap_or_default();
    let (mut reader, mut progress) = (AccessReader::new(&format), Progress::of(&files));
    for file in files {
        let name = file.display().to_string();
        reader.read(&name, progress.counting(open_input(file)?)).map_err(|error| format!("{name}: {error}"))?;
    }
    Ok(reader.finish()?)
}

fn open_input(file: &Path) -> Result<Box<dyn Read>, String> {
    if file == Path::new("-") {
        return Ok(Box::new(io::stdin()));
    }
    let opened = File::open(file);
    Ok(Box::new(opened.map_err(|error| format!("cannot read {}: {error}", file.display()))?))
}

fn print(out: &mut impl Write, line: &impl Serialize) -> io::Result<()> {
    let line = serde_json::to_string(line)?;
    writeln!(out, "{}", visible_json(&line))
}
