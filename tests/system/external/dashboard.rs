//! The dashboard in a real browser.

use std::process::{Child, Command, Stdio};

use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, Browser, Folder, free_address, member, policy, wait_for};
use serde_json::json;

use self::page::{has, shows, with_page};

mod page;

fn click(browser: &Browser, selector: &str) {
    browser.run(&format!("document.querySelector({selector:?}).click()"));
}

/// An agent with a dashboard that calls nothing, and a peer.
fn observer_and_caller() -> (Agent, Agent) {
    let config = policy("recovery_timeout: 1h");
    let observer = with_page("observer", &config).start();
    let caller = member("caller", None, &[observer.gossip_address()], &config).start();
    (observer, caller)
}

#[test]
fn an_outage_elsewhere_is_explained_on_each_page_of_a_phone() {
    let browser = Browser::take_turn();
    let (observer, mut caller) = observer_and_caller();
    let long = format!("pay/{}", "long".repeat(45));
    caller.report(&["pay/a", &long], &CallReport::success(), 20);
    browser.go(&observer.http());
    browser.be_phone(360);
    let fits = || assert_eq!(browser.run("return document.documentElement.scrollWidth"), 360);
    shows(&browser, "[data-service=pay]", &["healthy"]);
    caller.report(&["pay"], &CallReport::failure("http_503"), 60);
    shows(&browser, "[data-service=pay]", &["down", "for ", "HTTP 503", "next probe", "1 of 1 host", "caller"]);
    shows(&browser, "#counts", &["1 down"]);
    fits();

    click(&browser, "[data-service=pay] a");
    shows(&browser, "#facts", &["HTTP 503", "40 succeeded, 60 failed"]);
    assert_eq!(browser.run("return location.search"), "?service=pay");
    shows(&browser, "#lanes", &["caller", "open"]);
    shows(&browser, "#instances", &["pay/a", "parent pay is open"]);
    shows(&browser, "#events", &["opened: 10 failures in a row"]);
    shows(&browser, "#policy", &["recovery_timeout: 1h"]);
    shows(&browser, "#incidents", &["pay: HTTP 503, on 1 host, ongoing"]);
    has(&browser, "#charts canvas", 2);
    has(&browser, ".lane .open", 1);
    fits();

    click(&browser, "#to-hosts");
    shows(&browser, "[data-host=caller]", &["live", "affected: pay"]);
    fits();
    caller.kill();
    shows(&browser, "#coverage", &["1 of 2 hosts (no answer from caller)"]);
    drop(observer);
    shows(&browser, "#error", &["out of date"]);
}

#[test]
fn an_ongoing_incident_counts_rejections_as_they_happen() {
    let browser = Browser::take_turn();
    let agent = with_page("a", &policy("recovery_timeout: 1h")).start();
    agent.report(&["pay"], &CallReport::failure("connect"), 10);
    browser.go(&agent.http());
    shows(&browser, "#incidents", &["ongoing", " 0 rejected"]);
    // The page's clock stands still, so the interval for ended incidents never passes.
    browser.run("const now = performance.now(); performance.now = () => now");
    for rejected in 1..=2 {
        assert_eq!(agent.ctl(&["check", "pay"]).code, 10);
        shows(&browser, "#incidents", &[&format!(" {rejected} rejected")]);
    }
}

#[test]
fn a_limit_on_a_closed_breaker_is_shown_with_its_setting() {
    let browser = Browser::take_turn();
    let observer = with_page("observer", "").start();
    let caller = member("caller", None, &[observer.gossip_address()], &policy("max_concurrent: 1")).start();
    caller.ctl(&["check", "pay"]).well();
    assert_eq!(caller.ctl(&["check", "pay"]).code, 10);
    browser.go(&observer.http());
    shows(&browser, "[data-service=pay]", &["pay"]);
    click(&browser, "[data-service=pay] a");
    shows(&browser, "#rejections", &["caller rejected 1 call to pay", "Limit: 1.", "max_concurrent: 1 (", ".yaml:"]);
    shows(&browser, "#events", &["rejecting calls: 1 call in flight"]);
    has(&browser, ".lane .limited", 1);
}

