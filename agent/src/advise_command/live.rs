//! `breakerd advise`: fetches a service's history from the agent and finds the policy that would have done best.

use std::path::Path;
use std::time::Duration;

use breaker_agent::advice::{POLICIES, ServiceCalls};
use breaker_agent::config::{Config, amended};
use breaker_agent::core::name::ServiceName;
use breaker_agent::storage::replace::replace_alike;
use breaker_client::socket_path::Environment;
use breaker_client::text::visible;
use breaker_client::wire::{DrillReport, DrillState, IncidentsPage, PastPage};
use breaker_client::{AskError, Client, Connector, Options, Reach};
use serde_json::json;

use super::{YOURS, document, table};
use crate::cli::{Advise, LogFormat};
use crate::{BoxError, read_config_file, say};

/// A policy applied to the service.
struct Candidate {
    policy: &'static str,
    config: Config,
    /// The configuration file with this policy added; `None` if the file cannot be edited safely.
    text: Option<String>,
}

/// Prints what each policy would have done. With `--write`, saves the best one in the configuration.
pub(crate) fn live(asked: &Advise, file: Option<&Path>, socket: Option<&Path>) -> Result<(), BoxError> {
    let packaged = Some(Path::new(PACKAGED)).filter(|packaged| packaged.exists());
    let file = file.or(packaged);
    if asked.write && file.is_none() {
        return Err("say with --config where the configuration is".into());
    }
    let (service, name) = (&asked.service, visible(asked.service.as_str()));
    let (past, page, drills) = ask(service, asked.socket.as_deref().or(socket))?;
    let is_text = matches!(asked.format, LogFormat::Text);
    let Some(calls) = ServiceCalls::remembered(service.as_str(), &past, &page.incidents, &drills) else {
        let text =
            format!("No calls to {name} were refused here, as far as is known. There is nothing to learn from.\n");
        let none = json!({ "service": service.as_str(), "calls": 0, "failed": 0, "seconds": 0, "policies": [] });
        return say(&if is_text { text } else { format!("{none}\n") });
    };
    let bytes = file.map(read_config_file).transpose()?.unwrap_or_default();
    let shown = file.map_or_else(|| "the defaults".to_owned(), |file| file.display().to_string());
    let today = Config::load_bytes(&bytes, &shown)?;
    let text = std::str::from_utf8(&bytes).ok();
    let candidates = POLICIES.into_iter().filter(|policy| *policy != "{}");
    let candidates = candidates.map(|policy| Candidate::of(policy, service, &today, text));
    let candidates: Vec<Candidate> = candidates.collect::<Result<_, BoxError>>()?;
    let mut policies: Vec<(&str, Config)> = vec![(YOURS, today)];
    policies.extend(candidates.iter().map(|candidate| (candidate.policy, candidate.config.clone())));
    if !is_text {
        return document(service, &calls, &policies);
    }
    let (all, failed, incidents) = (calls.calls.len(), calls.failed, page.incidents.len());
    let drills = drills.iter().filter(|drill| drill.service == service.as_str()).count();
    let drills = if drills == 0 { String::new() } else { format!(" and drills ({drills})") };
    say(&format!(
        "{name}: {all} calls, made up after its last incidents here ({incidents}){drills}; {failed} of them fail\n"
    ))?;
    let best = table(service, &calls, &policies)?;
    let Some(file) = file.filter(|_| asked.write) else { return Ok(()) };
    let Some(best) = candidates.into_iter().find(|candidate| Some(candidate.policy) == best) else {
        return say("There is nothing to change.\n");
    };
    let Some(text) = best.text else {
        return Err(format!("{shown} is written in a way that this does not change: write it there yourself").into());
    };
    if read_config_file(file)? != bytes {
        return Err(format!("{shown} has changed meanwhile: try again").into());
    }
    replace_alike(file, &text).map_err(|error| format!("cannot write {shown}: {error}"))?;
    say(&format!("wrote it into {}; `breakerctl reload` has the agent read it\n", visible(&shown)))
}

impl Candidate {
    fn of(policy: &'static str, service: &ServiceName, today: &Config, text: Option<&str>) -> Result<Self, BoxError> {
        let (before, own) = (today.show(), format!("services.{service}.circuit_breaker"));
        // The edit must not remove anything except an empty `circuit_breaker: {}`.
        let is_fine = |change: &String| {
            let is_lost = change.ends_with("-> not set") && !change.starts_with(&format!("{own}: {{}}"));
            change.starts_with(&own) && !is_lost
        };
        let text = text.and_then(|text| amended(text, service, policy));
        let loaded = text.and_then(|text| Some((Config::load(&text, "the new configuration").ok()?, text)));
        Ok(match loaded.filter(|(config, _)| config.show().changes_since(&before).iter().all(is_fine)) {
            Some((config, text)) => Self { policy, config, text: Some(text) },
            None => {
                let config = Config::load(&format!("circuit_breaker: {policy}"), "a policy")?;
                Self { policy, config, text: None }
            }
        })
    }
}

/// Fetches the service's history on this host only, because each host has its own breaker.
fn ask(service: &ServiceName, socket: Option<&Path>) -> Result<(PastPage, IncidentsPage, Vec<DrillReport>), BoxError> {
    let connector = match socket {
        Some(path) => Connector::path(path),
        None => Connector::default_places(&Environment::of_process()),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answers = runtime.block_on(async {
        let options = Options { use_page: false, ..Options::with_deadline(DEADLINE) };
        let (client, service) = (Client::connect_with(connector, &options), Some(service.as_str()));
        let (past, page) = (client.past(service, Reach::Host).await?, client.incidents(service, Reach::Host).await?);
        // Older agents do not support drills.
        let drills = client.drills().await.unwrap_or_default().into_iter();
        let drills = drills.filter(|drill| drill.state == DrillState::Over).collect();
        Ok::<_, AskError>((past, page, drills))
    });
    Ok(answers?)
}

/// Where packages put the configuration.
const PACKAGED: &str = "/etc/breakerd/breakerd.yaml";

const DEADLINE: Duration = Duration::from_secs(5);
