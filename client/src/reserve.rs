//! The rule that keeps a slow service from taking the last workers of a pool.
//!
//! This module is the specification for all five libraries, which check their ports with `tests/data/reserve_vectors.json`.
//! It is pure: times are durations since any fixed moment. The agent uses it for pools of several processes.
//!
//! It counts requests, not their calls ([`Usage`]). A *service* is the first segment of a name, and the names of one
//! service are *siblings*. An answer is *in time* if it and the mean of its name's latest calls are within 100 ms, or three
//! times the service's usual latency.
//!
//! 1. **A service may hold three workers for each spare one.** Alone, its *share* is 2 of 3 workers, 24 of 32, or 150
//!    of 200. A name that keeps answering in time, or has no call in flight, gets seven for each spare one: 28 of 32.
//! 2. **Beyond that, a call waits** for another to end.
//! 3. **If no answer comes in time within the *patience***, which is 3 s or four times the usual latency, the waiting calls
//!    are rejected with the code `pool_full`. So are later calls without room, until one does. Probes pass at doubling
//!    intervals.
//! 4. **The patience is spent once in a hang**, because waiting calls hold workers too. An answer in time shortens
//!    the wait only [by its part](Reserve::after_answer). After a rejection, calls wait only as long as such an answer can take.
//!    That lasts for 10 s, which begin again when a call ends that was in flight at the rejection.
//! 5. **More requests than workers are a *crowd*.** It shows that the size is not that of a thread pool, so no worker
//!    needs a reserve. A name is then held back only while it does not answer and a sibling does.
//! 6. **Scopes whose parallel calls outnumber the workers pass** while their name answers slowly, but within 1.5 s or eight
//!    times the usual latency, and has not been rejected. So does a sibling with no call in flight.
//!
//! A single worker has no reserve, and a batch job may [fill the pool](Reserve::may_fill). [`Reserve::admit`] lists the
//! steps. A service's own pool comes first (`reserve/service_pool.rs`), and `pool.rs` says when the rules apply.

mod queue;
pub mod scopes;
mod service_pool;
mod usage;

use std::time::Duration;

use self::queue::Queue;
pub(crate) use self::service_pool::{Connections, PooledName, ServicePool};
pub use self::usage::Usage;
use crate::wire::micros;
use crate::wire::workers::Learned;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Allow,
    /// Ask again when a call of the pool arrives or ends, and at the latest at this time.
    WaitUntil(Duration),
    Reject,
}

/// How a call ended. A cancelled one says nothing about its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A success or an ignored answer.
    Answer,
    /// A failure, a timeout, a throttled or an abandoned call.
    Error,
}

/// What is known of the program that makes a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The pool is that of a detected web server.
    Server,
    /// The call has the `wait` of a job, or the pool's size is only a default.
    Job,
    /// The size is stated. A call in a request scope then counts as a server's.
    Unknown,
}

/// What one pool knows about one service, with all names below it.
#[derive(Clone, Debug, Default)]
pub struct Reserve {
    pub is_task_queue: bool,
    /// The number of answers in the two means: of the latency, and of the share that ended during a shortage.
    samples: u32,
    usual: Duration,
    usual_shortage: f64,
    next_sample_at: Duration,
    /// When the latest of the first samples ended. Calls that began earlier count too, because fast ones end first.
    first_until: Duration,
    /// Until when calls wait for the agent's first reply; zero once it has come.
    agent_due: Option<Duration>,
    /// When the first call came, and whether the share filled at once, as it does when a batch job starts.
    first_call_at: Option<Duration>,
    has_filled_at_once: bool,
    /// Until when the patience is spent, and when a wait last ended without room.
    hang_until: Duration,
    rejected_at: Duration,
    /// Whether the latest call was slow and got no answer.
    has_hung: bool,
    /// Until when a slow fan-out in scopes may exceed the share.
    fan_out_until: Duration,
    queue: Option<Queue>,
    /// The `prompt_at` of the last two names that answered in time, the latest first.
    prompt_at: [Option<Duration>; 2],
    shortage: Option<Shortage>,
}

