//! The counts of a pool, and the shares that follow from them.

/// The use of a pool, without the call that asks or has just ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub workers: u32,
    /// The workers that all calls hold, those to this service, and those to this name.
    pub total: u32,
    pub own: u32,
    pub endpoint: u32,
    /// The calls that wait for room: to all services, and to this one. They are zero where requests are counted.
    pub waiting: u32,
    pub own_waiting: u32,
    /// The service's waiting calls that have a request scope, and those of them that share it with another. Unlike the
    /// other counts, these include the call that asks, if it waits.
    pub scoped: u32,
    pub parallel: u32,
}

impl Usage {
    /// The workers that would remain after one more call.
    fn spare(self) -> u32 {
        self.workers.saturating_sub(self.total).saturating_sub(1)
    }

    pub(super) fn has_room(self) -> bool {
        self.workers <= 1 || self.own <= SHARE * self.spare()
    }

    pub(super) fn has_extended_room(self) -> bool {
        self.spare() >= 2 && self.own <= EXTENDED_SHARE * self.spare()
    }

    pub(super) fn unscoped(self) -> u32 {
        self.own_waiting.saturating_sub(self.scoped)
    }

    /// The service's calls that may be part of a fan-out.
    pub(super) fn width(self) -> u32 {
        self.own + self.unscoped() + self.parallel.saturating_sub(1)
    }

    pub(super) fn alone(self) -> Self {
        Self { total: self.own, ..self }
    }

    pub(super) fn with_one_more(self) -> Self {
        Self { total: self.total + 1, own: self.own + 1, ..self }
    }
}

/// A service may hold this many workers for each spare one: alone, three quarters and seven eighths of the pool.
const SHARE: u32 = 3;
const EXTENDED_SHARE: u32 = 7;
