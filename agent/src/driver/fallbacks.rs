//! Gives clients the policy's fallback, counts their attempts, and raises a notice for a fallback that none uses.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::wire::{Failure, FallbackKind, FallbackRule, FallbackUse, LISTED_SUFFIX, Response};

use super::Driver;
use super::convert::answers;
use crate::config::{Config, Fallback};
use crate::core::name::ServiceName;
use crate::core::outcome::Kind;
use crate::core::time::MonoTime;
use crate::notices::{Source, notice};

/// Which fallbacks are used, by their [`owner`].
#[derive(Debug, Default)]
pub(super) struct FallbackUsage {
    by_owner: BTreeMap<ServiceName, Usage>,
    reviewed_at: Option<MonoTime>,
}

#[derive(Clone, Copy, Debug)]
enum Usage {
    /// Lasts until the fallback changes, because a released client requests it only once.
    Used,
    Unused {
        first_call: MonoTime,
        last_call: MonoTime,
    },
}

impl Driver {
    /// Returns the service's configured fallback. The request shows that a client uses it.
    pub(super) fn fallback(&mut self, service: &str) -> Result<Response, Failure> {
        if let Some(service) = service.strip_suffix(LISTED_SUFFIX) {
            let services = listed_errors(&self.engine.config, &answers::name(service)?);
            return Ok(Response::Fallback(FallbackRule::AlternativeServices { services }));
        }
        let name = answers::name(service)?;
        self.mark_fallback_used(&name);
        Ok(Response::Fallback(answers::fallback(self.engine.config.fallback_for(&name))))
    }

    /// Records which fallbacks a client has tried.
    pub(super) fn take_fallbacks(&mut self, uses: &[FallbackUse]) -> Result<Response, Failure> {
        for &FallbackUse { ref service, kind, tried, answered } in uses.iter().take(USES_MAX) {
            self.count_fallbacks(&answers::name(service)?, kind, tried, answered);
        }
        Ok(Response::Done)
    }

    pub(super) fn count_fallbacks(&mut self, service: &ServiceName, kind: FallbackKind, tried: u64, answered: u64) {
        // An untracked service has no history.
        if tried > 0 && self.engine.services().view(service.as_str()).is_some() {
            self.recorder.record_fallbacks(self.engine.services(), service, kind as usize, tried, answered);
        }
    }

    pub(super) fn mark_fallback_used(&mut self, service: &ServiceName) {
        if let Some(owner) = owner(&self.engine.config, service) {
            self.engine.services().prune(&mut self.fallback_usage.by_owner);
            self.fallback_usage.by_owner.insert(owner, Usage::Used);
        }
    }

    /// Pushes the fallbacks that `next` changes to their subscribers, and forgets who has used the earlier ones.
    pub(super) fn change_fallbacks(&mut self, now: MonoTime, next: &Config) {
        let config = &self.engine.config;
        if !config.has_fallbacks() && !next.has_fallbacks() {
            return;
        }
        let is_changed = |name: &ServiceName| config.fallback_for(name) != next.fallback_for(name);
        let is_due = |name| is_changed(name) || listed_errors(config, name) != listed_errors(next, name);
        for (slot, _) in self.engine.services().taken().filter(|(_, of)| of.is_located && is_due(&of.name)) {
            self.subscriptions.mark_fallback_changed(slot);
        }
        self.fallback_usage.by_owner.retain(|name, _| !is_changed(name) && owner(next, name).as_ref() == Some(name));
        self.fallback_usage.reviewed_at = Some(now);
    }

    /// Raises one notice for all services that are called without their fallback, or clears it.
    pub(super) fn update_fallback_notice(&mut self, now: MonoTime) {
        if self.fallback_usage.reviewed_at.is_some_and(|at| now.since(at) < REVIEW_INTERVAL) {
            return;
        }
        self.review_calls(now);
        let mut unused = self.fallback_usage.by_owner.iter().filter(
            |(_, usage)| matches!(usage, Usage::Unused { first_call, .. } if now.since(*first_call) >= UNUSED_AFTER),
        );
        let raised = unused.next().map(|(service, _)| {
            let others = match unused.count() {
                0 => String::new(),
                more => format!(" (other services affected: {more})"),
            };
            let text = format!(
                "{service} is called, but no client has asked this agent for the fallback in its policy. Make the \
                 calls with the library's policy fallback, or set fallback to off{others}"
            );
            notice("fallback_unused", text)
        });
        self.engine.notices.update(Source::Fallbacks, raised.into_iter().collect(), now);
    }

    /// Notes the services with a fallback that were called since the last review.
    fn review_calls(&mut self, now: MonoTime) {
        let FallbackUsage { by_owner, reviewed_at } = &mut self.fallback_usage;
        let (services, since) = (self.engine.services(), reviewed_at.replace(now).unwrap_or(MonoTime::START));
        if !self.engine.config.has_fallbacks() {
            return;
        }
        services.prune(by_owner);
        by_owner.retain(|_, of| !matches!(of, Usage::Unused { last_call, .. } if now.since(*last_call) >= SHOWN_FOR));
        let called = services.taken().filter(|(_, service)| service.last_asked >= Some(since));
        for owner in called.filter_map(|(_, service)| owner(&self.engine.config, &service.name)) {
            let usage = by_owner.entry(owner).or_insert(Usage::Unused { first_call: now, last_call: now });
            if let Usage::Unused { last_call, .. } = usage {
                *last_call = now;
            }
        }
    }
}

/// The names by which a library tells whether its cache may answer an unknown error: the policy's `exceptions`, and
/// its `ignore` with a `!` before each.
pub(super) fn listed_errors(config: &Config, service: &ServiceName) -> Vec<String> {
    if !matches!(config.fallback_for(service), Some(Fallback::CachedResponse { .. })) {
        return Vec::new();
    }
    let policy = config.policy_of(service);
    let ignored = policy.ignore.iter().map(|kind| format!("!{}", kind.stem()));
    policy.exceptions.iter().map(Kind::stem).chain(ignored).collect()
}

/// The highest level of a path with the same fallback, so that a guard around the calls to instances covers them all.
/// A function has none, because an application can have one without asking the agent.
fn owner(config: &Config, service: &ServiceName) -> Option<ServiceName> {
    let fallback = config.fallback_for(service).filter(|fallback| **fallback != Fallback::DegradedFunction)?;
    let parents = std::iter::successors(service.parent(), ServiceName::parent);
    parents.take_while(|parent| config.fallback_for(parent) == Some(fallback)).last().or_else(|| Some(service.clone()))
}

/// The most entries of one request that are counted.
const USES_MAX: usize = 1_000;

/// A review looks up the policy of every service in use.
const REVIEW_INTERVAL: Duration = Duration::from_secs(2);

/// Leaves clients the time to learn of a reload or a restart.
const UNUSED_AFTER: Duration = Duration::from_secs(10);

/// How long the notice outlasts the calls.
const SHOWN_FOR: Duration = Duration::from_secs(600);
