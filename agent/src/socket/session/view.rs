//! A connection for one view or command: a line of JSON comes in, a line goes out, and the connection is closed.

use std::time::Duration;

use breaker_client::commands::{Command, UNKNOWN_REQUEST};
use breaker_client::views::{VIEW_REQUEST_MAX, VIEWS_VERSION, ViewRequest};
use breaker_client::wire::{Failure, FailureCode, Greeting};
use serde::Serialize;
use tokio::io::{self, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::time::timeout;

use super::{Links, names};
use crate::commands::Commands;
use crate::config::Naming;
use crate::socket::listener::Stream;
use crate::views::Views;

/// Errors end the connection. There is nobody to report them to.
pub(super) async fn serve<S: Stream>(mut stream: S, uid: Option<u32>, naming: &Naming, links: &Links) {
    let reading = timeout(TRANSFER_MAX, read(&mut stream));
    let Some(Ok(Ok(request))) = links.shutdown.run_until_cancelled(reading).await else { return };
    if serde_json::from_slice(&request).is_ok_and(|request: serde_json::Value| request.get("command").is_some()) {
        // A command never waits behind views, and is answered during a shutdown too.
        serve_command(stream, &request, uid, naming, links).await;
    } else {
        links.shutdown.run_until_cancelled(serve_view(stream, &request, naming, &links.views)).await;
    }
}

async fn serve_command<S: Stream>(stream: S, request: &[u8], uid: Option<u32>, naming: &Naming, links: &Links) {
    let (commands, views) = (Commands { mailbox: &links.mailbox, uid }, &links.views);
    let answer = match serde_json::from_slice(request).map(|command| names::resolved_command(naming, command)) {
        Ok(Command::Override(request)) => line(views, commands.apply(request, views).await).await,
        Ok(Command::Policy { service }) => line(views, commands.policy(service).await).await,
        Ok(Command::Workers { service }) => line(views, commands.workers(service).await).await,
        Ok(Command::RateLimits { service }) => line(views, commands.rate_limits(service).await).await,
        Ok(Command::Instances { service }) => line(views, commands.instances(service).await).await,
        Ok(Command::Rejections { service }) => line(views, commands.rejections(service).await).await,
        Ok(Command::Explain { service }) => {
            let mut answer = commands.explain(service).await;
            if let Some(rejection) = answer.as_mut().ok().and_then(|explanation| explanation.status.refusal.as_mut()) {
                names::strip_namespace_of_rejection(naming, rejection);
            }
            line(views, answer).await
        }
        Ok(Command::Policies) => line(views, commands.policies(views.runner).await).await,
        Err(error) => line(views, unknown(&error)).await,
    };
    write(stream, answer).await;
}

async fn serve_view<S: Stream>(stream: S, request: &[u8], naming: &Naming, views: &Views) {
    // An answer can take megabytes, so only a few may wait for their readers.
    let _turn = views.turn().await;
    let answer = match serde_json::from_slice(request).map(|request| names::resolved_view(naming, request)) {
        Ok(ViewRequest::Services { limit }) => line(views, views.services(String::new(), limit).await).await,
        Ok(ViewRequest::Service { service }) => line(views, views.service(&service).await).await,
        Ok(ViewRequest::Verdicts { service }) => line(views, views.verdicts(service.as_deref()).await).await,
        Ok(ViewRequest::Hosts) => line(views, views.hosts().await).await,
        Ok(ViewRequest::Calls { service }) => line(views, views.calls(&service).await).await,
        Ok(ViewRequest::FullHistory(query)) => line(views, views.full_history(&query).await).await,
        Err(error) => line(views, unknown(&error)).await,
    };
    write(stream, answer).await;
}

fn unknown(error: &serde_json::Error) -> Result<(), Failure> {
    Err(Failure { code: FailureCode::InvalidArgument, text: format!("{UNKNOWN_REQUEST} or command: {error}") })
}

async fn write<S: Stream>(mut stream: S, answer: Option<Vec<u8>>) {
    if let Some(answer) = answer {
        timeout(TRANSFER_MAX, stream.write_all(&answer)).await.ok();
    }
}

async fn read<S: Stream>(stream: &mut S) -> io::Result<Vec<u8>> {
    stream.write_all(&Greeting::Welcome { version: VIEWS_VERSION }.to_hello()).await?;
    let mut request = Vec::new();
    BufReader::new(stream.take(VIEW_REQUEST_MAX)).read_until(b'\n', &mut request).await?;
    Ok(request)
}

/// Encodes on another thread, because thousands of services take milliseconds.
async fn line<T: Serialize + Send + 'static>(views: &Views, answer: Result<T, Failure>) -> Option<Vec<u8>> {
    let mut line = views.runner.run(move || Ok(serde_json::to_vec(&answer))).await.ok()?.ok()?;
    line.push(b'\n');
    Some(line)
}

/// How long a client may take to send its request, and to read the answer.
const TRANSFER_MAX: Duration = Duration::from_secs(3);
