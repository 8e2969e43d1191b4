//! System calls of the thread that makes guarded calls: counted by `strace`, between two marks.
//!
//! The marks are a system call that nothing else makes, `getsid`.

use std::path::Path;
use std::process::Command;

use rustix::process::getsid;
use tokio::runtime::Runtime;

use crate::summary::{Aim, Row};

/// The argument that makes this program run only the marked calls.
pub(crate) const MARKED: &str = "marked-calls";

pub(crate) fn call_marked(socket: &Path, calls: u64) {
    let runtime = Runtime::new().expect("a runtime starts");
    runtime.block_on(async {
        let client = crate::client(socket);
        crate::by_page(&client, "traced").await;
        let service = client.service("traced");
        getsid(None).expect("this process has a session");
        for _ in 0..calls {
            service.acquire().await.expect("it is closed").success();
        }
        getsid(None).expect("this process has a session");
    });
}

pub(crate) fn rows(socket: &Path) -> Vec<Row> {
    let trace = socket.with_extension("trace");
    let mut strace = Command::new("strace");
    strace.args(["-f", "-q", "-o"]).arg(&trace).arg(std::env::current_exe().expect("this program is a file"));
    let ended = strace.arg(MARKED).arg(socket).arg(CALLS.to_string()).status();
    if !ended.is_ok_and(|status| status.success()) {
        eprintln!("system calls are not counted: strace does not run here");
        return Vec::new();
    }
    let seen = std::fs::read_to_string(&trace).expect("strace has written");
    let (mut caller, mut between) = (None, 0);
    for line in seen.lines() {
        let (thread, call) = line.split_once(' ').expect("strace names the thread");
        match (call.trim_start().starts_with("getsid("), caller) {
            (true, None) => caller = Some(thread),
            (true, Some(_)) => {
                let row = Row::new("system calls in a million calls", f64::from(between), "");
                return vec![row.aim(Aim::AtMost(0.0))];
            }
            // The end of one that was interrupted.
            (false, _) if call.trim_start().starts_with("<...") => {}
            (false, Some(caller)) if caller == thread => between += 1,
            (false, _) => {}
        }
    }
    panic!("strace has not seen both marks");
}

const CALLS: u64 = 1_000_000;
