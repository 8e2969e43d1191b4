//! The dashboard in a real browser: what happens on one agent is on another's page within a second, names stay text, and
//! overriding a breaker takes a question and a token.

use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{Browser, Folder, Plan, member, policy, wait_for};
use serde_json::Value;

/// The cells of a service's row.
fn row(browser: &Browser, service: &str) -> Option<String> {
    let script = "return [...document.querySelectorAll('#services tbody tr')].map((row) => [row.dataset.service, row.innerText])";
    let rows = browser.run(script);
    let row = rows.as_array()?.iter().find(|row| row[0] == service)?;
    Some(row[1].as_str()?.to_owned())
}

fn with_page(node: &str, seeds: &[std::net::SocketAddr], policy: &str) -> Plan {
    member(node, None, seeds, policy).flags(&["--http-listen", "127.0.0.1:0"])
}

#[test]
#[ignore = "needs Chromium, chromedriver and curl"]
fn a_trip_on_one_agent_is_on_the_page_of_another_within_a_second() {
    let policy = policy("failure_threshold: 5, recovery_timeout: 10m");
    let first = with_page("a", &[], &policy).start();
    let others = ["b", "c"].map(|node| member(node, None, &[first.gossip_address()], &policy).start());
    wait_for("all to see each other", || (first.members().len() == 3).then_some(()));
    // A page shows services that this host has called.
    first.ctl(&["run", "pay", "--", "true"]).well();
    let browser = Browser::open(&first.http());
    wait_for("the page to show it closed", || row(&browser, "pay").filter(|row| row.contains("closed")));
    let began = Instant::now();
    for other in &others {
        for _ in 0..10 {
            assert_ne!(other.ctl(&["run", "pay", "--", "false"]).code, 0);
        }
    }
    wait_for("the first agent to refuse it", || (first.service("pay").state != State::Closed).then_some(()));
    let refused = Instant::now();
    wait_for("the page to say so", || row(&browser, "pay").filter(|row| row.contains("open")));
    assert!(refused.elapsed() < Duration::from_secs(1), "{:?} of {:?}", refused.elapsed(), began.elapsed());

    assert_eq!(
        browser.run("document.querySelector('[data-service=pay]').querySelector('button').click()"),
        Value::Null
    );
    let hosts = wait_for("the table of hosts", || {
        let text = browser.run("return document.querySelector('#hosts').innerText");
        text.as_str().filter(|text| text.contains("10 of 10") || text.contains("b")).map(str::to_owned)
    });
    assert!(hosts.contains('b') && hosts.contains('c'), "{hosts}");
}

#[test]
#[ignore = "needs Chromium, chromedriver and curl"]
fn a_name_stays_text_and_an_override_asks_for_a_token() {
    let folder = Folder::new();
    let token = folder.write("token", "0123456789abcdef\n");
    let config = format!("http: {{token_file: '{}'}}", token.display());
    let agent = with_page("a", &[], &config).start();
    let name = "<img/src=x/onerror=document.title='owned'>";
    agent.ctl(&["run", name, "--", "true"]).well();
    let browser = Browser::open(&agent.http());
    wait_for("the page to show it", || row(&browser, name));
    let pieces = "return [document.querySelectorAll('main img, main script').length, document.title]";
    assert_eq!(browser.run(pieces), serde_json::json!([0, "breakerd"]));

    let click = |what: &str| browser.run(&format!("document.querySelector(\"{what}\").click()"));
    click("#services tbody button");
    wait_for("what is known of it", || {
        let said = browser
            .run("return document.querySelector('#detail').open && document.querySelector('#explanation').innerText");
        said.as_str().filter(|said| said.contains("are allowed")).map(str::to_owned)
    });
    click("[data-action=force_open]");
    assert_eq!(agent.service(name).state, State::Closed, "it asks first");
    click("#yes");
    wait_for("the page to say what is missing", || {
        let trouble = browser.run("return document.querySelector('#trouble').innerText");
        trouble.as_str().filter(|trouble| trouble.contains("token")).map(str::to_owned)
    });
    assert_eq!(agent.service(name).state, State::Closed);
    assert_eq!(browser.run("document.querySelector('[name=token]').value = '0123456789abcdef'"), Value::Null);
    click("#yes");
    wait_for("the override", || (agent.service(name).state == State::ForcedOpen).then_some(()));
    assert!(agent.service(name).operator.expect("it is an operator's").ends_in_ms.is_some(), "it ends by itself");
}

/// A browser has six connections for a server, so the windows cannot each hold an event stream.
#[test]
#[ignore = "needs Chromium, chromedriver and curl"]
fn a_seventh_window_loads_and_receives_events() {
    let agent = with_page("a", &[], "").start();
    agent.ctl(&["run", "pay", "--", "true"]).well();
    let browser = Browser::open(&agent.http());
    for _ in 0..6 {
        browser.open_window(&agent.http());
        wait_for("the page to load", || row(&browser, "pay"));
    }
    // From now on, only an event can change the page.
    browser.run("window.fetch = () => new Promise(() => {})");
    agent.ctl(&["force-open", "pay"]).well();
    wait_for("the event", || row(&browser, "pay").filter(|row| row.contains("forced-open")));
}
