//! Says what rate limits do to a service's calls.
//!
//! At its limit, a service's next call is allowed at one moment and rejected at the next. So these sentences follow the
//! record of rejections, and not the answer that a call would get now.

use crate::operators::views::{RateLimitUse, Rejections};

/// The limits that apply to one service.
#[derive(Default)]
pub(crate) struct RateLimiting<'a> {
    limits: Vec<&'a RateLimitUse>,
    /// The one that has been rejecting calls on this host.
    pub(super) rejecting: Option<&'a RateLimitUse>,
}

impl<'a> RateLimiting<'a> {
    pub(crate) fn new(limits: Vec<&'a RateLimitUse>, rejections: Option<&Rejections>) -> Self {
        let periods = || rejections.iter().flat_map(|of| &of.periods).filter(|of| of.is_ongoing && of.code == CODE);
        let rejecting =
            limits.iter().copied().find(|limit| limit.is_enforced && periods().any(|of| of.service == limit.service));
        Self { limits, rejecting }
    }

    /// What happens to calls that nothing else restricts; `None` if no limit is enforced.
    pub(super) fn calls(&self, name: &str) -> Option<String> {
        let limit = self.rejecting.or_else(|| self.limits.iter().copied().find(|limit| limit.is_enforced))?;
        let limit = if limit.service == name {
            "its rate limit".to_owned()
        } else {
            format!("the rate limit of {}", limit.service)
        };
        Some(match self.rejecting {
            Some(_) => format!("Calls to {name} beyond {limit} are rejected."),
            None => format!("Calls to {name} are allowed up to {limit}."),
        })
    }

    pub(super) fn sentences(&self, name: &str) -> impl Iterator<Item = String> {
        self.limits.iter().map(move |limit| format!("Rate limit: {}.", limit.describe(name)))
    }
}

pub(super) const CODE: &str = "rate_limited";
