//! The dashboard: one page with its style and script, which uses only the read-only API.
//!
//! It is self-contained, and the browser is forbidden to load anything from other origins.

use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse, Response as Answer};

pub(super) async fn page() -> Answer {
    file("text/html; charset=utf-8", include_str!("dashboard/index.html"))
}

pub(super) async fn style() -> Answer {
    file("text/css; charset=utf-8", include_str!("dashboard/dashboard.css"))
}

pub(super) async fn script() -> Answer {
    file("text/javascript; charset=utf-8", include_str!("dashboard/dashboard.js"))
}

fn file(kind: &'static str, text: &'static str) -> Answer {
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

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    form-action 'none'; base-uri 'none'; frame-ancestors 'none'";
