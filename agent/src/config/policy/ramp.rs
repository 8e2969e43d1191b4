//! The `ramp` setting, which says how traffic returns after HalfOpen: `off`, `adaptive`, or a map of steps.

use std::sync::Arc;

use serde_json::json;

use crate::core::policy::{RampPlan, Rate, STEPS_MAX};

use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;
use crate::config::yaml::setting::{Setting, Shown, texts};
use crate::config::yaml::tree::{ScalarKind, Value};

impl Setting for RampPlan {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        match &found.node.value {
            Value::Scalar(scalar) if scalar.kind == ScalarKind::Bool(false) || scalar.text == "off" => Some(Self::Off),
            Value::Scalar(scalar) if scalar.text == "adaptive" => Some(Self::Adaptive),
            Value::Map(_) => steps(found, findings),
            Value::Nothing | Value::Scalar(_) | Value::List(_) => {
                found.refuse(findings, "adaptive, off or a map such as {steps: [10%, 25%, 50%, 100%]}");
                None
            }
        }
    }

    fn shown(&self) -> Shown {
        match self {
            Self::Off => Shown::Plain("off".to_owned()),
            Self::Adaptive => Shown::Plain("adaptive".to_owned()),
            Self::Steps(steps) => {
                let steps: Vec<String> = steps.iter().map(|step| step.to_string().replace(' ', "")).collect();
                Shown::Json(json!({"steps": steps}))
            }
        }
    }
}

fn steps(found: &Found<'_>, findings: &mut Findings) -> Option<RampPlan> {
    let section = found.section(&["steps"], findings);
    let Some(listed) = section.found("steps") else {
        found.complain(findings, "expected steps, a list of shares such as [10%, 25%, 50%, 100%]");
        return None;
    };
    let mut steps: Vec<Rate> = Vec::new();
    for (item, _) in texts(&listed, STEPS_MAX, "a list of shares such as [10%, 25%, 50%, 100%]", findings)? {
        let share = Rate::read(&item, findings)?;
        if share <= steps.last().copied().unwrap_or_default() {
            item.complain(findings, "each step must be above 0% and larger than the previous one");
            return None;
        }
        steps.push(share);
    }
    if steps.is_empty() {
        listed.complain(findings, "expected at least one step");
        return None;
    }
    Some(RampPlan::Steps(Arc::from(steps)))
}
