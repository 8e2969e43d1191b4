//! The HTTP routes, and the request that each sends to the driver.
//!
//! Service names may contain slashes, which a path may have literally or as `%2F`. That is why actions name their
//! service in the body.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::extract::{Extension, Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response as Answer;
use axum::routing::{any, get, post};
use axum::{Json, Router};
use breaker_client::commands::{Override, OverrideScope};
use breaker_client::documents::{
    AnswerDocument, AppliedDocument, ChangedKeysDocument, HistoryDocument, IncidentsDocument, NameDocument,
    OperatedDocument, OverrideDocument, unsaved,
};
use breaker_client::queries::{Selection, Source};
use breaker_client::views::HistoryQuery;
use breaker_client::views::PoolSummary;
use breaker_client::wire::{BatchEntry, CallReport, Hold, Pick, Request, Response, WithPeers};
use tokio::time::timeout;

use super::admission::ENVOY_RUNTIME;
use super::cluster::OneService;
use super::context::ApiContext;
use super::documents::{Acquire, ChangeKeys, Members, Operate, PastOf, Report, ServicesQuery, Settings, wall_clock};
use super::millis::Millis;
use super::payload::{body, json, off_thread, query};
use super::problem::Problem;
use super::rights::Asker;
use super::{cluster, dashboard, events, metrics, openapi, overview, proxies};
use crate::commands::Commands;
use crate::config::Listing;
use crate::core::name::{Namespace, ServiceName};

pub(super) fn router(context: ApiContext) -> Router {
    Router::new()
        .merge(dashboard::routes())
        .route("/v1/cluster/services", get(cluster::services))
        .route("/v1/cluster/service", get(cluster::service))
        .route("/v1/cluster/hosts", get(cluster::hosts))
        .route("/v1/cluster/history", get(cluster::history))
        .route("/v1/overview", get(overview::overview))
        .route("/v1/services", get(services))
        .route("/v1/services/{*service}", get(service))
        .route("/v1/instances", get(instances))
        .route("/v1/acquire", post(acquire))
        .route("/v1/report", post(report))
        .route("/v1/operate", post(operate))
        .route("/v1/reload", post(reload))
        .route("/v1/keys", get(keys).post(change_keys))
        .route("/v1/members", get(members))
        .route("/v1/events", get(events::events))
        .route("/v1/history", get(history))
        .route("/v1/incidents", get(incidents))
        .route("/v1/config", get(config))
        .route("/v1/openapi.json", get(openapi::document))
        .route("/v1/proxies/envoy/acquire", any(proxies::acquire))
        .route("/v1/proxies/envoy/ask", any(proxies::ask))
        .route("/v1/proxies/envoy/health", get(proxies::health))
        .route("/v1/proxies/envoy/log", post(proxies::log))
        .route(ENVOY_RUNTIME, post(proxies::runtime))
        .route("/metrics", get(metrics::metrics))
        .route("/-/healthy", get(healthy))
        .route("/-/ready", get(healthy))
        .fallback(|| async { Problem::new(StatusCode::NOT_FOUND, "not_found", "unknown path; see /v1/openapi.json") })
        .method_not_allowed_fallback(|| async {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", "see /v1/openapi.json")
        })
        .with_state(context)
}

async fn services(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    page: Result<Query<ServicesQuery>, QueryRejection>,
) -> Result<Answer, Problem> {
    let ServicesQuery { after, limit, peers } = query(page)?;
    let limit = limit.unwrap_or(SERVICES);
    if !(1..=SERVICES_MAX).contains(&limit) {
        return Err(Problem::invalid(format!("limit is {limit}, expected 1 to {SERVICES_MAX}")));
    }
    let peers = if peers { WithPeers::Yes } else { WithPeers::No };
    let status = context.queries(asker).full_status(after.as_deref(), limit, peers).await?;
    off_thread(move || json(&status.document())).await
}

