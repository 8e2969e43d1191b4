//! The limit that the breaker's state imposes: trips, overrides, the turns of probes, the ramp, and a full permit
//! table.
//!
//! The registry takes the grants, because they can change the state and alert peers.

use super::enforcement::{Enforcement, STATE};
use super::limit::Limit;
use super::request::{Host, Request};
use crate::breaker::Refusal;
use crate::breaker::state::StateKind;
use crate::cluster::Cluster;
use crate::outcome::{Call, Outcome};
use crate::policy::Rate;
use crate::reason::Reason;
use crate::recovery::ramp::Ramp;
use crate::services::users::Caller;
use crate::services::{Path, PermitPurpose, Service, Services};
use crate::time::MonoTime;

pub(super) struct State;

impl Limit for State {
    fn enforcement(&self) -> Enforcement {
        STATE
    }

    fn prefers_ancestors(&self) -> bool {
        true
    }

    #[inline]
    fn check(&self, host: Host<'_>, request: &Request, level: usize, service: &Service) -> Option<Refusal> {
        if service.state() == StateKind::Closed || request.continues(level, service) {
            return None;
        }
        let (Host { services, cluster }, &Request { now, caller, path, has_room, .. }) = (host, request);
        let refusal = admits(cluster, service, now, caller, has_room).err().or_else(|| spacing(service, request))?;
        // A permit is possible only once the waits of the levels below are over too.
        let waits =
            (0..level).filter(|below| STATE.share(services, path, *below) == Some(Rate::ALL)).filter_map(|below| {
                admits(cluster, services.at(path.slots()[below]), now, caller, true).err()?.retry_after
            });
        Some(Refusal { retry_after: refusal.retry_after.max(waits.max()), ..refusal })
    }

    fn needs_permit(&self, service: &Service, now: MonoTime) -> Option<PermitPurpose> {
        share_and_permit(service, now).1
    }
}

/// Checks the breaker and, in a cluster trip, whose turn it is to probe. When the permit table is full, only states
/// that need no permit admit a call.
pub(crate) fn admits(
    cluster: &Cluster,
    service: &Service,
    now: MonoTime,
    caller: Caller,
    has_room: bool,
) -> Result<(), Refusal> {
    if service.exempts(caller) {
        return Ok(());
    }
    match service.breaker.admission(now) {
        Err(Refusal { reason: Reason::ProbesOut { .. }, .. }) if service.round.has_room(now) => {}
        admission => admission?,
    }
    let refused = |reason, until: Option<MonoTime>| {
        Err(Refusal { state: service.state(), reason, retry_after: until.map(|until| until.since(now)) })
    };
    if let Some(cluster_trip) = service.cluster_trip() {
        if let Some(at) = service.breaker.retry_at(now) {
            return refused(Reason::RetryAfter, Some(at));
        }
        if !service.round.has_room(now) {
            if cluster.waits_with_peers(now, service, cluster_trip) {
                return refused(Reason::RetryAfter, None);
            }
            if let Err(at) = cluster.probe_turn(now, service, cluster_trip) {
                return refused(Reason::NotOurProbe { number: cluster_trip.number() }, at);
            }
        }
    }
    let lacks_permit = !has_room && matches!(service.state(), StateKind::Open | StateKind::HalfOpen);
    if lacks_permit { refused(Reason::PermitsOut, None) } else { Ok(()) }
}

/// Rejects a probe that is due, if too few calls were rejected since the last one.
fn spacing(service: &Service, request: &Request) -> Option<Refusal> {
    (request.needs_answer_now && service.breaker.spaces_probes(request.now) && !service.exempts(request.caller))
        .then(|| Refusal { state: service.state(), reason: Reason::ProbeFailed, retry_after: None })
}

pub(super) fn refused(service: &mut Service, request: &Request) {
    service.round.note_limited();
    service.breaker.spacing.rejected(request.needs_answer_now.into());
}

/// The share of the calls that a client need not reject, and why those need a permit.
pub(super) fn share_and_permit(service: &Service, now: MonoTime) -> (Rate, Option<PermitPurpose>) {
    match service.state() {
        // Only the agent knows which users are exempt.
        _ if service.goes_on_for_some() => (Rate::ALL, Some(PermitPurpose::Limit)),
        StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => (Rate::ALL, None),
        StateKind::Open if service.breaker.state().open_until() > Some(now) => (Rate::percent(0), None),
        StateKind::ForcedOpen => (Rate::percent(0), None),
        StateKind::Open | StateKind::HalfOpen => (Rate::ALL, Some(PermitPurpose::Probe)),
        StateKind::Ramping => (service.breaker.ramp().map_or(Rate::ALL, Ramp::share), Some(PermitPurpose::Limit)),
    }
}

/// Whether a fully enforced policy would have rejected a call without a permit that has just ended.
pub(crate) fn was_unenforced(services: &Services, path: Path, now: MonoTime, call: &Call) -> bool {
    path.slots().iter().enumerate().any(|(level, slot)| {
        let service = services.at(*slot);
        let rejects_since = match service.state() {
            StateKind::Open | StateKind::HalfOpen => service.breaker.tripped_at(),
            StateKind::ForcedOpen => service.breaker.since(),
            StateKind::Closed | StateKind::Ramping | StateKind::Disabled | StateKind::MetricsOnly => return false,
        };
        now.before(call.duration.unwrap_or_default()) > rejects_since
            && !matches!(call.outcome, Outcome::Cancelled | Outcome::Abandoned)
            && STATE.share(services, path, level).is_some_and(|share| share < Rate::ALL)
    })
}
