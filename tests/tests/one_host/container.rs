//! The Kubernetes manifest and the Dockerfile agree with the agent and with each other. No container is started.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use breaker_tests::harness::{Ended, Folder, binaries};
use breaker_tests::tidy::root;

fn read(name: &str) -> String {
    fs::read_to_string(root().join("agent/packaging/container").join(name)).expect("the file is shipped")
}

/// Returns the rest of the first line that contains `start`.
fn after<'a>(text: &'a str, start: &str) -> &'a str {
    text.lines().find_map(|line| line.split_once(start)).unwrap_or_else(|| panic!("no line has {start:?}")).1
}

#[test]
fn the_agent_accepts_what_the_daemon_set_passes_on_any_cluster() {
    let (manifest, folder) = (read("kubernetes.yaml"), Folder::new());
    let config = manifest.split_once("breakerd.yaml: |\n").unwrap().1.split_once("\n---").unwrap().0;
    folder.write("breakerd.yaml", config);
    let args = after(&manifest, "args: ").replace("/etc/breakerd", folder.path().to_str().unwrap());
    let args: Vec<String> = serde_json::from_str(&args).unwrap();
    // Kubernetes allows node names of 253 characters.
    let longest = vec!["n".repeat(63); 4].join(".")[..253].to_owned();
    for (pod_ip, host, node) in [("10.244.0.5", "10.244.0.5", "worker-1"), ("fd00:10::5", "[fd00:10::5]", &longest)] {
        let mut agent = Command::new(&binaries().breakerd);
        agent.args(&args).args(["config", "show"]).env_clear().env("BREAKERD_NODE_ID", node);
        for name in ["BREAKERD_GOSSIP_LISTEN", "BREAKERD_HTTP_LISTEN"] {
            let value = after(&manifest, &format!("{name}, value: \"")).trim_end_matches("\"}");
            agent.env(name, value.replace("$(ADDRESS)", pod_ip));
        }
        let shown = Ended::of(&mut agent).well().out;
        for expected in [node, &format!("{host}:7373"), &format!("{host}:7374"), "breakerd:7373", "secret/keyring"] {
            assert!(shown.contains(expected), "{expected} is missing:\n{shown}");
        }
    }
}

#[test]
fn the_image_and_the_daemon_set_use_one_id_that_hosts_do_not_allocate() {
    let text = read("Dockerfile") + &read("kubernetes.yaml");
    let keys = ["--uid ", "--gid ", "USER ", "runAsUser: ", "runAsGroup: ", "fsGroup: ", "\"--no-dereference\", \""];
    let ids = keys.iter().flat_map(|key| after(&text, key).split([' ', '"']).next().unwrap().split(':'));
    let ids: BTreeSet<u32> = ids.map(|id| id.parse().unwrap()).collect();
    assert_eq!(ids.len(), 1, "{ids:?}");
    // systemd's dynamic users end at 65519, and distroless images use 65532.
    assert!(ids.iter().all(|id| (65_520..65_532).contains(id)), "{ids:?}");
}
