//! A status with everything that accompanies it.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::{Queries, Selection, Source};
use crate::error::AskError;
use crate::operators::display::documents::{ExplainedDocument, StatusDocument, details_of, rate_limits_of, verdict_of};
use crate::operators::display::explain::{RateLimiting, usual_latency};
use crate::operators::display::rejections;
use crate::operators::display::summary::{Summary, drill_of};
use crate::operators::views::{
    CalledInstances, HostVerdict, LatencyBaseline, RateLimitUse, Rejections, SecondAttempts, ServiceView, WorkerUse,
};
use crate::wire::{
    DetailsPage, DrillReport, DrillState, Mesh, PeerDigest, Reason, RecordedEvent, Rejection, ServiceBaseline,
    ServiceLatency, ServiceStatus, StatusPage, Verdict, WithPeers,
};

/// The status of some services. Each list of services is in order of name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FullStatus {
    /// The agent and the states of the services.
    pub page: StatusPage,
    /// Their failures, and the agent's notices.
    pub details: DetailsPage,
    /// Proxies and health checks.
    pub mesh: Mesh,
    /// Their latencies and warnings.
    pub latency: Vec<ServiceLatency>,
    /// Their baselines.
    pub baselines: Vec<ServiceBaseline>,
    /// The fullest worker pools.
    pub workers: Vec<WorkerUse>,
    /// The running drills.
    pub drills: Vec<DrillReport>,
    /// This host's verdicts.
    pub verdicts: Vec<HostVerdict>,
    /// Always empty. `breakerctl` of 0.2.5 requires the field in an explanation.
    #[serde(default)]
    pub incidents: [(); 0],
    /// For a single service, the rejection that a call would get now.
    pub refusal: Option<Rejection>,
    /// For a single service, the instances that this host calls.
    pub instances: CalledInstances,
    /// Their rate limits, and those of their ancestors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rate_limits: Vec<RateLimitUse>,
}

/// One service, and why it is in its state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Explanation {
    /// Its status.
    pub status: FullStatus,
    baseline: Option<LatencyBaseline>,
    rejections: Option<Rejections>,
    hosts: Vec<PeerDigest>,
    events: Vec<RecordedEvent>,
    /// Why this host delays the calls of jobs, if it does.
    pub job_pace: Option<Reason>,
    /// The second attempts of this host, if it has made any.
    pub second_attempts: Option<SecondAttempts>,
    /// What all hosts know, if the caller has fetched that.
    pub cluster: Option<ServiceView>,
}

impl<S: Source> Queries<S> {
    /// The full status of at most `limit` services that sort after `after`.
    pub async fn full_status(&self, after: Option<&str>, limit: u32, peers: WithPeers) -> Result<FullStatus, AskError> {
        let page = self.status(after, limit, peers).await?;
        let last = page.services.last().map(|last| last.service.clone()).unwrap_or_default();
        self.complete(page, Selection::Range { after, through: Some(&last) }).await
    }

    /// The full status of one service.
    pub async fn full_status_of(&self, service: &str, peers: WithPeers) -> Result<FullStatus, AskError> {
        let page = self.status_of(service, peers).await?;
        let refusal = match self.verdict(service).await? {
            Verdict::Refused(rejection) => Some(rejection),
            Verdict::Allowed(_) => None,
        };
        let status = self.complete(page, Selection::One(service)).await?;
        Ok(FullStatus { refusal, instances: self.0.instances(service).await?, ..status })
    }

    /// Explains the state of one service.
    pub async fn explanation(&self, service: &str) -> Result<Explanation, AskError> {
        if let Some(explanation) = self.0.snapshot(service).await? {
            return Ok(explanation);
        }
        let status = self.full_status_of(service, WithPeers::Yes).await?;
        let events = self.events(Some(service), None).await?.events;
        let hosts = self.hosts(service).await?;
        let baseline = self.0.latency_baseline(service).await?;
        let rejections = self.0.rejections(service).await?;
        Ok(Explanation {
            status,
            baseline,
            rejections,
            hosts,
            events,
            job_pace: None,
            second_attempts: None,
            cluster: None,
        })
    }

    /// The agent's notices after a command. The command has taken effect, so a failure to fetch them is no error. It
    /// becomes a notice that the change may not be saved.
    pub async fn notices_after_command(&self) -> Vec<Reason> {
        self.notices().await.unwrap_or_else(|error| {
            let text = format!("cannot confirm that the change is saved: {error}");
            vec![Reason { code: "state_unsaved".to_owned(), text }]
        })
    }

