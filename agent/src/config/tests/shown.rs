//! Tests the output of `config show`: its content, its width, and that it loads back to the same policy.
//!
//! Two listings are compared as text, because their layout is what people see. A property test checks that a service's
//! listing, loaded as a file, gives the same policy and fallback. It builds random policies from values that are hard
//! to quote.

use proptest::prelude::*;
use serde_json::json;

use super::{load, name, policy};
use crate::config::{Config, Given, GivenBy, Overrides};

const FILE: &str = "circuit_breaker:
  failure_threshold: 5
  exceptions: [timeout, 'http 503', 'off']
node: {zone: eu-1}
socket: {mode: '0600'}
services:
  payments/*:
    circuit_breaker:
      half_open: {permits: 4}
  payments/a:
    circuit_breaker:
      sliding_window: {size: 10}
      fallback: {strategy: cached_response, max_age: 5m}
  plain: {}
cluster: {sustained: 64ms}
";

#[test]
fn a_service_s_page_names_the_layer_of_each_value() {
    let page = load(FILE).show_service(&name("payments/a")).to_string();
    let expected = r#"# effective settings for payments/a
circuit_breaker:
  failure_threshold: 5                          # breakerd.yaml:2, defaults
  recovery_mode: adaptive                       # default
  degraded_mode: false                          # implied by half_open.permits
  recovery_timeout: 30s                         # default
  exceptions: [timeout, "http 503", "off"]      # breakerd.yaml:3, defaults
  ignore: []                                    # default
  timeout: off                                  # default
  max_concurrent: off                           # default
  rate_limit: off                               # default
  adaptive_concurrency: true                    # default
  instance_weights: true                        # default
  eject_slow_instances: false                   # default
  enforce: 100%                                 # default
  global: false                                 # default
  shared: false                                 # default
  detection: fixed                              # default
  ramp: adaptive                                # default
  tune: off                                     # default
  fallback:
    max_age: "5m"                               # breakerd.yaml:13, payments/a
    strategy: cached_response                   # breakerd.yaml:13, payments/a
  health_check: off                             # default
  sliding_window:
    type: count                                 # implied by sliding_window.size
    size: 10                                    # breakerd.yaml:12, payments/a
    minimum_throughput: 10                      # implied by sliding_window.size
  half_open:
    # note: half_open.permits turns off tolerating failures; set degraded_mode
    #   to on beside it to keep it
    # note: half_open.permits replaces success_threshold
    permits: 4                                  # breakerd.yaml:9, payments/*
"#;
    assert_eq!(&page[..expected.len()], expected, "{page}");
}

#[test]
fn the_whole_page_shows_the_host_the_defaults_and_what_each_layer_writes() {
    let given = |text: &str, by| Some(Given { text: text.to_owned(), by });
    let overrides = Overrides {
        http_listen: None,
        socket: given("/tmp/b.sock", GivenBy::Environment),
        node_id: given("web-07", GivenBy::Default),
        namespace: None,
        gossip_listen: given("127.0.0.1:9", GivenBy::CommandLine),
        seeds: Vec::new(),
    };
    let page = load(FILE).apply(&overrides).unwrap().show().to_string();
    let host = r#"node:
  id: web-07                                    # default
  zone: eu-1                                    # breakerd.yaml:4
  # namespace is not set                        # default
socket:
  path: /tmp/b.sock                             # environment BREAKERD_SOCKET
  mode: "0600"                                  # breakerd.yaml:5
  # owner is not set                            # default
  # operators is not set                        # default
  trust_other_containers: true                  # default
http:
  # socket is not set                           # default
  listen: off                                   # default
  # token_file is not set                       # default
  allowed_hosts: []                             # default
proxies:
  agent_check:
    listen: off                                 # default
  haproxy:
    stats: off                                  # default
  nginx:
    log: off                                    # default
gossip:
  listen: "127.0.0.1:9"                         # flag --gossip-listen
  # advertise is not set                        # default
"#;
    assert!(page.contains(host), "{page}");
    let cluster = r#"cluster:
  authority: authoritative                      # default
  sustained: 64ms                               # breakerd.yaml:15
  recovery_timeout: 100ms                       # default
"#;
    assert!(page.contains(cluster), "{page}");
    let services = r#"services:
  "payments/*":
    circuit_breaker:
      half_open:
        # note: half_open.permits replaces success_threshold
        # note: half_open.permits turns off tolerating failures; set
        #   degraded_mode to on beside it to keep it
        permits: 4                              # breakerd.yaml:9, payments/*
  payments/a:
    circuit_breaker:
      fallback:
        max_age: "5m"                           # breakerd.yaml:13, payments/a
        strategy: cached_response               # breakerd.yaml:13, payments/a
      sliding_window:
        size: 10                                # breakerd.yaml:12, payments/a
  plain:
    circuit_breaker: {}                         # default
"#;
    assert!(page.ends_with(services), "{page}");
}

#[test]
fn json_has_the_value_the_source_and_the_layer() {
    let config = load(FILE);
    let page = config.show_service(&name("payments/a")).json();
    let size = json!({"value": 10, "source": "breakerd.yaml:12", "layer": "payments/a"});
    assert_eq!(page["circuit_breaker"]["sliding_window"]["size"], size);
    let rate = json!({"value": "50%", "source": "default", "layer": null});
    assert_eq!(page["circuit_breaker"]["failure_criteria"]["error_rate"], rate);
    let all = config.show().json();
    assert_eq!(all["gossip"], json!({"value": "off", "source": "default", "layer": null}));
    assert_eq!(load("gossip: {keyring: /keys}").show().json()["gossip"]["listen"]["value"], json!("127.0.0.1:7373"));
    assert_eq!(all["services"]["payments/*"]["circuit_breaker"]["half_open"]["permits"]["value"], json!(4));
    assert_eq!(load("gossip: off").show().json()["gossip"]["value"], json!("off"));
}

#[test]
fn a_service_that_is_not_admitted_is_said_to_be() {
    let page = load("unknown_services: refuse").show_service(&name("x")).to_string();
    assert!(page.starts_with("# effective settings for x\n# rejected: "), "{page}");
}

#[test]
fn no_line_is_wider_than_a_terminal() {
    let long = "n".repeat(190);
    let kinds = (0..30).map(|i| format!("kind_number_{i}")).collect::<Vec<_>>().join(", ");
    let text = format!("services: {{{long}: {{circuit_breaker: {{ignore: [{kinds}], timeout: 1s}}}}}}");
    let page = Config::load(&text, &format!("/etc/{}", "f".repeat(90))).unwrap().show_service(&name(&long)).to_string();
    assert!(page.lines().all(|line| line.chars().count() <= 80), "{page}");
    assert_eq!(policy(&load(&page), "any"), policy(&load(&text), &long));
}

/// Values of many shapes under the keys of a policy, none contradicting another.
fn a_policy() -> impl Strategy<Value = String> {
    let optional = |values: &'static [&'static str]| prop::option::of(prop::sample::select(values));
    let criteria =
        (optional(&["off", "0%", "12.5%", "99.9999%"]), optional(&["off", "7"]), optional(&["256ms", "off"]));
    let kinds = optional(&["{connect: {rate: 5%}}", "{\"a: b\": {count: 3}, \"no\": {count: 1, rate: off}}"]);
    let window = optional(&["{size: 7}", "{type: count}", "{size: 7ms}", "{size: 1h30m, buckets: 3}", "{type: time}"]);
    let half_open = optional(&["{permits: 2}", "{max_wait: 1ms, after_max_wait: closed}", "{permit_lease: 1us}"]);
    let backoff = optional(&["{multiplier: 1.5, jitter: none}", "{multiplier: 100, max: 1y}", "{jitter: full}"]);
    let lists = optional(&["[]", "[a, \"off\", \"5\", \"é: {\", \"~\"]"]);
    let fallback =
        optional(&["off", "{strategy: feature_off}", "{strategy: default_value, value: {\"a b\": [1.50, ~]}}"]);
    (criteria, kinds, window, half_open, backoff, lists, fallback).prop_map(
        |((rate, count, sustained), kinds, window, half_open, backoff, ignore, fallback)| {
            let criteria =
                map([("error_rate", rate), ("failure_count", count), ("sustained", sustained), ("kinds", kinds)]);
            map([
                ("failure_criteria", Some(criteria.as_str())),
                ("sliding_window", window),
                ("half_open", half_open),
                ("backoff", backoff),
                ("ignore", ignore),
                ("fallback", fallback),
            ])
        },
    )
}

fn map<const N: usize>(entries: [(&str, Option<&str>); N]) -> String {
    let written = entries.iter().filter_map(|(key, value)| Some(format!("{key}: {}", (*value)?)));
    format!("{{{}}}", written.collect::<Vec<_>>().join(", "))
}

proptest! {
    /// Aim: what is shown is what holds, exactly. Method: load a policy, load its page, compare.
    #[test]
    fn a_service_s_page_loads_to_the_same_policy(keys in a_policy()) {
        let config = load(&format!("circuit_breaker: {keys}"));
        let again = load(&config.show_service(&name("any")).to_string());
        prop_assert_eq!(policy(&config, "any"), policy(&again, "any"));
        prop_assert_eq!(config.fallback_for(&name("any")), again.fallback_for(&name("any")));
    }

    /// Aim: the page of everything is a file that says the same of every service. Method: a policy for all, for a service,
    /// for what is below it and for one there; where they do not contradict each other, load the page and compare.
    #[test]
    #[ignore = "needs an optimized build"]
    fn the_whole_page_loads_to_the_same_policies(keys in prop::array::uniform4(a_policy()), time in prop::sample::select(&["1ms", "5s", "5m"][..])) {
        let [all, one, below, deep] = keys;
        let text = format!(
            "circuit_breaker: {all}\nservices:\n  a: {{circuit_breaker: {one}}}\n  a/*: {{circuit_breaker: {below}}}\n  a/b: \
             {{circuit_breaker: {deep}}}\n  \"é a\\u0308\": {{}}\n  c: {{circuit_breaker: {{recovery_timeout: {time}, timeout: {time}}}}}\n"
        ).replace("é a", "éa");
        if let Ok(config) = Config::load(&text, "any.yaml") {
            let again = load(&config.show().to_string());
            for service in ["a", "a/b", "a/b/c", "a/x", "b", "c", "éä"] {
                prop_assert_eq!(policy(&config, service), policy(&again, service), "{}", service);
                prop_assert_eq!(config.fallback_for(&name(service)), again.fallback_for(&name(service)));
            }
        }
    }

    /// Aim: any answer can be shown. Method: texts and keys of every character, as the JSON that a client would be given.
    #[test]
    #[ignore = "needs an optimized build"]
    fn a_default_value_comes_back_whatever_it_says(text in any::<String>(), key in any::<String>(), long in 0..1_100_usize) {
        let value = serde_json::json!({key + &"k".repeat(long): [text, {"<<": null}, 1.5, -3]});
        let yaml = format!("circuit_breaker: {{fallback: {{strategy: default_value, value: {}}}}}", for_yaml(&value));
        if let Ok(config) = Config::load(&yaml, "any.yaml") {
            for page in [config.show(), config.show_service(&name("any"))] {
                let again = load(&page.to_string());
                prop_assert_eq!(config.fallback_for(&name("any")), again.fallback_for(&name("any")), "{}", page);
            }
        }
    }
}

/// JSON with every character escaped that YAML does not take as it is.
fn for_yaml(value: &serde_json::Value) -> String {
    let escape = |c: char| match c {
        ' '..='~' => c.to_string(),
        c => c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect(),
    };
    value.to_string().chars().map(escape).collect()
}

#[test]
fn a_policy_is_rebuilt_from_its_listing_with_tuning() {
    let yaml = "
circuit_breaker: {recovery_mode: adaptive, failure_threshold: 40, fallback: {strategy: default_value, value: 1}}
services:
  plain: {}
  pay:
    circuit_breaker:
      backoff: {multiplier: 1.5, jitter: full}
      sliding_window: {size: 50}
      ignore: [throttled]
      enforce: 0%
      timeout: 40s
      ramp: {steps: [10%, 50%]}
      latency: {critical: {p99: 2s}}
      detection: {false_trip_every: 90d}
      tune: {failure_threshold: 3..50}
      health_check: {command: [secret]}
      failure_criteria: {error_rate: off, kinds: {source: {count: 3}}}";
    let file = load(yaml);
    let tuned = file.tuned(&name("pay"), "{failure_threshold: 5}").unwrap();
    let threshold = &tuned.show_service(&name("pay")).json()["circuit_breaker"]["failure_threshold"];
    let note = "failure_threshold turns off tolerating failures; set degraded_mode to on beside it to keep it";
    assert_eq!(*threshold, json!({"value": 5, "source": "tune", "layer": null, "notes": [note]}));
    for (config, service) in [(&file, "pay"), (&file, "plain"), (&tuned, "pay"), (&Config::default(), "pay")] {
        let rebuilt = Config::of_shown_policy(&config.show_service(&name(service)).redacted().json()).unwrap();
        assert_eq!(policy(&rebuilt, service), policy(config, service));
    }
    assert_eq!(
        Config::of_shown_policy(&serde_json::json!({"circuit_breaker": {"new": {"value": 1, "source": "a"}}})),
        None
    );
}