async fn service(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    service: Result<Path<String>, PathRejection>,
) -> Result<Answer, Problem> {
    let Path(service) = service.map_err(|wrong| Problem::invalid(wrong.body_text()))?;
    let mut explanation = context.queries(asker).explanation(&service).await?;
    explanation.cluster = Some(context.views.service(&service).await?);
    // HTTP clients are not told the names of local accounts.
    json(&explanation.document(&explanation.sentences(""), wall_clock()).ok_or_else(Problem::bug)?)
}

async fn instances(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    wanted: Result<Query<OneService>, QueryRejection>,
) -> Result<Answer, Problem> {
    json(&context.queries(asker).0.instances(&query(wanted)?.service).await?)
}

async fn acquire(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    asked: Result<Json<Acquire>, JsonRejection>,
) -> Result<Answer, Problem> {
    let Acquire { service, namespace, timeout_ms } = body(asked)?;
    let naming = context.naming(stated(namespace)?.as_ref());
    let mut full = service.clone();
    naming.resolve(&mut full);
    let details = context.queries(asker).details(Selection::One(&full)).await?;
    let details = details.services.first();
    let timeout_us = timeout_ms.map(Millis::micros);
    // A request has no connection of its own that could hold the permit.
    let (hold, pick) = (Hold::Detached, Pick::Agent);
    match context.ask(asker, Request::Acquire { service: full, timeout_us, hold, pick }).await? {
        Response::Granted(permit) => json(&AnswerDocument::granted(&service, &permit, details)),
        Response::Rejected(mut rejection) => {
            rejection.service = naming.shorten(&rejection.service).to_owned();
            json(&AnswerDocument::rejected(&service, &rejection, details))
        }
        _ => Err(Problem::bug()),
    }
}

async fn report(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    report: Result<Json<Report>, JsonRejection>,
) -> Result<Answer, Problem> {
    let Report { permit, mut service, mut caller, namespace, outcome, duration_ms, kind, retry_after_ms, origin } =
        body(report)?;
    let naming = context.naming(stated(namespace)?.as_ref());
    service.iter_mut().chain(&mut caller).for_each(|name| naming.resolve(name));
    let caller =
        caller.as_deref().map(ServiceName::parse).transpose().map_err(|wrong| Problem::invalid(wrong.to_string()))?;
    let duration_us = duration_ms.map(Millis::micros);
    let call = CallReport { outcome, duration_us, kind, origin };
    let call =
        retry_after_ms.map(Millis::whole).map(Duration::from_millis).into_iter().fold(call, CallReport::retry_after);
    let request = match (permit, service) {
        (Some(permit), None) => {
            let permit = permit
                .parse()
                .map_err(|_no_number| Problem::invalid("permit must be the string that /v1/acquire returned"))?;
            Request::Report { permit, call }
        }
        (None, Some(service)) => Request::ReportBatch { entries: vec![BatchEntry { service, call, repeat: 1 }] },
        (Some(_), Some(_)) | (None, None) => {
            return Err(Problem::invalid("specify either permit, or service for a call without a permit"));
        }
    };
    match context.ask_as(asker, caller, request).await? {
        Response::Reported(receipt) => json(&receipt),
        _ => Err(Problem::bug()),
    }
}

async fn operate(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    wanted: Result<Json<Operate>, JsonRejection>,
) -> Result<Answer, Problem> {
    let Operate { mut service, namespace, action, cluster, fleet, recursive, for_ms, reason } = body(wanted)?;
    if let Some(namespace) = stated(namespace)? {
        context.naming(Some(&namespace)).resolve(&mut service);
    }
    let scope = match (fleet, cluster) {
        (true, _) => OverrideScope::Fleet,
        (false, true) => OverrideScope::Cluster,
        (false, false) => OverrideScope::Host,
    };
    let for_ms = for_ms.map(Millis::whole);
    let details = context.queries(asker).details(Selection::One(&service)).await?;
    let delayed =
        if fleet { PoolSummary::out_of_reach(&context.views.services(String::new(), 1).await?.pools) } else { None };
    let request = Override { service: service.clone(), action, scope, for_ms, reason: reason.clone(), recursive };
    let applied = Commands { mailbox: &context.mailbox, uid: asker.uid }.apply(request, &context.views).await?;
    let name = details.services.first().map(NameDocument::of);
    let operated = OperatedDocument { service: &service, action, for_ms, reason: reason.as_deref(), name };
    json(&OverrideDocument {
        in_pool: AppliedDocument { operated, applied: &applied },
        recursive,
        delayed: delayed.as_deref(),
    })
}

