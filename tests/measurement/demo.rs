//! `breakerd demo`: the dashboard's address first, then each scene with its result.

use std::process::Command;

use breaker_tests::harness::{Ended, binaries};

#[test]
fn demo_shows_the_result_of_each_scene() {
    let mut demo = Command::new(&binaries().breakerd);
    let ended = Ended::of(demo.args(["--http-listen", "127.0.0.1:0", "demo"])).well();
    assert!(ended.out.starts_with("Dashboard: http://127.0.0.1:"), "{}", ended.out);
    for host in ["host-1", "host-2", "host-3"] {
        for news in ["limits calls to catalog: ", "gets answers from catalog again", "rejects calls to payments: "] {
            assert!(ended.out.contains(&format!("{host} {news}")), "{}", ended.out);
        }
    }
    assert!(ended.out.contains("stock/stock-2 gets ") && !ended.out.contains("calls to stock"), "{}", ended.out);
    let results = [
        "limits calls to catalog",
        "gets answers from catalog",
        "rejects calls to payments",
        "ramps up traffic to payments",
        "host-3 rejects calls to catalog",
        "host-3 ramps up traffic to catalog",
        "stock/stock-2 gets",
        "all instances of stock have their full weight",
        "search is degraded, but",
    ];
    let scenes: Vec<_> = ended.out.split("\n\n").skip(2).collect();
    assert_eq!(scenes.len(), results.len() + 1, "{}", ended.out);
    assert!(scenes.iter().zip(results).all(|(scene, result)| scene.contains(result)), "{}", ended.out);
    assert!(!ended.out.contains("calls to search"), "{}", ended.out);
    assert!(ended.out.trim_end().ends_with("were rejected."), "{}", ended.out);
}
