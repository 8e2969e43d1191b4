//! The connections that follow the weights of each service. Only one of them at a time is asked to test instances.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::instances::Weights;

use crate::core::name::ServiceName;
use crate::core::time::MonoTime;
use crate::mail::{ConnectionId, PendingWeights};

#[derive(Debug, Default)]
pub(super) struct Choosers {
    pub(super) connections: BTreeMap<ConnectionId, PendingWeights>,
    services: BTreeMap<ServiceName, Followers>,
}

#[derive(Debug, Default)]
struct Followers {
    /// The latest weights, and the same without their tests.
    with_tests: Arc<Weights>,
    without_tests: Arc<Weights>,
    by_connection: BTreeMap<ConnectionId, Follower>,
    /// The latest tester, and the end of its turn.
    tester: Option<(ConnectionId, MonoTime)>,
}

#[derive(Clone, Copy, Debug)]
struct Follower {
    until: MonoTime,
    /// When it last reported calls, and how long before that it had.
    called_at: MonoTime,
    pause: Duration,
    /// The turns that it has had for the present tests.
    turns: u32,
}

impl Choosers {
    pub(super) fn is_followed(&self, service: &ServiceName) -> bool {
        self.services.contains_key(service)
    }

    pub(super) fn follow(&mut self, now: MonoTime, connection: ConnectionId, service: &ServiceName) {
        let (followers, until) = (self.services.entry(service.clone()).or_default(), now + FOLLOWED_FOR);
        let new = Follower { until, called_at: now, pause: Duration::ZERO, turns: 0 };
        followers.by_connection.entry(connection).or_insert(new).until = until;
    }

    pub(super) fn note_calls(&mut self, now: MonoTime, connection: ConnectionId, service: &ServiceName) {
        if let Some(of) = self.services.get_mut(service).and_then(|all| all.by_connection.get_mut(&connection)) {
            (of.called_at, of.pause) = (now, now.since(of.called_at));
        }
    }

    pub(super) fn send(&self, connection: ConnectionId, weights: &Arc<Weights>) {
        if let Some(pending) = self.connections.get(&connection) {
            pending.put(weights);
        }
    }

    /// Sends a follower its latest weights, even if they have not changed.
    pub(super) fn repeat(&self, connection: ConnectionId, service: &ServiceName) {
        if let Some(followers) = self.services.get(service) {
            self.send(connection, followers.weights_of(connection));
        }
    }

    /// Sends a service's weights to the followers for which they have changed.
    pub(super) fn update(
        &mut self,
        now: MonoTime,
        service: &ServiceName,
        weights: Weights,
        may_test: impl Fn(ConnectionId) -> bool,
    ) {
        let Some(followers) = self.services.get_mut(service) else { return };
        followers.by_connection.retain(|connection, of| now < of.until && self.connections.contains_key(connection));
        if followers.by_connection.is_empty() {
            self.services.remove(service);
            return;
        }
        let earlier_tester = followers.tester();
        if weights.to_test != followers.with_tests.to_test {
            followers.by_connection.values_mut().for_each(|of| of.turns = 0);
        }
        if !weights.to_test.is_empty() {
            followers.pass_turn(now, may_test);
        }
        let without_tests = Weights { to_test: Vec::new(), ..weights.clone() };
        let concerns_all = *followers.without_tests != without_tests;
        if concerns_all || *followers.with_tests != weights || followers.tester() != earlier_tester {
            (followers.with_tests, followers.without_tests) = (Arc::new(weights), Arc::new(without_tests));
            let testers = [earlier_tester, followers.tester()];
            for connection in
                followers.by_connection.keys().filter(|each| concerns_all || testers.contains(&Some(**each)))
            {
                self.connections[connection].put(followers.weights_of(*connection));
            }
        }
    }
}

impl Followers {
    fn tester(&self) -> Option<ConnectionId> {
        self.tester.map(|(connection, _)| connection)
    }

    fn weights_of(&self, connection: ConnectionId) -> &Arc<Weights> {
        if self.tester() == Some(connection) { &self.with_tests } else { &self.without_tests }
    }

    /// Once the tester has had its turn or has left, moves on to the other follower whose next call is expected first. Each
    /// unused turn counts as a delay, so that busy processes without tests do not keep all turns.
    fn pass_turn(&mut self, now: MonoTime, may_test: impl Fn(ConnectionId) -> bool) {
        let is_able = |connection| self.by_connection.contains_key(&connection) && may_test(connection);
        if self.tester.is_none_or(|(tester, until)| now >= until || !is_able(tester)) {
            let able = self.by_connection.iter().filter(|(connection, _)| is_able(**connection));
            let next = able.min_by_key(|(connection, of)| {
                (Some(**connection) == self.tester(), now.since(of.called_at).abs_diff(of.pause) + TURN * of.turns)
            });
            self.tester = next.map(|(connection, _)| (*connection, now + TURN));
            if let Some(of) = self.tester().and_then(|tester| self.by_connection.get_mut(&tester)) {
                of.turns = of.turns.saturating_add(1);
            }
        }
    }
}

const FOLLOWED_FOR: Duration = Duration::from_secs(60);

/// A process may be idle, or have a balancer that makes no tests.
const TURN: Duration = Duration::from_secs(2);
