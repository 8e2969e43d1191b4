//! The verbs that ask one question and print the answer.
//!
//! Each sends its request, prints the answer and returns an exit status. `view` and `status` format answers, and `exit`
//! maps errors. These requests do not fail open, because the user needs to know that there is no agent.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, SystemTime};

use breaker_client::commands::{self, Override, OverrideScope};
use breaker_client::documents::{AnswerDocument, AppliedDocument, EventDocument, EventsDocument, OverrideDocument};
use breaker_client::socket_path::Environment;
use breaker_client::text::{percent, visible};
use breaker_client::views::ViewRequest;
use breaker_client::wire::{Action, DetailsPage, Failure, FailureCode, Known, WithPeers};
use breaker_client::{Applied, AskError, Client, Connector, Operation, Options, Reach};
use futures_util::StreamExt;
use futures_util::future::join;
use serde_json::json;

use super::args::{self, Cli, Format, Report, Verb};
use super::details::StatusView;
use super::exit::{CliError, Exit};
use super::output::{Output, Reader};
use super::screen::Screen;
use super::view::FULLY_ENFORCED_PPM;
use super::{
    access, cluster, details, drill, explain, history, incidents, keys, members, pools, report, status, status_detail,
    top, view,
};

/// Creates a client from the flags.
pub(crate) fn client(cli: &Cli) -> Client {
    let connector = match &cli.socket {
        Some(path) => Connector::path(path),
        None => Connector::default_locations(&Environment::of_process()),
    };
    let connector = match cli.namespace.as_deref() {
        None => connector,
        Some("") => connector.without_namespace(),
        Some(namespace) => connector.in_namespace(namespace),
    };
    // Skip the page: there is only one call, and it needs the full reasons.
    let options = Options { use_page: false, ..Options::with_deadline(cli.deadline) };
    Client::connect_with(connector, &options).with_unknown_workers()
}

/// Carries out any verb but `run`.
pub(crate) async fn carry_out(cli: &Cli, verb: &Verb, output: &Output) -> Result<Exit, CliError> {
    let client = client(cli);
    // These verbs use only views and commands, which an old agent might answer with other meanings.
    if matches!(
        verb,
        Verb::Status { cluster: true, .. }
            | Verb::Top
            | Verb::Explain { .. }
            | Verb::History { .. }
            | Verb::Incidents { .. }
    ) {
        client.check_version().await?;
    }
    match verb {
        Verb::Status { service, cluster: true, .. } => cluster::status(&client, service.as_deref(), output).await,
        Verb::Status { service: None, peers, .. } => show_all(&client, args::with_peers(*peers), output).await,
        Verb::Status { service: Some(service), peers, .. } => {
            show_one(&client, service, args::with_peers(*peers), output).await
        }
        Verb::Top => top::top(&client, output.screen()).await,
        Verb::Explain { service, at: Some(window) } => explain::at(&client, service, *window, output).await,
        Verb::Explain { service, at: None } => explain(&client, service, output).await,
        Verb::Events { service, since } => events(&client, service.as_deref(), *since, output).await,
        Verb::History { service, here } => history::history(&client, service.as_deref(), *here, output).await,
        Verb::Incidents { service, here, since } => {
            incidents::incidents(&client, service.as_deref(), *here, *since, output).await
        }
        Verb::Advise { service, flags } => {
            // Report a missing agent in the same way as the other verbs.
            client.members().await?;
            Err(advise(cli, service, flags))
        }
        Verb::Drill(wanted) => drill::drill(&client, wanted, output).await,
        Verb::Drills => drill::drills(&client, output).await,
        Verb::Check { service } => check(&client, service, output).await,
        Verb::Report(args) => report(&client, args, output).await,
        Verb::Members => members::members(&client, output).await,
        Verb::Watch => watch(&client, output).await,
        Verb::Reload => reload(&client, output).await,
        Verb::Keys(what) => keys::keys(&client, what, output).await,
        Verb::Completions { shell } => {
            let script = args::completions(*shell);
            output.answer(|_| script.clone(), &json!({ "script": script }))?;
            Ok(Exit::Ok)
        }
        Verb::Man { folder } => {
            let failed = |error| CliError::new(Exit::Other, format!("cannot write to {}: {error}", folder.display()));
            args::man(folder).map_err(failed)?;
            Ok(Exit::Ok)
        }
        Verb::Log { filter } => {
            client.log(filter).await?;
            output.answer(|_| format!("Log filter set to {}.\n", visible(filter)), &json!({ "filter": filter }))?;
            Ok(Exit::Ok)
        }
        operation => {
            check_namespace(cli, &client, operation).await?;
            operate(&client, operation, output).await
        }
    }
}

