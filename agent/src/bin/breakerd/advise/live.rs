//! `breakerd advise`: fetches a service's history from the agent and finds the policy that would have done best.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use breaker_agent::config::{Amended, Config, amended_file};
use breaker_agent::core::name::ServiceName;
use breaker_agent::replay::advice::{Candidate, SyntheticCalls};
use breaker_agent::storage::edit::{EditError, edit};
use breaker_client::commands::Command;
use breaker_client::socket_path::Environment;
use breaker_client::text::{plural, visible};
use breaker_client::views::{HistoryQuery, HistoryView};
use breaker_client::wire::DrillReport;
use breaker_client::{AskError, Client, Connector, Options};

use super::report::Report;
use crate::cli::Advise;
use crate::{BoxError, print, read_config_file};

/// A configuration file, as it was read.
struct ConfigFile<'a> {
    path: &'a Path,
    bytes: Vec<u8>,
    config: Config,
}

/// What the agent knows about a service.
struct Records {
    /// Its full name.
    service: ServiceName,
    history: HistoryView,
    drills: Vec<DrillReport>,
    running: Result<Config, String>,
}

/// Prints what each policy would have done. With `--write`, saves a clearly better one in the configuration.
///
/// The policy to beat is that of the file that was named or is to be written, and otherwise that of the running agent.
pub(crate) fn live(asked: &Advise, named: Option<&Path>, socket: Option<&Path>) -> Result<(), BoxError> {
    let packaged = Some(Path::new(PACKAGED)).filter(|packaged| packaged.exists());
    if asked.write && named.or(packaged).is_none() {
        return Err("--write needs --config FILE".into());
    }
    let Records { service, history, drills, running } = ask(&asked.service, asked.socket.as_deref().or(socket))?;
    let service = &service;
    let calls = match SyntheticCalls::of(service, &history, &drills) {
        Ok(calls) => calls,
        Err(why) => return Report::print_none(service, why, asked.format),
    };
    let file = named.or(packaged.filter(|_| asked.write)).map(ConfigFile::read).transpose()?;
    // Not every user may read the packaged file.
    let packaged = packaged.filter(|_| file.is_none()).and_then(|path| ConfigFile::read(path).ok());
    let fallback = file.as_ref().or(packaged.as_ref());
    let running = running.inspect_err(|why| warn_not_running(why, fallback)).ok();

    let default = Config::default();
    let present = file.as_ref().map(|file| &file.config).or(running.as_ref());
    let present = present.or(packaged.as_ref().map(|file| &file.config)).unwrap_or(&default);
    let evidence = calls.evidence(present, asked.workers);
    let others = Candidate::layered(present, service).into_iter().filter(|candidate| candidate.name != "{}");
    let others =
        others.map(|candidate| file.iter().fold(candidate, |candidate, file| file.as_written(service, candidate)));
    let candidates: Vec<Candidate> = [Candidate::yours(present)].into_iter().chain(others).collect();

    let drills = if calls.drills == 0 { String::new() } else { format!(" and drills ({})", calls.drills) };
    let source = format!("synthesized from recent incidents on this host ({}){drills}", calls.incidents);
    let mut report = Report::new(&evidence, &candidates).with_notes(notes(&calls));
    if let Some(running) = running.as_ref().filter(|running| running.policy_of(service) != present.policy_of(service)) {
        report = report.with_running(running);
    }
    report.print(asked.format, &source)?;
    match (file.filter(|_| asked.write), report.advice.change()) {
        (None, _) => Ok(()),
        (Some(_), None) if report.advice.withheld.is_some() => print("The file was not changed.\n"),
        (Some(_), None) => print("No changes are needed.\n"),
        (Some(file), Some(policy)) => file.write(service, policy),
    }
}

/// Says what the figures do not cover.
fn notes(calls: &SyntheticCalls) -> Vec<String> {
    let left_out = (calls.left_out > 0).then(|| {
        let incidents = plural(calls.left_out as u64, "incident");
        format!("This leaves out {incidents} that cannot be reconstructed, such as hangs and overloads.")
    });
    let cut = calls.is_cut.then(|| "A long outage was shortened, so its real figures are larger.".to_owned());
    left_out.into_iter().chain(cut).collect()
}

impl<'a> ConfigFile<'a> {
    fn read(path: &'a Path) -> Result<Self, BoxError> {
        let bytes = read_config_file(path)?;
        Ok(Self { path, config: Config::load_bytes(&bytes, &path.display().to_string())?, bytes })
    }

    /// Returns the candidate as `--write` would leave it. Its keys then share a map with the service's own, which can
    /// give other defaults than a layer above them.
    fn as_written(&self, service: &ServiceName, candidate: Candidate) -> Candidate {
        match amended_file(&self.bytes, &self.config, service, candidate.name) {
            Ok(amended) => Candidate { config: amended.config, ..candidate },
            Err(_reported_when_written) => candidate,
        }
    }

    fn write(&self, service: &ServiceName, policy: &str) -> Result<(), BoxError> {
        let shown = self.path.display().to_string();
        let Amended { bytes, notes, .. } = amended_file(&self.bytes, &self.config, service, policy).map_err(|why| {
            format!("cannot edit {shown} safely: {why}; add the policy under services.{service} by hand")
        })?;
        let notes: String = notes.iter().map(|note| format!("note: {}\n", visible(note))).collect();
        match edit(self.path, &self.bytes, &bytes) {
            Ok(()) => print(&format!("updated {}; run `breakerctl reload` to apply it\n{notes}", visible(&shown))),
            Err(EditError::Changed) => Err(format!("{shown} was modified in the meantime: try again").into()),
            Err(EditError::Io(error)) => Err(format!("cannot write {shown}: {error}").into()),
        }
    }
}

fn warn_not_running(why: &str, fallback: Option<&ConfigFile<'_>>) {
    let instead = fallback.map_or_else(|| "the defaults".to_owned(), |file| file.path.display().to_string());
    let text = format!("cannot read the running agent's policy: {why}; comparing with {instead}");
    // If standard error is closed, there is nowhere else to report to.
    writeln!(std::io::stderr(), "breakerd: {}", visible(&text)).ok();
}

/// Returns a configuration whose defaults are the policy that the agent applies to the service.
async fn running_policy(client: &Client, service: &ServiceName) -> Result<Config, String> {
    let answer = client.command(&Command::Policy { service: service.to_string() }).await;
    let listing = answer.map_err(|error| error.to_string())?;
    Ok(Config::of_shown_policy(&listing).ok_or("the policy has settings that this release does not know")?)
}

/// Fetches the service's history on this host only, because each host has its own breaker.
fn ask(service: &ServiceName, socket: Option<&Path>) -> Result<Records, BoxError> {
    let connector = match socket {
        Some(path) => Connector::path(path),
        None => Connector::default_locations(&Environment::of_process()),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answers = runtime.block_on(async {
        let options = Options { use_page: false, ..Options::with_deadline(DEADLINE) };
        let client = Client::connect_with(connector, &options);
        let details = client.details(Some(service.as_str())).await?;
        let full = details.services.first().and_then(|details| ServiceName::parse(&details.service).ok());
        let full = full.unwrap_or_else(|| service.clone());
        let running = running_policy(&client, &full).await;
        let history = client.history_view(&HistoryQuery::new(Some(full.as_str()), false)).await?;
        let drills = client.drills().await?;
        Ok::<_, AskError>(Records { service: full, history, drills, running })
    });
    Ok(answers?)
}

/// Where packages put the configuration.
const PACKAGED: &str = "/etc/breakerd/breakerd.yaml";

const DEADLINE: Duration = Duration::from_secs(5);
