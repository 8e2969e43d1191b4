//! Routes reported calls, peers' reports, the member list and reloads to the [rate limits](crate::rate_limit).

use std::collections::BTreeSet;
use std::time::Duration;

use super::Registry;
use crate::admission::rate;
use crate::calls::wait::WaitClass;
use crate::digest::Liveness;
use crate::members::MemberView;
use crate::name::{HostId, ServiceName};
use crate::outcome::{Call, Outcome};
use crate::rate_limit::{CallEvent, Reporter, ShareReport};
use crate::services::permits::{Permit, PermitId};
use crate::services::{Context, Path};
use crate::time::MonoTime;

impl Registry {
    /// Takes a peer's report on a name. It is ignored unless this host shares a limit for that name.
    pub fn receive_share(&mut self, context: &Context<'_>, service: &ServiceName, from: Reporter, report: ShareReport) {
        let limit = context.policies.resolve_policy(service).policy.rate_limit_of(service);
        if let Some(limit) = limit.filter(|_| from.host != self.cluster.settings.me) {
            self.services.rate_limits.receive(context.now, service, limit, from, report);
        }
    }

    /// Takes the member list, which is in order of id. Agents that have stopped or restarted return their shares.
    pub fn update_sharing_members(&mut self, members: &[MemberView], replaced: &BTreeSet<HostId>) {
        self.services.rate_limits.membership.update(members, replaced);
        self.services.rate_limits.release(|from| {
            MemberView::find(members, &from.host).is_some_and(|member| {
                member.incarnation > from.incarnation
                    || member.incarnation == from.incarnation && member.liveness == Liveness::Left
            })
        });
    }

    pub fn apply_rate_limits(&mut self, context: &Context<'_>) {
        self.services.rate_limits.apply_policies(context.now, context.policies);
    }

    /// Counts rejections that say nothing about the service's health.
    pub fn count_rate_limited(&mut self, service: &str, calls: u32) {
        if let Some(slot) = self.services.find(service) {
            self.services.at_mut(slot).rate_limited += u64::from(calls);
        }
    }

    /// Charges a call that was sent although its permit was returned, as the slower of two attempts is.
    pub fn charge_overtaken(&mut self, now: MonoTime, service: &str) {
        if let Some(path) = self.services.find(service).map(|slot| self.services.path(slot)) {
            rate::record(&mut self.services, now, path, WaitClass::Immediate, CallEvent::Reported(1));
        }
    }

    /// Whether no other limit can have refused a call.
    pub(super) fn is_only_rate_limited(&self, path: Path) -> bool {
        let levels = || path.slots().iter().map(|slot| self.services.at(*slot));
        levels().any(|service| service.rate_limit().is_some())
            && levels().all(|service| service.saturated().is_none() && service.backlog_reason().is_none())
    }

    /// Keeps the charge of a permit that is about to be returned, although its call was sent.
    pub fn forgo_refund(&mut self, now: MonoTime, id: PermitId) {
        if let Some(permit) = self.permits.peek(id).filter(|permit| is_refundable(now, permit)).copied() {
            let path = self.services.path(permit.service);
            rate::record(&mut self.services, now, path, permit.class, CallEvent::Reported(1));
        }
    }

    pub(super) fn refund(&mut self, now: MonoTime, permit: &Permit) {
        if is_refundable(now, permit) {
            let path = self.services.path(permit.service);
            rate::record(&mut self.services, now, path, permit.class, CallEvent::Refunded);
        }
    }

    #[inline]
    pub(super) fn charge_unpermitted(&mut self, now: MonoTime, path: Path, call: &Call, calls: u32) {
        if call.outcome != Outcome::Cancelled {
            rate::record(&mut self.services, now, path, WaitClass::Immediate, CallEvent::Reported(calls));
        }
    }
}

/// A cancelled permit is refunded only within a second. Libraries also report some calls that they have sent as
/// cancelled, such as a stream that stays quiet for that long.
fn is_refundable(now: MonoTime, permit: &Permit) -> bool {
    now.since(permit.since) < Duration::from_secs(1)
}
