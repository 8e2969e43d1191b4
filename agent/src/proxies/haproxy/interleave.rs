//! Turns one reading of a backend's servers into a sequence of reports.
//!
//! Counters have no order. Failures are marked as consecutive only on a level that had no success at all. They are also
//! spread evenly among the successes, of their own server and of the others, so that a window of the latest calls sees
//! the true rate.

use breaker_client::wire::{CallReport, Outcome};

use super::counters::Passed;
use crate::core::outcome::Sequence;
use crate::core::proxy::Target;
use crate::mail::ProxiedCalls;

pub(super) fn reports(servers: &[(Target, Passed)]) -> Vec<ProxiedCalls> {
    let mut reports = Vec::new();
    let mut add = |target: &Target, call: CallReport, calls: u64, sequence: Sequence| {
        if calls > 0 {
            let calls = u32::try_from(calls).unwrap_or(u32::MAX);
            reports.push(ProxiedCalls { calls, sequence, ..ProxiedCalls::one(target.clone(), call) });
        }
    };
    // Each failure as its position in the reading, its server, and its number there.
    let mut failures: Vec<(f64, usize, u64)> = Vec::new();
    for (server, (_, passed)) in servers.iter().enumerate() {
        let position = |number: u64| (number as f64 + 0.5) / passed.failures() as f64;
        failures.extend((0..passed.failures()).map(|number| (position(number), server, number)));
    }
    failures.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut healthy: Vec<(&Target, u64)> = servers
        .iter()
        .filter(|(_, passed)| passed.failures() == 0)
        .map(|(target, passed)| (target, passed.good))
        .collect();
    let healthy_calls = healthy.iter().map(|(_, good)| good).sum();
    let has_successes = servers.iter().any(|(_, passed)| passed.good > 0);
    for (index, (_, server, number)) in (0..).zip(&failures) {
        let mut due = even_part(healthy_calls, index, failures.len() as u64);
        while due > 0
            && let Some((target, good)) = healthy.last_mut()
        {
            let calls = due.min(*good);
            add(target, CallReport::success(), calls, Sequence::Known);
            (due, *good) = (due - calls, *good - calls);
            healthy.pop_if(|(_, good)| *good == 0);
        }
        let (target, passed) = &servers[*server];
        let sequence = match (has_successes, passed.good, &target.instance) {
            (false, ..) => Sequence::Known,
            (true, 0, Some(_)) => Sequence::KnownForInstance,
            (true, ..) => Sequence::Unknown,
        };
        add(target, CallReport::success(), even_part(passed.good, *number, passed.failures()), Sequence::Known);
        add(target, failure(*passed, *number), 1, sequence);
    }
    for (target, good) in healthy {
        add(target, CallReport::success(), good, Sequence::Known);
    }
    for (target, passed) in servers {
        add(target, CallReport::of(Outcome::Ignored), passed.ignored, Sequence::Known);
    }
    reports
}

/// Returns the size of part `index` if `total` is divided into `parts` that differ by one at most.
fn even_part(total: u64, index: u64, parts: u64) -> u64 {
    let before = |index: u64| (u128::from(total) * u128::from(index)).div_ceil(parts.into());
    u64::try_from(before(index + 1) - before(index)).unwrap_or(total)
}

fn failure(passed: Passed, number: u64) -> CallReport {
    match number {
        _ if number < passed.unconnected => CallReport::failure("connect"),
        _ if number < passed.unconnected + passed.unanswered => CallReport::failure("no_answer"),
        _ if number < passed.failures() - passed.hung => CallReport::failure("http_5xx"),
        _ => CallReport::of(Outcome::Timeout),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::name::ServiceName;

    /// The reports for servers with these successes and failures. A success is `.`, and a failure is `X` if it is
    /// consecutive for the service, `i` if only for its instance, and `x` otherwise.
    fn sequence(servers: &[(u64, u64)]) -> String {
        let service = ServiceName::parse("payments").unwrap();
        let server = |(number, (good, server_errors)): (usize, &(u64, u64))| {
            let passed = Passed { good: *good, server_errors: *server_errors, ..Passed::default() };
            (Target::new(&service, Some(&number.to_string())), passed)
        };
        let letters = |report: &ProxiedCalls| {
            let letter = match (report.call.outcome, report.sequence) {
                (Outcome::Success, _) => ".",
                (_, Sequence::Known) => "X",
                (_, Sequence::KnownForInstance) => "i",
                (_, Sequence::Unknown) => "x",
            };
            letter.repeat(report.calls as usize)
        };
        reports(&servers.iter().enumerate().map(server).collect::<Vec<_>>()).iter().map(letters).collect()
    }

    #[test]
    fn failures_are_consecutive_only_where_nothing_succeeded() {
        assert_eq!(sequence(&[(0, 2), (0, 1)]), "XXX");
        assert_eq!(sequence(&[(1, 4)]), ".xxxx");
        assert_eq!(sequence(&[(0, 2), (0, 2), (4, 0), (4, 0)]), "..i..i..i..i");
        assert_eq!(sequence(&[(6, 3), (0, 0)]), "..x..x..x");
        assert_eq!(sequence(&[(3, 0), (2, 0)]), ".....");
    }

    #[test]
    fn every_call_is_reported_once_with_its_kind() {
        let target = Target::new(&ServiceName::parse("payments").unwrap(), None);
        for good in 0..12 {
            let passed =
                Passed { good, ignored: 1, unconnected: 2, unanswered: 3, server_errors: 5, hung: 4, silent: 6 };
            let reports = reports(&[(target.clone(), passed), (target.clone(), Passed { good, ..Passed::default() })]);
            let count =
                |call: CallReport| reports.iter().filter(|one| one.call == call).map(|one| one.calls).sum::<u32>();
            let outcomes = [Outcome::Success, Outcome::Ignored, Outcome::Timeout].map(|one| count(CallReport::of(one)));
            assert_eq!(outcomes.map(u64::from), [2 * good, 1, 4]);
            assert_eq!(["connect", "no_answer", "http_5xx"].map(|kind| count(CallReport::failure(kind))), [2, 3, 5]);
        }
    }
}
