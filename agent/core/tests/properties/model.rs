//! A breaker in obvious lines: lists instead of counters, recomputed at every question.
//!
//! It has no jitter (the backoff has laws of its own) and one service. What it must agree with is the registry: answers,
//! states, reasons, counts, and when each change happened.

use std::time::Duration;

use breaker_core::breaker::Admission;
use breaker_core::breaker::state::StateKind;
use breaker_core::calls::counts::AVERAGE_MAX;
use breaker_core::outcome::Outcome;
use breaker_core::policy::{AfterMaxWait, Policy, Rate, Verdict, WindowShape};
use breaker_core::services::OpenEnds;
use breaker_core::services::permits::PermitId;
use breaker_core::time::MonoTime;

use crate::conditions::{Done, conditions};

/// The holder that disconnects after acquiring, and may return to report. All others stay connected.
pub(crate) const DETACHED: u64 = 2;

#[derive(Clone, Debug)]
pub(crate) struct Out {
    pub(crate) id: PermitId,
    pub(crate) holder: u64,
    generation: u64,
    since: MonoTime,
    until: MonoTime,
    how: Admission,
    probe: bool,
    /// Another probe may go in its place.
    overdue: bool,
    used: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Model {
    policy: Policy,
    open_ends: OpenEnds,
    pub(crate) state: StateKind,
    /// Of Open, HalfOpen or an operator's state.
    pub(crate) until: Option<MonoTime>,
    /// Open expired without demand.
    missed: bool,
    /// HalfOpen began because an override ended.
    released: bool,
    told: bool,
    generation: u64,
    calls: Vec<(MonoTime, Done)>,
    probes: Vec<Done>,
    /// Probes whose answers were ignored.
    answered: u64,
    run: u64,
    /// When the last of that row ended.
    failed_at: MonoTime,
    /// How long answers took.
    answers_ms: Vec<u64>,
    /// The length and the start of the run of abandoned calls.
    abandoned: (u32, MonoTime),
    succeeded_at: MonoTime,
    /// Timeouts since then.
    timeouts: u32,
    /// The service's usual 99th percentile and median, and the longest usual pause between its successes. They have their
    /// own tests, so the model is given them.
    pub(crate) usual_p99: Duration,
    pub(crate) usual_median: Option<Duration>,
    pub(crate) success_gap: Option<Duration>,
    /// The first and the latest of the timeouts that were excused as too short.
    excused: Option<(MonoTime, MonoTime)>,
    /// The latest failure that was no such timeout.
    failed_otherwise_at: MonoTime,
    left_closed_at: MonoTime,
    entered: MonoTime,
    /// For each condition, since when it holds.
    since: Vec<Option<MonoTime>>,
    trips: u32,
    healthy_since: Option<MonoTime>,
    last_wait: Option<Duration>,
    refusals: u64,
    asked: Option<MonoTime>,
    pub(crate) permits: Vec<Out>,
    pub(crate) changes: Vec<(MonoTime, StateKind, StateKind, &'static str)>,
    pub(crate) exceeded: Vec<&'static str>,
}

/// What became of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disposition {
    Counted,
    Dropped,
    Unknown,
}

impl Model {
    pub(crate) fn new(policy: Policy, open_ends: OpenEnds) -> Self {
        Self {
            policy,
            open_ends,
            state: StateKind::Closed,
            until: None,
            missed: false,
            released: false,
            told: false,
            generation: 0,
            calls: Vec::new(),
            probes: Vec::new(),
            answered: 0,
            run: 0,
            failed_at: MonoTime::START,
            answers_ms: Vec::new(),
            abandoned: (0, MonoTime::START),
            succeeded_at: MonoTime::START,
            timeouts: 0,
            usual_p99: Duration::ZERO,
            usual_median: None,
            success_gap: None,
            excused: None,
            failed_otherwise_at: MonoTime::START,
            left_closed_at: MonoTime::START,
            entered: MonoTime::START,
            since: vec![None; 8],
            trips: 0,
            healthy_since: None,
            last_wait: None,
            refusals: 0,
            asked: None,
            permits: Vec::new(),
            changes: Vec::new(),
            exceeded: Vec::new(),
        }
    }

