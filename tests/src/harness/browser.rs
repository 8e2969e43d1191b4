//! A real browser without a window, driven by chromedriver over the W3C's WebDriver protocol.

use std::hash::{BuildHasher, RandomState};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use reqwest::Method;
use reqwest::blocking::Client;
use serde_json::{Value, json};

use super::folder::Folder;
use super::wait::{PATIENCE, wait_for};

/// A test's turn at the browser. Chromium is expensive to start, so tests that run at the same time share one.
#[derive(Debug)]
pub struct Browser {
    chromium: Arc<Chromium>,
    _turn: MutexGuard<'static, ()>,
}

/// The processes; ended on drop.
#[derive(Debug)]
struct Chromium {
    driver: Child,
    http: Client,
    session: String,
    profile: Folder,
}

impl Browser {
    /// Waits for the browser, which then has one empty window. Other tests can hold it for long, so call this first.
    ///
    /// # Panics
    /// If there is no chromedriver or no Chromium, by their names.
    pub fn take_turn() -> Self {
        static RUNNING: Mutex<Weak<Chromium>> = Mutex::new(Weak::new());
        static TURN: Mutex<()> = Mutex::new(());
        let chromium = {
            let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
            let chromium = running.upgrade().unwrap_or_else(|| Arc::new(Chromium::start()));
            *running = Arc::downgrade(&chromium);
            chromium
        };
        let browser = Self { chromium, _turn: TURN.lock().unwrap_or_else(PoisonError::into_inner) };
        let earlier =
            browser.chromium.send(Method::GET, "/window/handles", &Value::Null).expect("chromedriver answers");
        let window = browser.ask("window/new", &json!({"type": "window"}));
        for handle in earlier.as_array().expect("a list of windows") {
            browser.ask("window", &json!({"handle": handle}));
            browser.chromium.send(Method::DELETE, "/window", &Value::Null).expect("chromedriver answers");
        }
        browser.ask("window", &json!({"handle": window["handle"]}));
        browser
    }

    /// Opens a page in a further window, which scripts then run in. The earlier windows stay visible.
    ///
    /// # Panics
    /// If the page does not load.
    pub fn open_window(&self, url: &str) {
        let window = self.ask("window/new", &json!({"type": "window"}));
        self.ask("window", &json!({"handle": window["handle"]}));
        self.ask("url", &json!({"url": url}));
    }

    /// Loads a page in the current window.
    ///
    /// # Panics
    /// If the page does not load.
    pub fn go(&self, url: &str) {
        self.ask("url", &json!({"url": url}));
    }

    /// Lays pages out as a phone of this width does.
    ///
    /// # Panics
    /// If the browser cannot.
    pub fn be_phone(&self, width: u32) {
        let screen = json!({"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": true});
        self.ask("goog/cdp/execute", &json!({"cmd": "Emulation.setDeviceMetricsOverride", "params": screen}));
    }

    /// What a piece of script returns in the page.
    ///
    /// # Panics
    /// If it fails.
    pub fn run(&self, script: &str) -> Value {
        self.ask("execute/sync", &json!({"script": script, "args": []}))
    }

    fn ask(&self, what: &str, body: &Value) -> Value {
        let answer = self.chromium.send(Method::POST, &format!("/{what}"), body).expect("chromedriver answers");
        assert!(answer.get("error").is_none(), "{answer}");
        answer
    }
}

impl Chromium {
    fn start() -> Self {
        let port = free_port();
        let mut command = Command::new("chromedriver");
        command.args([&format!("--port={port}"), "--silent"]).stdin(Stdio::null());
        let driver = command.spawn().expect("chromedriver is missing: `apt-get install chromium-driver`");
        let http = Client::builder().no_proxy().timeout(PATIENCE).build().expect("the settings are valid");
        let session = format!("http://127.0.0.1:{port}/session");
        let mut chromium = Self { driver, http, session, profile: Folder::new() };
        wait_for("chromedriver", || chromium.send(Method::GET, "", &Value::Null));
        let profile = format!("--user-data-dir={}", chromium.profile.join("profile").display());
        let mut args = vec![
            "--headless=new",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-sync",
            "--disable-extensions",
            "--disable-component-update",
            &profile,
        ];
        // Chromium does not start as root with its sandbox.
        if rustix::process::geteuid().is_root() {
            args.push("--no-sandbox");
        }
        let wanted = json!({"capabilities": {"alwaysMatch": {"goog:chromeOptions": {"args": args}}}});
        let made = chromium.send(Method::POST, "", &wanted).expect("Chromium starts");
        let id = made["sessionId"].as_str().unwrap_or_else(|| panic!("`apt-get install chromium`: {made}"));
        chromium.session += &format!("/{id}");
        chromium
    }

    /// The value of an answer; nothing if there is none.
    fn send(&self, method: Method, path: &str, body: &Value) -> Option<Value> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer =
            self.http.request(method, format!("{}{path}", self.session)).body(body).send().ok()?.text().ok()?;
        serde_json::from_str::<Value>(&answer).ok().map(|answer| answer.get("value").cloned().unwrap_or(answer))
    }
}

impl Drop for Chromium {
    fn drop(&mut self) {
        // It takes the browser along.
        let _ = self.send(Method::DELETE, "", &Value::Null);
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}

/// A port for chromedriver. It listens on 127.0.0.1, where any connection could take an ephemeral port first.
fn free_port() -> u16 {
    let mut below_ephemeral = std::iter::repeat_with(|| 20_000 + (RandomState::new().hash_one(()) % 12_000) as u16);
    below_ephemeral.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).expect("the candidates never end")
}
