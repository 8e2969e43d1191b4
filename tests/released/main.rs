//! The last release's tests of the Rust library. `tests/released-libraries` extracts and runs them.
//!
//! As a target of this package, they reuse the workspace's compiled dependencies.

#![allow(unused, deprecated, reason = "removed tests leave helpers behind, and released code may use deprecated items")]

#[path = "../../client/tests/conversation/fake.rs"]
mod fake;

include!(concat!(env!("CARGO_TARGET_TMPDIR"), "/released/modules.rs"));
