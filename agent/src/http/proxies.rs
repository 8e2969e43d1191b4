//! The endpoints that proxies query before they forward a call.
//!
//! Envoy (`ext_authz`) and nginx (`auth_request`) ask for each call. For a healthy service the answer is a lookup.
//! During probing and the ramp each call needs a permit, or every host would send all its traffic. The permit's id
//! travels in a header and returns with the outcome in the proxy's log. A proxy without such a log gets no permits and
//! is refused during probing, because an unreported probe counts as failed.
//!
//! Proxies treat any error other than a refusal as a broken agent and forward the call. So a bad request gets 503, and
//! a refusal never does: Envoy gets 429, and nginx 403, the only one it understands.
//!
//! Envoy also checks each instance's health here, and reports outcomes (`envoy_log`).

mod envoy_log;
mod otlp;

pub use {envoy_log::read as envoy_line, otlp::bodies as otlp_bodies};

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Extension, Path, State};
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response as Answer};
use breaker_client::wire::{Hold, Permit, Pick, Request, Response, State as ServiceState, WithPeers};
use serde::Deserialize;

use super::context::ApiContext;
use super::problem::Problem;
use super::rights::Asker;
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::policy::Rate;
use crate::mail::{Guidance, ProxyId, ProxyKind};

pub(super) use envoy_log::listen;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Proxy {
    Envoy,
    Nginx,
}

/// Whether the proxy's log reports the outcomes of permitted calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OutcomeReporting {
    Reported,
    Unknown,
}

/// Decides on a call whose outcome will be reported.
pub(super) async fn acquire(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    Path(proxy): Path<Proxy>,
    headers: HeaderMap,
) -> Result<Answer, Problem> {
    admit(&context, asker, proxy, &headers, OutcomeReporting::Reported).await
}

/// Decides on a call whose outcome will not be reported.
pub(super) async fn ask(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    Path(proxy): Path<Proxy>,
    headers: HeaderMap,
) -> Result<Answer, Problem> {
    admit(&context, asker, proxy, &headers, OutcomeReporting::Unknown).await
}

/// Answers Envoy's health check of an instance. Only the instance's own state counts, because its parents refuse calls
/// before Envoy picks one. During probing and the ramp the answer is healthy, not degraded: Envoy sends a degraded
/// instance nothing while most others are healthy, so it would never be probed.
pub(super) async fn health(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    headers: HeaderMap,
) -> Result<&'static str, Problem> {
    let service = service(&context, asker, Proxy::Envoy, &headers)?;
    // Asking for guidance counts as demand. Without it nobody would probe an instance that gets no calls.
    let guidance = context.driver().guide(Proxy::Envoy.run_by(asker), service).await;
    if guidance.map_err(|_stopped| Problem::busy())?.is_some_and(|guidance| guidance.refusal.is_some()) {
        let one = Request::Status { service: Some(service.to_owned()), after: None, limit: 1, peers: WithPeers::No };
        let page = context.status(asker, one).await?;
        let state = page.services.first().map(|service| service.state);
        if matches!(state, Some(ServiceState::Open | ServiceState::ForcedOpen)) {
            return Err(unserved("calls to this instance are refused"));
        }
    }
    Ok("ok\n")
}

/// Receives Envoy's access log.
pub(super) async fn log(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    records: Bytes,
) -> Result<StatusCode, Problem> {
    context.envoy_log.send((asker.uid, records)).await.map_err(|_stopped| Problem::busy())?;
    Ok(StatusCode::OK)
}

