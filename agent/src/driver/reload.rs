//! Reloads the configuration while calls continue.
//!
//! Reading a file may block, so another task does it and the requester's answer is deferred. The configuration is
//! validated as a whole before it gets here. An invalid one changes nothing. A valid one is applied to the tracked
//! services in steps, and calls are answered in between.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{Failure, FailureCode, Reloaded, Response, ResponseFrame};
use tokio::sync::oneshot;

use super::convert::answers;
use super::{Asker, Driver};
use crate::config::{Config, Update, redact_errors};
use crate::core::name::ServiceName;
use crate::core::services::{SERVICES_MAX, SlotId};
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;
use crate::notices::{Source, notice};

/// Where to send a deferred answer.
#[derive(Debug)]
pub(super) enum ReplyTo {
    /// A request on a connection.
    Frame { connection: ConnectionId, id: u32 },
    /// A one-off request.
    Question(oneshot::Sender<Response>),
}

/// A new configuration that is being applied to the tracked services.
#[derive(Debug)]
pub(super) struct Rollout {
    /// The first slot of the next step.
    next: u32,
    due: MonoTime,
    windows_reset: usize,
    /// The answers to send when all services have the new policy.
    answers: Vec<(ReplyTo, Response)>,
}

impl Rollout {
    pub(super) fn deadline(&self) -> MonoTime {
        self.due
    }
}

impl Driver {
    /// Requests a reload. The answer is sent once the new configuration is applied or rejected.
    pub(super) fn reload(&mut self, asker: Asker<'_>, waiting: ReplyTo) {
        if let Err(failure) = self.engine.operator(asker) {
            return self.reply(waiting, Response::Failed(failure));
        }
        match &self.engine.outlets.reload {
            None => {
                let text = "this agent has no configuration file to reload".to_owned();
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
        let log = self.engine.outlets.log.as_ref().ok_or_else(|| invalid("this agent has no log".to_owned()))?;
        log(filter).map_err(invalid)?;
        Ok(Response::Done)
    }

    /// Applies the result of a reload and answers the requests that waited for it.
    pub(super) fn configure(&mut self, now: MonoTime, read: Result<Box<Update>, String>) {
        let waiting = std::mem::take(&mut self.reload_in_progress);
        self.update_config_notice(now, read.is_err());
        match read {
            Ok(update) => self.reconfigure(now, *update, waiting),
            Err(text) => {
                tracing::error!(text = %redact_errors(&text), "invalid configuration; the previous one remains in effect");
                let response = Response::Failed(answers::failure(FailureCode::InvalidArgument, text));
                waiting.into_iter().for_each(|waiting| self.reply(waiting, response.clone()));
            }
        }
    }

    /// Raises or clears the notice of an invalid file. Everybody can read notices, so it does not quote the errors.
    pub(super) fn update_config_notice(&self, now: MonoTime, is_rejected: bool) {
        let effect = if self.engine.config.is_salvaged() {
            "the configuration is invalid, so the agent runs the default policy in shadow mode"
        } else {
            "the last reload failed, so the previous configuration is in effect and a restart may fail"
        };
        let rejected = is_rejected.then(|| notice("config_rejected", format!("{effect}; the log has the errors")));
        self.engine.notices.update(Source::Configuration, rejected.into_iter().collect(), now);
    }

    fn reconfigure(&mut self, now: MonoTime, update: Update, waiting: Vec<ReplyTo>) {
        // Compare with the startup configuration, so that every reload lists these until the restart.
        let restart = update.pending_restart(&self.started_with);
        let Update { config, changes: changed, .. } = update;
        let is_tuned = |service: &ServiceName| config.tuning_for(service).is_some();
        self.tuned.retain(|service, _| is_tuned(service));
        let config = self.tuned.iter().fold(config, |config, (service, policy)| {
            let tuned = config.tuned(service, policy);
            let allowed = |tuned: &Config| {
                config.tuning_for(service).is_some_and(|bounds| bounds.allows(&tuned.policy_of(service)))
            };
            tuned.filter(allowed).unwrap_or(config)
        });
        changed.iter().for_each(|change| tracing::info!(%change, "configuration"));
        restart.iter().for_each(|change| tracing::warn!(%change, "setting takes effect after a restart"));
        self.change_fallbacks(now, &config);
        self.change_roles(&config);
        let response = Response::Reloaded(Reloaded { changed, restart });
        self.apply_config(now, config, waiting.into_iter().map(|waiting| (waiting, response.clone())).collect());
    }

    /// Replaces a service's configured policy with a tuned one.
    pub(super) fn tune(&mut self, now: MonoTime, service: ServiceName, policy: &'static str) {
        let Some(config) = self.engine.config.tuned(&service, policy) else { return };
        let (before, after) = (self.engine.config.policy_of(&service), config.policy_of(&service));
        if before == after {
            return;
        }
        self.apply_config(now, config, Vec::new());
        tracing::warn!(%service, policy, "policy tuned: it would have performed clearly better in recent incidents");
        self.tuned.insert(service, policy);
    }

    /// Puts `config` into effect, and starts to apply it to the tracked services. That restarts a rollout in progress.
    fn apply_config(&mut self, now: MonoTime, config: Config, mut answers: Vec<(ReplyTo, Response)>) {
        let ended = self.recorder.end_limit_periods();
        self.announce(now, &ended);
        self.engine.config = Arc::new(config);
        self.engine.outlets.config.send_replace(Arc::clone(&self.engine.config));
        self.engine.registry.set_cluster_settings(self.engine.cluster_settings());
        let (registry, context) = self.engine.context(now);
        registry.apply_rate_limits(&context);
        self.health_checks.plan(&mut self.engine, now);
        self.advance_drill(now);
        answers.extend(self.rollout.take().into_iter().flat_map(|earlier| earlier.answers));
        self.write_caps();
        self.rollout = Some(Rollout { next: 0, due: now, windows_reset: 0, answers });
    }

    /// Takes the next step of a rollout, if one is due.
    pub(super) fn continue_rollout(&mut self, now: MonoTime) {
        let Some(mut rollout) = self.rollout.take_if(|rollout| rollout.due <= now) else { return };
        let slots = rollout.next..rollout.next + ROLLOUT_STEP;
        (rollout.next, rollout.due) = (slots.end, now + ROLLOUT_PAUSE);
        let (registry, mut context) = self.engine.context(now);
        rollout.windows_reset += registry.apply_policies(&mut context, slots.map(SlotId));
        if (rollout.next..).take(SERVICES_MAX).any(|slot| registry.services().get(SlotId(slot)).is_some()) {
            self.rollout = Some(rollout);
            return;
        }
        // Clients must find the new decisions on the page when the reload is acknowledged.
        self.flush_effects(now);
        tracing::info!(windows_reset = rollout.windows_reset, "configuration applied");
        rollout.answers.into_iter().for_each(|(waiting, response)| self.reply(waiting, response));
    }

    pub(super) fn reply(&mut self, waiting: ReplyTo, response: Response) {
        match waiting {
            ReplyTo::Frame { connection, id } => self.send(connection, vec![ResponseFrame { id, response }]),
            // The requester may have gone.
            ReplyTo::Question(answer) => drop(answer.send(response)),
        }
    }
}

/// Services updated in one step of a rollout.
const ROLLOUT_STEP: u32 = 256;

/// The time from one step to the next.
const ROLLOUT_PAUSE: Duration = Duration::from_millis(2);
