//! The rule in a modelled server, whose requests queue for its 16 threads.

use std::collections::VecDeque;

use super::ms;
use crate::reserve::{Admission, Ending, Endpoint, Reserve, Role, Usage};

const THREADS: u32 = 16;
const TROUBLE_AT: u32 = 10_000;

/// Times are milliseconds.
#[derive(Clone, Copy, Debug)]
struct Traffic {
    gap: u32,
    latency: u32,
    timeout: u32,
}

#[derive(Debug, Default)]
struct Served {
    rejected: u32,
    /// When the requests arrived that make no call, and waited over a second for a thread.
    stalled: Vec<u32>,
}

/// `delay` gives the extra latency of a call from the time and its number.
fn serve(traffic: Traffic, delay: impl Fn(u32, u32) -> u32) -> Served {
    let (mut reserve, mut endpoint, mut served) = (Reserve::default(), Endpoint::default(), Served::default());
    let (mut queue, mut in_flight, mut waiting, mut sent) = (VecDeque::new(), Vec::<(u32, u32)>::new(), 0, 0);
    let usage = |held: usize| {
        let own = held as u32;
        Usage { workers: THREADS, total: own, own, endpoint: own, ..Usage::default() }
    };
    for now in 1..50_000 {
        queue.extend((now % traffic.gap == 0).then_some((now, true)));
        queue.extend((now % 200 == 0).then_some((now, false)));
        while let Some(index) = in_flight.iter().position(|(began, took)| began + took == now) {
            let (_, took) = in_flight.swap_remove(index);
            let ending = if took < traffic.timeout { Ending::Answer } else { Ending::Error };
            reserve.record_end(&mut endpoint, ms(now), usage(in_flight.len()), ending, ms(took));
        }
        loop {
            while in_flight.len() as u32 + waiting < THREADS
                && let Some((arrived, calls)) = queue.pop_front()
            {
                waiting += u32::from(calls);
                served.stalled.extend((!calls && now - arrived > 1_000).then_some(arrived));
            }
            if waiting == 0 {
                break;
            }
            match reserve.admit(&mut endpoint, ms(now), usage(in_flight.len()), Role::Server) {
                Admission::WaitUntil(_) => break,
                Admission::Reject => served.rejected += 1,
                Admission::Allow => {
                    reserve.record_sent(&mut endpoint, ms(now));
                    sent += 1;
                    in_flight.push((now, (traffic.latency + delay(now, sent)).min(traffic.timeout)));
                }
            }
            waiting -= 1;
        }
    }
    served
}

fn assert_stalls_once(served: &Served, case: impl std::fmt::Debug) {
    let lasted = served.stalled.last().zip(served.stalled.first()).map_or(0, |(last, first)| last - first);
    assert!(served.rejected > 0 && lasted <= 3_000, "{case:?}: {served:?}");
}

#[test]
fn pauses_lose_no_call() {
    for (gap, latency) in [(50, 30), (10, 30), (50, 200), (80, 600), (100, 800)] {
        let pauses = |now, _| if now >= TROUBLE_AT { 2_500_u32.saturating_sub(now % 10_000) } else { 0 };
        assert_eq!(serve(Traffic { gap, latency, timeout: 10_000 }, pauses).rejected, 0, "{gap}, {latency}");
    }
}

#[test]
fn a_hang_stalls_other_requests_once_even_if_some_calls_answer() {
    for (gap, latency, timeout) in [(50, 30, 10_000), (10, 30, 2_000), (10, 30, 30_000), (50, 200, 10_000)] {
        for one_in in [1, 2, 10] {
            let traffic = Traffic { gap, latency, timeout };
            let served = serve(traffic, |now, call| if now >= TROUBLE_AT && call % one_in == 0 { timeout } else { 0 });
            assert_stalls_once(&served, (traffic, one_in));
        }
    }
}

#[test]
fn the_stall_does_not_return_when_stuck_calls_end_and_others_follow() {
    // Calls get stuck for 4 s of every 20, so that the share has room for over ten seconds in between.
    for (delay, timeout) in [(15_000, 15_000), (15_000, 60_000)] {
        let traffic = Traffic { gap: 50, latency: 30, timeout };
        let is_stuck = |now: u32, call| now >= TROUBLE_AT && (now - TROUBLE_AT) % 20_000 < 4_000 && call % 5 == 0;
        assert_stalls_once(&serve(traffic, |now, call| if is_stuck(now, call) { delay } else { 0 }), traffic);
    }
}

#[test]
fn calls_that_stay_stuck_after_a_hang_do_not_stall_other_requests() {
    let traffic = Traffic { gap: 10, latency: 30, timeout: 30_000 };
    let served = serve(traffic, |now, _| if (TROUBLE_AT..TROUBLE_AT + 5_000).contains(&now) { 30_000 } else { 0 });
    assert_stalls_once(&served, traffic);
}

#[test]
fn a_server_that_starts_during_a_hang_has_its_reserve() {
    assert_stalls_once(&serve(Traffic { gap: 10, latency: 30, timeout: 60_000 }, |_, _| 60_000), "from the start");
}

#[test]
fn a_rush_loses_no_call_while_its_calls_answer_within_the_patience() {
    for delay in [0, 400, 2_500] {
        let served =
            serve(Traffic { gap: 1, latency: 200, timeout: 10_000 }, |now, _| if now > 3_000 { delay } else { 0 });
        assert_eq!(served.rejected, 0, "{delay}");
    }
}