/// What one pool knows about one name.
#[derive(Clone, Debug, Default)]
pub struct Endpoint {
    /// The moving average of the latest durations.
    recent: Duration,
    /// When it last answered in time.
    prompt_at: Option<Duration>,
    /// Until when it counts as having a call in flight, because it has been slow.
    suspect_until: Duration,
    /// Whether the larger share applies, because it answers in time during a shortage.
    is_extended: bool,
    /// When it last answered at any speed, and until when that shows that it keeps answering through a shortage.
    answered_at: Duration,
    answering_until: Duration,
    /// Until when calls wait for its next answer.
    answer_due: Option<Duration>,
    /// Whether a call has been rejected since it last answered in time.
    is_rejected: bool,
    shortage: Option<Shortage>,
    /// For calls without a scope, and for those with one. They last until its service has room, and its wait is over.
    crowds: [Option<Crowd>; 2],
}

#[derive(Clone, Copy, Debug)]
struct Shortage {
    since: Duration,
    last_sent: Duration,
    /// When it ends, unless a call lacks room before then. An answer in time sets this, and waiting calls then ask again.
    ends_at: Option<Duration>,
}

/// What is known of a crowd.
#[derive(Clone, Copy, Debug, Default)]
struct Crowd {
    /// Whether a sibling has answered in time while the name waited.
    is_overtaken: bool,
    is_fan_out: bool,
}

/// Returns the service of a name.
#[must_use]
pub fn service_of(name: &str) -> &str {
    name.split_once('/').map_or(name, |(service, _)| service)
}

impl Learned {
    /// Limits a client's values to those that a pool can learn.
    #[must_use]
    pub fn bounded(self) -> Self {
        Self {
            samples: self.samples.min(SAMPLES_MAX),
            latency_us: self.latency_us.min(u32::MAX.into()),
            shortage_ppm: self.shortage_ppm.min(MILLION as u32),
        }
    }
}

impl Endpoint {
    /// Returns until when a call waits for the name's next answer, if the waiting requests fit the share.
    fn awaits_answer(&mut self, now: Duration, requests: Usage) -> Option<Duration> {
        let fits = !self.is_rejected && requests.with_more(requests.own_waiting).has_room();
        fits.then(|| *self.answer_due.get_or_insert(now + SILENCE_MAX)).filter(|due| now < *due)
    }

    fn as_suspect(&self, now: Duration, usage: Usage) -> Usage {
        Usage { own: usage.own.max((now < self.suspect_until).into()), ..usage }
    }

    fn has_crowd(&self) -> bool {
        self.crowds.iter().any(Option::is_some)
    }

    fn review_crowds(&mut self, usage: Usage) {
        if usage.alone().has_room() && usage.own_waiting == 0 && self.shortage.is_none() {
            self.crowds = [None; 2];
        }
    }
}

impl Shortage {
    fn lasts(self, now: Duration) -> bool {
        self.ends_at.is_none_or(|at| now < at)
    }

    fn probe_due(self, late: Duration) -> Duration {
        self.last_sent + self.last_sent.saturating_sub(self.since).max(late * 2)
    }
}

impl Reserve {
    /// Returns what the agent keeps for later processes.
    #[must_use]
    pub fn learned(&self) -> Learned {
        let shortage_ppm = (self.usual_shortage * MILLION).round() as u32;
        Learned { samples: self.samples, latency_us: micros(self.usual), shortage_ppm }
    }

    /// Takes what the agent knows, if this is its first reply and it knows more.
    pub fn adopt(&mut self, learned: Learned) {
        if self.agent_due.replace(Duration::ZERO) != Some(Duration::ZERO) && learned.samples > self.samples {
            (self.samples, self.usual) = (learned.samples.min(SAMPLES_MAX), Duration::from_micros(learned.latency_us));
            self.usual_shortage = f64::from(learned.shortage_ppm) / MILLION;
            self.first_until = Duration::ZERO;
        }
    }

    /// Returns until when a call waits for that reply. This comes before [`Reserve::admit`], in any mode. A new process
    /// would otherwise give all its workers to the requests that have queued up for it.
    pub fn awaits_agent(&mut self, now: Duration, usage: Usage) -> Option<Duration> {
        self.follow_start(now, usage);
        let is_needed = self.samples == 0 && !usage.has_room() && !usage.has_call;
        is_needed.then(|| *self.agent_due.get_or_insert(now + AGENT_WAIT)).filter(|due| now < *due)
    }