    pub(crate) fn live(&self, now: MonoTime) -> Vec<Done> {
        let in_time = |at: MonoTime| match self.policy.window {
            WindowShape::Count { .. } => true,
            WindowShape::Time { bucket, buckets } => {
                let number = |at: MonoTime| u128::from(at.as_nanos()) / bucket.as_nanos();
                number(at) + buckets as u128 > number(now)
            }
        };
        let mut live: Vec<Done> = self.calls.iter().filter(|(at, _)| in_time(*at)).map(|(_, call)| *call).collect();
        if let WindowShape::Count { size } = self.policy.window {
            live.drain(..live.len().saturating_sub(size));
        }
        if self.state == StateKind::HalfOpen { self.probes.clone() } else { live }
    }

    pub(crate) fn out(&self) -> u64 {
        let mine =
            |permit: &&Out| permit.probe && !permit.used && !permit.overdue && permit.generation == self.generation;
        self.permits.iter().filter(mine).filter(|permit| permit.how == Admission::Allowed).count() as u64
    }

    fn free(&self) -> u64 {
        let (Verdict::Permits(limit) | Verdict::Successes(limit)) = self.policy.half_open.verdict;
        limit.saturating_sub(self.out() + self.probes.len() as u64)
    }

    /// The failures in a row, unless a breaker opened by the last of them would be probing by now.
    fn row(&self, now: MonoTime) -> u64 {
        let healthy = self.healthy_since.map_or(0, |since| now.since(since).as_millis() / self.recovery_ms());
        let would_last = self.formula(self.trips.saturating_sub(healthy as u32) + 1).0;
        if now.since(self.failed_at) < would_last { self.run } else { 0 }
    }

    fn recovery_ms(&self) -> u128 {
        self.policy.recovery_timeout.as_millis()
    }

    /// Returns how long the n-th trip in a row lasts, and the number of the first trip that lasts as long.
    fn formula(&self, trips: u32) -> (Duration, u32) {
        let mut formula = self.policy.recovery_timeout;
        let mut steps = 1;
        while steps < trips && formula < self.policy.backoff.max {
            formula = (formula * self.policy.backoff.multiplier_milli / 1_000).min(self.policy.backoff.max);
            steps += 1;
        }
        (formula, steps)
    }

    /// The first condition that has held for long enough.
    fn look(&mut self, now: MonoTime, row: u64) -> Option<&'static str> {
        let error_rate = self.policy.conditions.error_rate;
        let minimum = self.policy.minimum_throughput;
        let local_override = conditions(&self.policy, &self.live(now), row, minimum, error_rate);
        let asked = self.policy.conditions.sustained.unwrap_or_default();
        for (since, holds) in self.since.iter_mut().zip(&local_override) {
            *since = holds.map(|_| since.unwrap_or(now));
        }
        let long = self.since.iter().map(|since| since.is_some_and(|since| now.since(since) >= asked));
        local_override.iter().zip(long).find_map(|(holds, long)| holds.filter(|_| long))
    }

    fn enter(&mut self, now: MonoTime, to: StateKind, until: Option<MonoTime>, why: &'static str) {
        let from = self.state;
        let leaves_closed = from == StateKind::Closed && to != from;
        if let Some(since) = self.healthy_since.take_if(|_| leaves_closed) {
            let healthy = now.since(since).as_millis() / self.policy.recovery_timeout.as_millis();
            self.trips = self.trips.saturating_sub(healthy as u32);
        }
        if leaves_closed {
            self.left_closed_at = now;
        }
        (self.state, self.until) = (to, until);
        if from != to {
            self.generation += 1;
            self.entered = now;
            self.since = vec![None; 8];
            (self.missed, self.told) = (false, false);
            self.released = why == "operator_hold_over";
            self.probes.clear();
            self.answered = 0;
            self.changes.push((now, from, to, why));
            if to == StateKind::Closed {
                self.healthy_since = Some(now);
            }
        }
    }

    fn empty(&mut self) {
        self.calls.clear();
        self.run = 0;
        self.since = vec![None; 8];
    }

