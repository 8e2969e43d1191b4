//! An agent with the default socket keeps its state where a reboot does not erase it.
//!
//! Each program runs in a mount namespace of its own, with the test's folders over `/run` and `/var/lib`.

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use breaker_tests::harness::{Ended, Folder, binaries, require_root, wait_for};
use rustix::process::{Pid, Signal, kill_process};

const USER: u32 = 64_321;

struct Machine {
    disk: Folder,
    uid: u32,
}

impl Machine {
    fn of(uid: u32) -> Self {
        require_root();
        let machine = Self { disk: Folder::new(), uid };
        fs::create_dir_all(machine.disk.join("lib/home")).expect("it is new");
        chown(machine.disk.join("lib/home"), Some(uid), None).expect("root may give it away");
        // The place where cargo put the programs may be closed to the user.
        Ended::of(Command::new("cp").args([
            &binaries().breakerd,
            &binaries().breakerctl,
            &machine.disk.join("lib/home"),
        ]))
        .well();
        machine.reboot();
        machine
    }

    fn reboot(&self) {
        fs::remove_dir_all(self.disk.join("run")).ok();
        fs::create_dir_all(self.disk.join("run/user")).expect("it is new");
        chown(self.disk.join("run/user"), Some(self.uid), None).expect("root may give it away");
    }

    fn command(&self, program: &str) -> Command {
        let script = format!(
            "mount --bind run /run && mount --bind lib /var/lib && exec setpriv --reuid {} /var/lib/home/{program} \"$@\"",
            self.uid
        );
        let mut command = Command::new("unshare");
        command.current_dir(self.disk.path()).env_clear().args(["--mount", "sh", "-c", &script, program]);
        command.envs([("PATH", "/usr/bin:/bin"), ("HOME", "/var/lib/home"), ("XDG_RUNTIME_DIR", "/run/user")]);
        command
    }

    /// Runs an agent for one command. Returns the command's exit status and the agent's log.
    fn run(&self, variables: &[(&str, &str)], words: &[&str]) -> (i32, String) {
        let log = self.disk.join("log");
        let mut command = self.command("breakerd");
        command.envs(variables.iter().copied()).stderr(File::create(&log).expect("the folder is ours"));
        let mut agent = command.spawn().expect("breakerd starts");
        let read = || fs::read_to_string(&log).expect("the log is text");
        wait_for("the banner, or the agent's end", || {
            (read().contains("Try:") || agent.try_wait().ok()?.is_some()).then_some(())
        });
        let ended = Ended::of(self.command("breakerctl").args(["--deadline", "60s"]).args(words));
        kill_process(Pid::from_child(&agent), Signal::TERM).ok();
        assert!(agent.wait().expect("it is our child").success(), "{}", read());
        (ended.code, read())
    }

    fn has(&self, path: impl AsRef<Path>) -> bool {
        self.disk.path().join(path).exists()
    }
}

const FORCE_OPEN: &[&str] = &["force-open", "payments"];
const CHECK: &[&str] = &["check", "payments"];
const REJECTED: i32 = 10;

#[test]
fn state_from_beside_the_socket_moves_and_survives_a_reboot() {
    let xdg = [("XDG_STATE_HOME", "/var/lib/home/xdg")];
    for (uid, variables, beside, kept) in [
        (0, &xdg[..], "/run/breakerd", "lib/breakerd"),
        (USER, &[], "/run/user/breakerd", "lib/home/.local/state/breakerd"),
        (USER, &xdg, "/run/user/breakerd", "lib/home/xdg/breakerd"),
    ] {
        let machine = Machine::of(uid);
        let gossip = ("BREAKERD_GOSSIP_LISTEN", "127.0.0.1:0");
        assert_eq!(machine.run(&[("STATE_DIRECTORY", beside), gossip], FORCE_OPEN).0, 0);
        assert!(!machine.has(kept));
        let (code, log) = machine.run(variables, CHECK);
        assert!(code == REJECTED && log.contains(&format!("state   /var/{kept}/agent.state")), "{log}");
        for file in ["agent.state", "agent.incarnation"] {
            assert!(machine.has(format!("{kept}/{file}")) && !machine.has(format!("{}/{file}", &beside[1..])), "{log}");
        }
        machine.reboot();
        assert_eq!(machine.run(variables, CHECK).0, REJECTED);
    }
}

#[test]
fn state_stays_beside_the_socket_if_the_folder_is_unusable() {
    let of_another_user = Machine::of(0);
    fs::create_dir(of_another_user.disk.join("lib/breakerd")).unwrap();
    chown(of_another_user.disk.join("lib/breakerd"), Some(USER), None).unwrap();
    let read_only = Machine::of(USER);
    fs::set_permissions(read_only.disk.join("lib/home"), PermissionsExt::from_mode(0o500)).unwrap();
    for (machine, why) in [(&of_another_user, "it belongs to user 64321"), (&read_only, "Permission denied")] {
        machine.run(&[], FORCE_OPEN);
        let (code, log) = machine.run(&[], CHECK);
        assert!(code == REJECTED && log.contains(why) && log.contains("stays beside the socket"), "{log}");
    }
    assert_eq!(fs::read_dir(of_another_user.disk.join("lib/breakerd")).unwrap().count(), 0);
}

#[test]
fn state_stays_beside_a_socket_of_the_agents_own() {
    let machine = Machine::of(0);
    let own = [("BREAKERD_SOCKET", "/run/agent.sock")];
    assert_eq!(machine.run(&own, &["--socket", "/run/agent.sock", "force-open", "payments"]).0, 0);
    assert!(machine.has("run/agent.state") && !machine.has("lib/breakerd"));
}
