//! The details that accompany a status, and clients' reports of long-running calls. Since version 7 of the protocol.

use serde::{Deserialize, Serialize};

use super::{Action, CallReport, Outcome, Reason, Request};

/// A page of details.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetailsPage {
    /// Problems of the agent itself, such as a cluster that never formed, each with a stable code and a sentence.
    pub notices: Vec<Reason>,
    /// Services in order of name.
    pub services: Vec<ServiceDetails>,
    /// Where the next page begins; `None` on the last.
    pub next: Option<String>,
}

/// Information about a service that supplements its status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceDetails {
    /// The name of the service.
    pub service: String,
    /// How the agent knows the name.
    pub known: Known,
    /// If the name is unknown, similar names that the agent knows, the closest first.
    pub similar: Vec<String>,
    /// The share of calls for which the breaker's decisions are enforced, in parts per million; 0 is shadow mode.
    pub enforced_ppm: u32,
    /// The failures of this host's calls by kind, most frequent first.
    pub failures: Vec<KindCount>,
    /// The first failure of the current outage, if any.
    pub first_failure: Option<FirstFailure>,
    /// Kinds of failure in the policy that may be misspelt: they are not well known, and have not occurred although
    /// other kinds have.
    pub unseen: Vec<String>,
}

/// How the agent knows the name of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Known {
    /// The service has been called through this agent.
    Called,
    /// The configuration names the service, or has a pattern that matches it.
    Configured,
    /// Peers report on the service.
    Heard,
    /// The agent does not know the name.
    Unknown,
}

/// The number of failed calls of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct KindCount {
    /// The kind of failure, as the application first reported it.
    pub kind: String,
    /// Calls of this kind since the agent began to track the service.
    pub calls: u64,
    /// Milliseconds since the latest of these calls.
    pub last_ms: u64,
    /// Whether the policy counts these calls as failures.
    pub counts: bool,
}

/// The first failed call of an outage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct FirstFailure {
    /// The host that made the call.
    pub node: String,
    /// The kind of failure, if known.
    pub kind: Option<String>,
    /// Milliseconds since the failure.
    pub ago_ms: u64,
}

/// A client's long-running calls to one service, which are still in flight without a permit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting {
    /// The name of the service.
    pub service: String,
    /// The number of calls.
    pub calls: u32,
    /// The minimum time for which each of them has been running, in milliseconds.
    pub for_ms: u64,
}

impl Request {
    /// Translates the request for this protocol version; `None` if that version cannot express it.
    #[must_use]
    pub fn spoken_in(mut self, version: u16) -> Option<Self> {
        if version < EVENTS_SINCE
            && matches!(
                self,
                Self::Events { .. }
                    | Self::Hosts { .. }
                    | Self::Order { .. }
                    | Self::Reload
                    | Self::Log { .. }
                    | Self::Keys
                    | Self::ChangeKeys { .. }
                    | Self::Past { .. }
                    | Self::TellFallbacks { .. }
            )
        {
            return None;
        }
        if version < MESH_SINCE && matches!(self, Self::Mesh { .. }) {
            return None;
        }
        if version < LATENCY_SINCE && matches!(self, Self::Introduce { .. } | Self::Latency { .. }) {
            return None;
        }
        let is_deploy =
            matches!(self, Self::Operate { action: Action::Deploy, .. } | Self::Order { action: Action::Deploy, .. });
        if version < BASELINE_SINCE && (is_deploy || matches!(self, Self::Usual { .. } | Self::Incidents { .. })) {
            return None;
        }
        if version < DRILLS_SINCE && matches!(self, Self::Drill { .. } | Self::EndDrill | Self::Drills) {
            return None;
        }
        if let (..LATE_SINCE, Self::ReportBatch { entries }) = (version, &mut self) {
            // An older agent would take them for new calls.
            entries.retain(|entry| !entry.call.is_late());
        }
        let shorten_kind = |call: &mut CallReport| {
            call.drop_retry_after();
            if version < CLASSES_SINCE {
                call.drop_class();
            }
        };
        match &mut self {
            _ if version >= RETRY_AFTER_SINCE => {}
            Self::Report { call, .. } => shorten_kind(call),
            Self::ReportBatch { entries } => entries.iter_mut().for_each(|entry| shorten_kind(&mut entry.call)),
            _ => {}
        }
        if version >= DETAILS_SINCE {
            return Some(self);
        }
        match self {
            Self::Details { .. } | Self::TellWaiting { .. } => None,
            Self::Report { permit, call } if call.outcome == Outcome::Abandoned => Some(Self::Cancel { permit }),
            Self::ReportBatch { mut entries } => {
                entries.retain(|entry| entry.call.outcome != Outcome::Abandoned);
                Some(Self::ReportBatch { entries })
            }
            other => Some(other),
        }
    }
}