    /// Decides a call. After the first one, a caller may skip this while the pool, with that call, is at most half full.
    pub fn admit(&mut self, endpoint: &mut Endpoint, now: Duration, usage: Usage, role: Role) -> Admission {
        self.follow_start(now, usage);
        // Its request holds a worker already.
        if usage.has_call {
            return Admission::Allow;
        }
        let queue = self.follow_queue(endpoint, now, usage);
        let usage = usage.without_background();
        // A reserve would only slow down a batch job or a crowd.
        let role = if role == Role::Unknown && usage.is_scoped { Role::Server } else { role };
        if self.passes_in_crowd(endpoint, now, usage, queue) || self.may_fill(endpoint, now, role) {
            return Admission::Allow;
        }
        // Parallel calls that are slow but answered do not hang, so the wait begins again.
        if self.passes_as_slow_fan_out(endpoint, now, usage) {
            (self.shortage, endpoint.shortage) = (None, None);
            return Admission::Allow;
        }
        // Within its share, it leaves workers to the others.
        let (requests, usage) = (usage, self.count(endpoint, now, usage));
        let (strict, may_extend) = self.share(endpoint, now, usage);
        if strict.has_room() || may_extend && strict.has_extended_room() {
            return Admission::Allow;
        }
        // If only parallel calls are in its way, their first answer shows that they are not locked.
        if let Some(until) = (usage.own > requests.own).then(|| endpoint.awaits_answer(now, requests)).flatten() {
            return Admission::WaitUntil(until);
        }
        // A pause costs no call. If slow answers have ended it, the next calls get their time too.
        let shortages = self.begin_shortage(endpoint, now, usage);
        let since = shortages[0].since.min(shortages[1].since);
        let wait_ends = since + self.wait(now);
        let next_answer_due = endpoint.answered_at.min(wait_ends) + self.slow();
        let deadline = if now < self.hang_until { wait_ends } else { wait_ends.max(next_answer_due) };
        if now < deadline {
            let is_settling = now < queue.settles_at;
            return Admission::WaitUntil(if is_settling { queue.settles_at.min(deadline) } else { deadline });
        }
        // A probe notices a recovery while the earlier calls are stuck. The calls that have waited must not all become one.
        let is_due =
            now >= since + self.patience() + self.late() && shortages.iter().all(|of| now >= of.probe_due(self.late()));
        endpoint.is_extended &= self.has_just_answered(endpoint, now);
        if strict.has_extended_room() && is_due {
            return Admission::Allow;
        }
        (self.next_sample_at, endpoint.is_rejected) = (now + HANG_LINGERS, true);
        self.reject(now)
    }

    /// Returns how long calls wait for room.
    #[must_use]
    pub fn wait(&self, now: Duration) -> Duration {
        if now < self.hang_until && !self.is_task_queue { self.slow() } else { self.patience() }
    }

    /// Returns the new start of a wait after an answer in time, unless that ends the wait. It was one of `held` calls.
    ///
    /// If all calls answer, they move the start twice as fast as time passes. If most of them hang, the few that answer cannot
    /// keep a queue of waiting calls from being rejected.
    #[must_use]
    pub fn after_answer(&self, since: Duration, now: Duration, took: Duration, held: u32) -> Option<Duration> {
        let since = since.max(now.saturating_sub(self.wait(now) * 2)) + took * ANSWER_WEIGHT / held;
        (since < now && !self.is_task_queue).then_some(since)
    }

    /// Records that such a wait has ended without room.
    pub fn reject(&mut self, now: Duration) -> Admission {
        (self.rejected_at, self.hang_until) = (now, now + HANG_LINGERS);
        Admission::Reject
    }

    /// Records that the breaker has allowed the call too. It matters only during a shortage.
    pub fn record_sent(&mut self, endpoint: &mut Endpoint, now: Duration) {
        self.shortage.iter_mut().chain(&mut endpoint.shortage).for_each(|shortage| shortage.last_sent = now);
    }

