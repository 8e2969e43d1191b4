//! Tests applications against services, in paused time, over datagrams that take a millisecond. The tests use oracle
//! mode, since no agent is needed to see what callers do with answers.

use std::collections::VecDeque;
use std::io;

use async_trait::async_trait;
use tokio::sync::Notify;

use super::super::{FaultEdge, World};
use super::*;
use crate::plan::pattern::Impatience;
use crate::plan::{
    Cuts, Down, Endpoint, FabricKind, Fault, FaultKind, Link, Mode, Run, Scenario, Service, Shape, Zone,
};
use crate::trace::Recorder;

/// A wire with two ends; what enters one comes out at the other.
#[derive(Default)]
struct Wire {
    lanes: [Mutex<Lane>; 2],
    news: [Notify; 2],
}

/// Datagrams, and when each comes out.
type Lane = VecDeque<(Instant, Vec<u8>)>;

struct WireEnd {
    wire: Arc<Wire>,
    end: usize,
}

#[async_trait]
impl Datagrams for WireEnd {
    async fn send_to(&self, datagram: &[u8], _: SocketAddr) -> io::Result<()> {
        let due = Instant::now() + Duration::from_millis(1);
        self.wire.lanes[1 - self.end].lock().unwrap().push_back((due, datagram.to_vec()));
        self.wire.news[1 - self.end].notify_one();
        Ok(())
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        loop {
            let next = self.wire.lanes[self.end].lock().unwrap().front().map(|(due, _)| *due);
            match next {
                None => self.wire.news[self.end].notified().await,
                Some(due) => {
                    sleep_until(due).await;
                    let (_, datagram) = self.wire.lanes[self.end].lock().unwrap().pop_front().unwrap();
                    let length = datagram.len().min(buffer.len());
                    buffer[..length].copy_from_slice(&datagram[..length]);
                    return Ok((length, self.local_addr()?));
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok("192.168.0.9:9000".parse().unwrap())
    }

    fn overflowed(&self) -> u64 {
        0
    }
}

fn run(rate: f64, retries: u32, faults: Vec<FaultKind>) -> Run {
    let service = Service {
        capacity: 1_000.0,
        latency: Duration::from_millis(5),
        shape: Shape::default(),
        queue: 100,
        warmup: None,
        errors: 0.0,
    };
    let callers = Callers {
        service: "payments".to_owned(),
        rate,
        timeout: Duration::from_millis(200),
        declares_timeout: true,
        uses_workers: false,
        pattern: Default::default(),
        routing: Default::default(),
        is_blocking: false,
        retries,
        hosts: Vec::new(),
    };
    let fault = |what| Fault { at: Duration::ZERO, lasts: None, what };
    let scenario = Scenario {
        name: "calls".to_owned(),
        duration: Duration::from_secs(100),
        zones: vec![Zone { name: None, hosts: 1 }],
        link: Link { latency_min: Duration::ZERO, latency_max: Duration::ZERO, loss: 0.0 },
        services: BTreeMap::from([("payments".to_owned(), service)]),
        callers: vec![callers],
        faults: faults.into_iter().map(fault).collect(),
        ..Scenario::empty()
    };
    Run { scenario, mode: Mode::Oracle, fabric: FabricKind::Memory, seed: 1 }
}

/// What became of the calls of 100 s: the sums of all bins, how often each fault bit, and the hosts' services as last seen.
async fn lived(run: &Run) -> (super::super::ledger::Bin, Vec<u64>, World) {
    let world = World::new(run, &Recorder::hashing());
    let start = Instant::now();
    world.clock(Arc::new(move || start.elapsed()));
    (0..run.scenario.faults.len()).for_each(|index| world.fault(Duration::ZERO, index, FaultEdge::Begins));
    let wire = Arc::new(Wire::default());
    let end = |end| Arc::new(WireEnd { wire: Arc::clone(&wire), end });
    let services = Arc::new(BTreeMap::from([("payments".to_owned(), end(1).local_addr().unwrap())]));
    let software = async {
        tokio::join!(
            world.service("payments", end(1)),
            world.callers(0, crate::world::Clients::default(), None, end(0), services, 7)
        )
        .0
    };
    assert!(timeout(Duration::from_secs(100), software).await.is_err(), "nobody stops by himself");
    let findings = world.finish(Duration::from_secs(100), &Default::default());
    let mut sum = super::super::ledger::Bin::default();
    let state = world.lock();
    let service = state.facts.roster.find("payments").unwrap();
    for bin in state.facts.ledger.bins(service) {
        sum.demand += bin.demand;
        sum.served += bin.served;
        sum.excused += bin.excused;
        sum.rejected += bin.rejected;
        sum.granted += bin.granted;
        sum.failed += bin.failed;
        sum.offered += bin.offered;
        sum.good += bin.good;
    }
    drop(state);
    (sum, findings.bit, world)
}

fn last_reports(world: &World) -> super::super::ledger::LastCalls {
    let state = world.lock();
    state.facts.ledger.last(0, state.facts.roster.find("payments").unwrap())
}

#[tokio::test(start_paused = true)]
async fn arrivals_come_at_their_rate_and_are_served() {
    let (sum, ..) = lived(&run(50.0, 2, vec![])).await;
    assert!((4_700..5_300).contains(&sum.demand), "{sum:?}");
    assert!(sum.served + 30 > sum.demand && sum.failed == 0, "{sum:?}");
}

/// Poisson: the variance of a count is its mean.
#[tokio::test(start_paused = true)]
async fn arrivals_are_poisson() {
    let (_, _, world) = lived(&run(50.0, 0, vec![])).await;
    let state = world.lock();
    let bins = state.facts.ledger.bins(state.facts.roster.find("payments").unwrap());
    let counts: Vec<f64> = bins.iter().map(|bin| f64::from(bin.demand)).collect();
    let mean = counts.iter().sum::<f64>() / counts.len() as f64;
    let variance = counts.iter().map(|count| (count - mean).powi(2)).sum::<f64>() / counts.len() as f64;
    assert!((0.8..1.2).contains(&(variance / mean)), "mean {mean}, variance {variance}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_call_is_tried_again_as_often_as_it_may() {
    let errors = FaultKind::ServiceErrors { service: "payments".to_owned(), rate: 1.0, mode: Down::Refuse };
    let (sum, bit, _) = lived(&Run { mode: Mode::Unguarded, ..run(10.0, 2, vec![errors]) }).await;
    assert_eq!(sum.served, 0);
    assert!(sum.granted.abs_diff(3 * sum.demand) < 10, "{sum:?}");
    assert!(sum.excused.abs_diff(sum.demand) < 10, "the scenario wanted it: {sum:?}");
    assert!(bit[0].abs_diff(u64::from(sum.failed)) < 10);
}

#[tokio::test(start_paused = true)]
async fn whoever_knows_everything_calls_nothing_that_is_down() {
    let (sum, bit, _) =
        lived(&run(10.0, 2, vec![FaultKind::ServiceDown { service: "payments".to_owned(), mode: Down::Hang }])).await;
    assert_eq!((sum.granted, sum.served, bit[0]), (0, 0, 0));
    assert_eq!(sum.rejected, sum.demand, "a rejection is honoured, not tried again");
}

#[tokio::test(start_paused = true)]
async fn the_oracle_makes_no_call_that_a_fault_dooms() {
    let service = || "payments".to_owned();
    let (host, payments) = (vec![Endpoint::Host(0)], vec![Endpoint::Service(service())]);
    let partition = |cuts| FaultKind::Partition { groups: vec![host.clone(), payments.clone()], cuts };
    for (fault, is_doomed) in [
        (partition(Cuts::All), true),
        (partition(Cuts::Gossip), false),
        (FaultKind::OneWay { from: payments.clone(), to: host.clone() }, true),
        (FaultKind::SickHost { hosts: vec![0], fails: 1.0 }, true),
        (FaultKind::ServiceErrors { service: service(), rate: 1.0, mode: Down::Refuse }, true),
        (FaultKind::ServiceErrors { service: service(), rate: 0.5, mode: Down::Refuse }, false),
        (FaultKind::ServiceSlow { service: service(), by: Duration::from_millis(400) }, true),
        (FaultKind::ServiceSlow { service: service(), by: Duration::from_millis(100) }, false),
    ] {
        let (sum, _, world) = lived(&run(1.0, 0, vec![fault.clone()])).await;
        assert_eq!(sum.rejected, if is_doomed { sum.demand } else { 0 }, "{fault:?}");
        assert_eq!(world.lock().facts.ledger.needless, 0.0, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_without_capacity_counts_as_an_effect() {
    let stalled = FaultKind::Capacity { service: "payments".to_owned(), to: 0.0 };
    let (sum, bit, _) = lived(&Run { mode: Mode::Unguarded, ..run(1.0, 0, vec![stalled]) }).await;
    assert_eq!((sum.served, bit[0]), (0, u64::from(sum.offered)));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_takes_too_long_is_given_up_and_still_served() {
    let by = Duration::from_millis(400);
    let slow = FaultKind::ServiceSlow { service: "payments".to_owned(), by };
    let (sum, bit, world) = lived(&Run { mode: Mode::Unguarded, ..run(10.0, 0, vec![slow]) }).await;
    assert_eq!((sum.served, sum.good), (0, 0));
    assert!(sum.failed > 900 && bit[0] > 900, "{sum:?}");
    assert!(last_reports(&world).failed.is_some());
    assert!(world.lock().facts.ledger.in_flight(PathId(0)) <= 20, "the rest have left the books");
}

#[tokio::test(start_paused = true)]
async fn calls_of_a_sick_host_never_leave_it() {
    let (sum, bit, _) = lived(&run(10.0, 0, vec![FaultKind::SickHost { hosts: vec![0], fails: 0.5 }])).await;
    let share = f64::from(sum.failed) / f64::from(sum.demand);
    assert!((0.45..0.55).contains(&share), "{share}");
    assert_eq!(sum.offered + sum.failed, sum.granted);
    assert_eq!((sum.excused, bit[0]), (sum.failed, u64::from(sum.failed)));
}

#[tokio::test(start_paused = true)]
async fn a_liar_is_served_and_reports_failures() {
    let (sum, bit, world) =
        lived(&run(10.0, 0, vec![FaultKind::Liar { hosts: vec![0], service: "payments".to_owned() }])).await;
    assert!(sum.served > 900 && sum.failed == 0, "{sum:?}");
    assert_eq!(bit[0], u64::from(sum.good));
    let last = last_reports(&world);
    assert!(last.failed.is_some() && last.good.is_none());
}

fn patterned(pattern: Pattern, faults: Vec<FaultKind>) -> Run {
    let mut run = Run { mode: Mode::Unguarded, ..run(2.0, 0, faults) };
    run.scenario.callers[0].pattern = pattern;
    run
}

fn down(mode: Down) -> Vec<FaultKind> {
    vec![FaultKind::ServiceDown { service: "payments".to_owned(), mode }]
}

fn per_host(host: usize, effect: HostEffect) -> Vec<FaultKind> {
    vec![FaultKind::PerHost { service: "payments".to_owned(), hosts: vec![host], caller: None, effect }]
}

#[tokio::test(start_paused = true)]
async fn the_first_error_of_a_fan_out_can_cancel_its_siblings() {
    // Half of the calls succeed, but all four of a request only once in sixteen times.
    for (cancels_siblings, served) in [(false, 0.44..0.56), (true, 0.02..0.12)] {
        let pattern = Pattern { fan_out: 4, cancels_siblings, ..Pattern::default() };
        let (sum, ..) =
            lived(&patterned(pattern, per_host(0, HostEffect::Errors { rate: 0.5, mode: Down::Refuse }))).await;
        assert!((680..920).contains(&sum.demand), "{sum:?}");
        assert!(served.contains(&(f64::from(sum.served) / f64::from(sum.demand))), "{sum:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_page_ends_at_its_first_error() {
    for (faults, calls) in [(vec![], 6), (down(Down::Refuse), 1)] {
        let (sum, ..) = lived(&patterned(Pattern { in_turn: 6, ..Pattern::default() }, faults)).await;
        assert!(sum.demand > 900 && (6 * sum.granted + sum.demand / 2) / sum.demand == calls, "{sum:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_nested_request_takes_two_permits_for_one_call() {
    let pattern = Pattern { nested: Some(Duration::from_millis(5)), ..Pattern::default() };
    let (sum, _, world) = lived(&patterned(pattern, vec![])).await;
    assert!(sum.served > 150 && sum.offered == sum.granted, "{sum:?}");
    assert_eq!(last_reports(&world).asks, 2 * u64::from(sum.offered));
}

#[tokio::test(start_paused = true)]
async fn a_quiet_stream_reports_an_error_or_nothing() {
    for (faults, is_served, fails) in
        [(vec![], true, false), (down(Down::Hang), false, false), (down(Down::Refuse), false, true)]
    {
        let (sum, _, world) = lived(&patterned(Pattern { quiet_streams: 1.0, ..Pattern::default() }, faults)).await;
        let last = last_reports(&world);
        assert_eq!((sum.served > 0, last.failed.is_some(), last.good), (is_served, fails, None));
    }
}

#[tokio::test(start_paused = true)]
async fn an_impatient_callers_call_fails_only_if_its_response_was_due() {
    for (ms, fails) in [(2, false), (50, true)] {
        let impatient = Some(Impatience { share: 1.0, after: Duration::from_millis(ms) });
        let (sum, ..) = lived(&patterned(Pattern { impatient, ..Pattern::default() }, down(Down::Hang))).await;
        assert_eq!(sum.failed > 150, fails, "{sum:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_quota_throttles_only_its_own_host() {
    let quota = HostEffect::Quota { to: 0.1, retry_after: Some(Duration::from_secs(5)) };
    for (host, served) in [(0, 8..11), (1, 150..250)] {
        let (sum, bit, world) = lived(&patterned(Pattern::default(), per_host(host, quota))).await;
        assert!(served.contains(&sum.served) && bit[0] == u64::from(sum.failed), "{sum:?}");
        assert_eq!(last_reports(&world).waits_until.is_some(), host == 0);
    }
}
