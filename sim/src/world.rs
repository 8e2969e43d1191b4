//! The agents' environment: services, calling applications, and a judge that knows the ground truth.
//!
//! The engine drives the network, the hosts and time, and passes its actions and the agents' decisions to the world.
//! The world records calls (`ledger`), the ground truth (`truth`) and the agents' states (`agents`). The judge
//! (`invariants`) checks each decision against these as it is made, and the metrics are computed at the end. `service`
//! and `callers` are the two ends of a call. They talk only over the simulated network, so network faults affect them.
//!
//! One lock protects the whole world. There is only one thread, so the lock is never contended, and it is never held
//! across an await.
//!
//! **Invariant:** nothing flows from here to an agent but answers to calls; agents cannot know what the judge knows.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use breaker_agent::datagram::Datagrams;
use breaker_agent::observe::Observed;
use breaker_client::Client;
use breaker_client::wire::Action;
use tokio::time::sleep;

pub use self::callers::batches::Batches;
use crate::fabric::Ended;
use crate::outcome::totals::Totals;
use crate::plan::Run;
use crate::trace::Recorder;

pub(crate) mod agents;
mod balancer;
mod broken_instances;
mod caller_log;
mod callers;
pub(crate) mod calls;
pub(crate) mod facts;
mod invariants;
pub(crate) mod kinds;
pub(crate) mod ledger;
mod listings;
mod metrics;
mod odds;
mod oracle;
pub(crate) mod overrides;
mod per_host;
mod permits;
mod pings;
mod plots;
mod record_experience;
mod rejections;
mod requests;
pub(crate) mod rivals;
mod roster;
mod scopes;
mod service;
mod state;
mod timeline;
mod trace_events;
mod trickle;
mod trips;
pub(crate) mod truth;
mod twin_figures;
mod views;

pub use facts::{Findings, IncarnationFacts, NetworkFacts, Spent, Status};
pub use metrics::REST;
pub use overrides::Reply;

use callers::{Applications, CallsInFlight, ConnectionPools};
use facts::WorldEvent;
use ledger::bin_of;
use roster::PathId;
use state::State;

/// The world of a run. Clones are the same one.
#[derive(Clone)]
pub struct World {
    state: Arc<Mutex<State>>,
}

/// Tells the simulated time. Agents' observers are sent between threads by their type, so this must be too.
pub type Clock = Arc<dyn Fn() -> Duration + Send + Sync>;

/// The ways of a host's applications to its agent. There are none in the modes without agents.
#[derive(Default)]
pub struct Clients {
    pub shared: Option<Client>,
    /// By the numbers that [`World::processes`] returns.
    pub of_processes: BTreeMap<usize, Client>,
}

/// A fault begins or ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultEdge {
    /// It is in force from now on.
    Begins,
    /// It is not in force any more.
    Ends,
}

/// What happens to a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostChange {
    /// Its agent and its applications start.
    Started,
    /// They die.
    Crashed,
    /// It stops.
    Paused,
    /// It goes on.
    Resumed,
}

impl World {
    /// A world in which nothing has happened. Its clock stands at 0 until it is given one.
    pub fn new(run: &Run, recorder: &Recorder) -> Self {
        Self { state: Arc::new(Mutex::new(State::new(run, recorder))) }
    }

    /// Where callers and services take the simulated time from.
    pub fn clock(&self, clock: Clock) {
        self.lock().clock = clock;
    }

    /// The software of a service's place: answers calls until it is dropped.
    pub fn service(&self, name: &str, socket: Arc<dyn Datagrams>) -> impl Future<Output = Ended> + use<> {
        let (world, service) = (self.clone(), self.lock().facts.roster.find(name));
        async move {
            let service = service.ok_or("the scenario has no service of that name")?;
            world.serve(service, &*socket).await
        }
    }

    /// Runs a host's applications until dropped. Without a client, the oracle decides on their calls.
    pub fn callers(
        &self,
        host: usize,
        Clients { shared: client, of_processes: processes }: Clients,
        batches: Option<Arc<Batches>>,
        socket: Arc<dyn Datagrams>,
        services: Arc<BTreeMap<String, SocketAddr>>,
        seed: u64,
    ) -> impl Future<Output = Ended> + use<> {
        let open = Mutex::new(CallsInFlight { next: seed, waiting: BTreeMap::new() });
        let applications = Applications {
            world: self.clone(),
            host,
            client,
            processes,
            connections: ConnectionPools::default(),
            batches,
            rivals: Mutex::default(),
            retry_accounts: Mutex::default(),
            socket,
            services,
            open,
        };
        async move { applications.run(seed).await }
    }

    /// A host's agent decided something, or took in what a peer said.
    pub fn observe(&self, host: usize, incarnation: u64, at: Duration, seen: Observed<'_>) {
        let mut state = self.lock();
        state.facts.agents.seen(host, incarnation);
        match seen {
            Observed::Service(name, notice) => state.noticed(at, host, name.as_str(), notice),
            Observed::Host(notice) => {
                state.facts.agents.host_notice(at, host, *notice);
                trace_events::host(&state.recorder, at, host, *notice);
                state.happened(at, &WorldEvent::Host { host, notice: *notice });
            }
            Observed::OtherRegions(_) => {}
            Observed::Report(peer_report) => state.happened(at, &WorldEvent::Report { host, peer_report }),
        }
    }

