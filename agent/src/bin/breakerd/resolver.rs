//! Keeps a statically linked agent from loading the host's name service modules.
//!
//! glibc loads the modules that `/etc/nsswitch.conf` names even into a static program, where those of another version
//! can crash it. `files` and `dns` are built in since glibc 2.34.

#![expect(unsafe_code, reason = "glibc's only way to choose the modules has no safe binding")]

use std::ffi::{c_char, c_int};

/// Limits a static program to `/etc/hosts` and DNS. Call it before the first lookup.
pub(crate) fn restrict_if_static() {
    if cfg!(target_feature = "crt-static") {
        // SAFETY: both arguments are static strings that end in a zero. A failure leaves the host's configuration.
        unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    }
}

unsafe extern "C" {
    /// Declared in `<nss.h>`.
    fn __nss_configure_lookup(database: *const c_char, modules: *const c_char) -> c_int;
}
