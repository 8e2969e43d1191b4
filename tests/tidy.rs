//! The repository keeps its own rules: layering, purity of the core, a header in each file, the manual's links.
//!
//! Each rule is first shown to find what it is there to find; a rule that cannot fail is none.

use std::collections::BTreeSet;
use std::fs;

use breaker_tests::circles::{Module, circles};
use breaker_tests::links::{ManualPage, pages};
use breaker_tests::tidy::{Ban, Fault, Source, root, sources, without_header};

const CORE: &str = "agent/core/src";

const BANS: &[Ban] = &[
    Ban { within: CORE, but: &[], word: "tokio", why: "the core is not async and has no clock" },
    Ban { within: CORE, but: &[], word: "async", why: "the core is not async" },
    Ban { within: CORE, but: &[], word: "Instant", why: "time is an argument of the core" },
    Ban { within: CORE, but: &[], word: "SystemTime", why: "time is an argument of the core" },
    Ban {
        within: CORE,
        but: &["agent/core/src/services/index.rs"],
        word: "HashMap",
        why: "its order is a hidden roll of dice",
    },
    Ban { within: CORE, but: &[], word: "HashSet", why: "its order is a hidden roll of dice" },
    Ban { within: CORE, but: &[], word: "tracing", why: "the core does not log" },
    Ban { within: CORE, but: &[], word: "serde", why: "the core knows no encoding" },
    Ban { within: CORE, but: &[], word: "breaker_client", why: "the core does not know the protocol" },
    Ban { within: CORE, but: TESTS_OF_CORE, word: "rand", why: "chance is an argument of the core (rand_core)" },
    Ban { within: CORE, but: &[], word: "std::fs", why: "the core does no I/O" },
    Ban { within: CORE, but: &[], word: "std::net", why: "the core does no I/O" },
    Ban { within: CORE, but: &[], word: "std::io", why: "the core does no I/O" },
    Ban { within: CORE, but: &[], word: "std::env", why: "the core does no I/O" },
    Ban { within: CORE, but: &[], word: "std::thread", why: "the core has no threads" },
    Ban { within: "agent/src/socket", but: &[], word: "gossip", why: "they meet in the driver" },
    Ban { within: "agent/src/socket", but: &[], word: "core", why: "edges of bytes decide nothing" },
    Ban { within: "agent/src/http", but: &[], word: "crate::gossip", why: "they meet in the driver" },
    Ban { within: "agent/src/http", but: &[], word: "crate::socket::session", why: "they meet in the driver" },
    Ban { within: "agent/src/gossip", but: &[], word: "http", why: "they meet in the driver" },
    Ban { within: "agent/src/proxies", but: &[], word: "crate::http", why: "they meet in the driver" },
    Ban { within: "agent/src/proxies", but: &[], word: "crate::gossip", why: "they meet in the driver" },
    Ban { within: "agent/src/checks", but: &[], word: "crate::driver", why: "they meet in the mailbox" },
    Ban { within: "agent/src/gossip", but: &[], word: "crate::socket", why: "they meet in the driver" },
    Ban { within: "agent", but: &["agent/src/gossip"], word: "chitchat", why: "one module names it" },
    Ban { within: "agent", but: &[], word: "bincode", why: "client::wire is the one codec" },
    Ban { within: "client", but: &["client/src/wire"], word: "bincode", why: "client::wire is the one codec" },
    Ban { within: "agent", but: &["agent/src/seal"], word: "chacha20poly1305", why: "one seal" },
    Ban { within: "agent/src", but: &[], word: "turmoil", why: "the product does not know that it is simulated" },
    Ban { within: "client", but: &[], word: "breaker_agent", why: "an application links the client alone" },
    Ban { within: "agent", but: &[], word: "breaker_sim", why: "the simulator starts agents, not the other way" },
    Ban { within: "sim", but: &[], word: "chitchat", why: "the simulator runs what we ship" },
];

/// Tests hand the core a seeded generator.
const TESTS_OF_CORE: &[&str] = &[
    "agent/core/src/breaker/backoff/tests.rs",
    "agent/core/src/checks/tests.rs",
    "agent/core/src/rate_limit/tests/cluster.rs",
    "agent/core/src/outage/error_rate/tests.rs",
    "agent/core/src/breaker/adaptive/tests.rs",
];

