//! What proxies ask before they pass a call on.
//!
//! Envoy (`ext_authz`) and nginx (`auth_request`) ask for each call. While the service is well, the answer costs no more than a
//! look. While it is probed or comes back, each call needs a permit, or every host would send all it has. The permit's number goes
//! along in a header, and the proxy's log brings it home with the outcome. Who has no such log asks without permits: to him a
//! service that is probed is refused, because a probe that nobody reports counts as failed.
//!
//! The proxies take any answer but a refusal for a broken agent, and let the call go. So whatever is wrong with a question is
//! answered with 503, and a refusal never is: Envoy gets 429, and nginx 403, the only one it understands.
//!
//! Envoy asks for the health of each instance too, and tells here how calls went (`told`).

mod otlp;
mod told;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Extension, Path, State};
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response as Answer};
use breaker_client::wire::{Hold, Permit, Pick, Request, Response, State as ServiceState, WithPeers};
use serde::Deserialize;

use super::desk::Desk;
use super::problem::Problem;
use super::rights::Asker;
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::policy::Rate;
use crate::mail::{Guidance, ProxyKind};

pub(super) use told::{LOGS_MAX, listen};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Proxy {
    Envoy,
    Nginx,
}

/// Whether the proxy's log tells how permitted calls went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcomes {
    Told,
    Unknown,
}

/// May this call go ahead? Its outcome will be told.
pub(super) async fn acquire(
    State(desk): State<Desk>,
    Extension(asker): Extension<Asker>,
    Path(proxy): Path<Proxy>,
    headers: HeaderMap,
) -> Result<Answer, Problem> {
    admit(&desk, proxy, service(asker, &headers)?, Outcomes::Told).await
}

/// May this call go ahead? Nobody will tell how it went.
pub(super) async fn ask(
    State(desk): State<Desk>,
    Extension(asker): Extension<Asker>,
    Path(proxy): Path<Proxy>,
    headers: HeaderMap,
) -> Result<Answer, Problem> {
    admit(&desk, proxy, service(asker, &headers)?, Outcomes::Unknown).await
}

/// Whether Envoy should send calls to an instance. Only the instance's own state counts: what is refused above it is refused
/// before Envoy chooses one. While it is probed or comes back the answer is a plain yes. Envoy could be told that it is degraded,
/// but sends such an instance nothing at all as long as most others are well, and so it would never be probed.
pub(super) async fn health(
    State(desk): State<Desk>,
    Extension(asker): Extension<Asker>,
    headers: HeaderMap,
) -> Result<&'static str, Problem> {
    let service = service(asker, &headers)?;
    // Asking for guidance counts as demand. Without it nobody would probe an instance that gets no calls.
    let is_refused = desk.guide(ProxyKind::Envoy, service).await?.is_some_and(|guidance| guidance.refusal.is_some());
    if is_refused {
        let one = Request::Status { service: Some(service.to_owned()), after: None, limit: 1, peers: WithPeers::No };
        let page = desk.status(asker, one).await?;
        let state = page.services.first().map(|service| service.state);
        if matches!(state, Some(ServiceState::Open | ServiceState::ForcedOpen)) {
            return Err(unserved("calls to this instance are refused"));
        }
    }
    Ok("ok\n")
}

/// Envoy tells how calls went.
pub(super) async fn log(
    State(desk): State<Desk>,
    records: Result<Bytes, BytesRejection>,
) -> Result<StatusCode, Problem> {
    let records = records.map_err(|wrong| Problem::new(wrong.status(), "invalid_argument", wrong.body_text()))?;
    desk.envoy_log.try_send(records).map_err(|_full| Problem::busy())?;
    Ok(StatusCode::OK)
}

async fn admit(desk: &Desk, proxy: Proxy, service: &str, outcomes: Outcomes) -> Result<Answer, Problem> {
    let Some(Guidance { state, refusal, .. }) = desk.guide(proxy.kind(), service).await? else {
        return Ok(proxy.allows(None));
    };
    match state {
        StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly if refusal.is_none() => {
            return Ok(proxy.allows(None));
        }
        // It would be a probe; or it goes whatever the state is, because the policy does not enforce that.
        StateKind::Open | StateKind::HalfOpen if outcomes == Outcomes::Unknown && refusal.is_none() => {
            let policy = ServiceName::parse(service).map(|name| desk.config.borrow().policy_of(&name));
            let is_probe = policy.is_ok_and(|policy| policy.enforce == Rate::ALL);
            return Ok(if is_probe { proxy.refuses(None) } else { proxy.allows(None) });
        }
        _ => {}
    }
    // Of nobody but the agent: calls of all users pass the proxy.
    let asker = Asker(desk.uid);
    let (hold, pick) = (Hold::Detached, Pick::Agent);
    let acquire = Request::Acquire { service: service.to_owned(), timeout_us: None, hold, pick };
    match (desk.ask(asker, acquire).await, outcomes) {
        (Ok(Response::Granted(Permit { id, .. })), Outcomes::Told) => Ok(proxy.allows(id)),
        (Ok(Response::Granted(Permit { id, .. })), Outcomes::Unknown) => {
            // It has taken its place among the share of calls that go. Nothing more will be heard of it.
            if let Some(permit) = id {
                desk.ask(asker, Request::Cancel { permit }).await.ok();
            }
            Ok(proxy.allows(None))
        }
        (Ok(Response::Rejected(rejection)), _) => Ok(proxy.refuses(rejection.retry_after_ms)),
        (Ok(_) | Err(_), _) => Err(Problem::busy()),
    }
}

/// The service that a proxy asks for.
fn service(asker: Asker, headers: &HeaderMap) -> Result<&str, Problem> {
    if asker.0.is_none() {
        // A permit is more than reading.
        return Err(unserved("proxies ask on the agent's socket, not at an address"));
    }
    let named = headers.get(SERVICE).and_then(|name| name.to_str().ok());
    let named = named.ok_or_else(|| unserved("the header x-breaker-service names the service that is to be called"))?;
    if let Err(error) = ServiceName::parse(named) {
        // The call goes, and the proxy says nothing.
        static IS_SAID: AtomicBool = AtomicBool::new(false);
        if !IS_SAID.swap(true, Ordering::Relaxed) {
            tracing::warn!(service = named, %error, "a proxy asks for what is no service; such calls go unguarded");
        }
    }
    Ok(named)
}

/// No answer to what was asked. A proxy lets the call go.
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

    fn allows(self, permit: Option<u64>) -> Answer {
        match permit {
            Some(permit) => [(PERMIT, HeaderValue::from(permit))].into_response(),
            // A permit of the caller's invention must not get into Envoy's log.
            None if self == Self::Envoy => [(FORGET, PERMIT)].into_response(),
            None => StatusCode::OK.into_response(),
        }
    }

    /// What the caller reads of it says nothing of the service's inner life: he may be anybody.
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

/// Seconds after which to try again at the earliest: HTTP knows no parts of a second.
const RETRY_MIN: f64 = 1.0;
