//! Interleaves counted successes with individually reported failures.
//!
//! The real order is lost, but a breaker that trips on consecutive failures needs one: sent as two blocks, a failure
//! rate of 20 % would look like an outage. So the calls since the last batch are spread evenly. The batch ends with a
//! failure, because a failure triggered it or another comes next.

use std::collections::BTreeMap;

use crate::wire::{BatchEntry, CallReport, Outcome, SUCCESSES_MAX};

/// Returns the calls to one service in a plausible order. Each ignored status is spread by itself: the policy may
/// count it, and otherwise it must not push the failures together.
pub(crate) fn weave(successes: Vec<BatchEntry>, mut others: Vec<BatchEntry>) -> Vec<BatchEntry> {
    let mut statuses: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for entry in others.extract_if(.., |entry| is_ignored_status(&entry.call)) {
        statuses.entry(entry.call.kind.clone()).or_default().push(entry);
    }
    statuses.into_values().fold(alternate(successes, others), alternate)
}

/// Returns whether the call is ignored, and its kind is an HTTP client error or a gRPC code.
pub(crate) fn is_ignored_status(call: &CallReport) -> bool {
    let number = |prefix| call.kind.as_deref()?.strip_prefix(prefix)?.parse::<u16>().ok();
    call.outcome == Outcome::Ignored
        && matches!((number("http_"), number("grpc_")), (Some(400..500), _) | (_, Some(..=16)))
}

fn alternate(successes: Vec<BatchEntry>, failures: Vec<BatchEntry>) -> Vec<BatchEntry> {
    let calls = |entries: &[BatchEntry]| entries.iter().map(|entry| u64::from(entry.repeat)).sum::<u64>();
    let (good, bad) = (calls(&successes), calls(&failures));
    let rows = good.min(bad).clamp(1, ROWS_MAX);
    let mut woven = Vec::new();
    let (mut successes, mut failures) = (Remaining::new(successes), Remaining::new(failures));
    for row in 0..rows {
        let part = |calls: u64| calls * (row + 1) / rows - calls * row / rows;
        successes.deal(part(good), &mut woven);
        failures.deal(part(bad), &mut woven);
    }
    woven
}

/// The calls not yet interleaved, in order.
struct Remaining {
    entries: std::vec::IntoIter<BatchEntry>,
    top: Option<BatchEntry>,
}

impl Remaining {
    fn new(entries: Vec<BatchEntry>) -> Self {
        Self { entries: entries.into_iter(), top: None }
    }

    /// Moves `calls` calls to `to`, in entries that fit a message.
    fn deal(&mut self, mut calls: u64, to: &mut Vec<BatchEntry>) {
        while calls > 0 {
            let Some(mut entry) = self.top.take().or_else(|| self.entries.next()) else { return };
            let some = u32::try_from(calls).unwrap_or(u32::MAX).min(entry.repeat).min(SUCCESSES_MAX);
            if some < entry.repeat {
                self.top = Some(BatchEntry { repeat: entry.repeat - some, ..entry.clone() });
                entry.repeat = some;
            }
            calls -= u64::from(some);
            if some > 0 {
                to.push(entry);
            }
        }
    }
}

/// The most alternations that fit in a message. Beyond that, some failures are consecutive, which is plausible.
const ROWS_MAX: u64 = 2_000;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn heap(call: &CallReport, repeats: &[u32]) -> Vec<BatchEntry> {
        repeats.iter().map(|repeat| BatchEntry { service: "a".into(), call: call.clone(), repeat: *repeat }).collect()
    }

    fn sketch(good: &[u32], bad: &[u32]) -> String {
        let woven = weave(heap(&CallReport::success(), good), heap(&CallReport::failure("x"), bad));
        let letter = |entry: &BatchEntry| if entry.call.outcome == Outcome::Success { "s" } else { "F" };
        woven.iter().map(|entry| letter(entry).repeat(entry.repeat as usize)).collect()
    }

    #[test]
    fn failures_stand_as_far_apart_as_they_can_and_last() {
        assert_eq!(sketch(&[8], &[2]), "ssssFssssF");
        assert_eq!(sketch(&[3, 1], &[1, 1, 2]), "sFsFsFsF");
        assert_eq!(sketch(&[2], &[5]), "sFFsFFF");
        assert_eq!(
            (sketch(&[], &[3]), sketch(&[3], &[]), sketch(&[], &[])),
            ("FFF".into(), "sss".into(), String::new())
        );
    }

    #[test]
    fn ignored_statuses_make_no_kind_consecutive() {
        let status = |kind: &str| CallReport { kind: Some(kind.into()), ..CallReport::of(Outcome::Ignored) };
        let [failure, rare, frequent] = [CallReport::failure("x"), status("http_402"), status("http_404")];
        let others = [heap(&failure, &[5]), heap(&rare, &[5]), heap(&frequent, &[100])].concat();
        let woven = weave(heap(&CallReport::success(), &[10]), others);
        assert_eq!(woven.iter().map(|entry| entry.repeat).sum::<u32>(), 120);
        for counted in [failure, rare] {
            let runs = woven.split(|entry| entry.call.outcome == Outcome::Success);
            let calls = |run: &[BatchEntry]| run.iter().filter(|of| of.call == counted).map(|of| of.repeat).sum();
            assert_eq!(runs.map(calls).max(), Some(1_u32), "{counted:?}");
        }
    }

    proptest! {
        #[test]
        fn nothing_is_lost_and_no_entry_is_too_large(
            good in prop::collection::vec(0..5 * SUCCESSES_MAX, 0..4),
            bad in prop::collection::vec(0_u32..5_000, 0..5),
        ) {
            let woven = weave(heap(&CallReport::success(), &good), heap(&CallReport::failure("x"), &bad));
            let sum = |outcome| woven.iter().filter(|entry| entry.call.outcome == outcome).map(|entry| u64::from(entry.repeat)).sum::<u64>();
            prop_assert_eq!(sum(Outcome::Success), good.iter().map(|calls| u64::from(*calls)).sum::<u64>());
            prop_assert_eq!(sum(Outcome::Failure), bad.iter().map(|calls| u64::from(*calls)).sum::<u64>());
            prop_assert!(woven.iter().all(|entry| (1..=SUCCESSES_MAX).contains(&entry.repeat)));
        }
    }
}
