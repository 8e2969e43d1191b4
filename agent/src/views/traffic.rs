//! Adds up the buckets of several hosts.

use std::ops::Range;

use breaker_client::views::{CallCounts, Rates, Traffic};

use super::reports::{ServiceOnHost, Timeline, sum};
use crate::history::host_report::{BUCKET_MS, Buckets};

/// The buckets from which current rates are computed: the current one and the one before.
pub(super) const RECENT: Range<usize> = 0..2;

/// The calls in a range of each host's own buckets.
pub(super) fn counts(on_hosts: &[ServiceOnHost<'_>], range: &Range<usize>) -> CallCounts {
    let total = |column: fn(&Buckets) -> &Vec<u64>| {
        let buckets = on_hosts.iter().filter_map(|on_host| on_host.report.buckets.as_ref());
        sum(buckets.flat_map(|buckets| column(buckets).iter().take(range.end).skip(range.start).copied()))
    };
    CallCounts {
        succeeded: total(|of| &of.succeeded),
        failed: total(|of| &of.failed),
        rejected: total(|of| &of.rejected),
        would_reject: total(|of| &of.would_reject),
    }
}

pub(super) fn attempted(calls: CallCounts) -> u64 {
    sum([calls.succeeded, calls.failed, calls.rejected].into_iter())
}

pub(super) fn rates(on_hosts: &[ServiceOnHost<'_>]) -> Rates {
    let mut rates = Rates::default();
    for on_host in on_hosts {
        let calls = counts(&[*on_host], &RECENT);
        let seconds = (on_host.elapsed_ms + (RECENT.end as u64 - 1) * BUCKET_MS) as f64 / 1_000.0;
        rates.succeeded += calls.succeeded as f64 / seconds;
        rates.failed += calls.failed as f64 / seconds;
        rates.rejected += calls.rejected as f64 / seconds;
    }
    rates
}

/// The finished buckets of reports that have `length` of them.
pub(super) fn series(on_hosts: &[ServiceOnHost<'_>], timeline: Timeline, length: usize) -> Traffic {
    Traffic {
        step_ms: BUCKET_MS,
        until_ms: timeline.until_ms,
        succeeded: column(on_hosts, timeline, length, |of, index| at(&of.succeeded, index)),
        failed: column(on_hosts, timeline, length, |of, index| at(&of.failed, index)),
        rejected: column(on_hosts, timeline, length, |of, index| at(&of.rejected, index)),
    }
}

/// The sum of a figure in each finished bucket, oldest first. Buckets that some host no longer has are left out.
pub(super) fn column(
    on_hosts: &[ServiceOnHost<'_>],
    timeline: Timeline,
    length: usize,
    figure: impl Fn(&Buckets, usize) -> u64,
) -> Vec<u64> {
    let of_host = |on_host: &ServiceOnHost<'_>, index: usize| {
        Some(figure(on_host.report.buckets.as_ref()?, index.checked_sub(on_host.shift)?))
    };
    let of_all = |index| sum(on_hosts.iter().filter_map(|on_host| of_host(on_host, index)));
    (timeline.newest..=length).rev().map(of_all).collect()
}

/// The mean latency of each finished bucket, in microseconds.
pub(super) fn latencies(on_hosts: &[ServiceOnHost<'_>], timeline: Timeline, length: usize) -> Vec<Option<u64>> {
    let (calls, took) = (column(on_hosts, timeline, length, timed), column(on_hosts, timeline, length, took_us));
    took.into_iter().zip(calls).map(|(took, calls)| took.checked_div(calls)).collect()
}

/// The mean latency in a range of each host's own buckets, in microseconds.
pub(super) fn mean_us(on_hosts: &[ServiceOnHost<'_>], range: &Range<usize>) -> Option<u64> {
    let total = |figure: fn(&Buckets, usize) -> u64| {
        let buckets = on_hosts.iter().filter_map(|on_host| on_host.report.buckets.as_ref());
        sum(buckets.flat_map(|buckets| range.clone().map(move |index| figure(buckets, index))))
    };
    total(took_us).checked_div(total(timed))
}

pub(super) fn at(column: &[u64], index: usize) -> u64 {
    column.get(index).copied().unwrap_or(0)
}

/// The calls that a bucket's mean latency stands for.
fn timed(of: &Buckets, index: usize) -> u64 {
    if at(&of.mean_us, index) == 0 { 0 } else { at(&of.succeeded, index).saturating_add(at(&of.failed, index)) }
}

fn took_us(of: &Buckets, index: usize) -> u64 {
    timed(of, index).saturating_mul(at(&of.mean_us, index))
}
