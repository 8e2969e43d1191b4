//! Plays a recorded or invented sequence of calls through one policy, offline and in virtual time.
//!
//! Use it to tune a policy before deploying it. It runs the agent's own registry, with two deliberate differences. Time
//! comes from the trace. And Open becomes HalfOpen only on an acquire, so that the trace alone decides what happens.
//! Leases, `max_wait` and overrides expire at their own time, before the next line.

pub mod advice;
mod attempts;
mod calls;
mod error;
mod limits;
mod lines;
mod step;
mod trials;
mod warned;

use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde::Serialize;
use serde_json::{Number, Value};

use crate::config::Config;
use crate::core::backlog::CallSource;
use crate::core::breaker::state::{Action, LocalOverride, StateKind};
use crate::core::cluster::ClusterSettings;
use crate::core::name::ServiceName;
use crate::core::outcome::{Call, Kind, Outcome};
use crate::core::policy::{PolicyResolver, Rate};
use crate::core::registry::{Answer, Ask, Effects, PERMITS_MAX, Registry, Settings};
use crate::core::services::permits::{Holder, PermitId};
use crate::core::services::users::Caller;
use crate::core::services::{Context, OpenEnds, SERVICES_MAX};
use crate::core::time::MonoTime;
use step::{Op, Step, TraceLine};
use trials::Enforced;

pub use calls::{Calls, CallsError};
pub use error::ReplayError;
pub use lines::{LINE_BYTES_MAX, Lines, unzipped};
pub use warned::{Warned, warned};

/// The result of one line of a trace.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Outcomes {
    at_ms: u64,
    op: Op,
    /// The answer to the last ask; `null` where nothing was asked.
    allowed: Option<bool>,
    state: &'static str,
    total: u64,
    failed: u64,
    slow: u64,
    /// `null` below the minimum throughput.
    failure_rate_pct: Option<Number>,
    retry_after_ms: Option<u64>,
    reason: Option<String>,
}

/// A breaker in virtual time.
pub struct Replay<'a> {
    config: &'a Config,
    /// Whether the policy's `enforce` is overridden.
    enforces_all: bool,
    /// Whether the caller has reported the size of its pool.
    source: CallSource,
    service: ServiceName,
    registry: Registry,
    rng: StdRng,
    now: MonoTime,
    /// The permit acquired under each token; `None` if it was rejected.
    tokens: BTreeMap<String, Option<PermitId>>,
}

impl<'a> Replay<'a> {
    /// A service's breaker at time zero.
    pub fn new(config: &'a Config, service: &ServiceName, seed: u64) -> Result<Self, ReplayError> {
        if !config.admits(service) {
            return Err(ReplayError::Unknown(service.to_string()));
        }
        Ok(Self::start(config, service, seed))
    }

