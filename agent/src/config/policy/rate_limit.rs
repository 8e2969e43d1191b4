//! The `rate_limit` setting, which limits the calls to a name: a map such as `{calls: 600, per: 1m}`, or `off`.

use serde_json::json;

use crate::config::yaml::error::Findings;
use crate::config::yaml::section::{Found, one_of};
use crate::config::yaml::setting::{Calls, ScalarSetting, Setting, Shown, Wrong, one_word_of};
use crate::config::yaml::spelling::duration_text;
use crate::config::yaml::tree::{Scalar, ScalarKind, Value};
use crate::config::yaml::unit::{Between, millis};
use crate::core::policy::{RateLimit, Scope};

/// A limit, and the number of segments in the key of `services` that sets it. `defaults` counts as one.
pub(crate) type LimitAtDepth = (RateLimit, usize);

type Period = Between<{ millis(RateLimit::PER_MIN) }, { millis(RateLimit::PER_MAX) }>;

/// `off` overrides the limit of a pattern or of `defaults`.
impl Setting for Option<LimitAtDepth> {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        match &found.node.value {
            Value::Scalar(scalar) if scalar.kind == ScalarKind::Bool(false) || scalar.text == "off" => Some(None),
            Value::Map(_) => limit(found, findings).map(|limit| Some((limit, 1))),
            Value::Nothing | Value::Scalar(_) | Value::List(_) => {
                found.refuse(findings, "a map such as {calls: 600, per: 1m} or off");
                None
            }
        }
    }

    fn shown(&self) -> Shown {
        self.map_or(Shown::Plain("off".to_owned()), |(RateLimit { calls, per, scope }, _)| {
            Shown::Json(json!({ "calls": calls, "per": duration_text(per), "scope": scope.as_str() }))
        })
    }
}

one_word_of! {
    Scope { "cluster" => Scope::Cluster, "host" => Scope::Host }
}

fn limit(found: &Found<'_>, findings: &mut Findings) -> Option<RateLimit> {
    let before = findings.count();
    let section = found.section(&["calls", "per", "scope"], findings);
    let (calls, per) = (section.read::<Calls>("calls", findings), section.read::<Period>("per", findings));
    let scope = section.read("scope", findings).map(|(scope, _)| scope).unwrap_or_default();
    if findings.count() > before {
        return None;
    }
    let Some(((calls, _), (per, _))) = calls.zip(per) else {
        found.complain(findings, "expected both calls and per, such as {calls: 600, per: 1m}");
        return None;
    };
    Some(RateLimit { calls: calls.0.try_into().ok()?, per: per.0, scope })
}
