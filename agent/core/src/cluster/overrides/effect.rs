//! What a change of the register does to this host's breaker.

use super::cluster_override::{ClusterOverride, Subject};
use crate::breaker::state::{Action, LocalOverride};
use crate::reason::Operator;
use crate::services::Services;
use crate::time::MonoTime;

/// What a changed register asks of this host's breaker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Apply(ClusterOverride),
    /// End the override or deploy, if there is one. An old force-close must not close a service that is failing now.
    Lift(Option<ClusterOverride>),
    /// Change nothing, because a later command for this host alone takes precedence.
    Keep,
}

impl Effect {
    /// The action on the subject's breaker, if anything changes.
    pub fn action(&self, now: MonoTime, services: &Services, subject: &Subject) -> Option<Action> {
        let ended = match self {
            Self::Apply(cluster_override) => return Some(cluster_override.action(now)),
            Self::Keep => return None,
            Self::Lift(ended) => ended.as_ref(),
        };
        let service = services.view(subject.service.as_str())?;
        let breaker = &service.breaker;
        if subject.is_deploy {
            let end = |deploy: &LocalOverride| Action::Deploy(LocalOverride { until: Some(now), ..deploy.clone() });
            return breaker.deployed(now).map(end);
        }
        let current = breaker.state().local_override().filter(|_| !service.inherits_override())?;
        Some(match ended {
            Some(release) if !release.command.is_lasting() => release.action(now),
            _ => {
                let comment = Some("the cluster-wide override has ended".into());
                Action::ForceClose(Some(Operator { uid: ended.map_or(current.uid, |ended| ended.uid), comment }))
            }
        })
    }
}
