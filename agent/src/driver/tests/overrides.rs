//! Cluster-wide overrides between drivers, and when a command is answered.

use std::net::SocketAddr;

use super::*;
use crate::core::digest::Liveness;
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::mail::GossipNews;

const EPOCH_MS: u64 = 1_800_000_000_000;

const DAY_MS: u64 = 86_400_000;

/// Drivers that exchange members and messages in steps of 100 ms, unless one is isolated.
struct Hosts {
    fixtures: Vec<Fixture>,
    isolated: Option<usize>,
}

fn address(host: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], u16::try_from(host).unwrap()))
}

fn cluster_override(action: WireAction, for_ms: Option<u64>) -> Request {
    Request::Order { service: S.into(), action, for_ms, reason: None }
}

impl Hosts {
    /// One host for each wall clock.
    fn start(clocks_ms: &[u64]) -> Self {
        let mut hosts = Self { fixtures: Vec::new(), isolated: None };
        clocks_ms.iter().for_each(|clock_ms| hosts.join(*clock_ms));
        hosts.pass(SECOND * 3);
        hosts
    }

    fn join(&mut self, clock_ms: u64) {
        let mut fixture = Fixture::named(&format!("h{}", self.fixtures.len()), "", GossipHealth::Running);
        fixture.driver.engine.identity.born_ms = clock_ms;
        self.fixtures.push(fixture);
    }

    /// Restarts the last host, whose wall clock then says `clock_ms` and that it was down for `away`.
    fn restart_last(&mut self, clock_ms: u64, away: Duration) {
        let saved = self.fixtures.pop().unwrap().saved();
        self.join(clock_ms);
        let mut restarted = self.fixtures.pop().unwrap();
        restarted.driver = restarted.driver.restored(saved, away);
        self.fixtures.push(restarted);
    }

    fn connected(&self, one: usize, other: usize) -> bool {
        self.isolated.is_none_or(|isolated| isolated != one && isolated != other)
    }

    fn pass(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / 100 {
            for host in 0..self.fixtures.len() {
                let view = |peer: usize| MemberView {
                    node: HostId::new(&format!("h{peer}")),
                    zone: None,
                    address: address(peer),
                    incarnation: 1,
                    liveness: if self.connected(host, peer) { Liveness::Live } else { Liveness::Silent },
                    last_contact: Duration::ZERO,
                    digests: 0,
                    agent: self.fixtures[peer].published.borrow().agent.clone(),
                };
                let members = (0..self.fixtures.len()).filter(|peer| *peer != host).map(view).collect();
                self.fixtures[host].receive(GossipNews::Members(members));
            }
            while (0..self.fixtures.len()).filter(|host| self.deliver(*host)).count() > 0 {}
            self.fixtures.iter_mut().for_each(|fixture| fixture.pass(SECOND / 10));
        }
    }

    /// Delivers one message of a host. Returns whether it had one.
    fn deliver(&mut self, host: usize) -> bool {
        let Ok(ToPeers::Replication { to, message }) = self.fixtures[host].to_peers.try_recv() else { return false };
        for peer in to.iter().map(|to| usize::from(to.port())) {
            if self.connected(host, peer) {
                self.fixtures[peer].receive(GossipNews::Replication { from: address(host), message: message.clone() });
            }
        }
        true
    }

    /// Gives a command, lets a second pass, and returns the hosts that have not confirmed it.
    fn command(&mut self, host: usize, request: Request) -> Vec<String> {
        let mut root = self.fixtures[host].connect(Some(0));
        self.fixtures[host].send(&mut root, [request]);
        self.pass(SECOND);
        match root.read().remove(0).response {
            Response::Done => Vec::new(),
            Response::Members(unconfirmed) => unconfirmed.into_iter().map(|member| member.node).collect(),
            other => panic!("{other:?}"),
        }
    }

    fn states(&mut self) -> Vec<State> {
        let state = |fixture: &mut Fixture| {
            let mut client = fixture.connect(None);
            fixture.service(&mut client, S).state
        };
        self.fixtures.iter_mut().map(state).collect()
    }
}

#[test]
fn the_latest_command_wins_after_a_partition_whatever_one_clock_says() {
    for wrong_ms in [EPOCH_MS, 0, EPOCH_MS + 30 * DAY_MS] {
        for (first, second) in [(2, 0), (0, 2)] {
            let mut hosts = Hosts::start(&[EPOCH_MS, EPOCH_MS, wrong_ms]);
            hosts.isolated = Some(2);
            assert!(!hosts.command(first, cluster_override(WireAction::ForceOpen, None)).is_empty());
            hosts.command(second, cluster_override(WireAction::Disable, None));
            hosts.isolated = None;
            hosts.pass(SECOND);
            assert_eq!(hosts.states(), [State::Disabled; 3], "{wrong_ms} {first}");
            let expected = if wrong_ms == EPOCH_MS { Vec::new() } else { vec!["clock_skew"] };
            assert!(hosts.fixtures.iter().all(|fixture| fixture.notices() == expected), "{wrong_ms}");
        }
    }
}