    fn close(&mut self, now: MonoTime, why: &'static str) {
        self.empty();
        self.enter(now, StateKind::Closed, None, why);
    }

    pub(crate) fn open(&mut self, now: MonoTime, wait: Option<Duration>, why: &'static str) {
        if self.state == StateKind::Open {
            return;
        }
        self.enter(now, StateKind::Open, None, why);
        let (formula, steps) = self.formula(self.trips + 1);
        self.trips = steps;
        let wait = wait.unwrap_or(formula);
        self.last_wait = Some(wait);
        self.until = Some(now + wait);
    }

    pub(crate) fn half_open(&mut self, now: MonoTime, why: &'static str) {
        if self.state != StateKind::HalfOpen {
            self.enter(now, StateKind::HalfOpen, Some(now + self.policy.half_open.max_wait), why);
        }
    }

    pub(crate) fn force(&mut self, now: MonoTime, state: StateKind, until: Option<MonoTime>) {
        if state == StateKind::MetricsOnly && self.state != state {
            self.empty();
        }
        self.enter(now, state, until, "operator");
    }

    pub(crate) fn force_close(&mut self, now: MonoTime, reset: bool) {
        self.close(now, "operator");
        if reset {
            (self.trips, self.healthy_since, self.last_wait) = (0, None, None);
        }
    }

    /// When something happens by itself.
    fn deadline(&self) -> Option<MonoTime> {
        let sustained = self.since.iter().flatten().min().zip(self.policy.conditions.sustained);
        let sustained = sustained.map(|(since, asked)| *since + asked);
        match self.state {
            StateKind::Closed => sustained,
            StateKind::MetricsOnly if !self.told => [self.until, sustained].into_iter().flatten().min(),
            StateKind::Open if self.open_ends == OpenEnds::OnAcquire => None,
            StateKind::Open if self.missed => self.until.map(|until| until + Duration::from_secs(3_600)),
            _ => self.until.into_iter().chain(self.unused_at()).min(),
        }
    }

    fn is_untried(&self) -> bool {
        self.state == StateKind::HalfOpen && self.released && self.probes.is_empty()
    }

    /// When it closes after an override, for lack of calls.
    fn unused_at(&self) -> Option<MonoTime> {
        let last = self.entered.max(self.asked.unwrap_or_default());
        (self.is_untried() && self.open_ends == OpenEnds::InTime).then(|| last + Duration::from_secs(10))
    }

    pub(crate) fn advance(&mut self, now: MonoTime) {
        loop {
            let overdue = |permit: &&Out| permit.probe && !permit.used && !permit.overdue && permit.until <= now;
            let lease = self.permits.iter().filter(overdue).map(|permit| permit.until).min();
            let own = self.deadline().filter(|at| *at <= now);
            match (lease, own) {
                (None, None) => return,
                (Some(at), own) if own.is_none_or(|own| at <= own) => self.lease_over(at),
                (_, Some(at)) => self.expire(at),
                (Some(_), None) => panic!("a lease is due and nothing comes before it"),
            }
        }
    }

    fn lease_over(&mut self, at: MonoTime) {
        let due = |permit: &&mut Out| permit.probe && !permit.used && !permit.overdue && permit.until == at;
        let permit = self.permits.iter_mut().find(due).expect("the caller found one");
        if permit.holder != DETACHED {
            permit.overdue = true;
            return;
        }
        permit.used = true;
        if permit.how == Admission::Allowed && permit.generation == self.generation {
            self.probed(at, Done { outcome: Outcome::Failure, ms: None, special: false }, "probe_lease_over");
        }
    }