    /// Records the end of a call.
    pub fn record_end(&mut self, endpoint: &mut Endpoint, now: Duration, usage: Usage, ending: Ending, took: Duration) {
        endpoint.review_crowds(usage);
        let is_answer = ending == Ending::Answer;
        let is_short = self.shortage.is_some() || !self.as_connections(endpoint, now, usage).has_room();
        let is_crowded = endpoint.has_crowd() || self.queue.is_some_and(|queue| queue.peak > 0);
        let fills_pool = !is_crowded && if usage.may_hold_connections() { !usage.has_room() } else { is_short };
        let is_first = is_answer && (self.samples == 0 || self.samples < FIRST_SAMPLES && !self.has_rejected(now));
        if is_first {
            self.first_until = now;
        }
        if is_first || is_answer && now.saturating_sub(took) < self.first_until {
            self.learn(now, took, fills_pool);
        }
        let slow = self.slow();
        endpoint.recent = (endpoint.recent * 7 + took.min(slow * 4)) / 8;
        self.has_hung = !is_answer && took > slow;
        // In a partial hang, the room that stuck calls leave can take longer to fill again.
        if now < self.hang_until.min(self.rejected_at + took) {
            self.hang_until = now + HANG_LINGERS;
        }
        // A service that usually fills the pool is in a rush, and may answer more slowly than at its start.
        let is_excused = is_answer && (self.is_task_queue || self.usual_shortage > USUALLY && took <= self.patience());
        let is_slow = !is_excused && (self.has_hung || endpoint.recent > slow);
        if is_answer && now >= self.next_sample_at && !(is_slow && is_short) {
            self.learn(now, took.min(slow), fills_pool);
        }
        endpoint.suspect_until = if is_slow { now + took } else { Duration::ZERO };
        let is_needed = is_short || endpoint.shortage.is_some();
        if is_answer {
            let is_awaited = endpoint.answer_due.take().is_some() || is_needed || usage.is_wide();
            endpoint.answering_until = if is_awaited { now + took.max(slow) } else { Duration::ZERO };
            endpoint.answered_at = now;
        }
        // A crowd of slow calls has been served, so the next one may wait again.
        if is_answer && endpoint.has_crowd() && !endpoint.is_rejected && usage.own + usage.own_waiting == 0 {
            (self.shortage, endpoint.shortage, endpoint.crowds) = (None, None, [None; 2]);
        }
        if is_excused || !is_slow && took <= slow {
            endpoint.is_extended = is_needed;
            endpoint.shortage = endpoint.shortage.filter(|of| of.lasts(now)).and_then(|of| {
                let since = self.after_answer(of.since, now, took, usage.endpoint + 1)?;
                Some(Shortage { since, ends_at: of.ends_at.or(Some(now + SLOW_MIN)), ..of })
            });
            (self.shortage, endpoint.is_rejected) = (None, false);
            (self.prompt_at, endpoint.prompt_at) = ([Some(now), self.sibling_prompt_at(endpoint)], Some(now));
        } else if is_slow && self.prompt_at.contains(&endpoint.prompt_at) {
            self.prompt_at = [self.sibling_prompt_at(endpoint), None];
        }
    }

    /// Whether a name may fill the pool, which it never may in a server or after a call has failed slowly. Otherwise it may
    /// if its service usually does so, or if it works off the backlog of a task queue.
    ///
    /// Before the first answer, a job may too. So may a program that has filled the share at once, until the patience ends.
    #[must_use]
    pub fn may_fill(&self, endpoint: &Endpoint, now: Duration, role: Role) -> bool {
        let role = if self.is_task_queue { Role::Job } else { role };
        let is_starting = self.has_filled_at_once && self.first_call_at.is_some_and(|at| now < at + self.patience());
        let is_new = self.samples == 0 && (role == Role::Job || is_starting);
        let has_backlog = self.is_task_queue && endpoint.is_extended;
        role != Role::Server && !self.has_hung && (is_new || self.usual_shortage > USUALLY || has_backlog)
    }

    /// Whether calls to a name have just been rejected, and it has not answered in time since.
    #[must_use]
    pub fn is_rejecting(&self, endpoint: &Endpoint, now: Duration) -> bool {
        endpoint.shortage.is_some() && self.has_rejected(now)
    }

