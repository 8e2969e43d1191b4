//! Settings for cluster decisions: the authority of peers' evidence, the span judged, and the length of a cluster trip.
//!
//! They apply to the whole agent and should match on all hosts, or hosts would disagree about the same evidence. Only
//! `authority` can differ without harm to others. The cluster's name is `gossip.cluster`. Without gossip these settings
//! have no effect. A policy can replace `authority` and `recovery_timeout` for its services.
//!
//! Hosts publish counts for fixed spans, each four times the previous one, so only those spans can be chosen.

use std::time::Duration;

use crate::core::calls::spans::{SPANS, span};
use crate::core::policy::Authority;

use super::source::Sourced;
use crate::config::policy::keywords::ClusterRecoveryTimeout;
use crate::config::yaml::error::Findings;
use crate::config::yaml::section::{Found, one_of};
use crate::config::yaml::setting::{ScalarSetting, Shown, Wrong};
use crate::config::yaml::tree::{Scalar, Value};

/// How this agent judges together with others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterSettings {
    /// What peers' evidence may do on this host.
    pub authority: Sourced<Authority>,
    /// The shortest span judged. Shorter opens sooner, with fewer failed calls, and also on a blip as short.
    pub sustained: Sourced<Sustained>,
    /// How long a cluster trip rejects calls before its first probe; half of it is jitter. The whole cluster sends one
    /// probe at a time, so a short timeout does no harm.
    pub recovery_timeout: Sourced<Duration>,
}

/// One of the spans that counts are published for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sustained(usize);

impl ClusterSettings {
    pub(crate) fn read(found: Option<&Found<'_>>, findings: &mut Findings) -> Self {
        let mut settings = Self::default();
        let Some(found) = found else { return settings };
        if let Value::Scalar(_) = &found.node.value {
            found.refuse(findings, "a map of keys and values (the cluster's name is gossip.cluster)");
            return settings;
        }
        let section = found.section(KEYS, findings);
        settings.authority = Sourced::read(&section, "authority", settings.authority.value, findings, |word| word);
        settings.sustained = Sourced::read(&section, "sustained", settings.sustained.value, findings, |span| span);
        settings.recovery_timeout =
            Sourced::read(&section, "recovery_timeout", RECOVERY, findings, |wait: ClusterRecoveryTimeout| wait.0);
        settings
    }
}

impl Default for ClusterSettings {
    fn default() -> Self {
        Self {
            authority: Sourced::default(Authority::default()),
            sustained: Sourced::default(SUSTAINED),
            recovery_timeout: Sourced::default(RECOVERY),
        }
    }
}

impl Sustained {
    /// Which of the spans, the shortest being 0.
    pub fn index(self) -> usize {
        self.0
    }

    fn word(index: usize) -> String {
        format!("{}ms", span(index).as_millis())
    }
}

impl ScalarSetting for Sustained {
    fn expected() -> String {
        let words: Vec<String> = (0..SPANS).map(Self::word).collect();
        one_of(&words.iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn parse(scalar: &Scalar) -> Result<Self, Wrong> {
        let duration = Duration::parse(scalar)?;
        (0..SPANS).find(|index| span(*index) == duration).map(Self).ok_or(Wrong::Else)
    }

    fn shown(&self) -> Shown {
        Shown::Plain(Self::word(self.0))
    }
}

const KEYS: &[&str] = &["authority", "sustained", "recovery_timeout"];

/// 64 ms: a blip shorter than half of it opens nothing, and one that opens a service costs few more calls than itself.
const SUSTAINED: Sustained = Sustained(1);

/// Many hiccups are over by the first probe. A longer wait would extend the outage, and probes are few.
const RECOVERY: Duration = Duration::from_millis(100);
