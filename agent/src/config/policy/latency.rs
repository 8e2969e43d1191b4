//! The `latency` setting, which says how long calls may take: a map such as `{p99: 2s}`, or `off`.

use std::time::Duration;

use serde_json::json;

use crate::core::policy::{LatencyLimit, Quantile};

use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;
use crate::config::yaml::setting::{Setting, Shown};
use crate::config::yaml::spelling::duration_text;
use crate::config::yaml::tree::{ScalarKind, Value};

/// `off` overrides an inherited limit.
impl Setting for Option<LatencyLimit> {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        match &found.node.value {
            Value::Scalar(scalar) if scalar.kind == ScalarKind::Bool(false) || scalar.text == "off" => Some(None),
            Value::Map(_) => limit(found, findings).map(Some),
            Value::Nothing | Value::Scalar(_) | Value::List(_) => {
                found.refuse(findings, "a map such as {p99: 2s} or off");
                None
            }
        }
    }

    fn shown(&self) -> Shown {
        match self {
            None => Shown::Plain("off".to_owned()),
            Some(LatencyLimit { quantile, at_most }) => {
                Shown::Json(json!({ quantile.as_str(): duration_text(*at_most) }))
            }
        }
    }
}

fn limit(found: &Found<'_>, findings: &mut Findings) -> Option<LatencyLimit> {
    let before = findings.count();
    let section = found.section(&QUANTILES.map(Quantile::as_str), findings);
    let mut written = QUANTILES.into_iter().filter_map(|quantile| Some((quantile, section.found(quantile.as_str())?)));
    match (written.next(), written.next()) {
        (Some((quantile, found)), None) => {
            Duration::read(&found, findings).map(|at_most| LatencyLimit { quantile, at_most })
        }
        _ => {
            // An unknown key has already been reported.
            if findings.count() == before {
                found.complain(findings, "expected one of p50, p95 and p99, such as {p99: 2s}");
            }
            None
        }
    }
}

const QUANTILES: [Quantile; 3] = [Quantile::P50, Quantile::P95, Quantile::P99];