/// Parses the namespace of a request. An empty one is none.
fn stated(namespace: Option<String>) -> Result<Option<Namespace>, Problem> {
    let namespace = namespace.filter(|text| !text.is_empty()).map(|text| Namespace::parse(&text));
    namespace.transpose().map_err(|wrong| Problem::invalid(wrong.to_string()))
}

async fn reload(State(context): State<ApiContext>, Extension(asker): Extension<Asker>) -> Result<Answer, Problem> {
    match context.ask(asker, Request::Reload).await? {
        Response::Reloaded(reloaded) => json(&reloaded),
        _ => Err(Problem::bug()),
    }
}

async fn keys(State(context): State<ApiContext>, Extension(asker): Extension<Asker>) -> Result<Answer, Problem> {
    match context.ask(asker, Request::Keys).await? {
        Response::Keys(page) => json(&page),
        _ => Err(Problem::bug()),
    }
}

async fn change_keys(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    wanted: Result<Json<ChangeKeys>, JsonRejection>,
) -> Result<Answer, Problem> {
    let ChangeKeys { change, force } = body(wanted)?;
    match context.ask(asker, Request::ChangeKeys { change, force }).await? {
        Response::Keys(page) => {
            let notices = context.queries(asker).notices_after_command().await;
            json(&ChangedKeysDocument { page: &page, unsaved: unsaved(&notices) })
        }
        _ => Err(Problem::bug()),
    }
}

async fn members(State(context): State<ApiContext>, Extension(asker): Extension<Asker>) -> Result<Answer, Problem> {
    json(&Members { members: context.queries(asker).members().await? })
}

async fn history(
    State(context): State<ApiContext>,
    of: Result<Query<PastOf>, QueryRejection>,
) -> Result<Answer, Problem> {
    let PastOf { service, cluster } = query(of)?;
    let view = context.views.full_history(&HistoryQuery::new(service.as_deref(), cluster)).await?;
    json(&HistoryDocument::new(&view, wall_clock()))
}

async fn incidents(
    State(context): State<ApiContext>,
    of: Result<Query<PastOf>, QueryRejection>,
) -> Result<Answer, Problem> {
    let PastOf { service, cluster } = query(of)?;
    let view = context.views.full_history(&HistoryQuery::new(service.as_deref(), cluster)).await?;
    json(&IncidentsDocument::new(&view, wall_clock()))
}

async fn config(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
    wanted: Result<Query<Settings>, QueryRejection>,
) -> Result<Answer, Problem> {
    let config = Arc::clone(&context.config.borrow());
    let show = move |listing: Listing| json(&if asker.is_operator { listing } else { listing.redacted() }.json());
    match query(wanted)?.service {
        None => off_thread(move || show(config.show())).await,
        Some(service) => {
            let service = ServiceName::parse(&service)
                .map_err(|wrong| Problem::new(StatusCode::BAD_REQUEST, "invalid_name", wrong.to_string()))?;
            show(config.show_service(&service))
        }
    }
}

/// The health check: succeeds if the driver answers.
async fn healthy(
    State(context): State<ApiContext>,
    Extension(asker): Extension<Asker>,
) -> Result<&'static str, Problem> {
    let answer = timeout(HEALTHY_WITHIN, context.ask(asker, Request::Members)).await;
    answer.unwrap_or_else(|_late| Err(Problem::busy())).map(|_members| "ok\n")
}

/// The default page size.
const SERVICES: u32 = 1_000;

/// Most services in a page: all that an agent tracks.
const SERVICES_MAX: u32 = 10_000;

/// How soon a healthy agent answers, also on a busy host.
const HEALTHY_WITHIN: Duration = Duration::from_secs(1);
