//! Tests each kind of call, with the counters that HAProxy 2.6 showed after one such call.

use super::*;

const NONE: ServerCounters = ServerCounters {
    scur: 0,
    stot: 0,
    econ: 0,
    eresp: 0,
    wretr: 0,
    wredis: 0,
    srv_abrt: 0,
    cli_abrt: 0,
    bin: 0,
    sizes: RequestSizes::UNKNOWN,
    rtime: 0,
    answers: Some(NO_ANSWERS),
    open: OpenSessions { counted: 0, quiet_readings: 0, silent: 0 },
    listed: None,
};
const NO_ANSWERS: ResponseCounts = ResponseCounts { hrsp_1xx: 0, hrsp_2xx: 0, hrsp_3xx: 0, hrsp_4xx: 0, hrsp_5xx: 0 };
const NOTHING: Passed =
    Passed { good: 0, ignored: 0, unconnected: 0, unanswered: 0, server_errors: 0, hung: 0, silent: 0 };

impl ServerCounters {
    fn to(self, mut now: Self) -> Passed {
        self.until(&mut now, Duration::from_secs(1))
    }
}

/// The outcomes of readings a second apart.
fn series<const N: usize>(mut before: ServerCounters, readings: [ServerCounters; N]) -> [Passed; N] {
    readings.map(|mut now| {
        let passed = before.until(&mut now, Duration::from_secs(1));
        before = now;
        passed
    })
}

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
        ("unread", ServerCounters { stot: 1, srv_abrt: 1, ..NONE }, one(Passed { unanswered: 1, ..NOTHING })),
        ("dead port", ServerCounters { stot: 4, econ: 1, wretr: 3, ..NONE }, one(Passed { unconnected: 1, ..NOTHING })),
        ("went elsewhere", ServerCounters { stot: 1, wredis: 1, ..NONE }, one(Passed { unconnected: 1, ..NOTHING })),
        ("under way", ServerCounters { stot: 1, scur: 1, ..NONE }, NOTHING),
    ] {
        assert_eq!(NONE.to(counters), passed, "{call}");
        assert_eq!(counters.to(counters), NOTHING, "{call}, read again");
    }
    // Begun before the first reading and reset after it.
    let under_way = ServerCounters { stot: 1, scur: 1, ..NONE };
    let reset = ServerCounters { stot: 1, eresp: 2, ..NONE };
    assert_eq!(under_way.to(reset), Passed { unanswered: 1, ..NOTHING });
}

#[test]
fn of_tcp_only_connections_are_known() {
    let none = ServerCounters { answers: None, ..NONE };
    let open = ServerCounters { stot: 3, scur: 2, ..none };
    assert_eq!(none.to(open), Passed { good: 1, ..NOTHING });
    assert_eq!(open.to(ServerCounters { scur: 0, srv_abrt: 1, eresp: 1, ..open }), Passed { good: 2, ..NOTHING });
    let refused = ServerCounters { stot: 4, econ: 1, wretr: 3, ..none };
    assert_eq!(none.to(refused), Passed { unconnected: 1, ..NOTHING });
}

#[test]
fn counters_that_go_back_begin_anew() {
    let busy =
        ServerCounters { stot: 900, eresp: 7, answers: Some(ResponseCounts { hrsp_2xx: 880, ..NO_ANSWERS }), ..NONE };
    let reloaded =
        ServerCounters { stot: 3, eresp: 1, answers: Some(ResponseCounts { hrsp_2xx: 2, ..NO_ANSWERS }), ..NONE };
    assert_eq!(busy.to(reloaded), Passed { good: 2, unanswered: 1, ..NOTHING });
}

#[test]
fn an_upgrade_is_a_success_once_and_an_interim_response_is_none() {
    let upgraded = ServerCounters { stot: 20, scur: 20, ..answered(ResponseCounts { hrsp_1xx: 20, ..NO_ANSWERS }) };
    let closed = ServerCounters { scur: 0, cli_abrt: 20, ..upgraded };
    assert_eq!(series(NONE, [upgraded, upgraded, closed]), [Passed { good: 20, ..NOTHING }, NOTHING, NOTHING]);
    let continued = answered(ResponseCounts { hrsp_1xx: 1, hrsp_5xx: 1, ..NO_ANSWERS });
    assert_eq!(NONE.to(continued), Passed { server_errors: 1, ..NOTHING });
}

