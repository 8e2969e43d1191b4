//! Tests drills: their effect on real calls, windows and statistics, how they end, and what is reported about them.

use breaker_client::wire::{DRILL, DrillReport, DrillState, Faults};

use super::*;
use crate::core::digest::{HostStatus, Liveness};
use crate::core::drill::{DrillCounts, DrillPlan, DrillStage, DrillStatus, mark};
use crate::core::members::{AgentInfo, MemberView};
use crate::core::name::HostId;
use crate::core::policy::Rate;
use crate::mail::GossipNews;

const ALL: Faults = Faults { fail_ppm: 1_000_000, delay_ms: 0, hosts_ppm: 1_000_000, for_ms: 10_000 };

const POLICY: &str = "drills: on\ncircuit_breaker: {recovery_timeout: 2s, ramp: off, backoff: {jitter: none}}";

fn drill(faults: Faults) -> Request {
    Request::Drill { service: S.to_owned(), faults }
}

/// The newest drill.
fn newest(response: Response) -> DrillReport {
    match response {
        Response::Drills(mut drills) => drills.remove(0),
        other => panic!("{other:?}"),
    }
}

/// A host whose application has called the service, and an operator.
fn fixture(yaml: &str) -> (Fixture, Client, Client) {
    let mut fixture = Fixture::start(yaml, GossipHealth::Running);
    let (mut app, operator) = (fixture.connect(Some(USER)), fixture.connect(Some(OPERATOR)));
    good(&mut fixture, &mut app, 20);
    (fixture, app, operator)
}

fn good(fixture: &mut Fixture, app: &mut Client, calls: u32) {
    for _ in 0..calls {
        let permit = fixture.granted(app, S);
        fixture.report(app, permit, CallReport::success());
    }
}

fn reason(response: &Response) -> Option<&str> {
    match response {
        Response::Rejected(rejection) => Some(&rejection.reason.code),
        _ => None,
    }
}

fn peer(node: &str, liveness: Liveness) -> MemberView {
    MemberView {
        node: HostId::new(node),
        zone: None,
        address: "127.0.0.1:9".parse().unwrap(),
        incarnation: 1,
        liveness,
        last_contact: Duration::ZERO,
        digests: 0,
        agent: Default::default(),
    }
}

#[test]
fn nobody_may_start_one_who_is_no_operator_or_where_it_is_not_allowed() {
    let (mut fixture, mut app, mut operator) = fixture("");
    assert_eq!(refused(&fixture.ask(&mut app, drill(ALL))), FailureCode::NotPermitted);
    assert_eq!(refused(&fixture.ask(&mut operator, drill(ALL))), FailureCode::InvalidArgument);
    let (mut fixture, mut app, mut operator) = self::fixture(POLICY);
    assert_eq!(refused(&fixture.ask(&mut app, drill(ALL))), FailureCode::NotPermitted);
    let wrong = [
        Faults { fail_ppm: 0, ..ALL },
        Faults { fail_ppm: 1_000_001, ..ALL },
        Faults { hosts_ppm: 0, ..ALL },
        Faults { for_ms: 0, ..ALL },
        Faults { for_ms: 600_001, ..ALL },
        Faults { delay_ms: 30_001, ..ALL },
    ];
    for faults in wrong {
        assert_eq!(refused(&fixture.ask(&mut operator, drill(faults))), FailureCode::InvalidArgument, "{faults:?}");
    }
    assert_eq!(newest(fixture.ask(&mut operator, drill(ALL))).state, DrillState::Failing);
    assert_eq!(refused(&fixture.ask(&mut operator, drill(ALL))), FailureCode::InvalidArgument, "one is going on");
}

