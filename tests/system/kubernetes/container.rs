//! A container under runc, with its own PID and mount namespaces, in the network namespace of its pod.

use std::fs;
use std::path::Path;
use std::process::Command;

use breaker_tests::harness::{Ended, Folder, Space};
use serde_json::{Value, json};

use crate::process::{Process, eventually};

pub(crate) struct Container {
    runc: Process,
    bundle: Folder,
}

impl Container {
    /// `process`, `root` and `mounts` are those of the OCI runtime specification.
    pub(crate) fn start(space: &Space, process: &Value, root: &Value, mut mounts: Vec<Value>) -> Self {
        mounts.push(json!({"destination": "/proc", "type": "proc", "source": "proc"}));
        mounts.push(json!({"destination": "/dev", "type": "tmpfs", "source": "tmpfs"}));
        let namespaces = json!([{"type": "pid"}, {"type": "mount"}, {"type": "network", "path": space.path()}]);
        let config = json!({
            "ociVersion": "1.0.2", "process": process, "root": root, "mounts": mounts, "linux": {"namespaces": namespaces},
        });
        let bundle = Folder::new();
        bundle.write("config.json", config.to_string());
        let runc = Process::start(&mut runc(&bundle, &["run", "--pid-file", "pid"]), bundle.join("container.log"));
        Self { runc, bundle }
    }

    /// Waits until it has started and passes the probe.
    pub(crate) fn wait_for_start(&mut self, mut probe: impl FnMut() -> bool) {
        eventually("a container to start", || {
            self.runc.assert_running();
            self.bundle.join("pid").exists() && probe()
        });
    }

    pub(crate) fn wait_for_success(mut self) {
        assert!(self.wait_for_exit().0);
    }

    /// Returns whether it succeeded, and its log.
    pub(crate) fn wait_for_exit(&mut self) -> (bool, String) {
        eventually("a container to exit", || self.runc.child.try_wait().unwrap().is_some());
        (self.runc.child.wait().unwrap().success(), fs::read_to_string(self.bundle.join("container.log")).unwrap())
    }

    /// Sends SIGTERM, and expects a clean stop.
    pub(crate) fn stop(self) {
        Ended::of(runc(&self.bundle, &["kill"]).arg("TERM")).well();
        self.wait_for_success();
    }

    /// Runs `breakerctl`, as `kubectl exec` would.
    pub(crate) fn ctl(&self, words: &[&str]) -> Ended {
        Ended::of(runc(&self.bundle, &["exec"]).args(CTL).args(words))
    }

    /// Runs a command as another user.
    pub(crate) fn exec_as(&self, user: &str, command: &[&str]) -> Ended {
        Ended::of(runc(&self.bundle, &["exec", "--user", user]).args(command))
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        runc(&self.bundle, &["delete", "--force"]).output().ok();
    }
}

pub(crate) fn bind_mount(source: &Path, destination: &str, access: &str) -> Value {
    json!({"source": source, "destination": destination, "type": "bind", "options": ["bind", access]})
}

fn runc(bundle: &Folder, words: &[&str]) -> Command {
    let mut command = Command::new("runc");
    command.current_dir(bundle.path()).arg("--root").arg(bundle.join("state"));
    command.args(words).arg(bundle.path().file_name().unwrap());
    command
}

/// `breakerctl`, with time for a loaded machine.
pub(crate) const CTL: [&str; 3] = ["breakerctl", "--deadline", "20s"];
