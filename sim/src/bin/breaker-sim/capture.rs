//! Runs `breaker-sim capture`, which writes the scenario of a running cluster.

use std::fs;
use std::io::{Write, stderr};
use std::time::Duration;

use breaker_client::socket_path::Environment;
use breaker_client::{Client, Connector, Options};
use breaker_sim::capture::{self, CaptureError, Limits, Snapshot};
use breaker_sim::output::file::is_stream;
use breaker_sim::output::table::{Indent, wrapped};

use crate::cli::CaptureArgs;
use crate::console::{Page, shown, write};
use crate::error::CommandError;
use crate::progress::Progress;

pub(crate) fn capture(words: &CaptureArgs) -> Result<(), CommandError> {
    // An earlier capture may have been edited.
    if let Some(path) = &words.out
        && !words.force
        && !is_stream(path)
        && fs::metadata(path).is_ok_and(|file| file.len() > 0)
    {
        return Err(CommandError::asked(format!("{} exists; --force replaces it", path.display())));
    }
    let snapshot = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(fetch(words))?;
    let captured = capture::scenario(&snapshot, Limits { hosts: words.hosts, rate: words.rate.into() })?;
    match &words.out {
        Some(path) => Page::create(path)?.write(&captured.text)?,
        None => write(&captured.text)?,
    }
    let next =
        "Replace the values marked \"assumed\" and remove their marks, then give the file to breaker-sim what-if.";
    writeln!(stderr(), "{}\n{next}", wrapped(&shown(&captured.summary), Indent::NONE)).ok();
    Ok(())
}

async fn fetch(words: &CaptureArgs) -> Result<Snapshot, CaptureError> {
    let default = || Connector::default_locations(&Environment::of_process());
    let connector = words.socket.as_deref().map_or_else(default, Connector::path);
    let (client, progress) = (Client::connect_with(connector, &Options::with_deadline(DEADLINE)), Progress::new());
    capture::fetch(&client, words.services.into(), |done, of| progress.services(done, of)).await
}

/// A view waits for the other hosts, and for the views before it.
const DEADLINE: Duration = Duration::from_secs(20);
