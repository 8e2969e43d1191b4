//! The values of policy keys: sizes and types of windows, kinds of failure, and the words of the core's
//! own enums.
//!
//! The form of a window's size gives its type: a duration means a time window, and a whole number a count window. Kinds
//! of failure are parsed by the core, so `TimeoutException` and `timeout` in one list are the same kind twice.

use std::time::Duration;

use crate::core::name::invisible_in;
use crate::core::outcome::Kind;
use crate::core::policy::{AfterMaxWait, Authority, Jitter, Recovery};

use crate::config::yaml::error::Findings;
use crate::config::yaml::section::{Found, one_of};
use crate::config::yaml::setting::{FewCalls, ScalarSetting, Setting, Shown, Wrong, one_word_of, texts};
use crate::config::yaml::tree::{Scalar, ScalarKind, quoted};
use crate::config::yaml::unit::{Between, millis};

/// How long a cluster trip stays Open.
pub(crate) type ClusterRecoveryTimeout = Between<{ millis(RECOVERY_MIN) }, { millis(RECOVERY_MAX) }>;

/// How long or how many calls a window is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WindowSize {
    Calls(FewCalls),
    Span(Duration),
}

impl ScalarSetting for WindowSize {
    fn expected() -> String {
        format!("{} or a duration such as 10s", FewCalls::expected())
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        if scalar.kind == ScalarKind::Number || scalar.text.bytes().all(|byte| byte.is_ascii_digit()) {
            return FewCalls::parse(scalar).map(Self::Calls);
        }
        match Duration::parse(scalar).map_err(|_why| Wrong::Else)? {
            span if span < BUCKET_MIN => Err(Wrong::Because("at least 1ms".to_owned())),
            span => Ok(Self::Span(span)),
        }
    }

    fn shown(&self) -> Shown {
        match self {
            Self::Calls(calls) => ScalarSetting::shown(calls),
            Self::Span(span) => ScalarSetting::shown(span),
        }
    }
}

/// What a window holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WindowType {
    Count,
    Time,
}

/// Kinds of failure, none twice.
impl Setting for Vec<Kind> {
    fn read(found: &Found<'_>, findings: &mut Findings) -> Option<Self> {
        let before = findings.count();
        let texts = texts(found, LISTED_KINDS_MAX, "a list of kinds such as [timeout, connect]", findings)?;
        let mut kinds = Self::new();
        for (item, text) in texts {
            match Kind::parse(text) {
                Err(error) => item.complain(findings, error),
                // Such a kind would never match a call.
                Ok(_) if invisible_in(text).is_some() => {
                    item.complain(findings, format!("{} has an invisible character; retype it", quoted(text)));
                }
                Ok(kind) if kinds.contains(&kind) => {
                    item.complain(findings, format!("{} is listed twice", quoted(text)));
                }
                Ok(kind) => kinds.push(kind),
            }
        }
        (findings.count() == before).then_some(kinds)
    }

    fn shown(&self) -> Shown {
        Shown::List(self.iter().map(|kind| kind.as_str().to_owned()).collect())
    }
}

one_word_of! {
    Authority {
        "authoritative" => Authority::Authoritative,
        "accelerate" => Authority::Accelerate,
        "advisory" => Authority::Advisory
    }
    Jitter { "equal" => Jitter::Equal, "full" => Jitter::Full, "none" => Jitter::None }
    AfterMaxWait { "open" => AfterMaxWait::Open, "closed" => AfterMaxWait::Closed }
    Recovery { "adaptive" => Recovery::Adaptive, "fixed" => Recovery::Fixed }
    WindowType { "count" => WindowType::Count, "time" => WindowType::Time }
}

/// Narrowest bucket: the agent's timers are no finer.
pub(crate) const BUCKET_MIN: Duration = Duration::from_millis(1);

/// Most kinds in `exceptions` or `ignore`: the list is searched at every failure.
pub(crate) const LISTED_KINDS_MAX: usize = 100;

/// Shortest time in Open: below this the news of a cluster trip would not be everywhere before it ends.
pub const RECOVERY_MIN: Duration = Duration::from_millis(100);

/// Longest time in Open. Rejecting a service's calls for more than an hour takes an operator's override.
pub const RECOVERY_MAX: Duration = Duration::from_secs(60 * 60);
