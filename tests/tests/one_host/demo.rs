//! `breakerd demo`: the dashboard's address first, then a hang, an outage and a failing instance, on all three hosts.

use std::process::Command;

use breaker_tests::harness::{Ended, binaries};

#[test]
#[ignore = "needs an idle machine"]
fn benchmark_demo_shows_that_all_hosts_limit_a_hang_and_reject_an_outage() {
    let mut demo = Command::new(&binaries().breakerd);
    // The instance fails from 29 s to 34 s.
    let ended = Ended::of(demo.args(["--http-listen", "127.0.0.1:0", "demo", "--for", "34s"])).well();
    assert!(ended.out.starts_with("Dashboard: http://127.0.0.1:"), "{}", ended.out);
    for host in ["host-1", "host-2", "host-3"] {
        for news in ["limits calls to catalog: ", "gets answers from catalog again", "rejects calls to payments: "] {
            assert!(ended.out.contains(&format!("{host} {news}")), "{}", ended.out);
        }
    }
    assert!(ended.out.contains("stock/stock-2 gets ") && !ended.out.contains("calls to stock"), "{}", ended.out);
    assert!(ended.out.trim_end().ends_with("were rejected."), "{}", ended.out);
}
