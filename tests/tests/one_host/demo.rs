//! `breakerd demo`: the dashboard's address first, then a service that dies and is refused on all three hosts.

use std::process::Command;

use breaker_tests::harness::{Ended, binaries};

#[test]
fn the_demo_shows_an_outage_that_all_hosts_refuse() {
    let mut demo = Command::new(&binaries().breakerd);
    let ended = Ended::of(demo.args(["--http-listen", "127.0.0.1:0", "demo", "--for", "9s"])).well();
    assert!(ended.out.starts_with("Dashboard: http://127.0.0.1:"), "{}", ended.out);
    for host in ["host-1", "host-2", "host-3"] {
        assert!(ended.out.contains(&format!("{host} rejects calls to payments: ")), "{}", ended.out);
    }
    assert!(ended.out.trim_end().ends_with("were rejected."), "{}", ended.out);
}
