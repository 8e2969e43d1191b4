//! The fake agent's connection for a view or a command. An explanation and an override become the requests that the
//! agent's driver would get, and all other documents are empty.

use std::sync::Mutex;

use breaker_client::commands::{Command, Override, OverrideScope};
use breaker_client::queries::{Queries, Source};
use breaker_client::views::{CalledInstances, ServiceView, VIEWS_VERSION};
use breaker_client::wire::{Greeting, Request, Response};
use breaker_client::{Applied, AskError};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};

use super::Reaction;

struct Driver<F>(Mutex<F>);

impl<F: FnMut(Request) -> Reaction + Send> Source for Driver<F> {
    async fn send(&self, request: Request) -> Result<Response, AskError> {
        match self.0.lock().expect("no test has panicked")(request) {
            Reaction::Answer(Response::Failed(failure)) => Err(AskError::Failed(failure)),
            Reaction::Answer(response) => Ok(response),
            _ => panic!("a command needs an answer at once"),
        }
    }
}

pub(super) async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, ask: impl FnMut(Request) -> Reaction + Send) {
    let (mut stream, mut line) = (BufReader::new(stream), String::new());
    stream.write_all(&Greeting::Welcome { version: VIEWS_VERSION }.to_hello()).await.expect("the client listens");
    stream.read_line(&mut line).await.expect("the client asks");
    let answer = match document(&line, Queries(Driver(Mutex::new(ask)))).await {
        Ok(document) => json!({ "Ok": document }),
        Err(AskError::Failed(failure)) => json!({ "Err": failure }),
        Err(error) => panic!("{line}: {error}"),
    };
    stream.write_all(answer.to_string().as_bytes()).await.expect("the client listens");
}

async fn document(line: &str, queries: Queries<impl Source>) -> Result<Value, AskError> {
    Ok(match serde_json::from_str(line) {
        Ok(Command::Explain { service }) => json!(queries.explanation(&service).await?),
        Ok(Command::Override(Override { service, action, scope, for_ms, reason, .. })) => {
            let request = match scope {
                OverrideScope::Host => Request::Operate { service, action, for_ms, reason },
                OverrideScope::Cluster | OverrideScope::Fleet => Request::Order { service, action, for_ms, reason },
            };
            queries.0.send(request).await?;
            json!(Applied::new(&[], &[], &queries.notices_after_command().await))
        }
        Ok(Command::Instances { .. }) => json!(CalledInstances::default()),
        _ if line.contains(r#""view":"service""#) => json!(ServiceView::default()),
        _ => json!([]),
    })
}
