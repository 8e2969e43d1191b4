//! The test fixture for metrics and invariants: a world without a network, driven by hand. Also tests the world itself.

use std::sync::atomic::{AtomicU64, Ordering};

use breaker_agent::core::breaker::notice::{ClusterNotice, HostNotice, Notice, Transition, WayIn};
use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::digest::{FailureDigest, Participation, PeerReport, Phase};
use breaker_agent::core::judgement::Judgement;
use breaker_agent::core::name::{HostId, ServiceName};
use breaker_agent::core::reason::Reason;
use breaker_agent::core::recovery::probes::Probes;
use breaker_agent::core::time::MonoTime;
use breaker_client::Standing;

use super::calls::{AttemptOutcome, Close};
use super::ledger::Reported;
use super::*;
use crate::fabric::node_name;
use crate::plan::{Callers, Cuts, FabricKind, Fault, FaultKind, Link, Mode, Scenario, Service, Shape, Zone};

/// A world with methods to drive it.
pub(crate) struct Fixture {
    pub(crate) world: World,
    now: Arc<AtomicU64>,
}

/// A scenario of so many hosts that all call each of these services ten times a second.
pub(crate) fn run(hosts: usize, services: &[&str], faults: Vec<Fault>) -> Run {
    let service = Service {
        capacity: 10_000.0,
        latency: Duration::from_millis(5),
        shape: Shape::default(),
        queue: 100,
        warmup: None,
        errors: 0.0,
    };
    let callers = |name: &&str| Callers {
        service: (*name).to_owned(),
        rate: 10.0,
        timeout: Duration::from_millis(500),
        declares_timeout: true,
        uses_workers: false,
        pattern: Default::default(),
        routing: Default::default(),
        is_blocking: false,
        retries: 0,
        hosts: Vec::new(),
    };
    let scenario = Scenario {
        name: "stand".to_owned(),
        duration: Duration::from_secs(600),
        zones: vec![Zone { name: None, hosts }],
        link: Link { latency_min: Duration::ZERO, latency_max: Duration::ZERO, loss: 0.0 },
        services: services.iter().map(|name| ((*name).to_owned(), service)).collect(),
        callers: services.iter().map(callers).collect(),
        faults,
        ..Scenario::empty()
    };
    Run { scenario, mode: Mode::Gossip, fabric: FabricKind::Memory, seed: 1 }
}

/// A fault between two times.
pub(crate) fn fault(from_s: u64, to_s: u64, what: FaultKind) -> Fault {
    let (from, to) = (Duration::from_secs(from_s), Duration::from_secs(to_s));
    Fault { at: from, lasts: Some(to - from), what }
}

impl Fixture {
    /// A world whose hosts have all started.
    pub(crate) fn of(run: &Run) -> Self {
        let (world, now) = (World::new(run, &Recorder::hashing()), Arc::new(AtomicU64::new(0)));
        let clock = Arc::clone(&now);
        world.clock(Arc::new(move || Duration::from_millis(clock.load(Ordering::Relaxed))));
        (0..run.scenario.hosts()).for_each(|host| world.host_changed(host, Duration::ZERO, HostChange::Started));
        Self { world, now }
    }

    pub(crate) fn now(&self) -> Duration {
        Duration::from_millis(self.now.load(Ordering::Relaxed))
    }

    /// Lets time pass until then, in steps of a bin.
    pub(crate) fn until(&self, ms: u64) -> &Self {
        while self.now() < Duration::from_millis(ms) {
            self.now.fetch_add(100.min(ms - self.now.load(Ordering::Relaxed)), Ordering::Relaxed);
            self.world.tick(self.now());
        }
        self
    }

    pub(crate) fn fault(&self, index: usize, edge: FaultEdge) -> &Self {
        self.world.fault(self.now(), index, edge);
        self
    }

    pub(crate) fn lives(&self, host: usize, lives: HostChange) -> &Self {
        self.world.host_changed(host, self.now(), lives);
        self
    }

    pub(crate) fn say(&self, host: usize, notice: HostNotice) -> &Self {
        self.world.observe(host, 1, self.now(), Observed::Host(&notice));
        self
    }

    pub(crate) fn notice(&self, host: usize, service: &str, notice: &Notice) -> &Self {
        let name = ServiceName::parse(service).unwrap();
        self.world.observe(host, 1, self.now(), Observed::Service(&name, notice));
        self
    }

    /// The agent of a host does something else with calls from now on.
    pub(crate) fn changes(&self, host: usize, service: &str, to: StateKind) -> &Self {
        let from = self.breaker_state(host, service).state;
        let retry_after = (to == StateKind::Open).then_some(OPEN);
        let at = MonoTime::START;
        self.notice(
            host,
            service,
            &Notice::Changed(Transition { at, from, to, reason: Reason::ProbeFailed, retry_after }),
        )
    }

