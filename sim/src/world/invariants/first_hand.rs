//! Checks that no host enters a cluster trip while its own calls succeed (the second half of S1).
//!
//! A host that reaches a service keeps using it, however many others fail. If the ledger shows at least three calls in
//! the judged span, all successful, the host must not start, join or adopt a cluster trip. Moving from one trip's
//! number to another does not count as entering.
//!
//! The check is skipped where the host's count may differ from the ledger. The oldest quarter of a span counts only
//! partly, so successes must lie in the other three, and failures more than 1.25 spans back
//! (`core/src/calls/spans.rs`). A host clears its evidence when it leaves a cluster trip and when it restarts. A
//! breaker in the middle of a path depends on its children. And the calls of a host that considers itself sick are not
//! counted.

use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, Notice};

use crate::world::facts::{Facts, WorldEvent};
use crate::world::roster::PathId;
use crate::world::truth::Window;

use super::{Invariant, breaker_label, is_entry};

/// S1, of the host's own calls.
pub(super) struct NotAgainstOwnCalls;

impl Invariant for NotAgainstOwnCalls {
    fn name(&self) -> &'static str {
        "S1"
    }

    fn description(&self) -> &'static str {
        super::trips::WARRANTED
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        is_entry(what)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Notice { host, path, notice: Notice::Cluster(notice), before } = what else { return None };
        let ClusterNotice::Entered { number, from: None, judged, .. } = notice else { return None };
        let remembered = judged.span.mul_f64(FORGOTTEN) + REPORT_DELAY;
        let known_since = before.since.max(facts.truth.host(*host).since);
        let is_outlier = facts.agents.host(*host).is_some_and(|agent| agent.outlier_since.is_some());
        if is_outlier || known_since + remembered > at || facts.roster.covers(*path) != [*path] {
            return None;
        }
        let good = good_calls(facts, *host, *path, Window::before(at, judged.span.mul_f64(COUNTED_WHOLE)));
        let failed = facts.ledger.last(*host, *path).failed.is_some_and(|failed| failed + remembered >= at);
        (good >= GOOD_MIN && !failed).then(|| {
            let label = breaker_label(facts, *host, *path);
            let span = judged.span.as_millis();
            format!("{label} entered opening {number}, but its own {good} calls in the last {span} ms all succeeded")
        })
    }
}

/// Good calls in a window that the agent knows of by its end.
fn good_calls(facts: &Facts, host: usize, path: PathId, window: Window) -> usize {
    let reported = Window { to: window.to.saturating_sub(REPORT_DELAY), ..window };
    facts.ledger.good(host, path).filter(|at| reported.has(*at)).count()
}

/// Fewest good calls that win: fewer may be luck.
const GOOD_MIN: usize = 3;

/// The part of a span whose calls are counted as they are.
const COUNTED_WHOLE: f64 = 0.75;

/// A call this many spans ago is in none of its buckets.
const FORGOTTEN: f64 = 1.25;

/// The time a report takes to reach the agent.
const REPORT_DELAY: Duration = Duration::from_millis(10);
