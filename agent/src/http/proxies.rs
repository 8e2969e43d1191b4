//! The endpoints that Envoy queries before it forwards a call.
//!
//! Envoy (`ext_authz`) asks for each call while `envoy_runtime` tells it to. The id of a permit travels in a header and
//! returns with the outcome in its log.
//!
//! Envoy takes a server error for a broken agent: it forwards the call, and stops asking for a while. So a question
//! that names no service is allowed, and a rejection is a 429.
//!
//! Envoy also checks each instance's health here, and reports outcomes (`proxies/envoy/log.rs`).

mod envoy_runtime;

use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Extension, State};
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response as Answer};

use super::context::ApiContext;
use super::problem::Problem;
use super::rights::Asker;
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::proxy::{ProxyId, ProxyKind, ProxyVerdict, Target};
use crate::mail::ProxyMail;

pub(super) use envoy_runtime::runtime;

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
    headers: HeaderMap,
) -> Result<Answer, Problem> {
    admit(&context, asker, &headers, OutcomeReporting::Reported).await
}

/// Decides on a call whose outcome will not be reported.
pub(super) async fn ask(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    headers: HeaderMap,
) -> Result<Answer, Problem> {
    admit(&context, asker, &headers, OutcomeReporting::Unknown).await
}

/// Answers Envoy's health check of an instance. Only its own state and weight count, because its parents reject calls
/// before Envoy picks one. During probing and the ramp the answer is healthy, not degraded: Envoy sends a degraded
/// instance nothing while most others are healthy, so it would never be probed.
pub(super) async fn health(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    headers: HeaderMap,
) -> Result<&'static str, Problem> {
    let proxy = envoy_of(asker)?;
    // Without its log, an ejected instance would never be seen to recover.
    if context.is_envoy_log_unreadable.load(Ordering::Relaxed) {
        return Ok(HEALTHY);
    }
    let named = named(&headers);
    let (service, instance) = named.rsplit_once('/').map_or((&*named, None), |(service, last)| (service, Some(last)));
    let Some(service) = ServiceName::fitted(service) else { return Ok(HEALTHY) };
    let target = Target::new(&service, instance);
    // Asking for guidance counts as demand. Without it nobody would probe an instance that gets no calls.
    let guidance = context.driver().guide(proxy, target.name()).await.ok().flatten();
    let is_meant = instance.is_some() == target.instance.is_some();
    let Some(guidance) = guidance.filter(|_| is_meant) else { return Ok(HEALTHY) };
    if guidance.rejection.is_some() && matches!(guidance.own_state, StateKind::Open | StateKind::ForcedOpen) {
        Err(unserved("calls to this instance are rejected"))
    } else if guidance.weight.ppm() == 0 {
        Err(unserved("this instance is ejected as an outlier"))
    } else {
        Ok(HEALTHY)
    }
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
    headers: &HeaderMap,
    outcomes: OutcomeReporting,
) -> Result<Answer, Problem> {
    let id = envoy_of(asker)?;
    // Envoy asks for routes without a cluster too.
    let Some(service) = ServiceName::fitted(&named(headers)).filter(|service| service.as_str() != "-") else {
        return Ok(allowed(None));
    };
    let is_logged = outcomes == OutcomeReporting::Reported;
    // Its probes would never be reported, and would keep a healthy service open.
    if is_logged && context.is_envoy_log_unreadable.load(Ordering::Relaxed) {
        return Ok(allowed(None));
    }
    match context.driver().ask(id, |answer| ProxyMail::Admit { service, is_logged, answer }).await {
        Ok(ProxyVerdict::Allowed { permit }) => Ok(allowed(permit)),
        Ok(ProxyVerdict::Rejected { retry_after }) => Ok(rejected(retry_after)),
        Err(_stopped) => Err(Problem::busy()),
    }
}

/// The name that a proxy asks for; empty if there is none.
fn named(headers: &HeaderMap) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(headers.get(SERVICE).map_or(&[], HeaderValue::as_bytes))
}

/// An error response, on which a proxy forwards the call.
fn unserved(detail: &str) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unserved", detail)
}

/// Identifies the Envoy that asks. A permit requires write access, so it must ask on the Unix socket.
fn envoy_of(asker: Asker) -> Result<ProxyId, Problem> {
    match asker.uid {
        None => Err(unserved("proxies must connect to the agent's Unix socket, not over TCP")),
        uid => Ok(ProxyId { kind: ProxyKind::Envoy, uid }),
    }
}

fn allowed(permit: Option<u64>) -> Answer {
    match permit {
        Some(permit) => [(PERMIT, HeaderValue::from(permit))].into_response(),
        // A permit header forged by the caller must not reach Envoy's log.
        None => [(FORGET, PERMIT)].into_response(),
    }
}

/// Builds a rejection. It reveals nothing about the service, because the caller may be untrusted.
fn rejected(retry_after: Option<Duration>) -> Answer {
    let after = retry_after.unwrap_or_default().as_secs_f64().ceil().max(RETRY_MIN);
    let detail = "the service is temporarily unavailable; retry later";
    let mut answer = Problem::new(StatusCode::TOO_MANY_REQUESTS, "refused", detail).into_response();
    answer.headers_mut().insert(RETRY_AFTER, HeaderValue::from(after as u64));
    answer
}

const HEALTHY: &str = "ok\n";

/// Names the service that is to be called.
const SERVICE: &str = "x-breaker-service";

/// The number of the call's permit.
const PERMIT: &str = "x-breaker-permit";

/// Has Envoy take a header off the request.
const FORGET: &str = "x-envoy-auth-headers-to-remove";

/// The shortest `Retry-After`: HTTP allows only whole seconds.
const RETRY_MIN: f64 = 1.0;