    fn start(config: &'a Config, service: &ServiceName, seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let settings = Settings {
            services_max: SERVICES_MAX,
            permits_max: PERMITS_MAX,
            open_ends: OpenEnds::OnAcquire,
            index_seed: rng.next_u64(),
            cluster: ClusterSettings::alone(),
        };
        Self {
            config,
            enforces_all: false,
            source: CallSource::default(),
            service: service.clone(),
            registry: Registry::new(settings),
            rng,
            now: MonoTime::START,
            tokens: BTreeMap::new(),
        }
    }

    /// Acquires at `now`, which must not go backwards. Returns `None` if rejected, otherwise the call's permit, if any.
    pub(crate) fn begin(&mut self, now: MonoTime) -> Option<Option<PermitId>> {
        self.now = now;
        // A connection keeps its permit beyond the lease, so that a call that hangs for a minute still counts.
        let (allowed, permit) = self.ask(Holder::Connection(0));
        allowed.then_some(permit)
    }

    /// Reports the outcome of a permitted call.
    pub(crate) fn end(&mut self, now: MonoTime, permit: PermitId, call: &Call) {
        self.now = now;
        self.report(Some(permit), call);
    }

    pub(crate) fn state(&self) -> StateKind {
        self.registry
            .services()
            .view(self.service.as_str())
            .map_or(StateKind::Closed, |view| view.breaker.state().kind())
    }

    /// Plays one line and checks its expectations (`expect_state`, `expect_allowed`, …).
    ///
    /// # Errors
    /// [`ReplayError`]. The state is unchanged, except after [`ReplayError::Disappointed`].
    pub fn line(&mut self, text: &str) -> Result<Outcomes, ReplayError> {
        let TraceLine { step, expectations } = TraceLine::parse(text)?;
        let outcomes = self.step(&step)?;
        let found = serde_json::to_value(&outcomes)?;
        for (key, expected) in expectations {
            let found = found[&key].clone();
            if !same(&expected, &found) {
                return Err(ReplayError::Disappointed { key, expected, found });
            }
        }
        Ok(outcomes)
    }

    fn step(&mut self, step: &Step) -> Result<Outcomes, ReplayError> {
        let now = MonoTime::from_millis(step.at_ms);
        if now < self.now {
            let before = self.now.as_nanos() / 1_000_000;
            return Err(ReplayError::TimeWentBack { at_ms: step.at_ms, before });
        }
        let action = self.action(step)?;
        self.now = now;
        self.with_context(|registry, context| registry.advance(context));
        let mut allowed = None;
        for _ in 0..step.repeat {
            allowed = self.act(&action);
        }
        Ok(self.outcomes(step, allowed))
    }

    /// What a step asks for, checked.
    fn action(&self, step: &Step) -> Result<StepAction, ReplayError> {
        let kind = step.kind.as_deref().map(Kind::parse).transpose()?;
        let local_override = |wait: Option<u64>| LocalOverride {
            uid: 0,
            reason: None,
            until: wait.map(|ms| MonoTime::from_millis(step.at_ms) + Duration::from_millis(ms)),
        };
        let outcome = match step.op {
            Op::Ok | Op::Slow => Outcome::Success,
            Op::Fail => Outcome::Failure,
            Op::Timeout => Outcome::Timeout,
            Op::Throttled => Outcome::Throttled,
            Op::Ignored => Outcome::Ignored,
            Op::Cancel => Outcome::Cancelled,
            Op::Ask => {
                let is_new = step.token.as_ref().is_some_and(|token| !self.tokens.contains_key(token));
                if is_new && self.tokens.len() >= TOKENS_MAX {
                    return Err(ReplayError::TooManyTokens);
                }
                return Ok(StepAction::Ask(step.token.clone()));
            }
            Op::Query => return Ok(StepAction::Query),
            Op::State => return Ok(StepAction::Nothing),
            Op::Open => return Ok(StepAction::Open(step.open_ms.map(Duration::from_millis))),
            Op::HalfOpen => return Ok(StepAction::HalfOpen),
            Op::Close => return Ok(StepAction::Operate(Action::ForceClose(None))),
            Op::Reset => return Ok(StepAction::Operate(Action::Reset(None))),
            Op::ForceOpen => return Ok(StepAction::Operate(Action::ForceOpen(local_override(step.for_ms)))),
            Op::Disable => return Ok(StepAction::Operate(Action::Disable(local_override(step.for_ms)))),
            Op::MetricsOnly => return Ok(StepAction::Operate(Action::MetricsOnly(local_override(step.for_ms)))),
        };
        let duration = step.duration_ms.map(Duration::from_millis).or_else(|| self.default_duration(step.op));
        let call = Call { kind, duration, ..Call::of(outcome) };
        match &step.token {
            None => Ok(StepAction::AskAndReport(call)),
            Some(token) => match self.tokens.get(token) {
                Some(permit) => Ok(StepAction::Report(*permit, call)),
                None => Err(ReplayError::UnknownToken(token.clone())),
            },
        }
    }

    /// The default duration of a call. For a slow call, it is long enough to count as slow.
    fn default_duration(&self, op: Op) -> Option<Duration> {
        let limit = self.config.policy_of(&self.service).conditions.slow_call_duration;
        (op == Op::Slow).then(|| limit + Duration::from_millis(1))
    }

    fn act(&mut self, action: &StepAction) -> Option<bool> {
        let service = self.service.clone();
        let name = service.as_str();
        match action {
            StepAction::Nothing => None,
            StepAction::Ask(token) => {
                let (allowed, permit) = self.ask(Holder::User(0));
                if let Some(token) = token {
                    self.tokens.insert(token.clone(), permit);
                }
                Some(allowed)
            }
            StepAction::AskAndReport(call) => {
                let (allowed, permit) = self.ask(Holder::User(0));
                self.report(permit, call);
                Some(allowed)
            }
            StepAction::Report(permit, call) => {
                self.report(*permit, call);
                None
            }
            StepAction::Query => self.with_context(|registry, context| {
                registry.query(context.now, context.caller, name, context.policies).ok().map(|verdict| verdict.is_ok())
            }),
            StepAction::Open(wait) => {
                self.with_context(|registry, context| registry.open(context, name, *wait).ok().and(None))
            }
            StepAction::HalfOpen => {
                self.with_context(|registry, context| registry.half_open(context, name).ok().and(None))
            }
            StepAction::Operate(action) => {
                self.with_context(|registry, context| registry.operate(context, name, action.clone()).ok().and(None))
            }
        }
    }

    /// Whether the call may go ahead, and its permit; at the agent's limit it may without one.
    fn ask(&mut self, holder: Holder) -> (bool, Option<PermitId>) {
        let (service, source) = (self.service.clone(), self.source);
        self.with_context(|registry, context| {
            let ask = Ask { service: service.as_str(), holder, timeout: None, is_picked: false, source };
            match registry.acquire(context, ask) {
                Ok(Answer::Granted(granted)) => (true, Some(granted.permit)),
                Ok(Answer::Untracked) => (true, None),
                Ok(Answer::Rejected(_)) | Err(_) => (false, None),
            }
        })
    }

    fn report(&mut self, permit: Option<PermitId>, call: &Call) {
        if let Some(permit) = permit {
            // An expired permit is unknown and no longer counts.
            self.with_context(|registry, context| registry.report(context, permit, call).ok());
        }
    }

    fn with_context<T>(&mut self, act: impl FnOnce(&mut Registry, &mut Context<'_>) -> T) -> T {
        let (now, caller) = (self.now, Caller::User(0));
        let enforced = Enforced(self.config);
        let policies: &dyn PolicyResolver = if self.enforces_all { &enforced } else { self.config };
        let done = act(&mut self.registry, &mut Context { now, caller, rng: &mut self.rng, policies });
        // A replay discards the effects.
        *self.registry.effects() = Effects::default();
        done
    }

    fn outcomes(&self, step: &Step, allowed: Option<bool>) -> Outcomes {
        let (at_ms, op) = (step.at_ms, step.op);
        let Some(view) = self.registry.services().view(self.service.as_str()) else {
            let state = StateKind::Closed.as_str();
            let (failure_rate_pct, retry_after_ms, reason) = (None, None, None);
            return Outcomes {
                at_ms,
                op,
                allowed,
                state,
                total: 0,
                failed: 0,
                slow: 0,
                failure_rate_pct,
                retry_after_ms,
                reason,
            };
        };
        let breaker = &view.breaker;
        let tally = breaker.tally(self.now);
        let counts = tally.counts();
        let in_half_open = breaker.state().kind() == StateKind::HalfOpen;
        let minimum = if in_half_open { 1 } else { breaker.policy().minimum_throughput };
        Outcomes {
            at_ms,
            op,
            allowed,
            state: breaker.state().kind().as_str(),
            total: counts.total,
            failed: counts.failed,
            slow: counts.slow,
            failure_rate_pct: Rate::of(counts.failed, counts.total).filter(|_| counts.total >= minimum).map(percent),
            retry_after_ms: breaker
                .state()
                .open_until()
                .map(|until| u64::try_from(until.since(self.now).as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)),
            reason: breaker.reason().map(ToString::to_string),
        }
    }
}

/// What a step asks for.
enum StepAction {
    Nothing,
    Ask(Option<String>),
    AskAndReport(Call),
    Report(Option<PermitId>, Call),
    Query,
    Open(Option<Duration>),
    HalfOpen,
    Operate(Action),
}

/// Numbers are the same by value: `50` and `50.0`.
fn same(a: &Value, b: &Value) -> bool {
    match (a.as_f64(), b.as_f64()) {
        (Some(a), Some(b)) => a == b,
        _ => a == b,
    }
}

/// Whole percents as whole numbers.
fn percent(rate: Rate) -> Number {
    match rate.ppm() % 10_000 {
        0 => Number::from(rate.ppm() / 10_000),
        _ => Number::from_f64(f64::from(rate.ppm()) / 10_000.0).unwrap_or_else(|| Number::from(0)),
    }
}

/// Most tokens remembered, used or not: hours of a recording, about 200 MB with UUIDs.
const TOKENS_MAX: usize = 1_000_000;

#[cfg(test)]
mod tests;