#[test]
fn every_import_points_the_right_way() {
    let found: Vec<Fault> =
        sources().iter().flat_map(|source| BANS.iter().flat_map(|ban| ban.faults(source))).collect();
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn no_neighbours_import_each_other_in_a_circle() {
    let found = circles(&Module::of(&sources()));
    assert!(found.is_empty(), "{found:#?}");

    let made_up = |texts: [&str; 3]| {
        let files = ["a/src/lib.rs", "a/src/one.rs", "a/src/one/below.rs"].into_iter().zip(texts);
        let files = files.chain([("a/src/two.rs", "use crate::one::{below::X, Y};")]);
        let files: Vec<Source> =
            files.map(|(path, text)| Source { path: path.to_owned(), text: text.to_owned() }).collect();
        circles(&Module::of(&files)).len()
    };
    assert_eq!(made_up(["", "", ""]), 0);
    assert_eq!(made_up(["use two::Z;", "use below::X;", "use super::Y;"]), 0, "parents and children may");
    assert_eq!(made_up(["", "", "fn f() { crate::two::g() }"]), 1);
    assert_eq!(made_up(["", "use super::two;", ""]), 1);
}

#[test]
fn every_rule_about_words_can_fail() {
    for ban in BANS {
        let bad = Source { path: format!("{}/made_up.rs", ban.within), text: format!("use {}::x;", ban.word) };
        let in_comment = Source { text: format!("// {}", ban.word), ..bad.clone() };
        let in_longer_word = Source { text: format!("use x{}y;", ban.word.replace("::", "_")), ..bad.clone() };
        assert_eq!(ban.faults(&bad).len(), 1, "{ban:?}");
        assert!(ban.faults(&in_comment).is_empty(), "{ban:?}");
        assert!(ban.faults(&in_longer_word).is_empty(), "{ban:?}");
    }
}

#[test]
fn every_rule_about_words_is_about_files_that_exist() {
    let sources = sources();
    for ban in BANS {
        assert!(sources.iter().any(|source| source.path.starts_with(ban.within)), "no file is in {}", ban.within);
        for but in ban.but {
            assert!(sources.iter().any(|source| source.path.starts_with(but)), "no file is in {but}");
        }
    }
}

#[test]
fn every_file_says_what_it_is_for() {
    let found: Vec<Fault> = sources().iter().filter_map(without_header).collect();
    assert!(found.is_empty(), "{found:#?}");

    let bare = Source { path: "made_up.rs".to_owned(), text: "fn main() {}".to_owned() };
    assert!(without_header(&bare).is_some());
    assert!(without_header(&Source { text: "//! What for.".to_owned(), ..bare }).is_none());
}

#[test]
fn every_link_of_the_manual_leads_somewhere() {
    let pages = pages();
    let found: Vec<Fault> = pages.iter().flat_map(|page| page.broken_links(&pages)).collect();
    assert!(found.is_empty(), "{found:#?}");

    for (text, leads) in [
        ("[a](internals/architecture.md#words)", true),
        ("[a](#a-heading)\n# A heading", true),
        ("```\n[a](nowhere.md)\n```", true),
        ("[a](nowhere.md)", false),
        ("[a](internals/architecture.md#nowhere)", false),
    ] {
        let page = ManualPage { path: "agent/docs/made_up.md".to_owned(), text: text.to_owned() };
        let pages: Vec<ManualPage> = pages.iter().cloned().chain([page.clone()]).collect();
        assert_eq!(page.broken_links(&pages).is_empty(), leads, "{text}");
    }
}

#[test]
fn every_source_file_that_the_manual_names_exists() {
    let sources = sources();
    let found: Vec<Fault> = pages().iter().flat_map(|page| page.missing_sources(&sources)).collect();
    assert!(found.is_empty(), "{found:#?}");

    let page =
        ManualPage { path: "made_up.md".to_owned(), text: "`src/policy.rs`, `rc/policy.rs`, `gone.rs`".to_owned() };
    assert_eq!(page.missing_sources(&sources).len(), 2);
}

#[test]
fn every_alert_has_a_runbook_and_every_runbook_an_alert() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let (alerts, runbooks) = (read("agent/packaging/prometheus/alerts.yaml"), read("agent/docs/runbooks.md"));
    let names = |text: &str, before: &str| -> BTreeSet<String> {
        text.lines().filter_map(|line| line.trim().strip_prefix(before)).map(str::to_lowercase).collect()
    };
    let alerting = names(&alerts, "- alert: ");
    assert!(!alerting.is_empty());
    assert_eq!(alerting, names(&runbooks, "## "));
    let linked = names(&alerts, "runbook: \"file:///usr/share/doc/breakerd/runbooks.md#");
    assert_eq!(linked, alerting.iter().map(|name| format!("{name}\"")).collect());
}