#[test]
fn abandoned_calls_count_only_if_the_server_hangs() {
    let waiting = ServerCounters { stot: 20, scur: 20, rtime: 50, ..NONE };
    let left = ServerCounters { stot: 40, cli_abrt: 20, ..waiting };
    assert_eq!(series(NONE, [waiting, left]), [NOTHING, Passed { hung: 20, ..NOTHING }]);
    assert_eq!(
        series(NONE, [waiting, ServerCounters { rtime: 900, ..left }]),
        [NOTHING; 2],
        "the service is that slow"
    );
    assert_eq!(series(NONE, [waiting, ServerCounters { bin: 2_000_000, ..left }]), [NOTHING; 2], "uploads");
    let answering = ServerCounters { stot: 41, answers: Some(ResponseCounts { hrsp_2xx: 1, ..NO_ANSWERS }), ..left };
    assert_eq!(series(NONE, [waiting, answering])[1], Passed { good: 1, ..NOTHING });
}

#[test]
fn a_long_tcp_session_counts_once_while_it_is_open() {
    let none = ServerCounters { answers: None, ..NONE };
    let open = ServerCounters { stot: 3, scur: 3, ..none };
    let readings = [open, open, open, open, open, open, open, ServerCounters { scur: 0, ..open }];
    assert_eq!(series(none, readings).map(|passed| passed.good), [0, 0, 0, 0, 0, 3, 0, 0]);
}

#[test]
fn a_part_has_the_same_rate_and_forgets_nobody() {
    let passed =
        Passed { good: 9_000, ignored: 0, unconnected: 1, unanswered: 0, server_errors: 1_000, hung: 0, silent: 0 };
    let part = Passed { good: 900, ignored: 0, unconnected: 1, unanswered: 0, server_errors: 100, hung: 0, silent: 0 };
    assert_eq!(passed.one_of(10), part);
    assert_eq!(passed.one_of(1), passed);
}

#[test]
fn only_http_sessions_without_a_response_are_waiting() {
    let began = |answers: Option<ResponseCounts>| {
        let before =
            ServerCounters { answers: answers.map(|_| ResponseCounts::default()), ..ServerCounters::default() };
        let mut now = ServerCounters { scur: 20, stot: 20, answers, ..before };
        before.until(&mut now, Duration::from_secs(1));
        before.waiting_until(now).map(|calls| calls.began)
    };
    let none = ResponseCounts::default();
    let (websockets, downloads) = (ResponseCounts { hrsp_1xx: 20, ..none }, ResponseCounts { hrsp_2xx: 20, ..none });
    assert_eq!([Some(none), Some(websockets), Some(downloads), None].map(began), [Some(20), Some(0), Some(0), None]);
}

#[test]
fn listed_sessions_decide_whatever_their_size() {
    let none = SessionCounts::default();
    let open = |listed| ServerCounters { stot: 20, scur: 20, listed: Some(listed), ..NONE };
    let ended = |listed| ServerCounters { scur: 0, ..open(listed) };
    let mixed = open(SessionCounts { waiting: 5, ..none });
    assert_eq!(NONE.waiting_until(mixed).map(|calls| calls.began), Some(5));
    let left = SessionCounts { ended_waiting: 5, ended_uploading: 15, ..none };
    for bin in [2_000, 2_000_000] {
        assert_eq!(mixed.to(ServerCounters { cli_abrt: 20, bin, ..ended(left) }), Passed { hung: 5, ..NOTHING });
    }
    let silent = SessionCounts { ended_silent: 15, ..left };
    let timed_out = Passed { unanswered: 5, silent: 15, ..NOTHING };
    assert_eq!(mixed.to(ServerCounters { eresp: 20, ..ended(silent) }), timed_out);
    let counted_late = [open(silent), ServerCounters { eresp: 20, ..ended(none) }];
    assert_eq!(series(mixed, counted_late), [NOTHING, timed_out]);
}

#[test]
fn a_backlog_is_the_time_that_the_waiting_calls_need_at_the_latest_rate() {
    for (responses, backlog_ms) in [(20, Some(1_500)), (4, None), (0, None)] {
        let now = ServerCounters { scur: 30, ..answered(ResponseCounts { hrsp_2xx: responses, ..NO_ANSWERS }) };
        assert_eq!(NONE.backlog_at(now, Duration::from_secs(1)), backlog_ms.map(Duration::from_millis));
    }
}