    /// A host enters a cluster trip; two failing hosts were needed.
    pub(crate) fn enters(&self, host: usize, service: &str, entered: Entered) -> &Self {
        let Entered { number, how, on_peer_reports } = entered;
        let from = self.breaker_state(host, service).number();
        let judged = Judgement { span: Duration::from_millis(256), hosts_needed: 2, ..Judgement::default() };
        let step = ClusterNotice::Entered { number, from, how, on_peer_reports, judged };
        self.notice(host, service, &Notice::Cluster(step));
        if !self.breaker_state(host, service).rejects() {
            self.changes(host, service, StateKind::Open);
        }
        self
    }

    pub(crate) fn half_opens(&self, host: usize, service: &str) -> &Self {
        let number = self.breaker_state(host, service).number().unwrap();
        self.notice(host, service, &Notice::Cluster(ClusterNotice::HalfOpen { number }));
        self.changes(host, service, StateKind::HalfOpen)
    }

    pub(crate) fn probes(&self, host: usize, service: &str, probe: u32) -> &Self {
        let number = self.breaker_state(host, service).number().unwrap_or(1);
        self.notice(host, service, &Notice::Cluster(ClusterNotice::Probe { number, probe }))
    }

    pub(crate) fn closes(&self, host: usize, service: &str) -> &Self {
        let number = self.breaker_state(host, service).number().unwrap();
        let reason = Reason::ProbesSucceeded { probes: 3 };
        self.notice(host, service, &Notice::Cluster(ClusterNotice::Left { number, reason }));
        self.changes(host, service, StateKind::Closed)
    }

    /// A host receives a peer's report that the peer is in a cluster trip.
    pub(crate) fn hears(&self, host: usize, of: usize, service: &str, number: u64) -> &Self {
        let participation =
            Participation { number, phase: Phase::Open, age: Duration::ZERO, probes: Probes::default() };
        let mut digest = FailureDigest::of(ServiceName::parse(service).unwrap(), StateKind::Open);
        digest.participation = Some(participation);
        let host_id = HostId::new(&node_name(of));
        let peer_report = PeerReport { host: host_id, incarnation: 1, age: Duration::ZERO, digest };
        self.world.observe(host, 1, self.now(), Observed::Report(&peer_report));
        self
    }

    /// A call that is let through, and ends in this moment.
    pub(crate) fn call(&self, host: usize, service: &str, fate: AttemptOutcome) -> &Self {
        let (world, path) = (&self.world, self.path(service));
        let demand = world.demand(host, path);
        let attempt = world.grant(&world.ask(host, path), Some(&Standing::Allowed));
        let (reported, close) = match fate {
            AttemptOutcome::Good => (Reported::Good, Close::Served),
            AttemptOutcome::Made => (Reported::Failed, Close::Excused),
            AttemptOutcome::Failed | AttemptOutcome::TimedOut => (Reported::Failed, Close::Lost),
        };
        world.reported(host, path, reported);
        world.settle(attempt, fate);
        world.close(demand, close);
        self
    }

    /// A call that goes now, and fails when that is called for.
    pub(crate) fn hangs(&self, host: usize, service: &str) -> impl FnOnce() + '_ {
        let (world, path) = (&self.world, self.path(service));
        let demand = world.demand(host, path);
        let attempt = world.grant(&world.ask(host, path), Some(&Standing::Allowed));
        move || {
            world.reported(host, path, Reported::Failed);
            world.settle(attempt, AttemptOutcome::Failed);
            world.close(demand, Close::Lost);
        }
    }

    /// A service has more calls than it can serve.
    pub(crate) fn strains(&self, service: &str) -> &Self {
        let path = self.path(service);
        self.world.lock().facts.truth.strain(self.now(), path);
        self
    }

    /// A host asks for a permit, and the call is rejected.
    pub(crate) fn asks(&self, host: usize, service: &str) -> &Self {
        self.world.rejected(&self.world.ask(host, self.path(service)));
        self
    }

    /// A demand is rejected.
    pub(crate) fn rejects(&self, host: usize, service: &str) -> &Self {
        self.world.close(self.world.demand(host, self.path(service)), Close::Lost);
        self.asks(host, service)
    }

    pub(crate) fn finish(&self) -> Findings {
        self.world.finish(self.now(), &NetworkFacts::default())
    }

    pub(crate) fn metric(&self, name: &str) -> Option<f64> {
        *self.finish().metrics.get(name).unwrap()
    }

    /// The names of the invariants that were broken.
    pub(crate) fn broken(&self) -> Vec<String> {
        let broken = self.finish().invariants.into_iter().filter(|invariant| !invariant.held);
        broken.map(|invariant| invariant.name).collect()
    }

    fn breaker_state(&self, host: usize, service: &str) -> agents::BreakerState {
        let path = self.path(service);
        self.world.lock().facts.agents.of(host, path)
    }

    pub(crate) fn path(&self, service: &str) -> PathId {
        self.world.lock().facts.roster.find(service).unwrap()
    }
}

/// How a host enters a cluster trip.
#[derive(Clone, Copy)]
pub(crate) struct Entered {
    pub(crate) number: u64,
    pub(crate) how: WayIn,
    pub(crate) on_peer_reports: bool,
}

