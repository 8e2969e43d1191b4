//! The counts of a pool, and the shares that follow from them.

/// The use of a pool by all requests but the one whose call asks, or has just ended.
///
/// A request is a scope, or else a single call. It *holds* a worker while it has a call in flight, and *waits* if all its
/// calls wait for room. For the counts of a service or a name, only the calls to those matter.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub workers: u32,
    /// The requests that hold a worker: for any service, for this one, and for this name.
    pub total: u32,
    pub own: u32,
    pub endpoint: u32,
    /// The requests that wait: for any service, and for this one. They are zero if the server counts its requests.
    pub waiting: u32,
    pub own_waiting: u32,
    /// How many of `own` and of `own_waiting` are scopes.
    pub scoped: u32,
    pub scoped_waiting: u32,
    /// The calls in flight to this name beyond one for each request.
    pub parallel: u32,
    /// Whether the call that asks is in a scope, and whether that scope has a call in flight to this name.
    pub is_scoped: bool,
    pub has_call: bool,
    /// Whether the service states its own pool, which then counts its connections.
    pub has_pool: bool,
}

impl Usage {
    /// The workers that would remain after one more request.
    fn spare(self) -> u32 {
        self.workers.saturating_sub(self.total).saturating_sub(1)
    }

    pub(super) fn has_room(self) -> bool {
        self.workers <= 1 || self.own <= SHARE * self.spare()
    }

    pub(super) fn has_extended_room(self) -> bool {
        self.spare() >= 2 && self.own <= EXTENDED_SHARE * self.spare()
    }

    /// Whether the service has more requests than there are workers, with the one that asks.
    pub(super) fn is_crowded(self) -> bool {
        self.own + self.own_waiting >= self.workers
    }

    /// Whether the call that asks is in a scope, and the name's parallel calls make the calls outnumber the workers.
    pub(super) fn is_wide(self) -> bool {
        self.is_scoped && self.parallel > 0 && self.own + self.own_waiting + self.parallel >= self.workers
    }

    pub(super) fn unscoped_waiting(self) -> u32 {
        self.own_waiting - self.scoped_waiting
    }

    pub(super) fn alone(self) -> Self {
        Self { total: self.own, ..self }
    }

    pub(super) fn with_more(self, held: u32) -> Self {
        Self { total: self.total + held, own: self.own + held, ..self }
    }

    /// In a crowd, a scope counts only scopes. The other calls are then background work, which must neither hold it back
    /// nor lift its reserve.
    pub(super) fn without_background(self) -> Self {
        if !(self.is_scoped && self.is_crowded()) {
            return self;
        }
        Self {
            total: self.total - (self.own - self.scoped),
            own: self.scoped,
            endpoint: self.endpoint.min(self.scoped),
            waiting: self.waiting.saturating_sub(self.unscoped_waiting()),
            own_waiting: self.scoped_waiting,
            ..self
        }
    }

    /// Whether the name has parallel calls that may hold connections which were stated as workers.
    pub(super) fn may_hold_connections(self) -> bool {
        self.parallel > 0 && !self.has_pool
    }

    /// Counts the name's parallel calls, as if each held a connection. The request that asks is expected to make as many as
    /// the others. Once they exceed the pool, it is either lost or not one of connections.
    pub(super) fn with_parallel_calls(self) -> Self {
        let calls = self.parallel + self.parallel / self.endpoint.max(1);
        self.with_more(if self.own + self.parallel < self.workers { calls } else { 0 })
    }
}

/// A service may hold this many workers for each spare one: alone, three quarters and seven eighths of the pool.
const SHARE: u32 = 3;
const EXTENDED_SHARE: u32 = 7;
