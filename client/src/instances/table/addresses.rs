//! The weights of a host name's addresses, for a caller that keeps connections to them.

use tokio::time::Instant;

use super::{Link, Name, Offer, Order, Picked, Progress, Table, candidate};

impl Table {
    /// Keeps the weights of these addresses current.
    pub(crate) fn follow(&mut self, now: Instant, addresses: &[String]) {
        self.is_urgent |= self.feed.offer(now, addresses.len());
        self.forget_idle(now);
    }

    pub(crate) fn record_lookup(&mut self, now: Instant, name: &str, addresses: &[String]) {
        self.is_urgent |= self.feed.link == Link::WithWeights && self.notes.add_lookup(now, name, addresses);
    }

    /// Picks the address of a new connection, even if all are forced open.
    pub(crate) fn pick_address(&mut self, now: Instant, addresses: &[String]) -> Option<usize> {
        let mut pick =
            |needs_rejection| self.pick(now, &offer(addresses), &Progress { needs_rejection, ..Progress::default() });
        pick(false).or_else(|| pick(true))
    }

    /// Compares an address's weight with the best of its name's. While calls are spread, only a weight of zero differs.
    pub(crate) fn share_of_best(&mut self, now: Instant, addresses: &[String], address: &str) -> f64 {
        let Self { feed, names, instances, .. } = self;
        let weigh = |name: &Name| candidate(now, feed, Order::Any, name, instances.get(name)).weight;
        let own = names.at(&[address], 0, weigh);
        if own >= 1.0 || own > 0.0 && feed.spread() > 0.0 {
            return 1.0;
        }
        let best = (0..addresses.len()).map(|index| names.at(addresses, index, weigh)).fold(own, f64::max);
        if best > 0.0 { own / best } else { 1.0 }
    }

    /// Starts a call on a connection, whose address may have left the answer.
    pub(crate) fn start_at(&mut self, now: Instant, addresses: &[String], address: &str) -> Picked {
        let mut picked = Picked { offered: addresses.len(), ..self.take(now, &offer(&[address]), 0) };
        self.start(now, &mut picked);
        picked
    }
}

/// A connection serves many callers, so they all count as one.
fn offer<S>(instances: &[S]) -> Offer<'_, S> {
    Offer { instances, order: Order::Any, caller: 0 }
}
