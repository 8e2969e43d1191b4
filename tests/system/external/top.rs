//! `top` in a real terminal of 80 by 24, as tmux has it.

use std::process::Command;

use breaker_client::wire::CallReport;
use breaker_tests::harness::{Agent, Ended, binaries, policy, wait_for};

/// A tmux of its own; ended on drop.
struct Tmux(String);

impl Tmux {
    fn run(&self, words: &[&str]) -> String {
        Ended::of(Command::new("tmux").args(["-L", &self.0]).args(words).env("LC_ALL", "C.UTF-8")).out
    }
}

impl Drop for Tmux {
    fn drop(&mut self) {
        self.run(&["kill-server"]);
    }
}

#[test]
fn top_fits_a_usual_terminal_shows_trouble_first_and_leaves_it_as_it_was() {
    let found = Command::new("tmux").arg("-V").output();
    assert!(found.is_ok(), "tmux is missing: `apt-get install tmux`");
    let agent = Agent::alone(&policy("failure_threshold: 3, recovery_timeout: 10m"));
    agent.report(&Vec::from_iter((0..30).map(|number| format!("well-{number:02}"))), &CallReport::success(), 1);
    let tmux = Tmux(format!("breakerd-{}", std::process::id()));
    tmux.run(&["new-session", "-d", "-x", "80", "-y", "24", "sh"]);
    let (program, socket) = (binaries().breakerctl.display(), agent.socket());
    let command = format!("echo before; {program} --socket {} --deadline 60s top", socket.display());
    tmux.run(&["send-keys", &command, "Enter"]);
    let screen = || tmux.run(&["capture-pane", "-p"]);
    wait_for("the first picture", || screen().contains("0 down").then_some(()));
    for _ in 0..3 {
        assert_eq!(agent.ctl(&["run", "zz-dead", "--", "false"]).code, 1);
    }
    // The screen can be captured while it is being drawn.
    let picture = wait_for("the trouble", || {
        Some(screen())
            .filter(|picture| picture.contains("1 down") && picture.contains("next probe") && screen() == *picture)
    });
    let lines: Vec<&str> = picture.lines().collect();
    assert!(lines.len() <= 24 && lines.iter().all(|line| line.chars().count() <= 80), "{picture}");
    assert!(lines[3].starts_with("zz-dead") && lines[3].contains("down"), "{picture}");
    assert!(lines[23].starts_with("and "), "{picture}");
    tmux.run(&["send-keys", "q"]);
    wait_for("the terminal as it was", || {
        Some(screen()).filter(|after| after.contains("before") && !after.contains("SERVICE"))
    });
    tmux.run(&["send-keys", "echo $((40 + 2))", "Enter"]);
    wait_for("an echo of what is typed", || {
        Some(screen()).filter(|after| after.contains("echo $((40") && after.contains("42"))
    });
}
