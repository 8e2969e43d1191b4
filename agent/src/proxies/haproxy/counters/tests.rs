//! Each kind of call, with the counters as HAProxy 2.6 had them after one.

use super::*;

const NONE: ServerCounters =
    ServerCounters { scur: 0, stot: 0, econ: 0, eresp: 0, wretr: 0, wredis: 0, srv_abrt: 0, answers: Some(NO_ANSWERS) };
const NO_ANSWERS: ResponseCounts = ResponseCounts { hrsp_2xx: 0, hrsp_3xx: 0, hrsp_4xx: 0, hrsp_5xx: 0 };
const NOTHING: Passed = Passed { good: 0, ignored: 0, unconnected: 0, unanswered: 0, server_errors: 0 };

fn answered(answers: ResponseCounts) -> ServerCounters {
    ServerCounters { stot: 1, answers: Some(answers), ..NONE }
}

#[test]
fn each_call_counts_once() {
    let good = answered(ResponseCounts { hrsp_2xx: 1, ..NO_ANSWERS });
    let one = |passed: Passed| passed;
    for (call, counters, passed) in [
        ("nothing", NONE, NOTHING),
        ("200", good, one(Passed { good: 1, ..NOTHING })),
        ("302", answered(ResponseCounts { hrsp_3xx: 1, ..NO_ANSWERS }), one(Passed { good: 1, ..NOTHING })),
        ("404", answered(ResponseCounts { hrsp_4xx: 1, ..NO_ANSWERS }), one(Passed { ignored: 1, ..NOTHING })),
        ("503", answered(ResponseCounts { hrsp_5xx: 1, ..NO_ANSWERS }), one(Passed { server_errors: 1, ..NOTHING })),
        ("broke off", ServerCounters { eresp: 1, srv_abrt: 1, ..good }, one(Passed { good: 1, ..NOTHING })),
        ("broke off by time", ServerCounters { srv_abrt: 1, ..good }, one(Passed { good: 1, ..NOTHING })),
        ("closed", ServerCounters { stot: 1, eresp: 1, ..NONE }, one(Passed { unanswered: 1, ..NOTHING })),
        ("reset", ServerCounters { stot: 1, eresp: 2, ..NONE }, one(Passed { unanswered: 1, ..NOTHING })),
        ("dead port", ServerCounters { stot: 4, econ: 1, wretr: 3, ..NONE }, one(Passed { unconnected: 1, ..NOTHING })),
        ("went elsewhere", ServerCounters { stot: 1, wredis: 1, ..NONE }, one(Passed { unconnected: 1, ..NOTHING })),
        ("under way", ServerCounters { stot: 1, scur: 1, ..NONE }, NOTHING),
    ] {
        assert_eq!(NONE.until(counters), passed, "{call}");
        assert_eq!(counters.until(counters), NOTHING, "{call}, read again");
    }
    // Begun before the first reading and reset after it.
    let under_way = ServerCounters { stot: 1, scur: 1, ..NONE };
    let reset = ServerCounters { stot: 1, eresp: 2, ..NONE };
    assert_eq!(under_way.until(reset), Passed { unanswered: 1, ..NOTHING });
}

#[test]
fn of_tcp_only_connections_are_known() {
    let none = ServerCounters { answers: None, ..NONE };
    let open = ServerCounters { stot: 3, scur: 2, ..none };
    assert_eq!(none.until(open), Passed { good: 1, ..NOTHING });
    assert_eq!(open.until(ServerCounters { scur: 0, srv_abrt: 1, eresp: 1, ..open }), Passed { good: 2, ..NOTHING });
    let refused = ServerCounters { stot: 4, econ: 1, wretr: 3, ..none };
    assert_eq!(none.until(refused), Passed { unconnected: 1, ..NOTHING });
}

#[test]
fn counters_that_go_back_begin_anew() {
    let busy =
        ServerCounters { stot: 900, eresp: 7, answers: Some(ResponseCounts { hrsp_2xx: 880, ..NO_ANSWERS }), ..NONE };
    let reloaded =
        ServerCounters { stot: 3, eresp: 1, answers: Some(ResponseCounts { hrsp_2xx: 2, ..NO_ANSWERS }), ..NONE };
    assert_eq!(busy.until(reloaded), Passed { good: 2, unanswered: 1, ..NOTHING });
}

/// The order in which calls are told: `x` failed, `.` went well.
fn order(passed: Passed) -> String {
    let letter = |told: &ProxiedCalls| match told.call.outcome {
        Outcome::Success => ".",
        Outcome::Failure => "x",
        _ => "-",
    };
    passed.reports_for("payments/web1").iter().map(|told| letter(told).repeat(told.calls as usize)).collect()
}

#[test]
fn failures_are_in_a_row_only_where_they_must_be() {
    assert_eq!(order(NOTHING), "");
    assert_eq!(order(Passed { good: 3, ignored: 2, ..NOTHING }), "...--");
    assert_eq!(order(Passed { unanswered: 4, ..NOTHING }), "xxxx");
    assert_eq!(order(Passed { good: 6, unconnected: 1, server_errors: 2, ..NOTHING }), "x..x..x..");
    assert_eq!(order(Passed { good: 1, unconnected: 1, unanswered: 2, server_errors: 2, ..NOTHING }), "xxx.xx");
}

#[test]
fn nothing_is_lost_in_the_telling() {
    for good in 0..12 {
        for (unconnected, unanswered, server_errors) in [(0, 0, 0), (1, 0, 0), (2, 3, 5), (0, 20, 1)] {
            let passed = Passed { good, ignored: 1, unconnected, unanswered, server_errors };
            let told = passed.reports_for("payments/web1");
            let of = |kind: Option<&str>, outcome| {
                let alike =
                    told.iter().filter(|told| told.call.kind.as_deref() == kind && told.call.outcome == outcome);
                alike.map(|told| u64::from(told.calls)).sum::<u64>()
            };
            let counted = Passed {
                good: of(None, Outcome::Success),
                ignored: of(None, Outcome::Ignored),
                unconnected: of(Some("connect"), Outcome::Failure),
                unanswered: of(Some("no_answer"), Outcome::Failure),
                server_errors: of(Some("http_5xx"), Outcome::Failure),
            };
            assert_eq!(counted, passed);
        }
    }
}

#[test]
fn a_part_has_the_same_rate_and_forgets_nobody() {
    let passed = Passed { good: 9_000, ignored: 0, unconnected: 1, unanswered: 0, server_errors: 1_000 };
    let part = Passed { good: 900, ignored: 0, unconnected: 1, unanswered: 0, server_errors: 100 };
    assert_eq!(passed.one_of(10), part);
    assert_eq!(passed.one_of(1), passed);
}
