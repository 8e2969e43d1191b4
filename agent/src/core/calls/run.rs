//! Failures in a row.

use crate::core::time::MonoTime;

/// The failures in a row, and which row it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Streak {
    /// Changes whenever the row ends.
    pub serial: u64,
    pub failures: u64,
    pub latest: MonoTime,
    /// Changes whenever the window is emptied.
    pub window_serial: u64,
}

impl Streak {
    pub fn end(&mut self) {
        if self.failures > 0 {
            self.failures = 0;
            self.serial += 1;
        }
    }
}
