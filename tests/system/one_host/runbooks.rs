//! The commands of the runbooks work when they are pasted.

use std::process::Command;

use breaker_tests::harness::{Ended, Folder, binaries, keyring, member};
use breaker_tests::tidy::root;

#[test]
fn every_command_of_the_runbooks_does_what_it_says() {
    let folder = Folder::new();
    let agent = member("web-07", Some(&keyring(&folder, "ring")), &[], "").start();
    // Enough to trip.
    (0..10).for_each(|_| drop(agent.ctl(&["run", "payments", "--", "false"])));
    let page = std::fs::read_to_string(root().join("agent/docs/runbooks.md")).unwrap();
    let in_blocks = page.split("```").skip(1).step_by(2).flat_map(str::lines);
    let in_lines = page.split('`').filter(|text| text.starts_with("breakerctl ") && !text.contains("/etc/"));
    let commands: Vec<&str> = in_blocks.chain(in_lines).filter(|line| line.starts_with("breakerctl ")).collect();
    assert!(commands.len() > 12, "{commands:?}");
    let programs = binaries().breakerctl.parent().expect("it is in a folder");
    for line in commands {
        let mut shell = Command::new("sh");
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
        shell.args(["-c", &format!("SERVICE=payments\n{line}")]).env("PATH", path);
        let ended = Ended::of(shell.env("BREAKERD_SOCKET", agent.socket()));
        assert!(ended.code == 0 && !ended.out.is_empty(), "{line}: {ended:?}");
    }
}
