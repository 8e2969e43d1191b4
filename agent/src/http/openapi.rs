//! The OpenAPI 3.1 description of this interface. Its schemas come from the types that the handlers read and write.

use axum::response::Response as Answer;
use breaker_client::documents::{
    AnswerDocument, ChangedKeysDocument, EventsDocument, ExplainedDocument, HistoryDocument, IncidentsDocument,
    OverrideDocument, StatusDocument,
};
use breaker_client::views::{CalledInstances, HistoryView, HostsView, ServiceView, ServicesView};
use breaker_client::wire::{KeysPage, Receipt, Reloaded};
use schemars::generate::{SchemaGenerator, SchemaSettings};
use schemars::{JsonSchema, Schema};
use serde_json::{Map, Value, json};

use super::admission::ENVOY_RUNTIME;
use super::cluster::{HistoryFilter, OneService, ServicesFilter};
use super::documents::{Acquire, ChangeKeys, Members, Operate, PastOf, Report, ServicesQuery, Settings, Since};
use super::overview::Overview;
use super::payload::json as answer;
use super::problem::Problem;

pub(super) async fn document() -> Result<Answer, Problem> {
    answer(&openapi())
}

/// The whole description.
pub(super) fn openapi() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut schemas = settings.into_generator();
    let service = json!({
        "name": "service", "in": "path", "required": true, "schema": {"type": "string"},
        "description": "The service's name. A slash may be encoded as %2F."
    });
    let mut paths = Map::new();
    let mut path = |path: &str, method: &str, operation: Value| {
        paths.entry(path).or_insert_with(|| json!({}))[method] = operation;
    };
    let all = &mut schemas;
    path("/v1/services", "get", {
        let parameters = parameters::<ServicesQuery>(all);
        reads::<StatusDocument<'_>>(
            all,
            "services",
            "The status of the agent and its services, sorted by name.",
            &parameters,
        )
    });
    path("/v1/services/{service}", "get", {
        reads::<ExplainedDocument<'_>>(
            all,
            "service",
            "The status of one service, with its verdict and an explanation.",
            &[service],
        )
    });
    path("/v1/instances", "get", {
        let parameters = parameters::<OneService>(all);
        reads::<CalledInstances>(all, "instances", "The instances of a service that this host calls.", &parameters)
    });
    path("/v1/cluster/services", "get", {
        let parameters = parameters::<ServicesFilter>(all);
        reads::<ServicesView>(all, "cluster_services", "The services of all hosts, the most urgent first.", &parameters)
    });
    path("/v1/cluster/service", "get", {
        let parameters = parameters::<OneService>(all);
        reads::<ServiceView>(all, "cluster_service", "One service on all hosts.", &parameters)
    });
    path("/v1/cluster/hosts", "get", reads::<HostsView>(all, "cluster_hosts", "The hosts of the cluster.", &[]));
    path("/v1/cluster/history", "get", {
        let parameters = parameters::<HistoryFilter>(all);
        let what = "Figures, impact and incidents of all hosts over a period.";
        reads::<HistoryView>(all, "cluster_history", what, &parameters)
    });
    path("/v1/overview", "get", reads::<Overview>(all, "overview", "A summary of all services.", &[]));
    path("/v1/members", "get", reads::<Members>(all, "members", "The members of the cluster.", &[]));
    path("/v1/events", "get", {
        let parameters = parameters::<Since>(all);
        let what = "Recorded events, oldest first. With `Accept: text/event-stream`, a live stream.";
        reads::<EventsDocument<'_>>(all, "events", what, &parameters)
    });
    path("/v1/history", "get", {
        let parameters = parameters::<PastOf>(all);
        reads::<HistoryDocument<'_>>(all, "history", "The history of services over the last five weeks.", &parameters)
    });
    path("/v1/incidents", "get", {
        let parameters = parameters::<PastOf>(all);
        let what = "The latest incidents, with their cause and cost. An incident need not have a trip.";
        reads::<IncidentsDocument<'_>>(all, "incidents", what, &parameters)
    });
    path("/v1/config", "get", {
        let parameters = parameters::<Settings>(all);
        reads::<Map<String, Value>>(all, "config", "The effective settings and their sources.", &parameters)
    });
    path("/v1/acquire", "post", {
        let what = "Asks whether a call is allowed. Report the outcome of an allowed call with its permit.";
        writes::<Acquire, AnswerDocument<'_>>(all, "acquire", what)
    });
    path("/v1/report", "post", writes::<Report, Receipt>(all, "report", "Reports the outcome of a call."));
    path("/v1/operate", "post", {
        let what = "Sets or removes an override of a service's breaker. Operators only.";
        writes::<Operate, OverrideDocument<'_>>(all, "operate", what)
    });
    path("/v1/reload", "post", {
        let what = "Reloads the configuration. An invalid one changes nothing. Operators only.";
        reads::<Reloaded>(all, "reload", what, &[])
    });
    path("/v1/keys", "get", {
        reads::<KeysPage>(all, "keys", "Lists the gossip keys of each host. Operators only.", &[])
    });
    path("/v1/keys", "post", {
        writes::<ChangeKeys, ChangedKeysDocument<'_>>(
            all,
            "change_keys",
            "Changes the gossip keys on all hosts. Operators only.",
        )
    });
    for (route, id, what) in OTHER_ROUTES {
        path(route, "get", opaque(id, what));
    }
    for (route, method, id, what) in PROXY_ROUTES {
        let mut operation = opaque(id, what);
        operation["tags"] = json!(["proxies"]);
        if method == "get" {
            operation["parameters"] =
                json!([{"name": "x-breaker-service", "in": "header", "schema": {"type": "string"}}]);
        }
        path(route, method, operation);
    }
    let problem = all.subschema_for::<Problem>();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "breakerd",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The agent of a decentralized circuit breaker.",
            "license": {"name": "MIT OR Apache-2.0", "identifier": "MIT OR Apache-2.0"},
        },
        "tags": [{"name": "proxies", "description": "For proxies, which must connect to the Unix socket."}],
        "paths": paths,
        "components": {
            "schemas": schemas.take_definitions(true),
            "responses": {"Problem": {
                "description": "The request failed.",
                "content": {"application/problem+json": {"schema": problem}},
            }},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
        "security": [{}, {"token": []}],
    })
}

