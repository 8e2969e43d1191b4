//! The `tune` setting: whether the agent may adjust a policy from past incidents, and within which bounds.

use std::time::Duration;

use serde_json::json;

use crate::core::policy::Policy;

use crate::config::yaml::error::Findings;
use crate::config::yaml::section::Found;
use crate::config::yaml::setting::{Calls, ScalarSetting, Setting, Shown, Wrong};
use crate::config::yaml::spelling::duration_text;
use crate::config::yaml::tree::{Scalar, ScalarKind, Value};

/// How far a policy may be changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tuning {
    failure_threshold: Option<Range<Calls>>,
    recovery_timeout: Option<Range<Duration>>,
}

/// From one value to another, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Range<T>(T, T);

impl Tuning {
    /// Whether it bounds the wait in Open.
    pub(crate) fn bounds_the_wait(&self) -> bool {
        self.recovery_timeout.is_some()
    }

    /// Whether a policy is within the bounds.
    pub fn allows(&self, policy: &Policy) -> bool {
        let within = |Range(least, most): Range<Calls>| {
            policy.conditions.failure_threshold.is_some_and(|threshold| (least.0..=most.0).contains(&threshold))
        };
        let lasts = |Range(least, most)| (least..=most).contains(&policy.recovery_timeout);
        self.failure_threshold.is_none_or(within) && self.recovery_timeout.is_none_or(lasts)
    }
}

impl Setting for Option<Tuning> {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        match &found.node.value {
            Value::Scalar(scalar) if scalar.kind == ScalarKind::Bool(false) || scalar.text == "off" => Some(None),
            Value::Scalar(scalar) if scalar.text == "auto" => Some(Some(Tuning::default())),
            Value::Map(_) => {
                let section = found.section(&["failure_threshold", "recovery_timeout"], findings);
                let failure_threshold = section.read("failure_threshold", findings).map(|(range, _)| range);
                let recovery_timeout = section.read("recovery_timeout", findings).map(|(range, _)| range);
                Some(Some(Tuning { failure_threshold, recovery_timeout }))
            }
            Value::Nothing | Value::Scalar(_) | Value::List(_) => {
                found.refuse(findings, "auto, off or a map of bounds");
                None
            }
        }
    }

    fn shown(&self) -> Shown {
        let Some(Tuning { failure_threshold, recovery_timeout }) = self else {
            return Shown::Plain("off".to_owned());
        };
        let mut bounds = json!({});
        if let Some(Range(least, most)) = failure_threshold {
            bounds["failure_threshold"] = json!(format!("{}..{}", least.0, most.0));
        }
        if let Some(Range(least, most)) = recovery_timeout {
            bounds["recovery_timeout"] = json!(format!("{}..{}", duration_text(*least), duration_text(*most)));
        }
        if bounds == json!({}) { Shown::Plain("auto".to_owned()) } else { Shown::Json(bounds) }
    }
}

impl<T: ScalarSetting + Copy + PartialOrd> ScalarSetting for Range<T> {
    fn expected() -> String {
        format!("{}, two dots and an upper bound", T::expected())
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let (least, most) = scalar.text.split_once("..").ok_or(Wrong::Else)?;
        let part = |text: &str| T::parse(&Scalar { text: text.trim().to_owned(), ..scalar.clone() });
        let (least, most) = (part(least)?, part(most)?);
        if least <= most {
            Ok(Self(least, most))
        } else {
            Err(Wrong::Because("the lower bound comes first".to_owned()))
        }
    }

    fn shown(&self) -> Shown {
        Shown::Nothing
    }
}