    fn expire(&mut self, at: MonoTime) {
        let over = self.until.is_some_and(|until| at >= until);
        match self.state {
            // Nobody has asked for an hour.
            StateKind::Open if self.missed => self.close(at, "unused"),
            StateKind::HalfOpen if !over => self.close(at, "unused"),
            StateKind::Open => {
                let wanted = self.asked.is_some_and(|asked| at.since(asked) < Duration::from_secs(10));
                if wanted { self.half_open(at, "recovery_timeout_over") } else { self.missed = true }
            }
            StateKind::HalfOpen if self.policy.half_open.after_max_wait == AfterMaxWait::Closed => {
                self.close(at, "max_wait_over");
            }
            StateKind::HalfOpen if !self.is_anybody_out() && self.all_went_well() => self.close(at, "probes_succeeded"),
            StateKind::HalfOpen if !self.is_anybody_out() && self.is_untried() => self.close(at, "max_wait_over"),
            StateKind::HalfOpen => {
                let wait = self.last_wait.unwrap_or(self.policy.recovery_timeout);
                self.last_wait = Some(wait);
                self.enter(at, StateKind::Open, Some(at + wait), "max_wait_over");
            }
            StateKind::ForcedOpen => {
                self.empty();
                self.half_open(at, "operator_hold_over");
            }
            StateKind::Disabled => self.close(at, "operator_hold_over"),
            StateKind::MetricsOnly if over => self.close(at, "operator_hold_over"),
            StateKind::Closed | StateKind::MetricsOnly => self.judge(at),
            StateKind::Ramping => unreachable!("its policies have no ramp"),
        }
    }

    fn is_anybody_out(&self) -> bool {
        let mine = |permit: &Out| permit.probe && !permit.used && permit.generation == self.generation;
        self.permits.iter().any(|permit| mine(permit) && permit.how == Admission::Allowed)
    }

    /// Probes were answered, and none failed.
    fn all_went_well(&self) -> bool {
        let rates = || conditions(&self.policy, &self.probes, 0, 1, self.policy.conditions.error_rate);
        let is_borne = match self.policy.half_open.verdict {
            Verdict::Successes(_) => true,
            Verdict::Permits(_) => rates().into_iter().flatten().all(|name| name.ends_with("count")),
        };
        let all_good = self.probes.iter().all(|call| call.outcome == Outcome::Success);
        self.probes.len() as u64 + self.answered > 0 && all_good && is_borne
    }

    /// Whether ten seconds have passed and enough probes were answered, ignored answers included.
    fn has_enough_answers(&self, now: MonoTime) -> bool {
        let (Verdict::Permits(enough) | Verdict::Successes(enough)) = self.policy.half_open.verdict;
        let answered = self.probes.len() as u64 + self.answered;
        answered >= enough && now.since(self.entered) >= Duration::from_secs(10) && self.all_went_well()
    }

    fn judge(&mut self, now: MonoTime) {
        let reason = self.look(now, self.run);
        match (self.state, reason) {
            (StateKind::Closed, Some(reason)) => self.open(now, None, reason),
            (StateKind::MetricsOnly, Some(reason)) if !self.told => {
                self.told = true;
                self.exceeded.push(reason);
            }
            (StateKind::MetricsOnly, None) => self.told = false,
            _ => {}
        }
    }

    /// Asks for a call; how it is let through, if it is.
    pub(crate) fn ask(&mut self, now: MonoTime) -> Option<Admission> {
        self.advance(now);
        self.asked = Some(now);
        let open_over = self.state == StateKind::Open && self.until.is_some_and(|until| now >= until);
        let refused = match self.state {
            StateKind::Open => !open_over,
            StateKind::HalfOpen => self.free() == 0,
            StateKind::ForcedOpen => true,
            StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly => false,
            StateKind::Ramping => unreachable!("its policies have no ramp"),
        };
        if refused {
            let enforced = |refusals: u64| refusals * u64::from(self.policy.enforce.ppm()) / 1_000_000;
            self.refusals += 1;
            return (enforced(self.refusals) == enforced(self.refusals - 1)).then_some(Admission::WouldReject);
        }
        if open_over {
            self.half_open(now, "recovery_timeout_over");
        }
        Some(Admission::Allowed)
    }

    /// Notes the permit for a call that was let through.
    pub(crate) fn granted(
        &mut self,
        now: MonoTime,
        id: PermitId,
        holder: u64,
        how: Admission,
        timeout: Option<Duration>,
    ) {
        let until = now + self.policy.half_open.permit_lease.max(timeout.unwrap_or_default());
        let probe = how == Admission::Allowed && self.state == StateKind::HalfOpen;
        let (generation, since) = (self.generation, now);
        self.permits.push(Out { id, holder, generation, since, until, how, probe, overdue: false, used: false });
    }