    /// Begins or ends a fault. Service faults, sick hosts and liars are applied here; the others only update the ground
    /// truth.
    pub fn fault(&self, at: Duration, index: usize, edge: FaultEdge) {
        let mut state = self.lock();
        trace_events::fault(&state.recorder, at, index, edge);
        if edge == FaultEdge::Begins {
            let struck = state.struck(index);
            state.struck_before.insert(index, struck);
            state.count_demand_change(index);
        }
        state.facts.truth.apply_edge(at, index, edge);
        state.condition(at);
        // The services have now finished the calls that were due under the fault.
        if edge == FaultEdge::Ends {
            state.count_bites(index);
        }
        state.happened(at, &WorldEvent::Fault);
    }

    /// Something happens to a host.
    pub fn host_changed(&self, host: usize, at: Duration, lives: HostChange) {
        let mut state = self.lock();
        trace_events::lives(&state.recorder, at, host, lives);
        state.facts.truth.host_changed(at, host, lives);
        if lives == HostChange::Started {
            state.facts.agents.begin(host);
            state.count_start(host);
        }
        state.happened(at, &WorldEvent::HostChange { host, lives });
    }

    /// An operator sends a cluster-wide order to a host's agent. Returns its number, for [`World::replied`].
    pub fn overridden(&self, host: usize, service: &str, action: Action, lasting: Option<Duration>) -> Option<usize> {
        let at = self.now();
        let facts = &mut self.lock().facts;
        let path = facts.roster.find(service)?;
        Some(facts.overrides.add(overrides::ClusterOverride { at, host, path, action, lasting, reply: None }))
    }

    /// The agent answers an order.
    pub fn replied(&self, cluster_override: Option<usize>, reply: Reply) {
        let Some(cluster_override) = cluster_override else { return };
        let at = self.now();
        let mut state = self.lock();
        state.facts.overrides.reply(cluster_override, reply);
        state.happened(at, &WorldEvent::Replied { cluster_override });
    }

    /// An agent has accepted the command of an operator fault, which counts as a hit.
    pub fn accepted(&self, fault: usize) {
        if let Some(bit) = self.lock().bit.get_mut(fault) {
            *bit += 1;
        }
    }

    /// An agent has shown its status.
    pub fn polled(&self, host: usize, status: &Status) {
        let at = self.now();
        self.lock().happened(at, &WorldEvent::Polled { host, status });
    }

    /// A step of the simulation is over.
    pub fn tick(&self, at: Duration) {
        let mut state = self.lock();
        let state = &mut *state;
        while state.swept < bin_of(at) {
            state.sweep(at);
        }
    }

    /// Whether there is nothing more to learn: every fault is over, everything is closed and well, and has been for a
    /// while.
    pub fn is_over(&self, at: Duration) -> bool {
        self.lock().watch.is_over(at)
    }

    /// The results of the run.
    pub fn finish(&self, at: Duration, network: &NetworkFacts) -> Findings {
        let mut state = self.lock();
        let state = &mut *state;
        let still: Vec<usize> = state.struck_before.keys().copied().collect();
        for fault in still {
            state.count_bites(fault);
        }
        state.judge.finish(&state.facts, at, network);
        let milestones = state.watch.milestones(&state.facts);
        let views = state.views.judge(&state.facts);
        let (names, wrong_outliers) = state.views.names.judge(&state.facts);
        let callers = state.caller_log.finish(&state.facts, at);
        let metrics = state.watch.finish(&state.facts, at, network).into_iter();
        let metrics =
            metrics.chain(views.metrics()).chain([wrong_outliers]).chain(caller_log::metrics(&callers.total)).collect();
        Findings {
            twin_figures: state.facts.twin_figures(Totals::of(state.caller_log.arrived, &callers)),
            callers,
            summary: state.timeline.summary(&state.facts, &milestones),
            timeline: state.timeline.moments(&state.facts, &milestones),
            partitions: state.watch.partitions(&state.facts, state.timeline.names(), at),
            metrics,
            invariants: state.judge.verdicts().into_iter().chain([views.invariant(), names]).collect(),
            warnings: metrics::warnings(&state.facts),
            wrong_views: views.into_wrong_views(),
            trips: state.trips.outcomes(&state.facts),
            bit: state.bit.clone(),
            series: state.plots.series(&state.facts, at, state.timeline.bands(&state.facts, at)),
        }
    }

    fn now(&self) -> Duration {
        let clock = self.lock().clock.clone();
        clock()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers calls until it is dropped.
    async fn serve(&self, service: PathId, socket: &dyn Datagrams) -> Ended {
        let mut buffer = [0; CALL_BYTES_MAX];
        loop {
            let now = self.now();
            let (answers, next) = self.lock().answers(now, service);
            for answer in answers {
                let (datagram, to) = self.dispatch(now, service, answer);
                socket.send_to(&datagram, to).await?;
            }
            tokio::select! {
                biased;
                received = socket.recv_from(&mut buffer) => {
                    let (length, from) = received?;
                    let (at, datagram) = (self.now(), buffer.get(..length).unwrap_or_default());
                    if let Some(id) = service::asked(datagram) {
                        self.lock().arrived(service, service::Call { id, from, at });
                    } else if let Some(answer) = self.relay(at, service, datagram) {
                        socket.send_to(&answer.bytes(), answer.to).await?;
                    }
                }
                () = sleep(next.unwrap_or_default().saturating_sub(now)), if next.is_some() => {}
            }
        }
    }
}

/// Bytes of the longest datagram a service reads: one more than an answer, so that a longer one is told from it.
const CALL_BYTES_MAX: usize = service::ANSWER_BYTES + 1;

#[cfg(test)]
pub(crate) mod tests;
