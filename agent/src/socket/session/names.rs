//! Adds a connection's namespace to the service names in its requests, so that the driver sees only full names.
//!
//! Decisions and rejections go back under the caller's own names. Everything that operators read keeps the full ones.

use breaker_client::commands::{Command, Override};
use breaker_client::views::{HistoryQuery, ViewRequest};
use breaker_client::wire::instances::SecondAttempt;
use breaker_client::wire::instances::Weights;
use breaker_client::wire::workers::Limits;
use breaker_client::wire::{Delayed, LISTED_SUFFIX, Rejection, Request, Response, Verdict};

use crate::config::Naming;
use crate::mail::{LineReply, LineRequest};

pub(super) fn resolve_request(naming: &Naming, request: &mut Request) {
    let resolve = |name: &mut String| naming.resolve(name);
    match request {
        Request::Fallback { service } if service.ends_with(LISTED_SUFFIX) => {
            service.truncate(service.len() - LISTED_SUFFIX.len());
            resolve(service);
            service.push_str(LISTED_SUFFIX);
        }
        Request::Acquire { service, .. }
        | Request::Query { service }
        | Request::Operate { service, .. }
        | Request::Locate { service }
        | Request::Fallback { service }
        | Request::Hosts { service }
        | Request::Order { service, .. }
        | Request::Introduce { service }
        | Request::Drill { service, .. } => resolve(service),
        Request::Status { service, .. }
        | Request::Details { service, .. }
        | Request::Events { service, .. }
        | Request::Past { service, .. }
        | Request::Mesh { service }
        | Request::Latency { service, .. }
        | Request::Usual { service, .. }
        | Request::Incidents { service, .. } => service.iter_mut().for_each(resolve),
        Request::ReportBatch { entries } => entries.iter_mut().for_each(|of| resolve(&mut of.service)),
        Request::TellUsed { services } => services.iter_mut().for_each(|of| resolve(&mut of.service)),
        Request::TellWaiting { services } => services.iter_mut().for_each(|of| resolve(&mut of.service)),
        Request::TellFallbacks { uses } => uses.iter_mut().for_each(|of| resolve(&mut of.service)),
        Request::Report { .. }
        | Request::Cancel { .. }
        | Request::Members
        | Request::Watch
        | Request::Reload
        | Request::Log { .. }
        | Request::Keys
        | Request::ChangeKeys { .. }
        | Request::EndDrill
        | Request::Drills => {}
    }
}

pub(super) fn resolve_line(naming: &Naming, request: &mut LineRequest) {
    match request {
        LineRequest::Caller { name: service }
        | LineRequest::Acquire { service, .. }
        | LineRequest::SecondAttempt(SecondAttempt { service, .. })
        | LineRequest::Serves { service }
        | LineRequest::Testing { service, .. }
        | LineRequest::Watch { service }
        | LineRequest::Claim { service, .. }
        | LineRequest::OwnBreaker { service, .. }
        | LineRequest::Report { service, .. }
        | LineRequest::Succeeded { service, .. }
        | LineRequest::Used { service, .. } => naming.resolve(service),
        LineRequest::Pool(report) => naming.resolve(&mut report.service),
        LineRequest::Choices(choices) => naming.resolve(&mut choices.service),
        LineRequest::Lookup(lookup) => naming.resolve(&mut lookup.service),
        LineRequest::Waiting(report) => naming.resolve(&mut report.service),
        LineRequest::Hold(_) | LineRequest::Release(_) | LineRequest::Lag(_) | LineRequest::Sync => {}
    }
}

pub(super) fn resolved_view(naming: &Naming, mut request: ViewRequest) -> ViewRequest {
    match &mut request {
        ViewRequest::Service { service } => naming.resolve(service),
        ViewRequest::FullHistory(HistoryQuery { service, .. }) | ViewRequest::Verdicts { service } => {
            service.iter_mut().for_each(|name| naming.resolve(name));
        }
        ViewRequest::Services { .. } | ViewRequest::Hosts | ViewRequest::Calls { .. } => {}
    }
    request
}

pub(super) fn resolved_command(naming: &Naming, mut command: Command) -> Command {
    match &mut command {
        Command::Override(Override { service, .. })
        | Command::Policy { service }
        | Command::Explain { service }
        | Command::Instances { service }
        | Command::Rejections { service } => {
            naming.resolve(service);
        }
        Command::Workers { service } | Command::RateLimits { service } => {
            service.iter_mut().for_each(|name| naming.resolve(name));
        }
        Command::Policies => {}
    }
    command
}

pub(super) fn strip_namespace_of_response(naming: &Naming, response: &mut Response) {
    if let Response::Rejected(rejection)
    | Response::Verdict(Verdict::Refused(rejection))
    | Response::Delayed(Delayed { answer: Err(rejection), .. }) = response
    {
        strip_namespace_of_rejection(naming, rejection);
    }
}

pub(super) fn strip_namespace_of_line(naming: &Naming, reply: &mut LineReply) {
    if let LineReply::Decision { service, .. } | LineReply::Fallback { service, .. } | LineReply::Forget { service } =
        reply
        && naming.has_namespace()
    {
        *service = naming.shorten(service).into();
    }
    if let LineReply::Limits(Limits { service, .. }) | LineReply::Weights(Weights { service, .. }) = reply {
        *service = naming.shorten(service).to_owned();
    }
    if let LineReply::Decision { rejection, .. } | LineReply::Rejected { rejection, .. } = reply {
        strip_namespace_of_rejection(naming, rejection);
    }
}

pub(super) fn strip_namespace_of_rejection(naming: &Naming, Rejection { service, .. }: &mut Rejection) {
    service.drain(..service.len() - naming.shorten(service).len());
}
