//! A registry with all it needs around it: a clock that is stepped by hand, seeded chance, policies by name.
//!
//! Every test crate that plays whole sequences of calls uses this one; each uses its part of it.
#![allow(dead_code, reason = "each test crate uses its part")]

pub(crate) mod dice;
pub(crate) mod mutants;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use breaker_core::backlog::CallSource;
use breaker_core::breaker::Refusal;
use breaker_core::breaker::notice::{Notice, Transition};
use breaker_core::breaker::state::{Action, LocalOverride, StateKind};
use breaker_core::calls::counts::Counts;
use breaker_core::cluster::ClusterSettings;
use breaker_core::name::ServiceName;
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::{
    BackoffPlan, HalfOpen, Jitter, Policy, PolicyResolver, RampPlan, Recovery, ResolvedPolicy, Verdict, WindowShape,
};
use breaker_core::registry::{Answer, Ask, Effects, Registry, ReportFate, Settings, UnknownPermit};
use breaker_core::services::permits::{Holder, PermitId};
use breaker_core::services::users::Caller;
use breaker_core::services::{Context, OpenEnds};
use breaker_core::time::MonoTime;

use dice::Dice;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Fixture {
    pub(crate) registry: Registry,
    pub(crate) notices: Vec<(ServiceName, Notice)>,
    pub(crate) effects: Effects,
    pub(crate) now: MonoTime,
    /// Who calls and reports.
    pub(crate) caller: Caller,
    pub(crate) rng: Dice,
    policies: Policies,
}

/// Services with a policy of their own, and that of all others.
#[derive(Clone, Debug, PartialEq)]
struct Policies(BTreeMap<String, Arc<Policy>>, Arc<Policy>);

impl PolicyResolver for Policies {
    fn resolve_policy(&self, service: &ServiceName) -> ResolvedPolicy {
        let policy = Arc::clone(self.0.get(service.as_str()).unwrap_or(&self.1));
        ResolvedPolicy { policy, is_admitted: true }
    }
}

/// The service of tests that need only one.
pub(crate) const S: &str = "payments";

/// The connection of tests that need only one.
pub(crate) const CLIENT: Holder = Holder::Connection(1);

impl Fixture {
    /// With room for all, and Open ending only on an acquire.
    pub(crate) fn new(policy: Policy) -> Self {
        Self::with(policy, Settings { services_max: 10_000, permits_max: 10_000, ..settings() })
    }

    pub(crate) fn with(policy: Policy, mut settings: Settings) -> Self {
        mutants::mutate(&mut settings.cluster.switches);
        Self {
            registry: Registry::new(settings),
            notices: Vec::new(),
            effects: Effects::default(),
            now: MonoTime::START,
            caller: Caller::User(1),
            rng: Dice::new(7),
            policies: Policies(BTreeMap::new(), Arc::new(policy)),
        }
    }

    /// Gives one service a policy of its own.
    pub(crate) fn policy_for(mut self, service: &str, policy: Policy) -> Self {
        self.policies.0.insert(service.into(), Arc::new(policy));
        self
    }

