//! Configurations through the real program: errors with their location, values with their source, keyrings.

use std::process::Command;

use breaker_tests::harness::{Ended, Folder, binaries};

fn breakerd(words: &[&str]) -> Ended {
    Ended::of(Command::new(&binaries().breakerd).env_clear().args(words))
}

fn text(path: &std::path::Path) -> &str {
    path.to_str().expect("the path is text")
}

#[test]
fn faults_name_file_line_column_and_key_and_end_with_status_2() {
    let folder = Folder::new();
    let expected: [(&str, &str, &[&str]); 7] = [
        (
            "unknown",
            "circuit_breaker:\n  failure_treshold: 5\n",
            &["2:3: circuit_breaker.failure_treshold: unknown key"],
        ),
        (
            "unit",
            "circuit_breaker:\n  recovery_timeout: 30\n",
            &["2:21: circuit_breaker.recovery_timeout: expected a duration"],
        ),
        ("type", "circuit_breaker:\n  sliding_window: 3\n", &["2:19: circuit_breaker.sliding_window"]),
        ("both", "circuit_breaker: {}\ndefaults: {circuit_breaker: {}}\n", &["circuit_breaker"]),
        ("ring", "gossip: {listen: \"10.0.0.1:7373\"}\n", &["1:18: gossip.listen: 10.0.0.1:7373", "keyring"]),
        ("yaml", "circuit_breaker: [\n", &["expected YAML"]),
        (
            "many",
            "circuit_breaker:\n  success_threshold: 2\n  half_open: {permits: 2}\n  recovery_timeout: 10s\n  backoff: {max: 5s}\n  \
             sliding_window: {type: count, size: 5, minimum_throughput: 9}\n",
            &[
                "3:24: circuit_breaker.half_open.permits",
                "5:18: circuit_breaker.backoff.max",
                "6:62: circuit_breaker.sliding_window.minimum_throughput",
            ],
        ),
    ];
    for (name, yaml, parts) in expected {
        let file = folder.write(&format!("{name}.yaml"), yaml);
        let socket = folder.join("never.sock");
        let check = breakerd(&["config", "check", text(&file)]);
        // What is wrong with the address in the file is made good by the flag.
        let flags = ["--config", text(&file), "--socket", text(&socket), "--gossip-listen", "127.0.0.1:0"];
        let start = (name != "ring").then(|| breakerd(&flags));
        let show = breakerd(&["config", "show", "--config", text(&file)]);
        for ended in [&check, &show].into_iter().chain(&start) {
            assert_eq!((ended.code, ended.out.as_str()), (2, ""), "{name}: {ended:?}");
            assert!(ended.err.contains(&format!("{name}.yaml")), "{ended:?}");
            for part in parts {
                assert!(ended.err.contains(part), "{name} does not say {part:?}: {}", ended.err);
            }
        }
        assert!(!socket.exists() && !folder.join("never.incarnation").exists(), "nothing is left behind");
    }
}

#[test]
fn a_good_file_is_ok_and_shown_with_the_source_of_every_value() {
    let folder = Folder::new();
    let file = folder.write(
        "good.yaml",
        "node: {id: web-1}\ncircuit_breaker: {failure_threshold: 5}\nservices:\n  shop/*: {circuit_breaker: {recovery_timeout: 7s}}\n",
    );
    let check = breakerd(&["config", "check", text(&file)]);
    assert!(check.clone().well().out.ends_with("good.yaml: ok\n"), "{check:?}");
    assert!(check.err.contains("good.yaml:4:48: note: shop/*: recovery_timeout turns off early probes"), "{check:?}");
    let shown =
        breakerd(&["config", "show", "--config", text(&file), "--node-id", "web-2", "--format", "json"]).well().json();
    assert_eq!(shown["node"]["id"]["value"], "web-2", "{shown}");
    let of_service = ["config", "show", "--config", text(&file), "--service", "shop/eu", "--format", "json"];
    let of_service = breakerd(&of_service).well().json();
    let wait = &of_service["circuit_breaker"]["recovery_timeout"];
    assert_eq!([&wait["layer"], &wait["source"], &wait["value"]], ["shop/*", "good.yaml:4", "7s"]);
    let as_text = breakerd(&["config", "show", "--config", text(&file)]).well().out;
    assert!(as_text.contains("good.yaml:2") && as_text.contains("default"), "{as_text}");
}

#[test]
fn config_show_prints_a_valid_configuration() {
    let folder = Folder::new();
    let shown = breakerd(&["config", "show"]).well().out;
    let file = folder.write("shown.yaml", &shown);
    breakerd(&["config", "check", text(&file)]).well();
}

