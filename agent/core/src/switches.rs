//! The switches of the internal rules.
//!
//! All are on in every real agent, and no configuration can change that. A scenario or a test switches each one off, and
//! must then see the damage. `agent/docs/rules.md` lists them.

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
    /// An opening needs a quorum of failing hosts.
    quorum,
    /// Failures must pass the threshold by a margin that grows with the root of the calls.
    margin,
    /// A heard caller that is silent counts as good calls.
    silence,
    /// A host whose own calls go well joins nothing.
    first_hand,
    /// A host that fails where others do not is excluded.
    sick_host,
    /// A host adopts the opening that enough peers are in.
    adoption,
    /// A number once left is not entered again.
    reentry,
    /// Alerts are pushed at once, without waiting for a gossip round.
    alerts,
    /// Probes are a budget of the whole cluster, claimed one by one.
    probe_budget,
    /// While probes end without a verdict, more calls are admitted at once.
    fresh_evidence,
    /// Each host of an opening gets probes, and leaves if they succeed.
    own_probes,
    /// A call that takes too long counts before it ends.
    early_signal,
    /// A ramp limits the calls in flight in proportion to its level.
    outstanding,
    /// A ramp that stays near its target delay halves the traffic now and then, as a test.
    scheduled_experiment,
    /// A ramp accepts a latency that half of the peers have accepted.
    peer_latency,
    /// A ramp disregards quick errors that began without load.
    unrelated_errors,
    /// Throttling is tolerated if sending less does not reduce it.
    quota_test,
    /// A ramp's limits follow the completed calls, and not the demand.
    reference,
    /// A request whose call has succeeded may make its later ones.
    requests,
    /// In an overload, calls that begin together are decided together.
    bursts,
    /// An overload first empties the old queue.
    drain,
    /// A ramp does not take permits that are returned unused for a queue.
    late_returns,
    /// A ramp starts higher if its probes were as fast as usual.
    warm_start,
    /// A freeze that ends at the usual speed needs no ramp.
    thaw,
    /// A ramp that has overloaded the service lowers the limits of the next one.
    failed_ramps,
    /// A peer's success earns a probe after a local trip.
    peer_probes,
    /// A growing queue starts a ramp without a trip.
    queues,
    /// A host joins the overload ramp of its peers.
    shared_overload,
    /// A delay on all services of one host is attributed to the caller.
    own_delay,
    /// Calls are not late by the time that their library says it has lost itself.
    caller_lag,
    /// Overdue calls limit new ones, although the service answers others.
    piles,
    /// The share of the first calls that stay open is usual.
    long_polls,
    /// Calls wait before overdue ones reject them.
    pool_wait,
    /// A hang that returns is noticed sooner.
    relapse,
    /// A quorum of peers with overdue calls limits a host without answers.
    overdue_peers,
    /// A peer's recovery from a hang allows a trial at once.
    early_trial,
    /// A trial whose body stalls does not end a hang.
    unfinished_trials,
    /// A failed probe is followed by two rejections.
    probe_spacing,
    /// Failures of parallel calls earn an early probe.
    parallel_probes,
    /// Jobs slow down after failures, stops and throttling.
    job_pace,
    /// Waiting calls leave permits to users and to older queues.
    turns,
    /// A run of calls that are abandoned early shows a hang.
    abandoned_runs,
    /// So do calls that are abandoned at the usual latency, while none is answered.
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
    /// A lost connection lets the next call probe at once.
    dead_connections,
    /// So does a quick error of a service that may work in part.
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