#[test]
fn a_drill_trips_its_own_breaker_and_not_the_real_one() {
    let (mut fixture, mut app, mut operator) = fixture(POLICY);
    fixture.ask(&mut operator, drill(ALL));
    let before = fixture.service(&mut operator, S);
    let answers: Vec<Response> = (0..30).map(|_| fixture.acquire(&mut app, S)).collect();
    assert!(answers.iter().all(|answer| reason(answer) == Some(DRILL)), "{answers:?}");
    let report = newest(fixture.ask(&mut operator, Request::Drills));
    assert_eq!((report.hosts[0].failed, report.hosts[0].refused), (10, 20), "ten in a row open it");
    assert!(report.hosts[0].opened_ms.is_some());

    // The faults are over, and three good probes close it.
    fixture.pass(SECOND * 11);
    good(&mut fixture, &mut app, 3);
    fixture.pass(SECOND);
    let report = newest(fixture.ask(&mut operator, Request::Drills));
    assert_eq!((report.state.clone(), report.has_passed()), (DrillState::Over, Some(true)), "{report:?}");

    let after = fixture.service(&mut operator, S);
    assert_eq!((after.state, after.window.failed), (State::Closed, 0));
    assert_eq!((after.granted, after.rejected), (before.granted + 3, 30), "the totals are those of the caller");
    let outage_stats = fixture.driver.queries().measures(fixture.now, None).services[0].outage_stats;
    assert_eq!((outage_stats.rejected, outage_stats.prevented_ppm, outage_stats.trips), ([0, 0, 0, 30], 0, 0));
    assert_eq!(fixture.published.borrow().host.rates.len(), 1);
    let Response::Incidents(page) = fixture.ask(&mut operator, Request::Incidents { service: None, cluster: false })
    else {
        panic!("an answer was expected")
    };
    assert_eq!(page.incidents, []);
}

#[test]
fn after_steady_successes_only_a_drill_that_fails_every_call_trips_at_once() {
    for (fail_ppm, trips) in [(1_000_000, true), (900_000, false)] {
        let (mut fixture, mut app, mut operator) = fixture("drills: on");
        for _ in 0..6 {
            fixture.pass(SECOND);
            good(&mut fixture, &mut app, 20);
        }
        fixture.ask(&mut operator, drill(Faults { fail_ppm, ..ALL }));
        for _ in 0..30 {
            fixture.acquire(&mut app, S);
        }
        let report = newest(fixture.ask(&mut operator, Request::Drills));
        assert_eq!(report.hosts[0].opened_ms.is_some(), trips, "{report:?}");
    }
}

#[test]
fn a_delay_is_part_of_the_call_for_the_drill_alone() {
    let (mut fixture, mut app, mut operator) = fixture(POLICY);
    fixture.ask(&mut operator, drill(Faults { fail_ppm: 0, delay_ms: 2_000, ..ALL }));
    let Response::Delayed(delayed) = fixture.acquire(&mut app, S) else { panic!("it has to wait") };
    assert_eq!(delayed.wait_us, 2_000_000);
    let permit = delayed.answer.unwrap().id.unwrap();
    fixture.pass(SECOND * 2);
    fixture.report(&mut app, permit, CallReport::success().took(Duration::from_millis(2_010)));
    let window = fixture.service(&mut operator, S).window;
    assert!(window.average_us.is_none_or(|us| us < 20_000), "{window:?}");
    assert_eq!(fixture.driver.engine.registry.services().view(S).unwrap().totals.took_us, 10_000);

    // A caller that gives up during the delay has made no call.
    let ended = fixture.service(&mut operator, S);
    let Response::Delayed(delayed) = fixture.acquire(&mut app, S) else { panic!("it has to wait") };
    fixture.pass(SECOND);
    let call = CallReport::of(breaker_client::wire::Outcome::Abandoned).took(SECOND);
    fixture.report(&mut app, delayed.answer.unwrap().id.unwrap(), call);
    assert_eq!(fixture.service(&mut operator, S).window, ended.window);
}