    /// The duration beyond which a call is late.
    #[must_use]
    pub fn late(&self) -> Duration {
        (self.usual * LATE_FACTOR).max(if self.is_task_queue { TASK_PATIENCE } else { LATE_MIN })
    }

    pub(crate) fn slow(&self) -> Duration {
        (self.usual * SLOW_FACTOR).max(SLOW_MIN)
    }

    fn patience(&self) -> Duration {
        self.late().max(PATIENCE_MIN)
    }

    fn has_rejected(&self, now: Duration) -> bool {
        self.next_sample_at > now + SAMPLE_EVERY
    }

    fn follow_start(&mut self, now: Duration, usage: Usage) {
        self.has_filled_at_once |= now < *self.first_call_at.get_or_insert(now) + AGENT_WAIT && !usage.has_room();
    }

    fn follow_queue(&mut self, endpoint: &mut Endpoint, now: Duration, usage: Usage) -> Queue {
        endpoint.review_crowds(usage);
        if usage.own < usage.workers && usage.own_waiting == 0 && self.shortage.or(endpoint.shortage).is_none() {
            self.queue = None;
        }
        let queue = self.queue.get_or_insert(Queue::new(now));
        queue.follow(now, usage);
        *queue
    }

    /// In a crowd, the size may be that of a connection pool. So a name that does not answer leaves room to a healthy
    /// sibling, unless its calls are a fan-out, which ends by itself.
    fn passes_in_crowd(&self, endpoint: &mut Endpoint, now: Duration, usage: Usage, queue: Queue) -> bool {
        let kind = usize::from(usage.is_scoped);
        // Calls add up during any long wait, so a crowd must show early.
        let begins = usage.is_crowded() && endpoint.shortage.is_none_or(|of| now < of.since + self.late());
        let crowd = endpoint.crowds[kind].or(begins.then(Crowd::default));
        let Some(mut crowd) = crowd.filter(|_| !endpoint.is_rejected) else { return false };
        let since = self.shortage.iter().chain(&endpoint.shortage).map(|of| of.since).min().unwrap_or(now);
        crowd.is_overtaken |= self.sibling_prompt_at(endpoint) > Some(since + self.slow());
        crowd.is_fan_out |= !usage.is_scoped && queue.has_settled(now, usage, self.late());
        endpoint.crowds[kind] = Some(crowd);

        // The first answers may belong to calls from before a lock, and long ones may be queueing for connections.
        let is_answering = self.keeps_up(endpoint, now) && endpoint.answered_at > queue.since + self.slow();
        let are_siblings_stuck = now >= since + self.late() && usage.own > usage.endpoint;
        let has_healthy_sibling = crowd.is_overtaken || self.has_sibling(endpoint, now) && !are_siblings_stuck;
        is_answering || !self.has_hung && (crowd.is_fan_out || !has_healthy_sibling)
    }

    /// Quick answers do not count, because they also come while some of the calls hang.
    fn passes_as_slow_fan_out(&mut self, endpoint: &Endpoint, now: Duration, usage: Usage) -> bool {
        if self.has_hung || endpoint.is_rejected {
            return false;
        }
        let is_slow = endpoint.answering_until > endpoint.answered_at + self.slow();
        if usage.is_wide() && is_slow && self.keeps_up(endpoint, now) {
            self.fan_out_until = endpoint.answering_until;
            return true;
        }
        // Its siblings must not be left without room.
        usage.endpoint == 0 && now < self.fan_out_until
    }

    /// Whether the name's latest answer is fresh, and took at most twice as long as a late call.
    fn keeps_up(&self, endpoint: &Endpoint, now: Duration) -> bool {
        now < endpoint.answering_until && endpoint.answering_until <= endpoint.answered_at + self.late() * 2
    }

    /// Returns the use that counts against a name.
    fn count(&self, endpoint: &Endpoint, now: Duration, usage: Usage) -> Usage {
        let usage = if now < endpoint.answering_until { usage } else { self.as_connections(endpoint, now, usage) };
        // If all services together exceed the workers, each gets its share as if it were alone.
        if usage.total + usage.waiting >= usage.workers { usage.alone() } else { usage }
    }

