//! The demand of a stream of requests over time.

use std::time::Duration;

use super::routing::is_at_or_below;
use super::{Fault, FaultKind};

/// The factor of a stream's usual rate from each time on. It is 1 before the first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DemandCurve(Vec<(Duration, f64)>);

impl DemandCurve {
    /// Returns the curve for the callers of a service, or for the users of an application. Overlapping changes multiply.
    pub fn of(faults: &[Fault], name: &str) -> Self {
        let changes: Vec<_> =
            faults.iter().filter_map(|fault| Some((fault, fault.what.demand_factor(name)?))).collect();
        let edges = changes.iter().flat_map(|(fault, _)| [Some(fault.at), fault.lasts.map(|lasts| fault.at + lasts)]);
        let mut edges: Vec<_> = edges.flatten().collect();
        edges.sort_unstable();
        let factor = |at| changes.iter().filter(|(fault, _)| fault.is_active(at)).map(|(_, to)| to).product();
        Self(edges.into_iter().map(|at| (at, factor(at))).collect())
    }

    /// Returns how long it takes from `from` to receive the demand of `usual` time. `None` if the demand has ended.
    pub fn stretch(&self, from: Duration, usual: Duration) -> Option<Duration> {
        if self.0.is_empty() {
            return Some(usual);
        }
        let next = self.0.partition_point(|(at, _)| *at <= from);
        let mut factor = next.checked_sub(1).map_or(1.0, |current| self.0[current].1);
        let (mut at, mut left) = (from, usual.as_secs_f64());
        for (edge, next_factor) in &self.0[next..] {
            let received = (*edge - at).as_secs_f64() * factor;
            if received > left {
                break;
            }
            (at, left, factor) = (*edge, left - received, *next_factor);
        }
        (at - from).checked_add(Duration::try_from_secs_f64(left / factor).ok()?)
    }

    /// Returns the lowest and the highest factor.
    pub fn range(&self) -> (f64, f64) {
        self.0.iter().fold((1.0, 1.0), |(low, high), (_, factor)| (factor.min(low), factor.max(high)))
    }
}

impl FaultKind {
    /// Returns the factor by which it changes the demand for a service or an application, if it does.
    pub fn demand_factor(&self, name: &str) -> Option<f64> {
        let Self::Demand { target, to } = self else { return None };
        target.as_ref().is_none_or(|target| is_at_or_below(name, target)).then_some(*to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(from: u64, lasts: Option<u64>, target: &str, to: f64) -> Fault {
        let what = FaultKind::Demand { target: Some(target.to_owned()), to };
        Fault { at: Duration::from_secs(from), lasts: lasts.map(Duration::from_secs), what }
    }

    fn stretch(faults: &[Fault], from: u64, usual: u64) -> Option<f64> {
        let curve = DemandCurve::of(faults, "pay/1");
        curve.stretch(Duration::from_secs(from), Duration::from_secs(usual)).map(|time| time.as_secs_f64())
    }

    #[test]
    fn overlapping_changes_multiply() {
        let faults = [change(10, Some(10), "pay", 2.0), change(15, Some(10), "pay", 2.0), change(0, None, "mail", 9.0)];
        assert_eq!(stretch(&faults, 0, 5), Some(5.0));
        assert_eq!(stretch(&faults, 8, 2 + 10 + 4), Some(8.0));
        assert_eq!(stretch(&faults, 24, 4), Some(3.0));
        assert_eq!(DemandCurve::of(&faults, "pay").range(), (1.0, 4.0));
    }

    #[test]
    fn no_request_arrives_without_demand() {
        assert_eq!(stretch(&[change(10, Some(10), "pay", 0.0)], 9, 2), Some(12.0));
        assert_eq!(stretch(&[change(10, None, "pay", 0.0)], 9, 2), None);
    }
}
