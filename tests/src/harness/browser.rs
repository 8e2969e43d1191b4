//! A real browser without a window, driven by chromedriver over the W3C's WebDriver protocol.

use std::hash::{BuildHasher, RandomState};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};

use reqwest::Method;
use reqwest::blocking::Client;
use serde_json::{Value, json};

use super::folder::Folder;
use super::wait::{PATIENCE, wait_for};

/// A browser with one page; ended on drop.
#[derive(Debug)]
pub struct Browser {
    driver: Child,
    http: Client,
    session: String,
    _profile: Folder,
}

impl Browser {
    /// Opens a page.
    ///
    /// # Panics
    /// If there is no chromedriver or no Chromium, by their names.
    pub fn open(url: &str) -> Self {
        let port = free_port();
        let mut command = Command::new("chromedriver");
        command.arg(format!("--port={port}")).stdin(Stdio::null());
        let driver = command.spawn().expect("chromedriver is missing: `apt-get install chromium-driver`");
        let driver_url = format!("http://127.0.0.1:{port}");
        let http = Client::builder().no_proxy().timeout(PATIENCE).build().expect("the settings are valid");
        wait_for("chromedriver", || send(&http, &driver_url, Method::GET, &Value::Null));
        let profile = Folder::new();
        let mut args = vec![
            "--headless=new".to_owned(),
            "--disable-gpu".to_owned(),
            "--disable-quic".to_owned(),
            "--no-first-run".to_owned(),
            "--disable-background-networking".to_owned(),
            "--disable-sync".to_owned(),
            "--disable-extensions".to_owned(),
            "--disable-component-update".to_owned(),
            format!("--user-data-dir={}", profile.join("profile").display()),
        ];
        // Chromium does not start as root with its sandbox.
        if rustix::process::geteuid().is_root() {
            args.push("--no-sandbox".to_owned());
        }
        let wanted = json!({"capabilities": {"alwaysMatch": {"goog:chromeOptions": {"args": args}}}});
        let made = send(&http, &format!("{driver_url}/session"), Method::POST, &wanted).expect("chromedriver answers");
        let id = made["sessionId"].as_str().unwrap_or_else(|| panic!("`apt-get install chromium`: {made}"));
        let browser = Self { driver, http, session: format!("{driver_url}/session/{id}"), _profile: profile };
        browser.ask("url", &json!({"url": url}));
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

    /// Loads another page in the same window.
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
        let answer =
            send(&self.http, &format!("{}/{what}", self.session), Method::POST, body).expect("chromedriver answers");
        assert!(answer.get("error").is_none(), "{answer}");
        answer
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // It takes the browser along.
        let _ = send(&self.http, &self.session, Method::DELETE, &Value::Null);
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}

/// A port for chromedriver. It listens on 127.0.0.1, where any connection could take an ephemeral port first.
fn free_port() -> u16 {
    let mut below_ephemeral = std::iter::repeat_with(|| 20_000 + (RandomState::new().hash_one(()) % 12_000) as u16);
    below_ephemeral.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).expect("the candidates never end")
}

/// The value of an answer; nothing if there is none.
fn send(http: &Client, url: &str, method: Method, body: &Value) -> Option<Value> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = http.request(method, url).body(body).send().ok()?.text().ok()?;
    serde_json::from_str::<Value>(&answer).ok().map(|answer| answer.get("value").cloned().unwrap_or(answer))
}