#[test]
fn flags_that_make_no_sense_end_with_status_2() {
    for words in
        [&["--node-id", "a b"][..], &["--gossip-listen", "nowhere"], &["--seed", "x"], &["--nope"], &["replay"]]
    {
        let ended = breakerd(words);
        assert_eq!((ended.code, ended.out.as_str()), (2, ""), "{words:?}: {ended:?}");
        assert!(!ended.err.is_empty());
    }
    let ended = breakerd(&["--config", "/no/such/file.yaml"]);
    assert!(ended.code != 0 && ended.err.contains("/no/such/file.yaml"), "{ended:?}");
}

#[test]
fn every_keyring_is_another_one_and_can_be_used() {
    let folder = Folder::new();
    let [one, other] = [(); 2].map(|()| breakerd(&["keygen"]).well().out);
    assert_ne!(one, other);
    for ring in [&one, &other] {
        breaker_agent::seal::keyring::Keyring::parse(ring).expect("a keyring");
    }
    let ring = folder.write("ring", one);
    let config = format!("gossip: {{listen: \"10.0.0.1:7373\", keyring: {}}}\n", text(&ring));
    let file = folder.write("c.yaml", config);
    breakerd(&["config", "check", text(&file)]).well();
}

#[test]
fn flags_complete_a_file_and_empty_variables_count_as_unset() {
    let folder = Folder::new();
    let ring = folder.write("ring", &breakerd(&["keygen"]).well().out);
    let config = format!("gossip: {{seeds: [\"10.0.0.8:7373\"], keyring: {}}}\n", text(&ring));
    let config = folder.write("c.yaml", &config);
    let show = |listen: &[&str]| {
        let mut command = Command::new(&binaries().breakerd);
        command.env_clear();
        for variable in ["CONFIG", "SOCKET", "NODE_ID", "GOSSIP_LISTEN", "SEED", "LOG_FORMAT"] {
            command.env(format!("BREAKERD_{variable}"), "");
        }
        Ended::of(command.args(["config", "show", "--config", text(&config)]).args(listen))
    };
    let alone = show(&[]);
    assert!(alone.code == 2 && alone.err.contains("10.0.0.8:7373 is not on loopback"), "{alone:?}");
    let together = show(&["--gossip-listen", "10.0.0.7:7373"]).well();
    assert!(together.out.contains("10.0.0.7:7373") && together.out.contains("10.0.0.8:7373"), "{together:?}");
}

/// Notepad saves UTF-16, or UTF-8 with a mark in front, and ends lines with two characters.
#[test]
fn files_work_as_windows_saves_them() {
    let folder = Folder::new();
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |text: &str| windows(text).encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let yaml = "services:\n  größe:\n    circuit_breaker: {failure_threshold: 2}\n";
    let trace = "{\"at_ms\": 0, \"op\": \"fail\", \"repeat\": 2}\n";
    let saved = [(windows(yaml).into_bytes(), windows(trace).into_bytes()), (utf16(yaml), utf16(trace))];
    for (yaml, trace) in saved {
        let (config, trace) = (folder.write("saved.yaml", yaml), folder.write("saved.jsonl", trace));
        breakerd(&["config", "check", text(&config)]).well();
        let played = breakerd(&["replay", "--config", text(&config), "--service", "größe", text(&trace)]).well().json();
        assert_eq!(played["state"], "open", "{played}");
    }
}

#[test]
fn nothing_that_a_user_wrote_steers_a_terminal() {
    let folder = Folder::new();
    let name = "\u{1b}[2Jpay\u{202e}.yaml";
    let kind = "kind\u{202e}\u{9b}31m";
    let fallback = "circuit_breaker: {fallback: {strategy: default_value, value: \"x\\u202Ey\"}}\n";
    let good = folder.write(name, fallback);
    let bad = folder.write(&format!("bad{name}"), "services: {\"\\u202Epay\": {\"\\e[2J\": 1}}\n");
    let fail = serde_json::json!({"at_ms": 0, "op": "fail", "kind": "kind\u{202e}"});
    let trace = folder.write("trace", format!("{fail}\n{{\"at_ms\": 0, \"op\": \"{kind}\"}}\n"));
    let of = ["--service", "a", "--config", text(&good)];
    let printed = [
        breakerd(&["config", "check", text(&good)]).well(),
        breakerd(&["config", "check", text(&bad)]),
        breakerd(&[&["config", "show"][..], &of].concat()).well(),
        breakerd(&[&["config", "show", "--format", "json"][..], &of].concat()).well(),
        breakerd(&[&["replay"][..], &of, &[text(&trace)]].concat()),
        breakerd(&["config", "show", "--service", "\u{202e}pay"]),
    ];
    for ended in printed {
        let all = format!("{}{}", ended.out, ended.err);
        let steers = |c: char| c != '\n' && c.is_control() || c == '\u{202e}';
        assert!(!all.is_empty() && !all.contains(steers), "{all:?}");
    }
}
