//! A terminal of a given width, for programs that look at what they write to.

use std::fs::{File, OpenOptions};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::process::{Command, Stdio};

use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use super::ctl::Ended;

impl Ended {
    /// Runs a program to its end with a terminal for its output and its errors; all it prints is in `out`.
    ///
    /// # Panics
    /// If it cannot be started, a signal ended it, or the system has no terminals.
    pub fn in_terminal(columns: u16, command: &mut Command) -> Self {
        let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("there are terminals");
        grantpt(&ours).and_then(|()| unlockpt(&ours)).expect("it is ours");
        let name = ptsname(&ours, Vec::new()).expect("it has a name");
        let path = std::ffi::OsStr::from_bytes(name.as_bytes());
        let theirs = OpenOptions::new().read(true).write(true).open(path).expect("the other end can be opened");
        let size = Winsize { ws_row: 24, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
        tcsetwinsize(&theirs, size).expect("it has a size");
        let errors = theirs.try_clone().expect("there are files left");
        command.stdin(Stdio::null()).stdout(theirs).stderr(errors);
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        // The command keeps what it was given; the end of the program must be the end of the terminal.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut printed = Vec::new();
        // A terminal whose other end is closed is no end of file, but an error.
        let _ = File::from(ours).read_to_end(&mut printed);
        let status = child.wait().expect("it is our child");
        let code = status.code().unwrap_or_else(|| panic!("{command:?} was ended by a signal"));
        Self { code, out: String::from_utf8_lossy(&printed).replace("\r\n", "\n"), err: String::new() }
    }
}
