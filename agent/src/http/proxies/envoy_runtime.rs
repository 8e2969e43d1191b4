//! Tells Envoy whether to ask before each call, by runtime discovery (RTDS) over REST.
//!
//! While no service is restricted, the runtime key `breakerd.ask` is 0 % and Envoy forwards calls without asking. Its
//! request is held until that changes, so a trip reaches it at once. Either value is safe to keep if the agent dies.
//!
//! Envoy pauses between a response and its next request. The key is therefore lowered only after a quiet period, when
//! a trip in that pause is unlikely.

use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Extension, State};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::envoy_of;
use crate::core::proxy::ProxyId;
use crate::http::context::ApiContext;
use crate::http::problem::Problem;
use crate::http::rights::Asker;

#[derive(Deserialize)]
struct DiscoveryRequest {
    /// The version that Envoy has; absent in its first request.
    version_info: Option<String>,
}

pub(in crate::http) async fn runtime(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    request: Bytes,
) -> Result<Json<Value>, Problem> {
    let proxy = envoy_of(asker)?;
    let DiscoveryRequest { version_info } =
        serde_json::from_slice(&request).map_err(|error| Problem::invalid(error.to_string()))?;
    drop(request);
    let asks = match version_info.as_deref() {
        Some(version @ (ASKING | IDLE)) => {
            let asks = version == ASKING;
            let change = context.stop.run_until_cancelled(timeout(HOLD_MAX, changed(&context, proxy, asks))).await;
            asks != matches!(change, Some(Ok(true)))
        }
        _ => true,
    };
    let layer = json!({"breakerd.ask": if asks { 100 } else { 0 }});
    Ok(Json(json!({
        "version_info": if asks { ASKING } else { IDLE },
        "type_url": RUNTIME,
        "resources": [{"@type": RUNTIME, "name": "breakerd", "layer": layer}],
    })))
}

/// Waits until Envoy should start or stop asking. Returns `false` if the driver stops first.
async fn changed(context: &ApiContext, proxy: ProxyId, asks: bool) -> bool {
    let mut happened = context.happened.clone();
    let mut restricted_at = Instant::now();
    loop {
        happened.mark_unchanged();
        let Ok(gates) = context.driver().gates(proxy).await else { return false };
        if !gates.is_empty() {
            restricted_at = Instant::now();
        }
        if if asks { restricted_at.elapsed() >= QUIET_FOR } else { !gates.is_empty() } {
            return true;
        }
        tokio::select! {
            Ok(()) = happened.changed(), if !asks => {}
            () = sleep(CHECK_EVERY) => {}
        }
    }
}

const ASKING: &str = "asking";
const IDLE: &str = "idle";

const RUNTIME: &str = "type.googleapis.com/envoy.service.runtime.v3.Runtime";

/// Shorter than the `request_timeout` of the printed configuration.
const HOLD_MAX: Duration = Duration::from_secs(50);

/// How long no service must be restricted before Envoy stops asking.
const QUIET_FOR: Duration = Duration::from_secs(5);

const CHECK_EVERY: Duration = Duration::from_secs(1);
