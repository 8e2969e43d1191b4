//! `breakerd config import`: prints the configuration, and lists on standard error what it lacks.

use std::io::Write;
use std::path::PathBuf;

use breaker_agent::config::import::{Selection, import};
use breaker_client::text::{visible, visible_json};

use super::cli::LogFormat;
use super::{BoxError, print, read_config_file};

pub(crate) fn run(files: &[PathBuf], selection: &Selection, format: LogFormat) -> Result<(), BoxError> {
    let read = |file: &PathBuf| Ok((file.display().to_string(), read_config_file(file)?));
    let imported = import(&files.iter().map(read).collect::<Result<Vec<_>, BoxError>>()?, selection)?;
    if format == LogFormat::Json {
        return print(&visible_json(&format!("{:#}\n", serde_json::to_value(imported)?)));
    }
    print(&imported.config)?;
    let mut errors = std::io::stderr().lock();
    for (heading, notes) in
        [("Not imported", imported.not_imported), ("Imported with a difference", imported.differences)]
    {
        if !notes.is_empty() {
            writeln!(errors, "\n{heading}:")?;
        }
        for note in notes {
            writeln!(
                errors,
                "  {}:{}: {}\n    {}",
                visible(&note.file),
                note.line,
                visible(&note.key),
                visible(&note.reason)
            )?;
        }
    }
    if imported.namespace.is_none() {
        writeln!(errors, "\n{NAMESPACE_STEP}")?;
    }
    Ok(())
}

const NAMESPACE_STEP: &str = "Applications without a namespace share all breakers of the same name. Add this property to the \
    application:\n  breakerd.namespace=${spring.application.name}\nThen import again, to limit these policies to it.";