async fn admit(
    context: &ApiContext,
    asker: Asker,
    proxy: Proxy,
    headers: &HeaderMap,
    outcomes: OutcomeReporting,
) -> Result<Answer, Problem> {
    let service = service(context, asker, proxy, headers)?;
    let guidance = context.driver().guide_nearest(proxy.run_by(asker), service).await;
    let Some(Guidance { state, refusal, .. }) = guidance.map_err(|_stopped| Problem::busy())? else {
        return Ok(proxy.allows(None));
    };
    match state {
        StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly if refusal.is_none() => {
            return Ok(proxy.allows(None));
        }
        // It would be a probe; or it goes whatever the state is, because the policy does not enforce that.
        StateKind::Open | StateKind::HalfOpen if outcomes == OutcomeReporting::Unknown && refusal.is_none() => {
            let policy = ServiceName::parse(service).map(|name| context.config.borrow().policy_of(&name));
            let is_probe = policy.is_ok_and(|policy| policy.enforce == Rate::ALL);
            return Ok(if is_probe { proxy.refuses(None) } else { proxy.allows(None) });
        }
        _ => {}
    }
    let (hold, pick) = (Hold::Detached, Pick::Agent);
    let acquire = Request::Acquire { service: service.to_owned(), timeout_us: None, hold, pick };
    match (context.ask(asker, acquire).await, outcomes) {
        (Ok(Response::Granted(Permit { id, .. })), OutcomeReporting::Reported) => Ok(proxy.allows(id)),
        (Ok(Response::Granted(Permit { id, .. })), OutcomeReporting::Unknown) => {
            // The call has counted towards the ramp's share, and no outcome will follow.
            if let Some(permit) = id {
                context.ask(asker, Request::Cancel { permit }).await.ok();
            }
            Ok(proxy.allows(None))
        }
        (Ok(Response::Rejected(rejection)), _) => Ok(proxy.refuses(rejection.retry_after_ms)),
        (Ok(_) | Err(_), _) => {
            context.counters.unanswered(proxy.kind()).one();
            Err(Problem::busy())
        }
    }
}

/// The service that a proxy asks for.
fn service<'a>(context: &ApiContext, asker: Asker, proxy: Proxy, headers: &'a HeaderMap) -> Result<&'a str, Problem> {
    if asker.uid.is_none() {
        // A permit requires write access.
        return Err(unserved("proxies ask on the agent's socket, not at an address"));
    }
    let named = headers.get(SERVICE).and_then(|name| str::from_utf8(name.as_bytes()).ok());
    let Some(named) = named else {
        context.counters.unanswered(proxy.kind()).one();
        return Err(unserved("the header x-breaker-service names the service that is to be called"));
    };
    if let Err(error) = ServiceName::parse(named) {
        context.counters.unanswered(proxy.kind()).one();
        // The proxy forwards the call without logging anything.
        static IS_SAID: AtomicBool = AtomicBool::new(false);
        if !IS_SAID.swap(true, Ordering::Relaxed) {
            tracing::warn!(service = named, %error, "a proxy asks for what is no service; such calls go unguarded");
        }
    }
    Ok(named)
}

/// An error response, on which a proxy forwards the call.
fn unserved(detail: &str) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unserved", detail)
}

impl Proxy {
    fn kind(self) -> ProxyKind {
        match self {
            Self::Envoy => ProxyKind::Envoy,
            Self::Nginx => ProxyKind::Nginx,
        }
    }

    fn run_by(self, asker: Asker) -> ProxyId {
        ProxyId { kind: self.kind(), uid: asker.uid }
    }

    fn allows(self, permit: Option<u64>) -> Answer {
        match permit {
            Some(permit) => [(PERMIT, HeaderValue::from(permit))].into_response(),
            // A permit header forged by the caller must not reach Envoy's log.
            None if self == Self::Envoy => [(FORGET, PERMIT)].into_response(),
            None => StatusCode::OK.into_response(),
        }
    }

    /// Builds a refusal. It reveals nothing about the service, because the caller may be untrusted.
    fn refuses(self, retry_after_ms: Option<u64>) -> Answer {
        let status = match self {
            Self::Envoy => StatusCode::TOO_MANY_REQUESTS,
            Self::Nginx => StatusCode::FORBIDDEN,
        };
        let after = Duration::from_millis(retry_after_ms.unwrap_or_default()).as_secs_f64().ceil().max(RETRY_MIN);
        let mut answer =
            Problem::new(status, "refused", "this service takes no calls now; try again later").into_response();
        answer.headers_mut().insert(RETRY_AFTER, HeaderValue::from(after as u64));
        answer
    }
}

/// Names the service that is to be called.
const SERVICE: &str = "x-breaker-service";

/// The number of the call's permit.
const PERMIT: &str = "x-breaker-permit";

/// Has Envoy take a header off the request.
const FORGET: &str = "x-envoy-auth-headers-to-remove";

/// The shortest `Retry-After`: HTTP allows only whole seconds.
const RETRY_MIN: f64 = 1.0;
