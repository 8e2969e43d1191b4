//! Operators' overrides, for this host or the whole cluster. Each is applied once, whether issued here or on a peer.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::wire::{Action as WireAction, Deploy, Event, Failure, FailureCode, Request, Response};

use super::convert::answers;
use super::convert::encoding::millis;
use super::engine::Engine;
use super::{Asker, Driver};
use crate::core::breaker::state::{Action, Hold};
use crate::core::cluster::Authority;
use crate::core::cluster::overrides::{Command, Effect, ORDERS_MAX, Order, Subject, TooMany};
use crate::core::digest::Liveness;
use crate::core::name::HostId;
use crate::core::reason::Operator;
use crate::core::time::MonoTime;
use crate::mail::PeerAgent;
use crate::notices::{Source, notice};
use crate::override_wire;

impl Driver {
    /// Carries out an `Operate` or `Order` request. Returns the order if it is for the whole cluster. If this host cannot
    /// apply it, nothing is recorded.
    pub(super) fn operate(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        request: Request,
    ) -> Result<Option<Order>, Failure> {
        let is_for_cluster = matches!(request, Request::Order { .. });
        let (Request::Operate { service, action, for_ms, reason } | Request::Order { service, action, for_ms, reason }) =
            request
        else {
            return Err(answers::failure(FailureCode::InvalidArgument, "this is not an override".to_owned()));
        };
        let (command, hold) = command(&self.engine, now, asker, action, for_ms, reason.as_deref())?;
        let order = Order {
            service: answers::name(&service)?,
            number: 0,
            host: self.engine.me(),
            uid: hold.uid,
            command,
            reason: hold.reason.clone(),
            age: Duration::ZERO,
            lasting: for_ms.map(Duration::from_millis),
            is_expired: false,
            issued_ms: self.confirmed_ms(now),
            is_estimated: false,
        };
        if !is_for_cluster {
            self.act(now, &service, command.action(hold))?;
            self.save_soon(Some(order.service.clone()));
            self.orders.record_local(now, order);
            return Ok(None);
        }
        let order = self.orders.stamp(now, self.cluster_ms(now), order).map_err(|TooMany| {
            self.overrides_refused_at = Some(now);
            self.engine.publish_soon();
            answers::failure(FailureCode::Busy, too_many())
        })?;
        self.act(now, &service, order.action(now))?;
        self.save_soon(Some(order.service.clone()));
        self.orders.record(now, order.clone());
        self.engine.publish_soon();
        Ok(Some(order))
    }

    /// Applies, saves and publishes a change that came from a peer.
    pub(super) fn register_changed(&mut self, now: MonoTime) {
        self.follow_register(now);
        self.save_soon(None);
        self.engine.publish_soon();
    }

    /// The periodic work: marks expired orders, retries those that could not be applied, and updates the notices.
    pub(super) fn maintain_overrides(&mut self, now: MonoTime) {
        self.orders.expire(now);
        if let Some(cluster_ms) = self.confirmed_ms(now) {
            self.orders.correct_ages(now, cluster_ms);
        }
        let unapplied = self.follow_register(now);
        self.reconcile(now);
        let is_limited = self.overrides_refused_at.is_some_and(|at| now.since(at) < REFUSAL_SHOWN);
        let limit = unapplied.or_else(|| is_limited.then(too_many)).map(|text| notice("limit_overrides", text));
        let notices = limit.into_iter().chain(self.clock_notice(now)).collect();
        self.engine.notices.update(Source::Overrides, notices, now);
    }

    /// The orders to publish on the state plane. There are none unless a member lacks the register.
    pub(super) fn legacy_orders(&self, now: MonoTime) -> BTreeMap<Subject, Order> {
        let peers = self.engine.members.peers();
        if !peers.iter().any(|peer| peer.agent == PeerAgent::Legacy && peer.liveness != Liveness::Left) {
            return BTreeMap::new();
        }
        let others: Vec<HostId> = self.replicas().map(|peer| peer.node.clone()).collect();
        self.orders.for_legacy_peers(now, &self.engine.me(), &others)
    }