async fn show_all(client: &Client, peers: WithPeers, output: &Output) -> Result<Exit, CliError> {
    let status = client.queries().full_status(None, u32::MAX, peers_needed(peers, output)).await?;
    let seen = StatusView { status, passwd: access::passwd() };
    output.answer(|screen| status::render(&seen, peers, screen), &seen.status.document())?;
    Ok(Exit::Ok)
}

async fn show_one(client: &Client, service: &str, peers: WithPeers, output: &Output) -> Result<Exit, CliError> {
    let status = client.queries().full_status_of(service, peers_needed(peers, output)).await;
    let seen = StatusView { status: or_suggestions(client, service, status).await?, passwd: access::passwd() };
    let found = seen.status.page.services.first().ok_or_else(|| never_asked(service))?;
    output.answer(|screen| status_detail::render(&seen, found, peers, screen), &seen.status.document())?;
    Ok(Exit::Ok)
}

/// The text always counts the hosts on which a service is down. JSON has the peers' reports only on request.
fn peers_needed(requested: WithPeers, output: &Output) -> WithPeers {
    match output.format() {
        Format::Text => WithPeers::Yes,
        Format::Json => requested,
    }
}

async fn explain(client: &Client, service: &str, output: &Output) -> Result<Exit, CliError> {
    let explanation = client.queries().explanation(service).await;
    let mut explanation = or_suggestions(client, service, explanation).await?;
    explanation.cluster = Some(client.view(&ViewRequest::Service { service: service.to_owned() }).await?);
    let sentences = explanation.sentences(&access::passwd());
    let document = explanation.document(&sentences, SystemTime::now()).ok_or_else(|| never_asked(service))?;
    output.answer(|screen| sentences.iter().map(|text| screen.sentence(text)).collect(), &document)?;
    if !explanation.is_known_in_cluster() {
        note_unknown(service, &explanation.status.details, output);
    }
    Ok(Exit::Ok)
}

/// Adds similar names to the error for an unknown service.
async fn or_suggestions<T>(client: &Client, service: &str, answer: Result<T, AskError>) -> Result<T, CliError> {
    match answer {
        Err(error @ AskError::Failed(Failure { code: FailureCode::UnknownService, .. })) => {
            Err(unserved(error, &client.details(Some(service)).await?))
        }
        answer => Ok(answer?),
    }
}

/// Asks the agent which service a name means in this client's namespace.
async fn full_name(client: &Client, service: &str) -> Result<String, AskError> {
    let details = client.details(Some(service)).await?;
    Ok(details.services.into_iter().next().map_or_else(|| service.to_owned(), |details| details.service))
}

fn never_asked(service: &str) -> CliError {
    CliError::new(Exit::UnknownService, format!("{service} has not been called through this agent yet"))
}

