//! The routes of the cluster views.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::Response as Answer;
use schemars::JsonSchema;
use serde::Deserialize;

use super::context::ApiContext;
use super::payload::{json, off_thread, query};
use super::problem::Problem;

/// Selects services.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ServicesFilter {
    /// Only services and endpoints whose name contains this, in any case.
    #[serde(default)]
    filter: String,
    /// The maximum number of services, 1 to 50000. Default: 100.
    #[schemars(range(min = 1, max = 50000))]
    limit: Option<u32>,
}

/// Selects a service.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct OneService {
    /// The service's name.
    #[schemars(length(min = 1, max = 200))]
    pub(super) service: String,
}

/// Selects a history.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct HistoryFilter {
    /// Only this service and its endpoints.
    service: Option<String>,
    /// The period in milliseconds. Agents keep five weeks. Default: one week.
    since_ms: Option<u64>,
}

pub(super) async fn services(
    State(context): State<ApiContext>,
    wanted: Result<Query<ServicesFilter>, QueryRejection>,
) -> Result<Answer, Problem> {
    let ServicesFilter { filter, limit } = query(wanted)?;
    let view = context.views.services(filter, limit.unwrap_or(SERVICES)).await?;
    off_thread(move || json(&view)).await
}

pub(super) async fn service(
    State(context): State<ApiContext>,
    wanted: Result<Query<OneService>, QueryRejection>,
) -> Result<Answer, Problem> {
    let view = context.views.service(&query(wanted)?.service).await?;
    off_thread(move || json(&view)).await
}

pub(super) async fn hosts(State(context): State<ApiContext>) -> Result<Answer, Problem> {
    let view = context.views.hosts().await?;
    off_thread(move || json(&view)).await
}

pub(super) async fn history(
    State(context): State<ApiContext>,
    wanted: Result<Query<HistoryFilter>, QueryRejection>,
) -> Result<Answer, Problem> {
    let HistoryFilter { service, since_ms } = query(wanted)?;
    json(&context.views.history(service.as_deref(), since_ms.unwrap_or(WEEK_MS), true).await?)
}

/// The default number of services.
pub(super) const SERVICES: u32 = 100;

const WEEK_MS: u64 = 7 * 86_400_000;