#[test]
fn every_reason_code_has_an_entry_in_the_manual_and_every_entry_a_code() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let (reasons, manual) = (read("agent/core/src/reason.rs"), read("agent/docs/troubleshooting.md"));
    let arms = reasons.split_once("pub fn code(").unwrap().1.split_once("\n    }\n").unwrap().0;
    let of_agent = arms.lines().filter_map(|line| line.split_once("=> \"")?.1.strip_suffix("\","));
    let of_libraries = ["breaker_open", "local_breaker", "no_agent", "no_instances", "test", "unconfirmed"];
    let of_events = ["drill", "limit_over", "outlier", "outlier_over"];
    let codes: BTreeSet<&str> = of_agent.chain(of_events).chain(of_libraries).collect();
    let entries = manual
        .split_once("## Reason codes")
        .unwrap()
        .1
        .lines()
        .filter_map(|line| Some(line.strip_prefix("| `")?.split_once("` |")?.0));
    assert_eq!(entries.collect::<BTreeSet<_>>(), codes);
}

#[test]
fn every_rule_is_documented_and_needed_by_a_scenario_or_test() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let (switches, manual) = (read("agent/core/src/switches.rs"), read("agent/docs/internals/rules.md"));
    let declared = switches.split_once("\nswitches! {").unwrap().1.lines().filter(|line| !line.contains("//"));
    let rules: BTreeSet<_> = declared.filter_map(|line| line.trim().strip_suffix(',')).collect();
    let rows = manual.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split_once('`')?.0));
    assert_eq!(rows.collect::<BTreeSet<_>>(), rules);

    let compact = |text: String| text.replace([' ', '\n'], "");
    let baits = compact(read("sim/src/experiments/mutants.rs"));
    let of_core = sources().into_iter().filter(|source| source.path.starts_with("agent/core/tests"));
    let tests = compact(of_core.map(|source| source.text).collect());
    for rule in rules {
        assert!(
            baits.contains(&format!("(\"{rule}\",&[")) || tests.contains(&format!("needs_rule!({rule},")),
            "{rule}"
        );
    }
}

#[test]
fn dependency_versions_are_named_only_in_the_workspace() {
    for package in ["agent", "agent/core", "client", "sim", "tests"] {
        let manifest = fs::read_to_string(root().join(package).join("Cargo.toml")).expect("a manifest can be read");
        let versions = manifest.lines().filter(|line| line.contains("version = \"") || line.contains(" = \"="));
        assert_eq!(versions.count(), 0, "{package}/Cargo.toml names a version of its own");
    }
}

#[test]
fn packages_and_the_manual_have_the_workspaces_version() {
    let version = env!("CARGO_PKG_VERSION");
    for (path, before) in [
        ("agent/packaging/debian/changelog", "breakerd ("),
        ("agent/packaging/chart/Chart.yaml", "\nversion: "),
        ("agent/packaging/chart/Chart.yaml", "\nappVersion: "),
        ("tests/rust-drivers/Cargo.lock", "name = \"breaker-client\"\nversion = \""),
        ("client/python/pyproject.toml", "\nversion = \""),
        ("client/node/package.json", "\"version\": \""),
        ("client/node/README.md", "#node-"),
        ("client/java/pom.xml", "<version>"),
        ("client/java/example/pom.xml", "breakerd-spring-boot-starter</artifactId>\n      <version>"),
        ("client/java/README.md", "breakerd-client:"),
        ("agent/docs/spring.md", "<version>"),
        ("agent/CHANGELOG.md", "\n## "),
        ("agent/docs/upgrades.md", "--install breakerd_"),
        ("agent/docs/installation.md", "./breakerd_"),
        ("agent/docs/kubernetes.md", "/breakerd:"),
    ] {
        let text = fs::read_to_string(root().join(path)).unwrap().replace("\n## Unreleased", "");
        let first = text.split_once(before).and_then(|(_, rest)| rest.split(['-', '"', ' ', '\n', '<', '`']).next());
        assert_eq!(first, Some(version), "{path}, after {before:?}");
    }
}