#[test]
fn a_timed_override_ends_everywhere_at_once_and_never_returns() {
    let mut hosts = Hosts::start(&[EPOCH_MS, EPOCH_MS + DAY_MS]);
    assert_eq!(hosts.command(0, cluster_override(WireAction::Disable, Some(10_000))), [""; 0]);
    hosts.join(0);
    hosts.pass(SECOND * 9 - SECOND / 10);
    assert_eq!(hosts.states(), [State::Disabled; 3]);
    hosts.pass(SECOND / 10);
    assert_eq!(hosts.states(), [State::Closed; 3]);
    hosts.join(0);
    for _ in 0..50 {
        hosts.pass(SECOND / 10);
        assert_eq!(hosts.states(), [State::Closed; 4]);
    }
    let checksum = |fixture: &Fixture| fixture.driver.overrides.checksum();
    assert!(hosts.fixtures.iter().all(|fixture| checksum(fixture) == checksum(&hosts.fixtures[0])));
}

#[test]
fn a_host_that_missed_a_timed_override_lifts_the_one_before_it() {
    let mut hosts = Hosts::start(&[EPOCH_MS; 3]);
    hosts.command(0, cluster_override(WireAction::ForceOpen, None));
    hosts.isolated = Some(2);
    assert_eq!(hosts.command(0, cluster_override(WireAction::Disable, Some(500))), ["h2"]);
    hosts.isolated = None;
    hosts.pass(SECOND);
    assert_eq!(hosts.states(), [State::Closed; 3]);
}

#[test]
#[ignore = "needs an optimized build"]
fn at_the_limit_own_overrides_fail_and_peers_overrides_wait() {
    let mut hosts = Hosts::start(&[EPOCH_MS; 2]);
    let mut root = hosts.fixtures[0].connect(Some(0));
    operators::fill(&mut hosts.fixtures[0], &mut root);
    assert_eq!(
        refused(&hosts.fixtures[0].ask(&mut root, cluster_override(WireAction::Disable, None))),
        FailureCode::Busy
    );
    assert_eq!(hosts.fixtures[0].driver.overrides.checksum(), hosts.fixtures[1].driver.overrides.checksum());

    assert_eq!(hosts.command(1, cluster_override(WireAction::ForceOpen, None)), ["h0"]);
    assert!(hosts.fixtures[0].notices().contains(&"limit_overrides".to_owned()));
    hosts.fixtures[0].ask(&mut root, operate("s7", WireAction::Reset));
    hosts.pass(SECOND * 2);
    assert_eq!(hosts.states(), [State::ForcedOpen; 2]);
}

#[test]
fn a_restart_keeps_a_deploy_and_a_later_local_command() {
    let mut hosts = Hosts::start(&[EPOCH_MS; 2]);
    hosts.command(0, cluster_override(WireAction::Deploy, Some(60_000)));
    hosts.isolated = Some(1);
    hosts.command(0, cluster_override(WireAction::ForceOpen, None));
    hosts.command(1, operate(S, WireAction::Disable));
    hosts.restart_last(EPOCH_MS + 6_000, Duration::ZERO);
    assert!(hosts.fixtures[1].driver.engine.services().view(S).unwrap().breaker.deployed(MonoTime::START).is_some());
    hosts.isolated = None;
    hosts.pass(SECOND * 3);
    assert_eq!(hosts.fixtures[0].driver.overrides.checksum(), hosts.fixtures[1].driver.overrides.checksum());
    assert_eq!(hosts.states(), [State::ForcedOpen, State::Disabled]);
}

#[test]
fn a_restart_with_a_clock_that_jumped_does_not_end_a_timed_override() {
    for (local, expected) in [(None, State::Disabled), (Some(WireAction::MetricsOnly), State::MetricsOnly)] {
        let mut hosts = Hosts::start(&[EPOCH_MS; 3]);
        hosts.command(0, cluster_override(WireAction::Disable, Some(20_000)));
        hosts.command(2, operate(local.map_or("other", |_| S), WireAction::MetricsOnly));
        hosts.restart_last(EPOCH_MS + DAY_MS, Duration::from_millis(DAY_MS));
        hosts.pass(SECOND * 17);
        assert_eq!(hosts.states(), [State::Disabled, State::Disabled, expected]);
        hosts.pass(SECOND * 2);
        assert_eq!(hosts.states(), [State::Closed, State::Closed, local.map_or(State::Closed, |_| expected)]);
    }
}

#[test]
fn a_command_is_answered_when_it_is_saved_or_with_a_notice() {
    let mut fixture = Fixture::new();
    fixture.driver.engine.outlets.save = Some(Arc::default());
    let mut root = fixture.connect(Some(0));
    for (result, notices) in [(Ok(()), 0), (Err("agent.state: no space".to_owned()), 1), (Ok(()), 0)] {
        let earlier = fixture.driver.saved(fixture.now, &SavePart::Commands).revision;
        fixture.send(&mut root, [operate(S, WireAction::ForceOpen)]);
        fixture.driver.apply(fixture.now, Mail::Saved { revision: earlier, result: Ok(()) });
        assert_eq!(root.read(), [], "that save began before the command");
        let page = fixture.driver.saved(fixture.now, &SavePart::Commands);
        assert_eq!((page.saved.services.len(), page.saved.shards.len()), (1, 1));
        fixture.driver.apply(fixture.now, Mail::Saved { revision: page.revision, result });
        assert_eq!((root.read().remove(0).response, fixture.notices().len()), (Response::Done, notices));
    }
    fixture.send(&mut root, [operate(S, WireAction::Disable)]);
    fixture.pass(SECOND);
    assert_eq!((root.read().len(), fixture.notices()), (1, vec!["state_unsaved".to_owned()]), "the disk hangs");
}