async fn events(
    client: &Client,
    service: Option<&str>,
    since: Option<Duration>,
    output: &Output,
) -> Result<Exit, CliError> {
    let page = match service.filter(|_| output.format() == Format::Text) {
        // People expect the events of its instances too. JSON keeps the released selection.
        Some(service) => {
            let (mut page, name) = (client.events(None, since).await?, full_name(client, service).await?);
            let is_within =
                |of: &str| of.strip_prefix(&name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
            page.events.retain(|recorded| recorded.event.service().is_some_and(is_within));
            page
        }
        None => client.events(service, since).await?,
    };
    let now = SystemTime::now();
    output.answer(|_| view::events(now, &page, &access::passwd()), &EventsDocument::new(&page, now))?;
    if page.events.is_empty() && output.format() == Format::Text {
        output.note("no events on this host; each host keeps its own");
    }
    Ok(Exit::Ok)
}

/// Execs `breakerd`, which knows the policies and their file. Returns only if that fails.
fn advise(cli: &Cli, service: &str, flags: &[OsString]) -> CliError {
    // The two programs are normally installed side by side.
    let beside = std::env::current_exe().ok().map(|program| program.with_file_name("breakerd"));
    let program = beside.filter(|program| program.exists()).unwrap_or_else(|| "breakerd".into());
    let mut command = Command::new(program);
    command.arg("advise").arg(service).args(flags);
    if let Some(socket) = &cli.socket {
        command.arg("--socket").arg(socket);
    }
    command.envs(cli.namespace.iter().map(|namespace| ("BREAKERD_NAMESPACE", namespace)));
    if cli.format == Format::Json {
        command.args(["--format", "json"]);
    }
    CliError::new(Exit::Other, format!("cannot run `breakerd advise`: {}", command.exec()))
}

async fn check(client: &Client, service: &str, output: &Output) -> Result<Exit, CliError> {
    let (details, answer) = with_details(client, service, client.acquire_detached(service), output).await?;
    let exit = match answer {
        Ok(permit) => {
            let document = AnswerDocument::granted(service, &permit, details.services.first());
            output.answer(|_| view::granted(service, &permit), &document)?;
            Exit::Ok
        }
        Err(rejected) => {
            let document = AnswerDocument::rejected(service, &rejected, details.services.first());
            output.answer(|screen| view::rejected(service, &rejected, screen), &document)?;
            Exit::Rejected
        }
    };
    note_unknown(service, &details, output);
    Ok(exit)
}

/// Looks up a name, and then sends a request that may make the name known. The request has taken effect once it is
/// answered, so a failed lookup is only a warning.
async fn with_details<T>(
    client: &Client,
    service: &str,
    request: impl Future<Output = Result<T, AskError>>,
    output: &Output,
) -> Result<(DetailsPage, T), CliError> {
    combine(service, join(client.details(Some(service)), request).await, output)
}

/// The details explain an error. Without them, an answer is still returned.
fn combine<T>(
    service: &str,
    answers: (Result<DetailsPage, AskError>, Result<T, AskError>),
    output: &Output,
) -> Result<(DetailsPage, T), CliError> {
    match answers {
        (Ok(details), Err(error)) => Err(unserved(error, &details)),
        (details, answer) => {
            let answer = answer?;
            let details = details.unwrap_or_else(|error| {
                output.note(&format!("warning: cannot check the name {service}: {error}"));
                DetailsPage::default()
            });
            Ok((details, answer))
        }
    }
}

/// Warns about an unknown name, which is usually a typo.
fn note_unknown(service: &str, details: &DetailsPage, output: &Output) {
    if let Some(unknown) = details.services.first().and_then(details::unknown) {
        output.note(&format!("{service}: {unknown}"));
    }
}

/// Why a service is not served, with names that may have been meant.
fn unserved(error: AskError, details: &DetailsPage) -> CliError {
    let mut trouble = CliError::from(error);
    if let (Exit::UnknownService, Some(details)) = (trouble.exit, details.services.first()) {
        trouble.text.push_str(&details::meant(details));
    }
    trouble
}

async fn report(client: &Client, args: &Report, output: &Output) -> Result<Exit, CliError> {
    let (Some(service), Some(ended)) = (&args.service, args.outcome) else {
        let service = match args.service.as_ref().or(args.worth.only.as_ref()) {
            Some(service) => Some(full_name(client, service).await?),
            None => None,
        };
        return report::worth(client, service.as_deref(), &args.worth, output).await;
    };
    let receipt = match args.permit {
        Some(permit) => client.report_detached(permit, args.call(ended)).await?,
        None => client.report_unasked_and_wait(service, args.call(ended)).await?,
    };
    output.answer(|_| view::receipt(&receipt).to_owned(), &receipt)?;
    Ok(Exit::Ok)
}

async fn apply(client: &Client, verb: &Verb, operation: Operation) -> Result<Applied, AskError> {
    let scope = match verb.reach() {
        _ if verb.is_for_fleet() => OverrideScope::Fleet,
        Reach::Cluster => OverrideScope::Cluster,
        Reach::Host => OverrideScope::Host,
    };
    let Operation { service, action, lasting, reason } = operation.clone();
    let for_ms = lasting.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let recursive = verb.is_recursive();
    let request = Override { service, action, scope, for_ms, reason, recursive };
    match client.command(&commands::Command::Override(request)).await {
        // The agent has no room for a second connection. The binary protocol has no recursive override.
        Err(AskError::AgentFull) if !recursive && verb.is_for_fleet() => client.apply_to_fleet(operation).await,
        Err(AskError::AgentFull) if !recursive => client.apply(operation, verb.reach()).await,
        answer => answer,
    }
}

/// Refuses an override for one namespace that would affect all of them.
async fn check_namespace(cli: &Cli, client: &Client, verb: &Verb) -> Result<(), CliError> {
    let stated = cli.namespace.clone().or_else(|| std::env::var("BREAKERD_NAMESPACE").ok());
    if let Some(namespace) = stated.filter(|namespace| !namespace.is_empty())
        && let Some(Operation { service, action: Action::ForceOpen | Action::Disable | Action::MetricsOnly, .. }) =
            verb.operation()
        && full_name(client, &service).await? == breaker_client::namespace::plain_of(&service)
    {
        let text = format!(
            "{service} is shared, so this would not affect {namespace} alone; \
             to override it for all namespaces, pass --namespace="
        );
        return Err(CliError::new(Exit::Usage, text));
    }
    Ok(())
}

async fn operate(client: &Client, verb: &Verb, output: &Output) -> Result<Exit, CliError> {
    let mut operation = verb.operation().expect("invariant: the verbs that are left are operations");
    let delayed = if verb.is_for_fleet() { pools::out_of_reach(client).await? } else { None };
    // The details come first, because the override makes a misspelled name known.
    let details = match client.details(Some(&operation.service)).await {
        Err(error) if error.is_too_old() => return Err(error.into()),
        details => details,
    };
    let answers = (details, apply(client, verb, operation.clone()).await);
    let (details, applied) = combine(&operation.service, answers, output)?;
    if let Some(details) = details.services.first() {
        operation.service.clone_from(&details.service);
    }
    let operated = view::operated_document(&operation, details.services.first());
    let enforced_ppm = details.services.first().map_or(FULLY_ENFORCED_PPM, |details| details.enforced_ppm);
    let text = |screen: Screen| {
        let forwarded = "Gateways forward it to the other regions. Check them with `breakerctl status --cluster`.";
        let forwarded = if verb.is_for_fleet() { screen.sentence(forwarded) } else { String::new() };
        view::operated(&operation, verb.reach(), verb.is_recursive(), &applied, enforced_ppm, screen) + &forwarded
    };
    output.answer(
        text,
        &OverrideDocument {
            in_pool: AppliedDocument { operated, applied: &applied },
            recursive: verb.is_recursive(),
            delayed: delayed.as_deref(),
        },
    )?;
    if let Some(why) = &applied.isolated {
        let lacks = if applied.hosts == 1 { "has no peers" } else { "may not know all hosts" };
        output.note(&format!(
            "warning: this agent {lacks}, so other hosts will apply this only when it reaches them: {why}"
        ));
    }
    for why in [&delayed, &applied.unsaved].into_iter().flatten() {
        output.note(&format!("warning: {why}"));
    }
    note_unknown(&operation.service, &details, output);
    if let Some(of) = details.services.first().filter(|of| of.known != Known::Unknown && !of.similar.is_empty()) {
        output.note(&format!("warning: this does not affect other namespaces: {}", of.similar.join(", ")));
    }
    if operation.action == Action::ForceOpen && enforced_ppm < FULLY_ENFORCED_PPM {
        output.note(&format!(
            "warning: this host's policy for {} has enforce: {}, which also applies to force-open",
            visible(&operation.service),
            percent(Some(enforced_ppm))
        ));
    }
    if operation.action == Action::Deploy {
        note_missing_baseline(client, &operation.service, output).await;
    }
    Ok(Exit::Ok)
}

/// Warns that a deploy may change nothing. The protocol does not carry the policy, but only adaptive detection learns a
/// baseline failure rate.
async fn note_missing_baseline(client: &Client, service: &str, output: &Output) {
    let missing = match client.baseline(Some(service)).await {
        Ok(baselines) if baselines.iter().any(|baseline| baseline.failing_ppm.is_some()) => return,
        Ok(_) => format!("this host has no baseline failure rate for {service}"),
        Err(error) => format!("cannot read the baseline of {service}: {error}"),
    };
    output.note(&format!(
        "warning: {missing}; a deploy has no effect on tripping unless the policy has `detection: adaptive`"
    ));
}

async fn reload(client: &Client, output: &Output) -> Result<Exit, CliError> {
    let reloaded = client.reload().await?;
    output.answer(|_| view::reloaded(&reloaded), &reloaded)?;
    Ok(Exit::Ok)
}

/// Until the agent or the reader has gone.
async fn watch(client: &Client, output: &Output) -> Result<Exit, CliError> {
    let mut events = client.watch().await?;
    let passwd = access::passwd();
    while let Some(event) = events.next().await {
        let (at, event) = (SystemTime::now(), event?);
        if output.answer(|_| view::event(at, &event, &passwd), &EventDocument::now(&event, at))? == Reader::Gone {
            break;
        }
    }
    Ok(Exit::Ok)
}
