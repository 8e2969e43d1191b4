//! The setting that decides how many failures trip a breaker: `fixed`, `adaptive`, or a map that sets how cautious
//! adaptive detection is.

use std::time::Duration;

use serde_json::json;

use crate::core::policy::Sensitivity;

use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;
use crate::config::yaml::setting::{Count, Setting, Shown};
use crate::config::yaml::spelling::duration_text;
use crate::config::yaml::tree::Value;
use crate::config::yaml::unit::{Between, DURATION_MAX, millis};

impl Setting for Option<Sensitivity> {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        match &found.node.value {
            Value::Scalar(scalar) if scalar.text == "fixed" => Some(None),
            Value::Scalar(scalar) if scalar.text == "adaptive" => Some(Some(Sensitivity::default())),
            Value::Map(_) => sensitivity(found, findings).map(Some),
            Value::Nothing | Value::Scalar(_) | Value::List(_) => {
                found.refuse(findings, "fixed, adaptive or a map such as {false_trip_every: 30d}");
                None
            }
        }
    }

    fn shown(&self) -> Shown {
        match self {
            None => Shown::Plain("fixed".to_owned()),
            Some(sensitivity) if *sensitivity == Sensitivity::default() => Shown::Plain("adaptive".to_owned()),
            Some(Sensitivity { false_trip_every, deploy_failures }) => Shown::Json(
                json!({"false_trip_every": duration_text(*false_trip_every), "deploy_failures": deploy_failures}),
            ),
        }
    }
}

/// Omitted keys take the defaults of `adaptive`.
fn sensitivity(found: &Found<'_>, findings: &mut Findings) -> Option<Sensitivity> {
    let before = findings.count();
    let section = found.section(&["false_trip_every", "deploy_failures"], findings);
    let every: Option<(Every, _)> = section.read("false_trip_every", findings);
    let failures: Option<(Count<10>, _)> = section.read("deploy_failures", findings);
    let default = Sensitivity::default();
    let sensitivity = Sensitivity {
        false_trip_every: every.map_or(default.false_trip_every, |(Between(every), _)| every),
        deploy_failures: failures.map_or(default.deploy_failures, |(Count(most), _)| most as u32),
    };
    (findings.count() == before).then_some(sensitivity)
}

/// An hour to a year.
type Every = Between<{ millis(Duration::from_secs(3_600)) }, { millis(DURATION_MAX) }>;