/// A host judges for itself.
pub(crate) fn started(number: u64) -> Entered {
    Entered { number, how: WayIn::Started, on_peer_reports: false }
}

/// A host follows the others.
pub(crate) fn adopted(number: u64) -> Entered {
    Entered { number, how: WayIn::Adopted, on_peer_reports: true }
}

/// How long Open lasts in the fixture.
const OPEN: Duration = Duration::from_secs(2);

#[test]
fn everything_that_is_noticed_is_in_the_trace() {
    let hashes: Vec<u64> = (0..7)
        .map(|until| {
            let recorder = Recorder::hashing();
            let run = run(2, &["a"], vec![fault(1, 2, FaultKind::Delay { by: Duration::ZERO })]);
            let world = World::new(&run, &recorder);
            let fixture = Fixture { world, now: Arc::default() };
            let steps: [&dyn Fn(); 6] = [
                &|| {
                    fixture.lives(0, HostChange::Started);
                },
                &|| {
                    fixture.fault(0, FaultEdge::Begins);
                },
                &|| {
                    fixture.changes(0, "a", StateKind::Open);
                },
                &|| {
                    fixture.enters(0, "a", started(1));
                },
                &|| {
                    fixture.notice(0, "a", &Notice::Exceeded(Reason::ProbeFailed));
                },
                &|| {
                    fixture.say(0, HostNotice::Isolated(true));
                },
            ];
            steps[..until].iter().for_each(|step| step());
            assert_eq!(recorder.summary().unwrap().events, until as u64);
            recorder.summary().unwrap().hash
        })
        .collect();
    assert_eq!(hashes.iter().collect::<std::collections::BTreeSet<_>>().len(), 7);
}

#[test]
fn the_picture_of_a_host_is_the_state_furthest_from_closed() {
    let fixture = Fixture::of(&run(1, &["a", "b"], vec![]));
    fixture.until(100).changes(0, "a", StateKind::HalfOpen).until(200).changes(0, "b", StateKind::Open);
    fixture
        .until(300)
        .say(0, HostNotice::Isolated(true))
        .until(400)
        .lives(0, HostChange::Paused)
        .until(500)
        .lives(0, HostChange::Crashed);
    fixture.until(600).lives(0, HostChange::Started);
    let lane = fixture.finish().series.lanes.remove(0);
    let (times, states): (Vec<_>, Vec<_>) = lane.states.into_iter().unzip();
    assert_eq!(times, [0.0, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6]);
    assert_eq!(states.iter().map(|state| state.letter).collect::<String>(), "CHOOPXC");
    assert_eq!(states.iter().map(|state| u8::from(state.is_isolated)).collect::<Vec<_>>(), [0, 0, 0, 1, 0, 0, 0]);
}

#[test]
fn all_series_have_a_value_for_each_bin() {
    let fixture = Fixture::of(&run(1, &["a", "b"], vec![]));
    fixture.until(1_000).call(0, "a", AttemptOutcome::Good).until(2_000);
    let series = fixture.finish().series;
    let lengths = series.services.iter().flat_map(|it| [&it.offered, &it.capacity, &it.succeeded, &it.queue_delay]);
    assert!(lengths.into_iter().all(|values| values.len() == 20));
    assert_eq!(series.services[0].succeeded[10], 1.0, "one call in that second");
    assert_eq!(series.services[1].capacity[5], 10_000.0);
}

#[test]
fn a_call_dropped_without_a_word_has_left_the_books() {
    let fixture = Fixture::of(&run(1, &["a"], vec![]));
    let path = fixture.path("a");
    let attempt = fixture.world.grant(&fixture.world.ask(0, path), None);
    assert_eq!(fixture.world.lock().facts.ledger.in_flight(path), 1);
    drop(attempt);
    assert_eq!(fixture.world.lock().facts.ledger.in_flight(path), 0);
}

#[test]
fn a_run_is_over_when_all_faults_are_and_all_was_closed_for_long() {
    let fixture =
        Fixture::of(&run(2, &["a"], vec![fault(1, 2, FaultKind::Partition { groups: vec![], cuts: Cuts::All })]));
    fixture.until(1_000).fault(0, FaultEdge::Begins).until(60_000);
    assert!(!fixture.world.is_over(fixture.now()), "the fault goes on");
    fixture.fault(0, FaultEdge::Ends).changes(0, "a", StateKind::Open).until(120_000);
    assert!(!fixture.world.is_over(fixture.now()), "a host rejects calls");
    fixture.changes(0, "a", StateKind::Closed).call(0, "a", AttemptOutcome::Good).until(150_000);
    assert!(!fixture.world.is_over(fixture.now()), "not yet for long");
    fixture.until(150_300);
    assert!(fixture.world.is_over(fixture.now()));
}

#[test]
fn a_run_without_faults_goes_on_to_its_end() {
    let fixture = Fixture::of(&run(2, &["a"], vec![]));
    assert!(!fixture.until(200_000).world.is_over(fixture.now()));
}
