//! What the README installs is there, and the manual's walk through a trip, command by command, prints what it says.
//!
//! The commands of the walk and what must follow are read from the page itself. Three things differ from a reader's terminal: the
//! file that is missing at first lies in the test's directory, the breaker is Open for five seconds, and where the reader
//! sleeps for half a minute the test waits until the breaker is HalfOpen. Times, and where lines end, are not compared.

use std::path::Path;
use std::process::Command;

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Ended, Plan, binaries, policy, wait_for};
use breaker_tests::tidy::root;
use serde_json::Value;

/// A command of the walk, and the lines below it.
struct Step {
    command: String,
    prints: Vec<String>,
}

fn readme() -> String {
    std::fs::read_to_string(root().join("README.md")).expect("there is a README")
}

fn walk() -> Vec<Step> {
    let page = std::fs::read_to_string(root().join("agent/docs/commands.md")).expect("there is a page on commands");
    let section =
        page.split("\n## ").find(|section| section.starts_with("Watch a breaker trip")).expect("it has a walk");
    let blocks = section.split("```").skip(1).step_by(2);
    let mut steps: Vec<Step> = Vec::new();
    for line in blocks.filter(|block| block.contains("\n$ ")).flat_map(|block| block.lines().skip(1)) {
        match (line.strip_prefix("$ "), steps.last_mut()) {
            (Some(command), _) => steps.push(Step { command: command.to_owned(), prints: Vec::new() }),
            (None, Some(step)) => step.prints.push(line.to_owned()),
            (None, None) => panic!("{line:?} is printed by nothing"),
        }
    }
    steps
}

fn shell(agent: &Agent, command: &str) -> Ended {
    let programs = binaries().breakerctl.parent().expect("programs are in a directory").to_path_buf();
    let baseline = std::env::var_os("PATH").unwrap_or_default();
    let path =
        std::env::join_paths([programs].into_iter().chain(std::env::split_paths(&baseline))).expect("it was a path");
    let mut shell = Command::new("sh");
    shell.env_clear().env("PATH", path).env("BREAKERD_SOCKET", agent.socket()).env("LC_ALL", "C");
    Ended::in_terminal(80, shell.arg("-c").arg(command))
}

/// A line without its times and the width of its columns.
fn plain(line: &str) -> String {
    let word = |word: &str| {
        let bare = word.trim_end_matches([',', ';', ':', ')']);
        let digits = bare.trim_end_matches(|c: char| c.is_ascii_lowercase());
        let is_time = digits.len() < bare.len() && digits.parse::<f64>().is_ok();
        if is_time { word.replace(bare, "TIME") } else { word.to_owned() }
    };
    line.split_whitespace().map(word).collect::<Vec<_>>().join(" ")
}

/// What the page says, line by line; a line in parentheses stands for repeats of the one before.
fn agrees(step: &Step, printed: &str, file: &Path) {
    let here = |line: &str| plain(&line.replace("/tmp/demo.txt", &file.display().to_string()));
    let mut expected: Vec<String> = Vec::new();
    for line in &step.prints {
        match line.strip_prefix('(').and_then(|line| line.strip_suffix(" more)")) {
            None => expected.extend((!line.is_empty()).then(|| here(line))),
            Some(count) => {
                assert_eq!(count, "nine", "the only count of repeats this test can read");
                let repeated = expected.last().expect("something is repeated").clone();
                expected.extend(vec![repeated; 9]);
            }
        }
    }
    let printed: Vec<String> = printed.lines().map(plain).collect();
    // A shorter time may leave room for another word on its line.
    // The last failure is shown only if the ten calls were slow to start, as on a busy machine.
    assert_eq!(
        printed.join(" ").replace("last failure TIME ago, ", ""),
        expected.join(" "),
        "after `{}`",
        step.command
    );
}

#[test]
fn the_walk_gives_what_the_manual_says() {
    let agent = Plan::new("web-07", &policy("recovery_timeout: 5s")).start();
    let file = agent.plan().folder().join("demo.txt");
    let steps = walk();
    assert!(steps.len() >= 6, "the walk has {} commands", steps.len());
    for step in &steps {
        let command = step.command.replace("/tmp/demo.txt", &file.display().to_string());
        let (command, waits) = match command.split_once("; sleep ") {
            Some((command, _)) => (command.to_owned(), true),
            None => (command, false),
        };
        let ended = shell(&agent, &command);
        agrees(step, &ended.out, &file);
        if waits {
            wait_for("the probes", || (agent.service("demo").state == State::HalfOpen).then_some(()));
        }
    }
    assert_eq!(agent.service("demo").state, State::Closed);
}

/// What cargo knows of our packages.
fn packages() -> Vec<Value> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| env!("CARGO").into());
    let mut command = Command::new(cargo);
    let ended =
        Ended::of(command.args(["metadata", "--no-deps", "--offline", "--format-version=1"]).current_dir(root()));
    ended.well().json()["packages"].as_array().expect("a workspace has packages").clone()
}

#[test]
fn packages_that_the_readme_installs_exist() {
    let (readme, packages) = (readme(), packages());
    let package = |name: &str| packages.iter().find(|package| package["name"] == name).expect(name);
    let commands = readme.split("cargo install --locked --path ").skip(1);
    let folders = commands.filter_map(|rest| rest.split([' ', '\n', '`']).next());
    let name_in = |folder: &str| {
        let manifest = root().join(folder).join("Cargo.toml");
        let is_there = |package: &&Value| package["manifest_path"].as_str().map(Path::new) == Some(&manifest);
        packages.iter().find(is_there).and_then(|package| package["name"].as_str()).expect(folder)
    };
    let installed: Vec<&str> = folders.map(name_in).collect();
    assert_eq!(installed, ["breaker-agent", "breaker-client"]);
    for name in installed {
        let targets = package(name)["targets"].as_array().expect("it has targets");
        assert!(targets.iter().any(|target| target["kind"][0] == "bin"), "{name} has no program");
    }
    let client = package("breaker-client");
    let rust = client["rust_version"].as_str().expect("it says which Rust it takes");
    assert!(readme.contains(&format!("Rust {rust} or newer")), "{rust}");
    let page = std::fs::read_to_string(root().join("client/README.md")).expect("the client has a README");
    let features = client["features"].as_object().expect("it has features").keys();
    for feature in features.filter(|feature| !feature.starts_with('_')) {
        assert!(page.contains(&format!("`{feature}`")), "the client's README does not name the feature {feature}");
    }
}

/// A package has no paths to its neighbours: what it depends on has to have a version.
#[test]
fn every_package_can_leave_the_workspace() {
    for package in packages() {
        for dependency in package["dependencies"].as_array().expect("it depends on something") {
            assert_ne!(dependency["req"], "*", "{} takes any {}", package["name"], dependency["name"]);
        }
        for key in ["description", "license", "readme"] {
            // The test package is not published.
            assert!(package[key].is_string() || package["publish"].is_array(), "{} has no {key}", package["name"]);
        }
    }
}
