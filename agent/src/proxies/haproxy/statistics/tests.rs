//! Tests the reading of statistics, with lines as HAProxy 2.6 writes them and with malformed ones.

use tokio::io::duplex;

use super::*;

/// The first columns of HAProxy's, up to the last that is read.
const HEAD: &str = "# pxname,svname,qcur,qmax,scur,smax,slim,stot,bin,bout,dreq,dresp,ereq,econ,eresp,wretr,wredis,status,\
    hrsp_2xx,hrsp_3xx,hrsp_4xx,hrsp_5xx,srv_abrt,last_agt,cli_abrt,rtime,hrsp_1xx,agent_status,bck,\n";

async fn answered(answer: &str) -> Result<StatsSnapshot, StatsError> {
    let (ours, mut theirs) = duplex(64 * 1024);
    let answer = answer.to_owned();
    let (reading, ()) = tokio::join!(ask(ours), async move {
        theirs.write_all(answer.as_bytes()).await.ok();
    });
    reading
}

fn server(backend: &str, name: &str, good: u64, failed: u64) -> String {
    let calls = good + failed;
    format!(
        "{backend},{name},0,0,0,1,,{calls},9,9,,0,,0,0,0,0,UP,{good},0,0,{failed},0,\"via agent : down (a, b)\",0,0,0,L7STS,0,\n"
    )
}

fn told(calls: &[ProxiedCalls]) -> Vec<(&str, bool, u32)> {
    calls.iter().map(|told| (told.target.name().as_str(), told.call.kind.is_none(), told.calls)).collect()
}

#[tokio::test]
async fn malformed_statistics_are_reported_and_dropped() {
    for answer in ["", "\n", "Permission denied\n", "# pxname,svname,scur\n", "HTTP/1.1 400 Bad Request\r\n\r\n"] {
        assert!(matches!(answered(answer).await, Err(StatsError::Strange(_))), "{answer:?}");
    }
    let endless = "x".repeat(1 << 20);
    assert!(matches!(answered(&endless).await, Err(StatsError::Strange(shown)) if shown.len() == SHOWN_MAX));
    let odd = format!("{HEAD}payments\n,,,\n{endless}\npayments,web1,a,b,c\n\n");
    let reading = answered(&odd).await.unwrap();
    assert_eq!(reading.servers.get("payments/web1"), Some(&ServerCounters::default()));
}

#[tokio::test]
async fn calls_between_two_readings_are_told_of_their_instances() {
    let lines = |[payments, unguarded, new]: [(u64, u64); 3]| {
        let new = if new == (0, 0) { String::new() } else { server("checkout", "web9", new.0, new.1) };
        let payments = server("payments", "10.0.0.5:8080", payments.0, payments.1);
        format!("{HEAD}{payments}{}{new}\n", server("payments-unguarded", "10.0.0.5:8080", unguarded.0, unguarded.1))
    };
    let first = answered(&lines([(1_000, 50), (7, 0), (0, 0)])).await.unwrap();
    let mut second = answered(&lines([(1_002, 51), (9, 0), (500, 500)])).await.unwrap();
    assert!(first.has_applied_replies);
    let instance = "payments/10.0.0.5:8080";
    assert_eq!(told(&first.until(&mut second)), [(instance, true, 2), (instance, true, 2), (instance, false, 1)]);
    let mut late = StatsSnapshot { at: first.at + PAUSE_MAX * 2, ..second };
    assert_eq!(told(&first.until(&mut late)), [], "what happened long ago is no news");
}

#[tokio::test]
async fn the_largest_counters_do_not_overflow() {
    let lines = |good| format!("{HEAD}{}\n", server("payments", "web1", good, 0));
    let (first, mut second) = (answered(&lines(0)).await.unwrap(), answered(&lines(u64::MAX)).await.unwrap());
    assert_eq!(told(&first.until(&mut second)), [("payments/web1", true, u32::MAX)]);
}

#[tokio::test]
async fn of_very_many_failures_a_part_is_told() {
    let lines = |good, failed| format!("{HEAD}{}\n", server("payments", "web1", good, failed));
    let (first, mut second) = (answered(&lines(0, 0)).await.unwrap(), answered(&lines(10_000, 90_000)).await.unwrap());
    let calls = first.until(&mut second);
    let failed: u64 = calls.iter().filter(|told| told.call.kind.is_some()).map(|told| u64::from(told.calls)).sum();
    let all: u64 = calls.iter().map(|told| u64::from(told.calls)).sum();
    assert!(failed <= FAILURES_MAX && (89..=91).contains(&(failed * 100 / all)), "{failed} of {all}");
}

#[tokio::test]
async fn a_backends_own_errors_are_those_of_no_server() {
    let lines = |failed, all| format!("{HEAD}{}{}\n", server("pay", "a", 0, failed), server("pay", "BACKEND", 0, all));
    let (first, mut second) = (answered(&lines(0, 0)).await.unwrap(), answered(&lines(1, 41)).await.unwrap());
    assert_eq!(told(&first.until(&mut second)), [("pay/a", false, 1)]);
    assert_eq!(Vec::from_iter(second.own_errors), [(ServiceName::parse("pay").unwrap(), 40)]);
}

#[tokio::test]
async fn failed_connections_do_not_count_while_haproxy_can_fail_over() {
    for (standby, counted) in [("UP", 0), ("DOWN", 3)] {
        let lines = |refused| {
            let primary = format!("pay,a,0,0,0,1,,{refused},9,9,,0,,{refused},0,0,0,UP,0,0,0,0,0,,0,0,0,,0,");
            format!("{HEAD}{primary}\npay,b,0,0,0,1,,0,9,9,,0,,0,0,0,0,{standby},0,0,0,0,0,,0,0,0,,1,\n")
        };
        let (first, mut second) = (answered(&lines(0)).await.unwrap(), answered(&lines(3)).await.unwrap());
        assert_eq!(first.until(&mut second).len(), counted);
    }
}