#[test]
fn a_drill_ends_on_real_failures_a_lost_host_or_a_command() {
    let (mut fixture, mut app, mut operator) = fixture(POLICY);
    fixture.ask(&mut operator, drill(Faults { fail_ppm: 1, ..ALL }));
    for _ in 0..3 {
        let permit = fixture.granted(&mut app, S);
        fixture.report(&mut app, permit, CallReport::failure("http_503"));
    }
    let why = |report: DrillReport| match report.state {
        DrillState::Broken { why } => why,
        other => panic!("{other:?}"),
    };
    let told = why(newest(fixture.ask(&mut operator, Request::Drills)));
    assert_eq!(told, "3 of 23 real calls to payments failed");
    assert_eq!(refused(&fixture.ask(&mut operator, drill(ALL))), FailureCode::InvalidArgument, "they still do");

    let (mut fixture, mut app, mut operator) = self::fixture(POLICY);
    fixture.receive(GossipNews::Members(vec![peer("a", Liveness::Live)]));
    fixture.ask(&mut operator, drill(ALL));
    assert_eq!(reason(&fixture.acquire(&mut app, S)), Some(DRILL));
    fixture.receive(GossipNews::Members(vec![peer("a", Liveness::Silent)]));
    assert_eq!(why(newest(fixture.ask(&mut operator, Request::Drills))), "a is no longer reachable");
    assert_eq!(reason(&fixture.acquire(&mut app, S)), None, "calls go as before");

    fixture.ask(&mut operator, drill(ALL));
    assert_eq!(refused(&fixture.ask(&mut app, Request::EndDrill)), FailureCode::NotPermitted);
    assert_eq!(why(newest(fixture.ask(&mut operator, Request::EndDrill))), "stopped by user 999 on me");
    assert_eq!(reason(&fixture.acquire(&mut app, S)), None);
}

#[test]
fn a_host_takes_part_in_the_drill_of_a_peer_and_ends_with_it() {
    let status = |stage, hosts: &[&str]| DrillStatus {
        number: 5,
        plan: Some((
            DrillPlan {
                number: 5,
                service: ServiceName::parse(S).unwrap(),
                fail: Rate::ALL,
                delay: Duration::ZERO,
                lasting: SECOND * 10,
                hosts: hosts.iter().map(|host| mark(&HostId::new(host))).collect(),
            },
            Some(0),
        )),
        is_drilled: false,
        stage,
        seen: DrillCounts::default(),
    };
    let receive = |fixture: &mut Fixture, status| {
        fixture.receive(GossipNews::Members(vec![peer("a", Liveness::Live)]));
        fixture.receive(GossipNews::Drill { host: HostId::new("a"), status: Some(Box::new(status)) });
    };
    for (yaml, hosts, is_drilled) in [(POLICY, ["me"], true), (POLICY, ["b"], false), ("", ["me"], false)] {
        let (mut fixture, mut app, _) = fixture(yaml);
        fixture.receive(GossipNews::Members(vec![peer("a", Liveness::Live)]));
        let said = HostStatus { rates: vec![(ServiceName::parse(S).unwrap(), 9)], ..HostStatus::default() };
        fixture.receive(GossipNews::Status { host: HostId::new("a"), incarnation: 1, status: said });
        receive(&mut fixture, status(DrillStage::Failing, &hosts));
        assert_eq!(reason(&fixture.acquire(&mut app, S)) == Some(DRILL), is_drilled, "{yaml} {hosts:?}");
        fixture.pass(SECOND);
        assert_eq!(fixture.published.borrow().drill.is_some(), is_drilled);
        receive(&mut fixture, status(DrillStage::Broken("enough".to_owned()), &hosts));
        assert_eq!(reason(&fixture.acquire(&mut app, S)), None);
        receive(&mut fixture, status(DrillStage::Failing, &hosts));
        assert_eq!(reason(&fixture.acquire(&mut app, S)), None, "it does not begin again");
    }
}

