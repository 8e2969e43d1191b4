//! Reloads the configuration while calls continue.
//!
//! Reading a file may block, so another task does it and the requester's answer is deferred. The configuration is
//! validated as a whole before it gets here. An invalid one changes nothing.

use std::sync::Arc;

use breaker_client::wire::{Failure, FailureCode, Reloaded, Response, ResponseFrame};
use tokio::sync::oneshot;

use super::{Asker, Driver, answers};
use crate::config::Config;
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

/// Where to send a deferred answer.
#[derive(Debug)]
pub(super) enum ReplyTo {
    /// A request on a connection.
    Frame { connection: ConnectionId, id: u32 },
    /// A one-off request.
    Question(oneshot::Sender<Response>),
}

impl Driver {
    /// Requests a reload. The answer is sent once the new configuration is applied or rejected.
    pub(super) fn reload(&mut self, asker: Asker<'_>, waiting: ReplyTo) {
        if let Err(failure) = self.engine.operator(asker) {
            return self.reply(waiting, Response::Failed(failure));
        }
        match &self.engine.outlets.reload {
            None => {
                let text = "this agent has no configuration to read again".to_owned();
                let failure = answers::failure(FailureCode::InvalidArgument, text);
                self.reply(waiting, Response::Failed(failure));
            }
            Some(reload) => {
                reload.notify_one();
                self.reload_requested.push(waiting);
            }
        }
    }

    /// Sets the log filter.
    pub(super) fn log(&self, asker: Asker<'_>, filter: &str) -> Result<Response, Failure> {
        self.engine.operator(asker)?;
        let invalid = |text| answers::failure(FailureCode::InvalidArgument, text);
        let log = self.engine.outlets.log.as_ref().ok_or_else(|| invalid("this agent does not log".to_owned()))?;
        log(filter).map_err(invalid)?;
        Ok(Response::Done)
    }

    /// Applies the result of a reload and answers the requests that waited for it.
    pub(super) fn configure(&mut self, now: MonoTime, read: Result<Box<Config>, String>) {
        let response = match read {
            Ok(config) => Response::Reloaded(self.reconfigure(now, *config)),
            Err(text) => {
                tracing::error!(%text, "the configuration is wrong; the one before holds on");
                Response::Failed(answers::failure(FailureCode::InvalidArgument, text))
            }
        };
        for waiting in std::mem::take(&mut self.reload_in_progress) {
            self.reply(waiting, response.clone());
        }
    }

    fn reconfigure(&mut self, now: MonoTime, config: Config) -> Reloaded {
        let needs_restart = |change: &String| RESTART.iter().any(|section| change.starts_with(section));
        let mut changed = config.show().changes_since(&self.engine.config.show());
        changed.retain(|change| !needs_restart(change));
        // Compare with the startup configuration, so that every reload lists these until the restart.
        let mut restart = config.show().changes_since(&self.started_with.show());
        restart.retain(needs_restart);
        let is_tuned = |service: &ServiceName| config.tuning_for(service).is_some();
        self.tuned.retain(|service, _| is_tuned(service));
        let config = self.tuned.iter().fold(config, |config, (service, policy)| {
            let tuned = config.tuned(service, policy);
            let allowed = |tuned: &Config| {
                config.tuning_for(service).is_some_and(|bounds| bounds.allows(&tuned.policy_of(service)))
            };
            tuned.filter(allowed).unwrap_or(config)
        });
        let begun_anew = self.apply_config(now, config);
        tracing::info!(changes = changed.len(), begun_anew, "the configuration was read again");
        changed.iter().take(LISTED_MAX).for_each(|change| tracing::info!(%change, "configuration"));
        restart.iter().take(LISTED_MAX).for_each(|change| tracing::warn!(%change, "holds only after a restart"));
        Reloaded { changed: shortened(changed), restart: shortened(restart) }
    }

    /// Replaces a service's configured policy with a tuned one.
    pub(super) fn tune(&mut self, now: MonoTime, service: ServiceName, policy: &'static str) {
        let Some(config) = self.engine.config.tuned(&service, policy) else { return };
        let (before, after) = (self.engine.config.policy_of(&service), config.policy_of(&service));
        if before == after {
            return;
        }
        self.apply_config(now, config);
        tracing::warn!(%service, policy, "tuned: its last incidents would have cost less so");
        self.tuned.insert(service, policy);
    }

    /// Puts `config` into effect. Returns how many services start a new window.
    fn apply_config(&mut self, now: MonoTime, config: Config) -> usize {
        self.engine.config = Arc::new(config);
        self.engine.outlets.config.send_replace(Arc::clone(&self.engine.config));
        let settings = self.engine.cluster_settings();
        let (registry, mut turn) = self.engine.turn(now);
        let begun_anew = registry.reconfigure(&mut turn, settings);
        self.health_checks.plan(&mut self.engine, now);
        self.drills.advance(&mut self.engine, now);
        begun_anew
    }

    pub(super) fn reply(&mut self, waiting: ReplyTo, response: Response) {
        match waiting {
            ReplyTo::Frame { connection, id } => self.send(connection, vec![ResponseFrame { id, response }]),
            // The requester may have gone.
            ReplyTo::Question(answer) => drop(answer.send(response)),
        }
    }
}

/// Truncates the changes to fit in an answer, and appends how many were left out.
fn shortened(mut changes: Vec<String>) -> Vec<String> {
    if changes.len() > LISTED_MAX {
        let more = changes.len() - LISTED_MAX;
        changes.truncate(LISTED_MAX);
        changes.push(format!("and {more} more"));
    }
    changes.iter_mut().for_each(|change| change.truncate(change.floor_char_boundary(CHANGE_MAX)));
    changes
}

/// Sections that are read only at startup.
const RESTART: &[&str] = &["node.", "socket.", "http.", "proxies.", "gossip"];

/// Most changes listed individually.
const LISTED_MAX: usize = 100;

/// Longest description of a change, in bytes.
const CHANGE_MAX: usize = 400;
