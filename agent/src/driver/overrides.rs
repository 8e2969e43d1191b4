//! Operators' overrides, for this host or the whole cluster. Each is applied once, whether issued here or on a peer.

use std::time::Duration;

use breaker_client::commands::{Override, OverrideScope};
use breaker_client::wire::{Action as WireAction, Deploy, Event, Failure, FailureCode, Reason, Response};

use super::convert::answers;
use super::engine::Engine;
use super::{Asker, Driver};
use crate::core::breaker::state::{Action, LocalOverride};
use crate::core::cluster::overrides::{ClusterOverride, Command, Effect, OVERRIDES_MAX, TooMany};
use crate::core::name::{Namespace, ServiceName, namespace_of, plain_of};
use crate::core::time::MonoTime;
use crate::encoding::millis;
use crate::notices::{Source, notice};
use crate::override_wire;

impl Driver {
    /// Applies an override, and returns it if it is for other hosts too. On an error, nothing is recorded.
    pub(super) fn operate(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        Override { service, action, scope, for_ms, reason, recursive }: Override,
    ) -> Result<Option<ClusterOverride>, Failure> {
        let (command, local_override) = command(&self.engine, now, asker, action, for_ms, reason.as_deref())?;
        let host = if scope == OverrideScope::Fleet { self.fleet_host()? } else { self.engine.me() };
        let cluster_override = ClusterOverride {
            service: answers::name(&service)?,
            number: 0,
            host,
            uid: local_override.uid,
            command,
            reason: local_override.reason.clone(),
            age: Duration::ZERO,
            lasting: for_ms.map(Duration::from_millis),
            is_expired: false,
            issued_ms: self.confirmed_ms(now),
            is_estimated: false,
            // A deploy always covers the names below its service.
            is_recursive: recursive && command != Command::Deploy,
        };
        if scope == OverrideScope::Host {
            self.act(now, &service, command.action(local_override))?;
            self.save_soon(Some(cluster_override.service.clone()));
            self.overrides.record_local(now, cluster_override);
            self.follow_recursive(now);
            return Ok(None);
        }
        let cluster_override =
            self.overrides.stamp(now, self.cluster_ms(now), cluster_override).map_err(|TooMany| {
                self.overrides_refused_at = Some(now);
                self.engine.publish_soon();
                answers::failure(FailureCode::Busy, too_many())
            })?;
        self.act(now, &service, cluster_override.action(now))?;
        self.save_soon(Some(cluster_override.service.clone()));
        self.overrides.record(now, cluster_override.clone());
        self.follow_recursive(now);
        self.engine.publish_soon();
        Ok(Some(cluster_override))
    }

    /// Applies, saves and publishes a change that came from a peer.
    pub(super) fn register_changed(&mut self, now: MonoTime) {
        self.follow_register(now);
        self.save_soon(None);
        self.engine.publish_soon();
    }

    /// The periodic work: marks expired overrides, retries those that could not be applied, and updates the notices.
    pub(super) fn maintain_overrides(&mut self, now: MonoTime) {
        self.overrides.expire(now);
        if let Some(cluster_ms) = self.confirmed_ms(now) {
            self.overrides.correct_ages(now, cluster_ms);
        }
        let unapplied = self.follow_register(now);
        self.reconcile(now);
        let is_limited = self.overrides_refused_at.is_some_and(|at| now.since(at) < REFUSAL_SHOWN);
        let limit = unapplied.or_else(|| is_limited.then(too_many)).map(|text| notice("limit_overrides", text));
        let notices = limit.into_iter().chain(self.clock_notice(now)).chain(self.bypassed_notice(now)).collect();
        self.engine.notices.update(Source::Overrides, notices, now);
    }

    /// A notice about an override that its namespace's callers bypass, because the policy shares the service.
    fn bypassed_notice(&self, now: MonoTime) -> Option<Reason> {
        let is_bypassed = |name: &&str| {
            let namespace = namespace_of(name).and_then(|namespace| Namespace::parse(namespace).ok());
            namespace.is_some_and(|namespace| self.engine.config.naming(Some(&namespace)).local(name).is_none())
        };
        let full = self.overrides.overridden(now).map(ServiceName::as_str).find(is_bypassed)?;
        let plain = plain_of(full);
        let text = format!(
            "the override of {full} has no effect, because {plain} is shared: override {plain} instead, and run \
             `force-close '{full}'`"
        );
        Some(notice("override_bypassed", text))
    }

