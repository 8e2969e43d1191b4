//! The configuration, read again while calls go on.
//!
//! Reading a file may take long, so another task does that, and whoever asked for it waits for the answer. What is read was
//! checked as a whole before it comes here; what is wrong with it changes nothing.

use std::sync::Arc;

use breaker_client::wire::{Failure, FailureCode, Reloaded, Response, ResponseFrame};
use tokio::sync::oneshot;

use super::{Asker, Driver, answers};
use crate::config::Config;
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

/// Somebody who waits for an answer.
#[derive(Debug)]
pub(super) enum ReplyTo {
    /// By a frame of a connection.
    Frame { connection: ConnectionId, id: u32 },
    /// By a single question.
    Question(oneshot::Sender<Response>),
}

impl Driver {
    /// Has the configuration read again; the answer comes when it holds.
    pub(super) fn reload(&mut self, asker: Asker<'_>, waiting: ReplyTo) {
        if let Err(failure) = self.engine.operator(asker) {
            return self.tell_waiting(waiting, Response::Failed(failure));
        }
        match &self.engine.outlets.reload {
            None => {
                let text = "this agent has no configuration to read again".to_owned();
                let failure = answers::failure(FailureCode::InvalidArgument, text);
                self.tell_waiting(waiting, Response::Failed(failure));
            }
            Some(reload) => {
                reload.notify_one();
                self.reloading.push(waiting);
            }
        }
    }

    /// How much is logged from now on.
    pub(super) fn log(&self, asker: Asker<'_>, filter: &str) -> Result<Response, Failure> {
        self.engine.operator(asker)?;
        let invalid = |text| answers::failure(FailureCode::InvalidArgument, text);
        let log = self.engine.outlets.log.as_ref().ok_or_else(|| invalid("this agent does not log".to_owned()))?;
        log(filter).map_err(invalid)?;
        Ok(Response::Done)
    }

    /// Takes in what was read, and tells who waited for it.
    pub(super) fn configure(&mut self, now: MonoTime, read: Result<Box<Config>, String>) {
        let response = match read {
            Ok(config) => Response::Reloaded(self.reconfigure(now, *config)),
            Err(text) => {
                tracing::error!(%text, "the configuration is wrong; the one before holds on");
                Response::Failed(answers::failure(FailureCode::InvalidArgument, text))
            }
        };
        for waiting in std::mem::take(&mut self.told_next) {
            self.tell_waiting(waiting, response.clone());
        }
    }

    fn reconfigure(&mut self, now: MonoTime, config: Config) -> Reloaded {
        let needs_restart = |change: &String| RESTART.iter().any(|section| change.starts_with(section));
        let mut changed = config.show().changes_since(&self.engine.config.show());
        changed.retain(|change| !needs_restart(change));
        // Until then it is said each time.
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
        let begun_anew = self.hold(now, config);
        tracing::info!(changes = changed.len(), begun_anew, "the configuration was read again");
        changed.iter().take(TOLD_MAX).for_each(|change| tracing::info!(%change, "configuration"));
        restart.iter().take(TOLD_MAX).for_each(|change| tracing::warn!(%change, "holds only after a restart"));
        Reloaded { changed: shortened(changed), restart: shortened(restart) }
    }

    /// Has another policy hold for a service than the written one.
    pub(super) fn tune(&mut self, now: MonoTime, service: ServiceName, policy: &'static str) {
        let Some(config) = self.engine.config.tuned(&service, policy) else { return };
        let (before, after) = (self.engine.config.policy_of(&service), config.policy_of(&service));
        if before == after {
            return;
        }
        self.hold(now, config);
        tracing::warn!(%service, policy, "tuned: its last incidents would have cost less so");
        self.tuned.insert(service, policy);
    }

    /// From now on this holds. How many services begin a new window.
    fn hold(&mut self, now: MonoTime, config: Config) -> usize {
        self.engine.config = Arc::new(config);
        self.engine.outlets.config.send_replace(Arc::clone(&self.engine.config));
        let settings = self.engine.cluster_settings();
        let (registry, mut turn) = self.engine.turn(now);
        let begun_anew = registry.reconfigure(&mut turn, settings);
        self.health_checks.plan(&mut self.engine, now);
        begun_anew
    }

    pub(super) fn tell_waiting(&mut self, waiting: ReplyTo, response: Response) {
        match waiting {
            ReplyTo::Frame { connection, id } => self.send(connection, vec![ResponseFrame { id, response }]),
            // Who has gone meanwhile needs no answer.
            ReplyTo::Question(answer) => drop(answer.send(response)),
        }
    }
}

/// As many as fit in an answer, and how many more there are.
fn shortened(mut changes: Vec<String>) -> Vec<String> {
    if changes.len() > TOLD_MAX {
        let more = changes.len() - TOLD_MAX;
        changes.truncate(TOLD_MAX);
        changes.push(format!("and {more} more"));
    }
    changes.iter_mut().for_each(|change| change.truncate(change.floor_char_boundary(CHANGE_MAX)));
    changes
}

/// What is read once, when the agent starts.
const RESTART: &[&str] = &["node.", "socket.", "http.", "proxies.", "gossip"];

/// Most changes told one by one.
const TOLD_MAX: usize = 100;

/// Longest change that is told, in bytes.
const CHANGE_MAX: usize = 400;