#[test]
fn weekly_drills_run_in_the_quietest_hour() {
    let yaml = "drills: weekly\nservices: {payments: {circuit_breaker: {failure_threshold: 10}}}";
    let (mut fixture, mut app, mut operator) = fixture(yaml);
    let mut began = Vec::new();
    for hour in 0..24 * 16 {
        // The fifth hour of each day is the quietest.
        for _ in 0..if hour % 24 == 4 { 5 } else { 20 } {
            if let Response::Granted(Permit { id: Some(permit), .. }) = fixture.acquire(&mut app, S) {
                fixture.report(&mut app, permit, CallReport::success());
            }
        }
        fixture.now = fixture.now + SECOND * 3_600;
        fixture.driver.wake(fixture.now);
        if let Response::Drills(drills) = fixture.ask(&mut operator, Request::Drills)
            && drills.len() > began.len()
        {
            assert_eq!(drills[0].uid, None);
            began.push(hour);
        }
    }
    assert_eq!(began, [28, 28 + 24 * 7, 28 + 24 * 14], "when that hour is over");
}

#[test]
fn switching_drills_off_ends_a_drill() {
    let (mut fixture, mut app, mut operator) = fixture(POLICY);
    fixture.ask(&mut operator, drill(ALL));
    let update = crate::config::Update::new(Config::default(), &fixture.driver.engine.config);
    fixture.driver.apply(fixture.now, Mail::Configure(Ok(update)));
    assert_eq!(reason(&fixture.acquire(&mut app, S)), None);
    let why = "drills were disabled on me".to_owned();
    assert_eq!(newest(fixture.ask(&mut operator, Request::Drills)).state, DrillState::Broken { why });
}

#[test]
fn only_hosts_that_allow_drills_are_drawn() {
    let (mut fixture, mut app, mut operator) = fixture(POLICY);
    let off = |node| MemberView { agent: Some(AgentInfo::default()), ..peer(node, Liveness::Live) };
    fixture.receive(GossipNews::Members(["a", "b", "c"].map(off).into()));
    for node in ["a", "b", "c"] {
        let status = HostStatus { rates: vec![(ServiceName::parse(S).unwrap(), 50_000)], ..HostStatus::default() };
        fixture.receive(GossipNews::Status { host: HostId::new(node), incarnation: 1, status });
    }
    assert_eq!(newest(fixture.ask(&mut operator, drill(ALL))).drilled, 1);
    assert_eq!(reason(&fixture.acquire(&mut app, S)), Some(DRILL));
}

#[test]
fn a_silent_peers_drill_begins_only_if_it_returns_soon() {
    let (mut starter, _app, mut operator) = fixture(POLICY);
    starter.ask(&mut operator, drill(ALL));
    let status = starter.driver.drills.status().map(Box::new);
    for (silence, expected) in [(SECOND, Some(DRILL)), (SECOND * 5, None)] {
        let (mut fixture, mut app, _operator) = fixture(POLICY);
        fixture.receive(GossipNews::Members(vec![peer("a", Liveness::Silent)]));
        fixture.receive(GossipNews::Drill { host: HostId::new("a"), status: status.clone() });
        assert_eq!(reason(&fixture.acquire(&mut app, S)), None);
        fixture.pass(silence);
        fixture.receive(GossipNews::Members(vec![peer("a", Liveness::Live)]));
        assert_eq!(reason(&fixture.acquire(&mut app, S)), expected, "{silence:?}");
    }
}

#[test]
fn a_restart_keeps_the_drill_that_has_just_ended() {
    let (mut fixture, _app, mut operator) = fixture(POLICY);
    fixture.ask(&mut operator, drill(ALL));
    let ended = newest(fixture.ask(&mut operator, Request::EndDrill));
    let mut next = Fixture::with(POLICY);
    next.driver = next.driver.restored(fixture.saved(), Duration::ZERO);
    assert_eq!(newest(next.question(None, None, Request::Drills)), ended);
}
