//! Reads the dashboard's page. The measurements use this too.

use breaker_client::wire::CallReport;
use breaker_tests::harness::{Browser, Plan, member, policy, wait_for};

/// Waits until the visible text of the first match of a selector contains all `parts`.
pub(crate) fn shows(browser: &Browser, selector: &str, parts: &[&str]) {
    let script = format!(
        "const found = document.querySelector({selector:?}); return found?.checkVisibility() && found.innerText"
    );
    wait_for(&format!("{selector} to show {parts:?}"), || {
        browser.run(&script).as_str().filter(|text| parts.iter().all(|part| text.contains(part))).map(drop)
    });
}

/// Waits until a selector has so many matches.
pub(crate) fn has(browser: &Browser, selector: &str, count: u64) {
    let script = format!("return document.querySelectorAll({selector:?}).length");
    wait_for(&format!("{count} of {selector}"), || (browser.run(&script) == count).then_some(()));
}

pub(crate) fn with_page(node: &str, config: &str) -> Plan {
    member(node, None, &[], config).flags(&["--http-listen", "127.0.0.1:0"])
}

/// The last of these services is down. It must come first, and a search must find others.
pub(crate) fn show_and_search(services: usize, healthy: &str) {
    let browser = Browser::take_turn();
    let agent = with_page("a", &policy("recovery_timeout: 1h")).start();
    let names: Vec<String> = (0..services).map(|number| format!("service-{number:04}")).collect();
    agent.report(&names, &CallReport::success(), 1);
    agent.report(&names[services - 1..], &CallReport::failure("connect"), 10);
    browser.go(&agent.http());
    shows(&browser, "#services tbody tr", &[&names[services - 1], "connection errors"]);
    shows(&browser, "#counts", &[healthy]);
    has(&browser, "#services tbody tr", 100);
    browser.run(
        "const box = document.querySelector('#filter'); box.value = 'E-077'; box.dispatchEvent(new Event('input'))",
    );
    has(&browser, "#services tbody tr", 10);
}
