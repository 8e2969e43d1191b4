//! The configuration read again while the agent works: what holds at once, what waits for a restart, what is wrong, and that no
//! window and no state is lost.

use std::fs;
use std::os::unix::fs::symlink;

use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, Ended, Folder, Plan, counting_policy, policy, wait_for};
use rustix::process::Signal;

fn write(agent: &Agent, config: &str) {
    fs::write(agent.plan().folder().join("config.yaml"), config).expect("the test's directory can be written");
}

#[test]
fn a_new_limit_holds_at_once_and_counts_what_was_before() {
    let agent = Agent::alone(&counting_policy("failure_threshold: 5, recovery_timeout: 10m"));
    for _ in 0..3 {
        assert_eq!(agent.ctl(&["run", "pay", "--", "false"]).code, 1);
    }
    assert_eq!(agent.ctl(&["run", "open", "--", "sh", "-c", "exit 3"]).code, 3);
    agent.ctl(&["force-open", "held"]).well();
    write(&agent, &format!("{}\nnode: {{zone: eu-1}}", counting_policy("failure_threshold: 4, recovery_timeout: 10m")));
    let said = agent.ctl(&["reload"]).well().out;
    assert_eq!(
        said,
        "Applied:\n  circuit_breaker.failure_threshold: 5 -> 4\nNeeds a restart:\n  node.zone: not set -> \"eu-1\"\n"
    );
    assert_eq!(agent.service("pay").window.failed, 3, "its window is as it was");
    assert_eq!(agent.service("held").state, State::ForcedOpen);
    assert_eq!(agent.ctl(&["run", "pay", "--", "false"]).code, 1);
    assert_eq!(agent.service("pay").state, State::Open, "the fourth failure is enough");
    let again = agent.ctl(&["reload"]).well().out;
    assert_eq!(again, "Needs a restart:\n  node.zone: not set -> \"eu-1\"\n", "until then it is said each time");
}

#[test]
fn invalid_reload_changes_nothing_and_reports_its_errors() {
    let agent = Agent::alone(&policy("failure_threshold: 2"));
    write(&agent, "circuit_breaker: {failure_treshold: 1}\nnodes: {}");
    let ended = agent.ctl(&["reload"]);
    assert!(ended.code == 2 && ended.err.contains("failure_threshold"), "{ended:?}");
    assert_eq!(ended.err.lines().count(), 2, "{}", ended.err);
    assert_eq!(agent.ctl(&["run", "pay", "--", "false"]).code, 1);
    assert_eq!(agent.service("pay").state, State::Closed);

    write(&agent, &policy("failure_threshold: 3"));
    agent.signal(Signal::HUP);
    wait_for("the signal to be followed", || agent.log().contains("failure_threshold: 2 -> 3").then_some(()));
}

/// Replaces the configuration as Kubernetes updates a ConfigMap: `config.yaml` links to `..data/config.yaml`, and the
/// link `..data` is switched to a new directory.
fn publish(agent: &Agent, version: &str, config: &str) {
    let folder = agent.plan().folder();
    fs::create_dir(folder.join(version)).expect("the version is new");
    folder.write(&format!("{version}/config.yaml"), config);
    let link = |name: &str, target: &str| {
        symlink(target, folder.join("new")).expect("the folder is writable");
        fs::rename(folder.join("new"), folder.join(name)).expect("the folder is writable");
    };
    link("..data", version);
    if !folder.join("config.yaml").is_symlink() {
        link("config.yaml", "..data/config.yaml");
    }
}

#[test]
fn a_watched_config_map_is_reloaded_and_an_invalid_one_raises_a_notice() {
    let agent =
        Plan::new("a", &policy("failure_threshold: 2")).flags(&["--gossip-listen", "off", "--watch-config"]).start();
    let is_rejected = || agent.notices().iter().any(|notice| notice.code == "config_rejected");
    publish(&agent, "1", &policy("failure_treshold: 3"));
    wait_for("the notice", || is_rejected().then_some(()));
    publish(&agent, "2", &policy("failure_threshold: 4"));
    wait_for("the reload", || agent.log().contains("failure_threshold: 2 -> 4").then_some(()));
    assert!(!is_rejected());
}

#[test]
fn a_tolerant_agent_rejects_no_call_until_its_configuration_is_valid() {
    let plan = || Plan::new("a", &policy("failure_treshold: 3")).flags(&["--gossip-listen", "off", "--watch-config"]);
    assert_eq!(Ended::of(&mut plan().command()).code, 2);
    let agent = plan().flags(&["--tolerate-invalid-config"]).start();
    wait_for("the error in the log", || agent.log().contains("failure_treshold").then_some(()));
    assert!(agent.notices().iter().any(|notice| notice.code == "config_rejected" && notice.text.contains("shadow")));
    agent.report(&["pay"], &CallReport::failure("connect"), 30);
    agent.ctl(&["run", "pay", "--", "true"]).well();

    publish(&agent, "1", &policy("failure_threshold: 3"));
    wait_for("the policy to apply", || (agent.ctl(&["run", "pay", "--", "false"]).code == 75).then_some(()));
    assert!(agent.notices().iter().all(|notice| notice.code != "config_rejected"));
}

#[test]
fn a_tolerant_agent_keeps_its_policy_without_the_files_that_it_names() {
    let files = Folder::new();
    let missing = files.join("missing/file").display().to_string();
    let config = format!(
        "{}\ngossip: {{keyring: {missing}}}\nhttp: {{token_file: {missing}}}\nproxies: {{nginx: {{log: {missing}}}}}",
        policy("failure_threshold: 1, recovery_timeout: 10m")
    );
    let agent = Plan::new("a", &config).flags(&["--tolerate-invalid-config"]).start();
    let causes = ["http.token_file", "keyring", "proxies.nginx.log"];
    wait_for("each error in the log", || causes.iter().all(|cause| agent.log().contains(cause)).then_some(()));
    assert_eq!([(); 2].map(|()| agent.ctl(&["run", "pay", "--", "false"]).code), [1, 75]);
}

#[test]
fn a_watched_token_file_is_reloaded() {
    let secrets = Folder::new();
    let config = format!("http: {{token_file: {}}}", secrets.write("token", "the-first-token-0001").display());
    let agent = Plan::new("a", &config).flags(&["--gossip-listen", "off", "--watch-config"]).start();
    secrets.write("token", "the-other-token-0002");
    wait_for("the reload", || agent.log().contains("the token has changed").then_some(()));
}

#[test]
fn the_log_can_be_made_to_say_more_and_less() {
    let agent = Agent::alone(&policy("failure_threshold: 1"));
    agent.ctl(&["log", "error"]).well();
    agent.ctl(&["force-open", "quiet"]).well();
    agent.ctl(&["log", "info"]).well();
    agent.ctl(&["force-open", "loud"]).well();
    wait_for("the log", || agent.log().contains("loud").then_some(()));
    assert!(!agent.log().contains("quiet"));
    for filter in ["a=b=c", "warning", "info,verbose"] {
        assert_eq!(agent.ctl(&["log", filter]).code, 2, "{filter}");
    }
}