fn reads<T: JsonSchema>(all: &mut SchemaGenerator, id: &str, what: &str, parameters: &[Value]) -> Value {
    json!({ "operationId": id, "summary": what, "parameters": parameters, "responses": responses::<T>(all) })
}

/// An operation whose bodies have a format that another specification defines.
fn opaque(id: &str, what: &str) -> Value {
    let responses = json!({
        "200": {"description": "The request succeeded."},
        "default": {"$ref": "#/components/responses/Problem"},
    });
    json!({ "operationId": id, "summary": what, "parameters": [], "responses": responses })
}

fn writes<Q: JsonSchema, T: JsonSchema>(all: &mut SchemaGenerator, id: &str, what: &str) -> Value {
    let question = all.subschema_for::<Q>();
    json!({
        "operationId": id,
        "summary": what,
        "requestBody": {"required": true, "content": {"application/json": {"schema": question}}},
        "responses": responses::<T>(all),
    })
}

fn responses<T: JsonSchema>(all: &mut SchemaGenerator) -> Value {
    let answer = all.subschema_for::<T>();
    json!({
        "200": {"description": "The request succeeded.", "content": {"application/json": {"schema": answer}}},
        "default": {"$ref": "#/components/responses/Problem"},
    })
}

/// Describes a type's fields as query parameters.
fn parameters<T: JsonSchema>(all: &mut SchemaGenerator) -> Vec<Value> {
    let schema: Schema = T::json_schema(all);
    let fields = schema.get("properties").and_then(Value::as_object).into_iter().flatten();
    let required = schema.get("required").and_then(Value::as_array);
    let parameter = |(name, schema): (&String, &Value)| {
        let is_required = required.is_some_and(|required| required.iter().any(|field| field == name));
        let description = &schema["description"];
        json!({ "name": name, "in": "query", "required": is_required, "description": description, "schema": schema })
    };
    fields.map(parameter).collect()
}

const OTHER_ROUTES: [(&str, &str, &str); 4] = [
    ("/metrics", "metrics", "Metrics for Prometheus, as text."),
    ("/-/healthy", "healthy", "Succeeds if the agent answers within a second."),
    ("/-/ready", "ready", "The same as /-/healthy."),
    ("/v1/openapi.json", "openapi", "This description."),
];

const PROXY_ROUTES: [(&str, &str, &str, &str); 5] = [
    ("/v1/proxies/envoy/acquire", "get", "proxy_acquire", "Allows a call, or rejects it with 429. Accepts any method."),
    ("/v1/proxies/envoy/ask", "get", "proxy_ask", "Like acquire, for a call whose outcome will not be reported."),
    ("/v1/proxies/envoy/health", "get", "envoy_health", "Answers 503 while an instance's breaker is open."),
    ("/v1/proxies/envoy/log", "post", "envoy_log", "Receives Envoy's access log."),
    (ENVOY_RUNTIME, "post", "envoy_runtime", "Envoy's runtime discovery. The request is held until the values change."),
];