    /// Applies the register's pending changes, if the cluster is authoritative here. Returns a description of one that
    /// found no room; it stays pending.
    fn follow_register(&mut self, now: MonoTime) -> Option<String> {
        if self.engine.config.cluster.authority.value != Authority::Authoritative {
            return None;
        }
        let mut unapplied = None;
        for (subject, effect) in self.orders.pending(now) {
            let service = &subject.service;
            if let Some(action) = self.action_of(now, &subject, &effect) {
                if let Err(failure) = self.act(now, service.as_str(), action) {
                    if failure.code == FailureCode::Busy {
                        unapplied =
                            Some(format!("the cluster-wide override of {service} is not applied: {}", failure.text));
                    }
                    continue;
                }
                if let Effect::Apply(Order { host, command, .. }) = &effect {
                    tracing::info!(%service, %host, ?command, "applied a cluster-wide override");
                }
                self.save_soon(Some(service.clone()));
            }
            self.orders.settle(&subject, &effect);
        }
        unapplied
    }

    /// What an effect changes on this host's breaker, if anything.
    fn action_of(&self, now: MonoTime, subject: &Subject, effect: &Effect) -> Option<Action> {
        let ended = match effect {
            Effect::Apply(order) => return Some(order.action(now)),
            Effect::Keep => return None,
            Effect::Lift(ended) => ended.as_ref(),
        };
        let breaker = &self.engine.services().view(subject.service.as_str())?.breaker;
        if subject.is_deploy {
            return breaker.deployed(now).map(|hold| Action::Deploy(Hold { until: Some(now), ..hold.clone() }));
        }
        let hold = breaker.state().hold()?;
        Some(match ended {
            Some(release) if !release.command.holds() => release.action(now),
            _ => {
                let said = Some("the cluster-wide override has ended".into());
                Action::ForceClose(Some(Operator { uid: ended.map_or(hold.uid, |order| order.uid), said }))
            }
        })
    }

    fn act(&mut self, now: MonoTime, service: &str, action: Action) -> Result<Response, Failure> {
        let deploy = match &action {
            Action::Deploy(hold) => deploy_status(now, hold),
            _ => None,
        };
        let (registry, mut turn) = self.engine.turn(now);
        let done = answers::operated(registry.operate(&mut turn, service, action))?;
        if let Some(deploy) = deploy {
            let event = [Event::Deploy { service: service.to_owned(), deploy }];
            self.announce(now, &event);
        }
        Ok(done)
    }
}

fn too_many() -> String {
    format!(
        "the limit of {ORDERS_MAX} cluster-wide overrides and deploys in force is reached: end some, or override their parent service"
    )
}

/// Validates an operator's command and the asker's right to give it. The hold carries its duration and reason.
fn command(
    engine: &Engine,
    now: MonoTime,
    asker: Asker<'_>,
    action: WireAction,
    for_ms: Option<u64>,
    reason: Option<&str>,
) -> Result<(Command, Hold), Failure> {
    let hold = answers::hold(now, engine.operator(asker)?, for_ms, reason)?;
    let command = override_wire::read(action);
    if for_ms.is_some() && !command.holds() {
        return Err(answers::endless());
    }
    if command == Command::Deploy && for_ms.is_none_or(|ms| ms > millis(DEPLOY_MAX)) {
        return Err(answers::failure(
            FailureCode::InvalidArgument,
            "a deploy lasts a day at most, and for_ms says how long".to_owned(),
        ));
    }
    Ok((command, hold))
}

/// Converts a deploy to the protocol's type; `None` once it has ended.
pub(super) fn deploy_status(now: MonoTime, Hold { uid, reason, until }: &Hold) -> Option<Deploy> {
    let ends_in_ms = millis(until.filter(|until| *until > now)?.since(now));
    Some(Deploy { uid: *uid, reason: reason.as_deref().map(str::to_owned), ends_in_ms })
}

/// Longest deploy. One that is not renewed for a day has been forgotten.
const DEPLOY_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a refusal at the limit stays a notice.
const REFUSAL_SHOWN: Duration = Duration::from_secs(60);
