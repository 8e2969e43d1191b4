//! Operators' overrides, for this host or the whole cluster. Each is applied once, whether issued here or on a peer.

use std::time::Duration;

use breaker_client::wire::{Action as WireAction, Deploy, Event, Failure, FailureCode, Response};

use super::encoding::millis;
use super::engine::Engine;
use super::{Asker, Driver, answers};
use crate::commands;
use crate::core::breaker::state::{Action, Hold};
use crate::core::cluster::Authority;
use crate::core::cluster::overrides::{Command, ORDERS_MAX, Order, TooMany};
use crate::core::services::Unserved;
use crate::core::time::MonoTime;

impl Driver {
    /// Issues a cluster-wide override and applies it here.
    pub(super) fn order(
        &mut self,
        now: MonoTime,
        service: &str,
        command: Command,
        hold: Hold,
    ) -> Result<Response, Failure> {
        let service = answers::name(service)?;
        if !self.engine.config.admits(&service) {
            return Err(answers::failed(Unserved::Unknown));
        }
        let order = Order {
            service: service.clone(),
            number: 0,
            host: self.engine.me(),
            uid: hold.uid,
            command,
            reason: hold.reason,
            age: Duration::ZERO,
            lasting: hold.until.map(|until| until.since(now)),
        };
        let said = self.orders.say(now, order).map_err(|TooMany| {
            let text =
                format!("operators have overridden {ORDERS_MAX} services in the whole cluster: that is the most");
            answers::failure(FailureCode::Busy, text)
        })?;
        self.engine.publish_soon();
        self.act(now, service.as_str(), said)
    }

    /// Applies an override relayed by a peer, if it is new and the cluster is authoritative here.
    pub(super) fn follow(&mut self, now: MonoTime, order: Order) {
        let service = order.service.clone();
        let (host, number) = (order.host.clone(), order.number);
        let Some(action) = self.orders.hear(now, order) else { return };
        self.engine.publish_soon();
        if self.engine.config.cluster.authority.value != Authority::Authoritative {
            return;
        }
        tracing::info!(%service, %host, number, "an operator's word for the whole cluster");
        if let Err(failure) = self.act(now, service.as_str(), action) {
            tracing::warn!(%service, why = failure.text, "an operator's word for the whole cluster is not followed");
        }
    }

    pub(super) fn act(&mut self, now: MonoTime, service: &str, action: Action) -> Result<Response, Failure> {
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

/// Validates an operator's command and the asker's right to give it. The hold carries its duration and reason.
pub(super) fn command(
    engine: &Engine,
    now: MonoTime,
    asker: Asker<'_>,
    action: WireAction,
    for_ms: Option<u64>,
    reason: Option<&str>,
) -> Result<(Command, Hold), Failure> {
    let hold = answers::hold(now, engine.operator(asker)?, for_ms, reason)?;
    let command = commands::read(action);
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
