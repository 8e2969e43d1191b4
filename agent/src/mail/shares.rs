//! What hosts tell each other about rate limits.

use crate::core::name::ServiceName;
use crate::core::policy::RateLimit;
use crate::core::rate_limit::{Reporter, ShareReport};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitReports {
    pub from: Reporter,
    pub reports: Vec<LimitReport>,
}

/// A host's limit for one name, and its use of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitReport {
    pub service: ServiceName,
    pub limit: Option<RateLimit>,
    pub share: ShareReport,
}
