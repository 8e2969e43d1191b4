//! Key rotation on running agents: no host is lost, even one that was down, and none is locked out unless forced.

use breaker_client::wire::Presence;
use breaker_tests::harness::{Agent, Cluster, keyring, wait_for};
use rustix::process::Signal;

/// How many datagrams an agent could not open.
fn unopened(agent: &Agent) -> u64 {
    agent.counter("seal_wrong_key") + agent.counter("seal_forged")
}

/// Makes a key; its id, and the file that has it.
fn new_key(agent: &Agent, name: &str) -> (String, String) {
    let file = keyring(agent.plan().folder(), name);
    let text = std::fs::read_to_string(&file).expect("it was just written");
    (text[..8].to_owned(), file.to_str().expect("the path is text").to_owned())
}

/// The key that all seal with, if they say so.
fn sealing(agent: &Agent) -> String {
    let page = agent.ctl(&["keys", "list", "--format", "json"]).well().json();
    let mut keys = page["keys"].as_array().expect("there are keys").iter();
    let of_all = keys.find(|key| key["sealed_by"] == page["hosts"]);
    of_all.map_or_else(String::new, |key| key["id"].as_str().expect("it has an id").to_owned())
}

#[test]
fn two_rotations_lose_nothing_and_a_restart_keeps_them() {
    let mut cluster = Cluster::start(3, "");
    for (round, name) in ["one", "two"].into_iter().enumerate() {
        let agent = &cluster.agents[round];
        let old = wait_for("all to say what they seal with", || Some(sealing(agent)).filter(|id| !id.is_empty()));
        let (new, file) = new_key(agent, name);
        let installed = agent.ctl(&["keys", "install", &file]).well();
        assert!(installed.out.contains(&format!("{new}  3 of 3     0 of 3")), "{}", installed.out);
        let refused = agent.ctl(&["keys", "remove", &old]);
        assert!(refused.code == 2 && refused.err.contains("use another key first"), "{refused:?}");
        let used = cluster.agents[2 - round].ctl(&["keys", "use", &new]).well();
        assert!(used.out.contains(&format!("{new}  3 of 3     3 of 3")), "{}", used.out);
        let removed = agent.ctl(&["keys", "remove", &old]).well();
        assert!(!removed.out.contains(&old), "{}", removed.out);
    }
    for agent in &cluster.agents {
        assert_eq!(unopened(agent), 0);
    }
    let seals = wait_for("all to agree", || Some(sealing(&cluster.agents[0])).filter(|id| !id.is_empty()));
    let mut last = cluster.agents.pop().expect("there are three");
    last.signal(Signal::TERM);
    last.wait_end();
    last.start_again();
    wait_for("the restarted agent to gossip with the new key", || (sealing(&last) == seals).then_some(()));
    assert_eq!(unopened(&last), 0);
}

#[test]
fn reload_asks_for_a_restart_only_if_that_would_change_the_keys() {
    let cluster = Cluster::start(1, "");
    let agent = &cluster.agents[0];
    let reload_with = |keys: &str| {
        std::fs::write(&cluster.ring, keys).unwrap();
        agent.ctl(&["reload"]).well().out
    };
    let (original, old) = (std::fs::read_to_string(&cluster.ring).unwrap(), sealing(agent));
    let (new, file) = new_key(agent, "new");
    let replacement = std::fs::read_to_string(&file).unwrap();
    let changed = format!("Needs a restart:\n  gossip.keyring: the keys in {} have changed\n", cluster.ring.display());
    assert_eq!(reload_with(&replacement), changed);
    assert!(reload_with("nonsense").contains("the restart will fail: line 1"));
    assert_eq!(reload_with(&format!("# A comment\n{original}")), "No changes.\n");

    // A rotation ends with replacing the file.
    for words in [["keys", "install", &file], ["keys", "use", &new], ["keys", "remove", &old]] {
        agent.ctl(&words).well();
    }
    assert_eq!([reload_with(&original), reload_with(&replacement)], ["No changes.\n"; 2]);
}

#[test]
fn a_change_right_before_the_end_outlives_it() {
    let mut cluster = Cluster::start(1, "");
    let agent = &mut cluster.agents[0];
    for round in 0..5 {
        let (new, file) = new_key(agent, &format!("key{round}"));
        agent.ctl(&["keys", "install", &file]).well();
        agent.ctl(&["keys", "use", &new]).well();
        agent.signal(Signal::TERM);
        agent.wait_end();
        agent.start_again();
        assert_eq!(sealing(agent), new, "in round {round}");
    }
}

#[test]
fn key_change_names_locked_out_host_which_reports_the_missing_key() {
    let mut cluster = Cluster::start(3, "");
    let mut off = cluster.agents.pop().expect("there are three");
    off.kill();
    let agent = &cluster.agents[0];
    wait_for("the others to miss it", || {
        agent.members().iter().any(|member| member.presence == Presence::Silent).then_some(())
    });
    let old = sealing(agent);
    let (new, file) = new_key(agent, "new");
    agent.ctl(&["keys", "install", &file]).well();
    let refused = agent.ctl(&["keys", "use", &new]);
    assert!(refused.code == 2 && refused.err.contains("would lock out c (silent)"), "{refused:?}");
    agent.ctl(&["keys", "use", &new, "--force"]).well();
    agent.ctl(&["keys", "remove", &old, "--force"]).well();

    off.start_again();
    let needs = wait_for("it to say what it needs", || {
        Some(off.ctl(&["members"]).out).filter(|members| members.contains(&new))
    });
    assert!(needs.contains("`breakerctl keys install`"), "{needs}");
    off.ctl(&["keys", "install", &file]).well();
    off.ctl(&["keys", "use", &new]).well();
    wait_for("it to be heard again", || (sealing(agent) == new && sealing(&off) == new).then_some(()));
}