#[test]
fn a_rate_limit_is_shown_with_its_use_and_the_hosts_that_differ() {
    let browser = Browser::take_turn();
    let limit = |calls| policy(&format!("rate_limit: {{calls: {calls}, per: 1h}}"));
    let observer = with_page("observer", &limit(60)).start();
    let caller = member("caller", None, &[observer.gossip_address()], &limit(600)).start();
    caller.report(&["pay/a"], &CallReport::success(), 3);
    browser.go(&observer.http());
    shows(&browser, "[data-service=pay]", &["healthy", "rate limit 600 calls per 1h, 3 used"]);
    shows(&browser, "#notices", &["rate_limit differs for pay"]);
    click(&browser, "[data-service=pay] a");
    shows(&browser, "#facts", &["calls per 1h", "3 used in the last period by 1 host"]);
    shows(&browser, "#lanes td.status", &["rate limit: used 3, share "]);
}

#[test]
fn many_services_show_the_most_urgent_and_can_be_searched() {
    page::show_and_search(1_100, "1,099 healthy");
}

/// Stops nginx on drop.
struct Nginx(Child);

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn behind_a_login_a_name_stays_text_and_an_override_asks_for_a_token() {
    let browser = Browser::take_turn();
    let folder = Folder::new();
    let token = folder.write("token", "0123456789abcdef\n");
    let agent = with_page("a", &format!("http: {{token_file: '{}'}}", token.display())).start();
    let name = "<img/src=x/onerror=document.title='owned'>&#";
    agent.report(&[name], &CallReport::success(), 1);
    let (address, users) = (free_address(), folder.write("users", "alice:{PLAIN}secret\n"));
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; server {{ listen {address}; \
         location /ops/breakerd/ {{ auth_basic breakerd; auth_basic_user_file {}; proxy_pass {}/; }} }} }}",
        users.display(),
        agent.http().trim_end_matches('/')
    );
    let mut nginx = Command::new("nginx");
    nginx.arg("-p").arg(folder.join(".")).args(["-e", "error.log", "-c"]).arg(folder.write("nginx.conf", &config));
    let _nginx = Nginx(nginx.stdin(Stdio::null()).spawn().expect("nginx is missing: `apt-get install nginx-light`"));
    wait_for("nginx to listen", || std::net::TcpStream::connect(address).ok());

    browser.go(&format!("http://alice:secret@{address}/ops/breakerd/?filter=owned"));
    shows(&browser, "#services tbody tr", &[name]);
    let injected = "return [document.querySelectorAll('main img, main script').length, document.title]";
    assert_eq!(browser.run(injected), json!([0, "breakerd"]));
    click(&browser, "#services tbody a");
    shows(&browser, "#title", &[name, "healthy"]);

    click(&browser, "[data-action=force_open]");
    click(&browser, "#yes");
    shows(&browser, "#trouble", &["token"]);
    assert_eq!(agent.service(name).state, State::Closed);
    browser.run("document.querySelector('[name=token]').value = '0123456789abcdef'");
    click(&browser, "#yes");
    shows(&browser, "#facts", &["force-open by", "expires in"]);
    assert_eq!(agent.service(name).state, State::ForcedOpen);
    browser.go(&format!("http://{address}/ops/breakerd/?hosts"));
    shows(&browser, "[data-host=a]", &["live"]);
}

/// A browser has six connections for a server, so the windows cannot each hold an event stream.
#[test]
fn a_seventh_window_loads_and_is_refreshed_by_events() {
    let browser = Browser::take_turn();
    let agent = with_page("a", "").start();
    agent.report(&["pay"], &CallReport::success(), 1);
    browser.go(&agent.http());
    for _ in 0..6 {
        browser.open_window(&agent.http());
        shows(&browser, "[data-service=pay]", &["healthy"]);
    }
    // After the next refresh, only an event can cause another one.
    browser.run(
        "const set = setTimeout; window.setTimeout = (run, ms) => ms < 2000 ? set(run, ms) : (window.isStopped = 1)",
    );
    wait_for("the polling to stop", || (browser.run("return window.isStopped") == 1).then_some(()));
    agent.ctl(&["force-open", "pay"]).well();
    shows(&browser, "[data-service=pay]", &["overridden"]);
}