    pub(crate) fn report(&mut self, now: MonoTime, at: usize, call: Done) -> Disposition {
        self.advance(now);
        let Out { used, holder, until, .. } = self.permits[at];
        if used || holder == DETACHED && until <= now {
            return Disposition::Unknown;
        }
        let call = self.interpret(now, call, now.since(self.permits[at].since));
        let permit = &mut self.permits[at];
        permit.used = true;
        match permit.how {
            Admission::WouldReject => Disposition::Counted,
            Admission::Allowed if permit.generation == self.generation => self.take_in(now, call),
            Admission::Allowed => late(call),
        }
    }

    pub(crate) fn report_unasked(&mut self, now: MonoTime, call: Done) -> Disposition {
        self.advance(now);
        let call = self.interpret(now, call, Duration::ZERO);
        match self.state {
            StateKind::Closed | StateKind::MetricsOnly => self.take_in(now, call),
            _ => late(call),
        }
    }

    pub(crate) fn lose(&mut self, now: MonoTime, holder: u64) {
        self.advance(now);
        // The newest first, as they are kept.
        let is_theirs = |at: &usize| self.permits[*at].holder == holder && holder != DETACHED;
        for at in (0..self.permits.len()).rev().filter(is_theirs).collect::<Vec<_>>() {
            self.report(now, at, Done { outcome: Outcome::Abandoned, ms: None, special: false });
        }
    }

    /// A timeout below half of the median does not count while other calls succeed, or if it has long been seen beside them.
    fn interpret(&mut self, now: MonoTime, call: Done, out: Duration) -> Done {
        let (second, minute) = (Duration::from_secs(1), Duration::from_secs(60));
        let is_short = call.outcome == Outcome::Timeout && call.ms.is_some_and(|ms| self.is_short(ms));
        let since = self.excused.filter(|(_, latest)| now.since(*latest) < minute).map(|(first, _)| first);
        let is_known = since.is_some_and(|since| self.succeeded_at > since + 2 * second)
            && now.since(self.succeeded_at.max(self.failed_otherwise_at)) < minute;
        let gap = self.success_gap.unwrap_or(minute).clamp(second, 15 * second);
        if is_short && (is_known || self.succeeded_at > now.before(gap)) {
            self.excused = Some((since.unwrap_or(now), now));
            return Done { outcome: Outcome::Cancelled, ..call };
        }
        let call = self.interpret_giving_up(now, call, out);
        if !is_short && matches!(call.outcome, Outcome::Timeout | Outcome::Failure | Outcome::Throttled) {
            self.failed_otherwise_at = now;
        }
        call
    }

    fn is_short(&self, ms: u64) -> bool {
        let mut last = self.answers_ms[self.answers_ms.len().saturating_sub(16)..].to_vec();
        last.sort_unstable();
        let recent = (last.len() >= 3).then(|| Duration::from_millis(last[(last.len() - 1) / 2]));
        let (median, waited) = (recent.into_iter().chain(self.usual_median).min(), Duration::from_millis(ms));
        median.is_some_and(|median| median >= Duration::from_millis(5) && waited < median / 2)
            && self.policy.timeout.is_none_or(|timeout| waited < timeout)
    }

