//! The switches of the internal rules.
//!
//! All are on in every real agent, and no configuration can change that. For each rule, a scenario or a test turns its
//! switch off, and must then get a worse result. `agent/docs/internals/rules.md` lists them.

macro_rules! switches {
    ($($(#[$meaning:meta])* $name:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct RuleSwitches {
            $($(#[$meaning])* pub $name: bool,)*
        }

        impl RuleSwitches {
            pub const ON: Self = Self { $($name: true,)* };

            pub const NAMES: &[&str] = &[$(stringify!($name),)*];

            pub fn named(&mut self, name: &str) -> Option<&mut bool> {
                match name {
                    $(stringify!($name) => Some(&mut self.$name),)*
                    _ => None,
                }
            }
        }
    };
}

switches! {
    /// A cluster trip needs a quorum of failing hosts.
    quorum,
    /// Failures must exceed the threshold by a margin that grows with the square root of the number of calls.
    margin,
    /// If a reachable peer reports fewer calls than its usual rate implies, the missing ones count as successes.
    silence,
    /// A host whose own calls succeed does not join a cluster trip.
    first_hand,
    /// The evidence of a host whose calls fail while those of its peers succeed is excluded.
    sick_host,
    /// A host adopts a cluster trip that enough peers take part in.
    adoption,
    /// A host does not rejoin a cluster trip that it has left, or that a peer has already closed.
    reentry,
    /// Alerts are pushed at once, without waiting for a gossip round.
    alerts,
    /// The hosts share one budget of probes, and claim each probe from it.
    probe_budget,
    /// While probes end without a verdict, more calls are admitted at once.
    fresh_evidence,
    /// Each host in a cluster trip gets probes of its own, and leaves the trip if they succeed.
    own_probes,
    /// A ramp counts the delay of a call that takes too long before that call ends.
    early_signal,
    /// A ramp limits the calls in flight in proportion to its level.
    outstanding,
    /// A ramp that stays near its target delay halves the traffic now and then, as a test.
    scheduled_experiment,
    /// A ramp accepts a latency that half of the peers have accepted.
    peer_latency,
    /// A ramp disregards quick errors that began before it put any load on the service.
    unrelated_errors,
    /// Throttling is tolerated if sending less does not reduce it.
    quota_test,
    /// A ramp's limits follow the completed calls, and not the demand.
    reference,
    /// Once a call of a request has succeeded, that request's later calls are allowed during a recovery.
    requests,
    /// In an overload, calls that begin together are decided together.
    bursts,
    /// A ramp that starts because of an overload first lets the existing queue drain.
    drain,
    /// A ramp does not mistake permits that are returned late and unused for a queue.
    late_returns,
    /// A ramp starts higher if its probes were as fast as usual.
    warm_start,
    /// A frozen service that resumes at its usual speed needs no ramp.
    thaw,
    /// A ramp that has overloaded the service lowers the limits of the next one.
    failed_ramps,
    /// After a local trip, a peer's successful call allows an early probe.
    peer_probes,
    /// A growing queue starts a ramp without a trip.
    queues,
    /// A host joins the overload ramp of its peers.
    shared_overload,
    /// A delay on all services of one host is attributed to the caller.
    own_delay,
    /// The scheduling delay that a library reports for its own process is not counted against the service.
    caller_lag,
    /// Overdue calls limit new ones, even while the service answers other calls.
    piles,
    /// The share of a service's first calls that stay open is taken as its usual share of long polls.
    long_polls,
    /// Where overdue calls would cause a rejection, a new call first waits.
    pool_wait,
    /// A hang that returns is noticed sooner.
    relapse,
    /// A host that gets no answers limits its calls if a quorum of peers has overdue calls.
    overdue_peers,
    /// A peer's recovery from a hang allows a trial at once.
    early_trial,
    /// A trial whose body stalls does not end a hang.
    unfinished_trials,
    /// A failed probe is followed by two rejections.
    probe_spacing,
    /// Failures of parallel calls allow an early probe.
    parallel_probes,
    /// Jobs slow down after failures, stops and throttling.
    job_pace,
    /// Waiting calls give way to users' calls, and to queues that have waited longer.
    turns,
    /// A run of calls that are abandoned early shows a hang.
    abandoned_runs,
    /// Calls that are abandoned at about the usual latency show a hang if no call is answered meanwhile.
    abandoned_silence,
    /// The calls of a process that exits for its own reasons do not count.
    exits,
    /// A call that is abandoned early, or times out far below the usual latency, does not count.
    impatience,
    /// A caller's exhausted pool does not count while the service answers.
    pool_timeouts,
    /// Slow failures that newer calls have overtaken do not count as consecutive.
    overtaken,
    /// An error that may wrap a rejection does not fail a probe.
    wrapped_rejections,
    /// A probe that fails on a lost connection lets the next call probe at once.
    dead_connections,
    /// A probe that fails quickly lets the next call probe at once, if the service may work in part.
    partial_probes,
    /// The timeouts of a hang that is over do not count.
    past_hangs,
    /// Failures that are confined to an instance do not count.
    instance_failures,
}

impl Default for RuleSwitches {
    fn default() -> Self {
        Self::ON
    }
}