    /// Programs have stated their connections as the size. A locked table must then leave some to its siblings.
    fn as_connections(&self, endpoint: &Endpoint, now: Duration, usage: Usage) -> Usage {
        if usage.may_hold_connections() && self.has_sibling(endpoint, now) {
            usage.with_parallel_calls()
        } else {
            usage
        }
    }

    /// Returns the use that must fit the share, and whether the larger share will do. A name that has just been slow does
    /// not get the pool's last worker, and a busy one leaves the last of the share to a sibling.
    fn share(&self, endpoint: &Endpoint, now: Duration, usage: Usage) -> (Usage, bool) {
        let is_busy = usage.endpoint > 0 || usage.own > 0 && now < endpoint.suspect_until;
        let is_prompt = endpoint.is_extended && self.has_just_answered(endpoint, now);
        let leaves_one = is_busy && !is_prompt && self.has_sibling(endpoint, now);
        (endpoint.as_suspect(now, usage).with_more(leaves_one.into()), endpoint.is_extended || !is_busy)
    }

    /// Returns the name's shortage, and that of its service if no sibling has room either.
    fn begin_shortage(&mut self, endpoint: &mut Endpoint, now: Duration, usage: Usage) -> [Shortage; 2] {
        let new = Shortage { since: now, last_sent: now, ends_at: None };
        let earlier = endpoint.shortage.filter(|of| of.lasts(now));
        let own = *endpoint.shortage.insert(earlier.map_or(new, |of| Shortage { ends_at: None, ..of }));
        [own, if endpoint.as_suspect(now, usage).has_room() { own } else { *self.shortage.get_or_insert(new) }]
    }

    fn has_just_answered(&self, endpoint: &Endpoint, now: Duration) -> bool {
        endpoint.prompt_at.is_some_and(|at| now < at + self.slow())
    }

    fn has_sibling(&self, endpoint: &Endpoint, now: Duration) -> bool {
        self.sibling_prompt_at(endpoint).is_some_and(|at| now < at + PROMPT_FOR)
    }

    fn sibling_prompt_at(&self, endpoint: &Endpoint) -> Option<Duration> {
        self.prompt_at[usize::from(self.prompt_at[0] == endpoint.prompt_at)]
    }

    fn learn(&mut self, now: Duration, took: Duration, is_short: bool) {
        self.samples = (self.samples + 1).min(SAMPLES_MAX);
        self.usual = (self.usual * (self.samples - 1) + took) / self.samples;
        self.usual_shortage += (f64::from(u8::from(is_short)) - self.usual_shortage) / f64::from(self.samples);
        self.next_sample_at = now + SAMPLE_EVERY;
    }
}

/// A service usually fills the pool if this share of its answers ends during a shortage.
const USUALLY: f64 = 1.0 / 3.0;

/// A pause of 2.5 s loses no call. Other requests stall for this long when a hang begins.
pub const PATIENCE_MIN: Duration = Duration::from_secs(3);

/// Calls keep waiting while at least half of the workers that their name holds serve calls that answer in time.
const ANSWER_WEIGHT: u32 = 2;

const LATE_MIN: Duration = Duration::from_millis(750);
const LATE_FACTOR: u32 = 4;

/// A rejected task is often lost, and nobody waits for the others.
const TASK_PATIENCE: Duration = Duration::from_secs(10);

/// As long as a call waits for a silent agent.
const AGENT_WAIT: Duration = Duration::from_millis(250);

/// Calls that leave enough workers to the others wait this long for any answer.
const SILENCE_MAX: Duration = Duration::from_secs(10);

const PROMPT_FOR: Duration = Duration::from_secs(60);

/// A busy caller adds tens of milliseconds by itself.
const SLOW_MIN: Duration = Duration::from_millis(100);
const SLOW_FACTOR: u32 = 3;

/// The means cover at least five minutes at any rate of calls.
const SAMPLE_EVERY: Duration = Duration::from_millis(100);
const SAMPLES_MAX: u32 = 3_000;
pub const FIRST_SAMPLES: u32 = 20;

/// For this long after a rejection, calls get no new patience, and their slowness does not become usual.
const HANG_LINGERS: Duration = Duration::from_secs(10);

const MILLION: f64 = 1e6;

#[cfg(test)]
mod tests;
