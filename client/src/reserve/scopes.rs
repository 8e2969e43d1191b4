//! Turns a pool's counts of calls into counts of requests. Calls without a scope cost nothing here.

use std::collections::HashMap;

use foldhash::fast::FixedState;

use super::Usage;

/// The calls of each request scope.
#[derive(Debug, Default)]
pub struct Scopes {
    calls: HashMap<(usize, Level), Calls, FixedState>,
    sums: HashMap<Level, Sums, FixedState>,
}

/// The numbers of a call's service and name, each unique in its pool.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub service: usize,
    pub name: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    InFlight,
    Waiting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Level {
    Pool,
    Service(usize),
    Name(usize),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Calls {
    in_flight: u32,
    waiting: u32,
}

/// The calls of all scopes, and the scopes that hold a worker or wait for one.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    calls: Calls,
    holding: u32,
    waiting: u32,
}

impl Calls {
    fn of(&mut self, state: State) -> &mut u32 {
        if state == State::InFlight { &mut self.in_flight } else { &mut self.waiting }
    }

    /// Whether the scope holds a worker, and whether it waits for one.
    fn as_request(self) -> (u32, u32) {
        ((self.in_flight > 0).into(), (self.in_flight == 0 && self.waiting > 0).into())
    }
}

impl Scopes {
    /// Adds or removes a call, unless it has no scope.
    #[inline]
    pub fn count(&mut self, scope: Option<usize>, place: Place, state: State, change: i32) {
        if let Some(scope) = scope.filter(|_| change != 0) {
            place.levels().into_iter().for_each(|level| self.count_at(scope, level, state, change));
        }
    }

    /// The calls of a scope to a name.
    #[must_use]
    pub fn calls(&self, scope: Option<usize>, place: Place, state: State) -> u32 {
        *self.of(scope, Level::Name(place.name)).of(state)
    }

    /// The calls in flight beyond one for each scope.
    pub(crate) fn parallel_calls(&self, level: Level) -> u32 {
        self.sums.get(&level).map_or(0, |of| of.calls.in_flight - of.holding)
    }

    /// `calls` counts every call of every scope, even a waiting one that asks.
    #[inline]
    #[must_use]
    pub fn by_request(&self, calls: Usage, scope: Option<usize>, place: Place) -> Usage {
        if self.calls.is_empty() {
            return Usage { is_scoped: scope.is_some(), ..calls };
        }
        let [pool, service, name] = place.levels().map(|level| {
            let (sums, (holding, waiting)) = (self.sums.get(&level), self.of(scope, level).as_request());
            sums.map_or_else(Sums::default, |of| Sums {
                holding: of.holding - holding,
                waiting: of.waiting - waiting,
                ..*of
            })
        });
        let own_calls = self.calls(scope, place, State::InFlight);
        Usage {
            workers: calls.workers,
            total: calls.total - pool.calls.in_flight + pool.holding,
            own: calls.own - service.calls.in_flight + service.holding,
            endpoint: calls.endpoint - name.calls.in_flight + name.holding,
            waiting: calls.waiting - pool.calls.waiting + pool.waiting,
            own_waiting: calls.own_waiting - service.calls.waiting + service.waiting,
            scoped: service.holding,
            scoped_waiting: service.waiting,
            parallel: name.calls.in_flight - own_calls - name.holding,
            is_scoped: scope.is_some(),
            has_call: own_calls > 0,
            has_pool: calls.has_pool,
        }
    }

    fn of(&self, scope: Option<usize>, level: Level) -> Calls {
        scope.and_then(|scope| self.calls.get(&(scope, level))).copied().unwrap_or_default()
    }

    fn count_at(&mut self, scope: usize, level: Level, state: State, change: i32) {
        let (calls, sums) = (self.calls.entry((scope, level)).or_default(), self.sums.entry(level).or_default());
        let before = calls.as_request();
        for count in [calls.of(state), sums.calls.of(state)] {
            *count = count.saturating_add_signed(change);
        }
        let after = calls.as_request();
        (sums.holding, sums.waiting) = (sums.holding + after.0 - before.0, sums.waiting + after.1 - before.1);
        if *calls == Calls::default() {
            self.calls.remove(&(scope, level));
        }
    }
}

impl Place {
    fn levels(self) -> [Level; 3] {
        [Level::Pool, Level::Service(self.service), Level::Name(self.name)]
    }
}
