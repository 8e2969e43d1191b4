//! Carries out commands for the socket's JSON connection and for HTTP. The driver checks the user's rights.

use breaker_client::commands::{Override, OverrideScope};
use breaker_client::queries::{Explanation, Queries, Source};
use breaker_client::views::{CalledInstances, RateLimitUse, Rejections, WorkerUse};
use breaker_client::wire::{Action, Failure, FailureCode, Request, Response, Verdict};
use breaker_client::{Applied, AskError};
use tokio::sync::{mpsc, oneshot};

use crate::mail::Mail;
use crate::runner::Runner;
use crate::views::Views;

/// The commands of one user.
#[derive(Clone, Copy)]
pub(crate) struct Commands<'a> {
    pub(crate) mailbox: &'a mpsc::Sender<Mail>,
    pub(crate) uid: Option<u32>,
}

impl Commands<'_> {
    pub(crate) async fn apply(self, request: Override, views: &Views) -> Result<Applied, Failure> {
        let (service, action, scope) = (request.service.clone(), request.action, request.scope);
        let members = match scope {
            OverrideScope::Host => Vec::new(),
            OverrideScope::Cluster | OverrideScope::Fleet => Queries(self).members().await.map_err(stopping)?,
        };
        let unconfirmed = match self.ask(|answer| Mail::Override { uid: self.uid, request, answer }).await? {
            Response::Failed(failure) => return Err(failure),
            Response::Members(unconfirmed) => unconfirmed,
            _ => Vec::new(),
        };
        let mut applied = Applied::new(&members, &unconfirmed, &Queries(self).notices_after_command().await);
        if action != Action::Deploy {
            applied.rejecting = self.rejecting(&service, scope, views).await;
        }
        Ok(applied)
    }

    async fn rejecting(self, service: &str, scope: OverrideScope, views: &Views) -> Option<Vec<String>> {
        let mut names = views.rejecting(service, scope != OverrideScope::Host).await?;
        // The report of an overridden endpoint does not name a parent that is forced open.
        if let Verdict::Refused(rejection) = Queries(self).verdict(service).await.ok()? {
            names.extend(Some(rejection.service).filter(|name| name != service));
        }
        Some(names.into_iter().collect())
    }

    pub(crate) async fn policy(self, service: String) -> Result<serde_json::Value, Failure> {
        Ok(self.ask(|answer| Mail::Policy { service, answer }).await??.redacted().json())
    }

    pub(crate) async fn explain(self, service: String) -> Result<Explanation, Failure> {
        self.ask(|answer| Mail::Explain { uid: self.uid, service, answer }).await?
    }

    pub(crate) async fn workers(self, service: Option<String>) -> Result<Vec<WorkerUse>, Failure> {
        self.ask(|answer| Mail::Workers { service, answer }).await
    }

    pub(crate) async fn rate_limits(self, service: Option<String>) -> Result<Vec<RateLimitUse>, Failure> {
        self.ask(|answer| Mail::RateLimits { service, answer }).await
    }

    pub(crate) async fn instances(self, service: String) -> Result<CalledInstances, Failure> {
        self.ask(|answer| Mail::Instances { service, answer }).await?
    }

    pub(crate) async fn rejections(self, service: String) -> Result<Rejections, Failure> {
        self.ask(|answer| Mail::Rejections { service, answer }).await
    }

    /// Builds the document on another thread, because thousands of services take milliseconds.
    pub(crate) async fn policies(self, runner: Runner) -> Result<serde_json::Value, Failure> {
        let config = self.ask(|answer| Mail::Config { answer }).await?;
        runner.run(move || Ok(config.portable_policy())).await.map_err(stopping)
    }

    async fn ask<T>(self, mail: impl FnOnce(oneshot::Sender<T>) -> Mail) -> Result<T, Failure> {
        let (answer, answered) = oneshot::channel();
        self.mailbox.send(mail(answer)).await.map_err(stopping)?;
        answered.await.map_err(stopping)
    }
}

impl Source for Commands<'_> {
    async fn send(&self, request: Request) -> Result<Response, AskError> {
        let question = |answer| Mail::Question { uid: self.uid, service: None, request, answer };
        self.ask(question).await.map_err(AskError::Failed)
    }
}

fn stopping<E>(_closed: E) -> Failure {
    Failure { code: FailureCode::Busy, text: "the agent is stopping".to_owned() }
}