    /// Does something with the registry, in a turn at the present time.
    pub(crate) fn context<T>(&mut self, act: impl FnOnce(&mut Registry, &mut Context<'_>) -> T) -> T {
        let Self { registry, now, caller, rng, policies, .. } = self;
        let done = act(registry, &mut Context { now: *now, caller: *caller, rng, policies });
        let Effects { notices, alerts, host, decided, limits, .. } = std::mem::take(registry.effects());
        self.notices.extend(notices);
        self.effects.alerts.extend(alerts);
        self.effects.host.extend(host);
        self.effects.decided.extend(decided);
        self.effects.limits.extend(limits);
        done
    }

    /// Sets the clock to `ms` after the start, without firing timers.
    pub(crate) fn at_ms(&mut self, ms: u64) -> &mut Self {
        self.now = MonoTime::from_millis(ms);
        self
    }

    /// Advances the clock by `ms`, without firing timers.
    pub(crate) fn wait_ms(&mut self, ms: u64) -> &mut Self {
        self.now = self.now + Duration::from_millis(ms);
        self
    }

    pub(crate) fn advance(&mut self) -> &mut Self {
        self.context(|registry, context| registry.advance(context));
        self
    }

    pub(crate) fn ask(&mut self, service: &str) -> Answer {
        self.ask_as(service, CLIENT, None)
    }

    pub(crate) fn ask_as(&mut self, service: &str, holder: Holder, timeout: Option<Duration>) -> Answer {
        self.context(|registry, context| {
            registry.acquire(context, Ask { service, holder, timeout, is_picked: false, source: CallSource::default() })
        })
        .expect("every name is served")
    }

    /// Asks for a call that must be permitted.
    pub(crate) fn permit(&mut self, service: &str) -> PermitId {
        match self.ask(service) {
            Answer::Granted(granted) => granted.permit,
            other => panic!("{service} at {:?} should have been granted: {other:?}", self.now),
        }
    }

    /// As [`Fixture::permit`], for a caller that disconnects at once and may come back to report.
    pub(crate) fn detached(&mut self, service: &str) -> PermitId {
        match self.ask_as(service, Holder::User(1), None) {
            Answer::Granted(granted) => granted.permit,
            other => panic!("{service} at {:?} should have been granted: {other:?}", self.now),
        }
    }

    /// Asks for a call that must be rejected.
    pub(crate) fn rejected(&mut self, service: &str) -> Refusal {
        match self.ask(service) {
            Answer::Rejected(rejected) => rejected.refusal,
            other => panic!("{service} at {:?} should have been rejected: {other:?}", self.now),
        }
    }

    pub(crate) fn report(&mut self, permit: PermitId, outcome: Outcome) -> Result<ReportFate, UnknownPermit> {
        self.report_call(permit, &Call::of(outcome))
    }

    pub(crate) fn report_call(&mut self, permit: PermitId, call: &Call) -> Result<ReportFate, UnknownPermit> {
        self.context(|registry, context| registry.report(context, permit, call))
    }

    pub(crate) fn report_unasked(&mut self, service: &str, outcome: Outcome) -> ReportFate {
        let call = Call::of(outcome);
        let told = self.context(|registry, context| registry.report_unasked(context, service, &call, 1));
        match told.expect("every name is served").counted {
            Some(0) => ReportFate::Dropped,
            Some(_) => ReportFate::Counted,
            None => ReportFate::Untracked,
        }
    }

    /// Asks and, if the call is permitted, reports at once. Returns whether it was.
    pub(crate) fn call(&mut self, service: &str, outcome: Outcome) -> bool {
        self.call_of(service, &Call::of(outcome))
    }

    pub(crate) fn call_of(&mut self, service: &str, call: &Call) -> bool {
        match self.ask(service) {
            Answer::Granted(granted) => {
                self.report_call(granted.permit, call).expect("a fresh permit is known");
                true
            }
            Answer::Untracked => true,
            Answer::Rejected(_) => false,
        }
    }

    pub(crate) fn calls(&mut self, service: &str, outcome: Outcome, times: u64) -> &mut Self {
        for _ in 0..times {
            self.call(service, outcome);
        }
        self
    }

    /// A holder is gone, and abandons all of its calls.
    pub(crate) fn lose(&mut self, holder: Holder) -> &mut Self {
        self.context(|registry, context| registry.advance(context));
        while let Some(permit) = self.registry.permits().any_of(holder) {
            self.report(permit, Outcome::Abandoned).expect("it is out");
        }
        self
    }

    pub(crate) fn operate(&mut self, service: &str, action: Action) -> &mut Self {
        self.context(|registry, context| registry.operate(context, service, action)).expect("served");
        self
    }

    pub(crate) fn open(&mut self, service: &str) -> &mut Self {
        self.context(|registry, context| registry.open(context, service, None)).expect("served");
        self
    }

    pub(crate) fn half_open(&mut self, service: &str) -> &mut Self {
        self.context(|registry, context| registry.half_open(context, service)).expect("served");
        self
    }

    /// The state, without any side effect; a service nobody has asked for is Closed.
    pub(crate) fn state(&self, service: &str) -> StateKind {
        self.registry.services().view(service).map_or(StateKind::Closed, |view| view.breaker.state().kind())
    }

    pub(crate) fn counts(&self, service: &str) -> Counts {
        self.registry.services().view(service).map_or(Counts::default(), |view| *view.breaker.tally(self.now).counts())
    }

    /// Whether a query says that a call would be let through.
    pub(crate) fn would_allow(&self, service: &str) -> bool {
        self.registry.query(self.now, self.caller, service, &self.policies).expect("served").is_ok()
    }

    /// The changes of state so far, in order.
    pub(crate) fn changes(&self) -> Vec<&Transition> {
        let changed = |notice| match notice {
            &(_, Notice::Changed(ref change)) => Some(change),
            (_, Notice::Exceeded(_) | Notice::Share { .. } | Notice::Cluster(_)) => None,
        };
        self.notices.iter().filter_map(changed).collect()
    }

    /// From which state to which, in order.
    pub(crate) fn path_of_states(&self) -> Vec<(StateKind, StateKind)> {
        self.changes().iter().map(|change| (change.from, change.to)).collect()
    }
}

/// Three failures in a row trip, Open lasts a second without jitter or growth, one success closes at once; no rates.
pub(crate) fn three_in_a_row() -> Policy {
    let mut policy = Policy::default();
    policy.conditions.failure_threshold = Some(3);
    policy.conditions.error_rate = None;
    (policy.recovery, policy.recovery_timeout) = (Recovery::Fixed, Duration::from_secs(1));
    policy.backoff = BackoffPlan { multiplier_milli: 1_000, max: Duration::from_secs(4), jitter: Jitter::None };
    policy.half_open = HalfOpen { verdict: Verdict::Successes(1), ..policy.half_open };
    (policy.ramp, policy.degraded_mode) = (RampPlan::Off, false);
    policy
}

/// As [`three_in_a_row`], with this verdict of HalfOpen.
pub(crate) fn probed(verdict: Verdict) -> Policy {
    let mut policy = three_in_a_row();
    policy.half_open.verdict = verdict;
    policy
}

/// Half of the last `size` calls failing trips, from `minimum` calls on; no other condition.
pub(crate) fn half_of(size: usize, minimum: u64) -> Policy {
    let mut policy = three_in_a_row();
    policy.window = WindowShape::Count { size };
    policy.minimum_throughput = minimum;
    policy.conditions.failure_threshold = None;
    policy.conditions.error_rate = Some(breaker_core::policy::DEFAULT_ERROR_RATE);
    policy
}

/// An override that lasts until `until`.
pub(crate) fn local_override(until: Option<MonoTime>) -> LocalOverride {
    LocalOverride { uid: 1_000, reason: Some("maintenance".into()), until }
}

/// Returns settings whose limits are small enough for a test to reach.
pub(crate) fn settings() -> Settings {
    Settings {
        services_max: 4,
        permits_max: 8,
        open_ends: OpenEnds::OnAcquire,
        index_seed: 1,
        cluster: ClusterSettings::alone(),
    }
}