    /// Applies the register's pending changes, if the cluster is authoritative here. Returns a description of one that
    /// found no room; it stays pending.
    fn follow_register(&mut self, now: MonoTime) -> Option<String> {
        if !self.engine.config.cluster.authority.value.follows_overrides() {
            return None;
        }
        let (mut unapplied, mut has_changed) = (None, false);
        for (subject, effect) in self.overrides.pending(now) {
            let service = &subject.service;
            if let Some(action) = effect.action(now, self.engine.services(), &subject) {
                if let Err(failure) = self.act(now, service.as_str(), action) {
                    if failure.code == FailureCode::Busy {
                        unapplied =
                            Some(format!("the cluster-wide override of {service} is not applied: {}", failure.text));
                    }
                    continue;
                }
                if let Effect::Apply(ClusterOverride { host, command, .. }) = &effect {
                    tracing::info!(%service, %host, ?command, "cluster-wide override applied");
                }
                self.save_soon(Some(service.clone()));
            }
            self.overrides.settle(&subject, &effect);
            has_changed = true;
        }
        if has_changed {
            self.follow_recursive(now);
        }
        unapplied
    }

    /// Updates the names below recursive overrides, after the commands that this host follows have changed.
    pub(super) fn follow_recursive(&mut self, now: MonoTime) {
        let inheritance = self.overrides.resolve_recursive(now);
        let (registry, mut context) = self.engine.context(now);
        for service in registry.set_inheritance(&mut context, inheritance) {
            self.save_soon(Some(service));
        }
    }

    fn act(&mut self, now: MonoTime, service: &str, action: Action) -> Result<Response, Failure> {
        let deploy = match &action {
            Action::Deploy(local_override) => deploy_status(now, local_override),
            _ => None,
        };
        let (registry, mut context) = self.engine.context(now);
        let done = answers::operated(registry.operate(&mut context, service, action))?;
        if let Some(deploy) = deploy {
            let event = [Event::Deploy { service: service.to_owned(), deploy }];
            self.announce(now, &event);
        }
        Ok(done)
    }
}

fn too_many() -> String {
    format!(
        "the limit of {OVERRIDES_MAX} active cluster-wide overrides and deploys is reached: remove some, or \
         override their parent service"
    )
}

/// Validates an operator's command and the asker's right to give it. The override carries its duration and reason.
fn command(
    engine: &Engine,
    now: MonoTime,
    asker: Asker<'_>,
    action: WireAction,
    for_ms: Option<u64>,
    reason: Option<&str>,
) -> Result<(Command, LocalOverride), Failure> {
    let local_override = answers::local_override(now, engine.operator(asker)?, for_ms, reason)?;
    let command = override_wire::read(action);
    if for_ms.is_some() && !command.is_lasting() {
        return Err(answers::endless());
    }
    if command == Command::Deploy && for_ms.is_none_or(|ms| ms > millis(DEPLOY_MAX)) {
        return Err(answers::failure(
            FailureCode::InvalidArgument,
            "a deploy requires for_ms, and lasts at most one day".to_owned(),
        ));
    }
    Ok((command, local_override))
}

/// Converts a deploy to the protocol's type; `None` once it has ended.
pub(super) fn deploy_status(now: MonoTime, LocalOverride { uid, reason, until }: &LocalOverride) -> Option<Deploy> {
    let ends_in_ms = millis(until.filter(|until| *until > now)?.since(now));
    Some(Deploy { uid: *uid, reason: reason.as_deref().map(str::to_owned), ends_in_ms })
}

/// Longest deploy. One that is not renewed for a day has been forgotten.
const DEPLOY_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a refusal at the limit stays a notice.
const REFUSAL_SHOWN: Duration = Duration::from_secs(60);