    /// What a caller's giving up means: a timeout after three times what calls usually take, or less in a run or a probe.
    fn interpret_giving_up(&mut self, now: MonoTime, call: Done, out: Duration) -> Done {
        if call.outcome == Outcome::Success {
            (self.succeeded_at, self.timeouts) = (now, 0);
        }
        self.timeouts += u32::from(call.outcome == Outcome::Timeout);
        if matches!(call.outcome, Outcome::Success | Outcome::Ignored) {
            self.abandoned.0 = self.abandoned.0.saturating_sub(3);
        }
        match (call.outcome, call.ms) {
            (Outcome::Success | Outcome::Ignored, Some(ms)) => self.answers_ms.push(ms),
            (Outcome::Abandoned, ms) => {
                let waited = ms.unwrap_or(out.as_millis() as u64);
                let mut last = self.answers_ms[self.answers_ms.len().saturating_sub(16)..].to_vec();
                last.sort_by(|a, b| b.cmp(a));
                let usual = |times: u64| match last[..] {
                    [] => 100,
                    [longest, ..] if last.len() < 8 => (longest * times).max(100),
                    _ => (last[2] * times).max(25),
                };
                let began = now.before(Duration::from_millis(waited));
                let is_probe = self.state == StateKind::HalfOpen && began >= self.left_closed_at.max(self.succeeded_at);
                let (is_unusual, (run, since)) = (waited >= usual(3) || waited * 2 >= usual(1) * 3, self.abandoned);
                let lasted = began.since(since).as_millis() as u64;
                let is_busy = run >= 20 || waited * u64::from(run) >= 2 * lasted;
                let is_in_run = is_unusual && run >= 3 && lasted >= if is_busy { 450 } else { 2_000 };
                if is_unusual {
                    self.abandoned = ((run + 1).min(40), if run == 0 { began } else { since });
                }
                let is_long = waited >= usual(3) && (waited >= 450 || self.state != StateKind::Closed);
                let is_burst = self.timeouts >= 3 && self.succeeded_at > began + Duration::from_millis(usual(3));
                let is_answering = self.state == StateKind::Closed && self.succeeded_at > began;
                let is_usual = is_answering && Duration::from_millis(waited) <= self.usual_p99 * 3 / 2;
                let hangs = !is_burst && (is_long && !is_usual || is_in_run || is_probe && waited > usual(1));
                self.timeouts += u32::from(hangs);
                let outcome = if hangs { Outcome::Timeout } else { Outcome::Cancelled };
                return Done { outcome, ms: Some(waited), ..call };
            }
            _ => {}
        }
        call
    }

    fn take_in(&mut self, now: MonoTime, call: Done) -> Disposition {
        let counts = !matches!(call.outcome, Outcome::Ignored | Outcome::Cancelled);
        match self.state {
            StateKind::HalfOpen if counts => self.probed(now, call, "probe_failed"),
            StateKind::HalfOpen if call.outcome == Outcome::Ignored => {
                self.answered += 1;
                if self.has_enough_answers(now) {
                    self.close(now, "probes_succeeded");
                }
            }
            StateKind::Closed | StateKind::MetricsOnly if counts => self.record(now, call),
            _ => {}
        }
        Disposition::Counted
    }

    fn record(&mut self, now: MonoTime, call: Done) {
        let took = Duration::from_millis(call.ms.unwrap_or(0)).min(AVERAGE_MAX);
        let begun = now.before(took);
        if self.look(now, self.row(begun)).is_none() {
            self.told = false;
        }
        self.calls.push((now, call));
        match call.outcome {
            Outcome::Failure | Outcome::Timeout => (self.run, self.failed_at) = (self.row(begun) + 1, now),
            Outcome::Success => self.run = 0,
            Outcome::Throttled | Outcome::Ignored | Outcome::Cancelled | Outcome::Abandoned => {}
        }
        self.judge(now);
    }

    fn probed(&mut self, now: MonoTime, call: Done, if_failed: &'static str) {
        self.probes.push(call);
        let (probes, error_rate) = (self.probes.clone(), self.policy.conditions.error_rate);
        let against = match self.policy.half_open.verdict {
            Verdict::Successes(_) => (call.outcome != Outcome::Success).then_some(if_failed),
            Verdict::Permits(n) if (probes.len() as u64) < n => None,
            Verdict::Permits(_) => {
                let local_override = conditions(&self.policy, &probes, 0, 1, error_rate.or(Some(Rate::percent(50))));
                local_override.into_iter().flatten().find(|name| !name.ends_with("count"))
            }
        };
        let (Verdict::Permits(enough) | Verdict::Successes(enough)) = self.policy.half_open.verdict;
        match against {
            Some(reason) => self.open(now, None, reason),
            None if probes.len() as u64 >= enough || self.has_enough_answers(now) => {
                self.close(now, "probes_succeeded");
            }
            None => {}
        }
    }
}

fn late(call: Done) -> Disposition {
    match call.outcome {
        Outcome::Ignored | Outcome::Cancelled => Disposition::Counted,
        _ => Disposition::Dropped,
    }
}