/// The version of the protocol that brought what this file has, and [`Outcome::Abandoned`].
const DETAILS_SINCE: u16 = 7;

/// The protocol version that added the classes of a failure.
const CLASSES_SINCE: u16 = 15;

/// The protocol version that added the wait of a throttled call.
const RETRY_AFTER_SINCE: u16 = 16;

/// The protocol version that added late reports.
const LATE_SINCE: u16 = 17;

/// The protocol version that added past events.
const EVENTS_SINCE: u16 = 8;

/// The version of the protocol that brought proxies and health checks.
const MESH_SINCE: u16 = 9;

/// The version of the protocol that brought latencies, warnings, and names of callers.
const LATENCY_SINCE: u16 = 10;

/// The protocol version that added baselines and deploys.
const BASELINE_SINCE: u16 = 11;

/// The version of the protocol that brought drills.
const DRILLS_SINCE: u16 = 13;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::BatchEntry;

    #[test]
    fn older_agent_gets_a_refused_connection_without_its_class() {
        let requests = |call: CallReport| {
            let entries = vec![BatchEntry { service: "a".into(), call: call.clone(), repeat: 1 }];
            [Request::Report { permit: 7, call }, Request::ReportBatch { entries }]
        };
        let refused = requests(CallReport::failure("connect").refused());
        assert_eq!(refused.clone().map(|it| it.spoken_in(14)), requests(CallReport::failure("connect")).map(Some));
        assert_eq!(refused.clone().map(|it| it.spoken_in(15)), refused.map(Some));
    }

    #[test]
    fn an_older_agent_is_told_what_it_can_understand() {
        let call = CallReport::of(Outcome::Abandoned);
        let entry = |call: &CallReport| BatchEntry { service: "a".into(), call: call.clone(), repeat: 1 };
        let good = CallReport::success();
        let batch = Request::ReportBatch { entries: vec![entry(&call), entry(&good)] };
        let report = Request::Report { permit: 7, call };
        for request in [&batch, &report, &Request::TellWaiting { services: vec![] }] {
            assert_eq!(request.clone().spoken_in(7).as_ref(), Some(request));
        }
        assert_eq!(report.spoken_in(6), Some(Request::Cancel { permit: 7 }));
        assert_eq!(batch.spoken_in(6), Some(Request::ReportBatch { entries: vec![entry(&good)] }));
        assert_eq!(Request::TellWaiting { services: vec![] }.spoken_in(6), None);
        assert_eq!(Request::Details { service: None, after: None, limit: 1 }.spoken_in(6), None);
        assert_eq!(Request::Members.spoken_in(6), Some(Request::Members));
        let late = Request::ReportBatch { entries: vec![entry(&good.clone().late()), entry(&good)] };
        assert_eq!(late.clone().spoken_in(16), Some(Request::ReportBatch { entries: vec![entry(&good)] }));
        assert_eq!(late.clone().spoken_in(17), Some(late));
        let events = Request::Events { service: None, after: None, within_ms: None, limit: 1 };
        assert_eq!((events.clone().spoken_in(7), events.clone().spoken_in(8)), (None, Some(events)));
        let mesh = Request::Mesh { service: None };
        assert_eq!((mesh.clone().spoken_in(8), mesh.clone().spoken_in(9)), (None, Some(mesh)));
        let introduce = Request::Introduce { service: "a".into() };
        assert_eq!((introduce.clone().spoken_in(9), introduce.clone().spoken_in(10)), (None, Some(introduce)));
    }
}