    async fn complete(&self, page: StatusPage, which: Selection<'_>) -> Result<FullStatus, AskError> {
        let mut drills = self.drills().await?;
        drills.retain(|drill| matches!(drill.state, DrillState::Failing | DrillState::Recovering));
        Ok(FullStatus {
            drills,
            verdicts: self.0.verdicts(which.service().as_deref()).await?,
            workers: self.0.workers(which.service()).await?,
            rate_limits: self.0.rate_limits(which.service()).await?,
            incidents: [],
            page,
            details: self.details(which).await?,
            mesh: self.mesh(which.service().as_deref()).await?,
            latency: self.latency(which).await?,
            baselines: self.baselines(which).await?,
            refusal: None,
            instances: CalledInstances::default(),
        })
    }
}

impl FullStatus {
    /// Summarizes one of its services. `passwd` names the operators.
    #[must_use]
    pub fn summary<'a>(&'a self, status: &'a ServiceStatus, passwd: &'a str) -> Summary<'a> {
        let (details, drill) = (details_of(&self.details, &status.service), drill_of(&self.drills, &status.service));
        Summary { status, details, health: verdict_of(&self.verdicts, &status.service).cloned(), drill, passwd }
    }

    /// The rate limits of a service's ancestors, and then its own.
    #[must_use]
    pub fn rate_limits_of(&self, service: &str) -> Vec<&RateLimitUse> {
        rate_limits_of(&self.rate_limits, service)
    }

    /// The JSON form.
    #[must_use]
    pub fn document(&self) -> StatusDocument<'_> {
        StatusDocument::new(&self.page, &self.details, self.refusal.as_ref())
            .beside(&self.mesh)
            .with_latency(&self.latency)
            .with_baselines(&self.baselines)
            .with_workers(&self.workers)
            .with_rate_limits(&self.rate_limits)
            .with_instances(&self.instances)
            .with_drills(&self.drills)
            .with_verdicts(&self.verdicts)
    }
}

impl Explanation {
    /// The explanation for people. `passwd` names the operators.
    #[must_use]
    pub fn sentences(&self, passwd: &str) -> Vec<String> {
        let Some(service) = self.status.page.services.first() else { return Vec::new() };
        let limits = self.status.rate_limits_of(&service.service);
        let mut sentences = self.status.summary(service, passwd).explain_with(
            &RateLimiting::new(limits, self.rejections.as_ref()),
            self.status.refusal.as_ref(),
            &self.events,
            self.cluster.as_ref(),
        );
        // Outliers already have a sentence.
        let others = self.status.instances.listed.iter().filter(|of| !of.is_outlier);
        let noted = others.filter_map(|of| Some(format!("Instance {} on this host: {}.", of.instance, of.status()?)));
        sentences.extend(noted.take(INSTANCES_EXPLAINED));
        sentences.extend(self.job_pace.iter().map(|reason| format!("On this host, {}.", reason.text)));
        if let Some(own) = &self.rejections {
            let peers =
                self.cluster.iter().flat_map(|view| view.hosts.iter().filter(|lane| lane.node != view.coverage.node));
            sentences.extend(rejections::latest(&service.service, own, &peers.collect::<Vec<_>>()));
        }
        sentences.extend(self.second_attempts.map(SecondAttempts::sentence));
        sentences.extend(self.baseline.map(usual_latency));
        sentences.extend(self.status.workers.iter().map(|pool| format!("On this host, {pool}.")));
        sentences
    }

    /// Whether any host calls the service, or has trouble with it.
    #[must_use]
    pub fn is_known_in_cluster(&self) -> bool {
        self.cluster.as_ref().is_some_and(|view| view.summary.hosts > 0)
    }

    /// The JSON form; `None` if the agent has no status of the service. `now` is the wall-clock time.
    #[must_use]
    pub fn document<'a>(&'a self, sentences: &'a [String], now: SystemTime) -> Option<ExplainedDocument<'a>> {
        let document = ExplainedDocument::new(self.status.document(), sentences, &self.hosts, &self.events, now)?;
        let document = document.with_rejections(self.rejections.as_ref()).with_second_attempts(self.second_attempts);
        Some(
            document.with_summary(self.cluster.as_ref().map(|view| &view.summary)).with_latency_baseline(self.baseline),
        )
    }
}

/// `status` lists the others.
const INSTANCES_EXPLAINED: usize = 5;
