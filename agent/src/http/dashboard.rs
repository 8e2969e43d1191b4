//! The dashboard's files. It uses only the public API, with relative addresses, so it works under any path of a proxy.
//!
//! It is self-contained, and the browser is forbidden to load anything from other origins.

use axum::Router;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse, Response as Answer};
use axum::routing::get;

pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    let route = |router: Router<S>, (path, text): (&'static str, &'static str)| {
        router.route(path, get(move || async move { file(path, text) }))
    };
    FILES.into_iter().fold(Router::new(), route)
}

fn file(path: &str, text: &'static str) -> Answer {
    let kind = match path.rsplit_once('.') {
        Some((_, "css")) => "text/css; charset=utf-8",
        Some(_) => "text/javascript; charset=utf-8",
        None => "text/html; charset=utf-8",
    };
    let headers = [
        (CONTENT_TYPE, kind),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        // The next version of the agent may have another.
        (CACHE_CONTROL, "no-cache"),
    ];
    (headers, text).into_response()
}

const FILES: [(&str, &str); 18] = [
    ("/", include_str!("dashboard/index.html")),
    ("/dashboard.css", include_str!("dashboard/dashboard.css")),
    ("/dashboard.js", include_str!("dashboard/dashboard.js")),
    ("/api.js", include_str!("dashboard/api.js")),
    ("/charts.js", include_str!("dashboard/charts.js")),
    ("/dom.js", include_str!("dashboard/dom.js")),
    ("/format.js", include_str!("dashboard/format.js")),
    ("/history.js", include_str!("dashboard/history.js")),
    ("/hosts.js", include_str!("dashboard/hosts.js")),
    ("/instances.js", include_str!("dashboard/instances.js")),
    ("/override.js", include_str!("dashboard/override.js")),
    ("/service.js", include_str!("dashboard/service.js")),
    ("/pools.js", include_str!("dashboard/pools.js")),
    ("/rejections.js", include_str!("dashboard/rejections.js")),
    ("/services.js", include_str!("dashboard/services.js")),
    ("/stream.js", include_str!("dashboard/stream.js")),
    ("/vendor/uplot.css", include_str!("dashboard/vendor/uplot.css")),
    ("/vendor/uplot.js", include_str!("dashboard/vendor/uplot.js")),
];

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    form-action 'none'; base-uri 'none'; frame-ancestors 'none'";
