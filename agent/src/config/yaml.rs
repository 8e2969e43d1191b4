//! Reads YAML into typed settings, and collects every error with its position.
//!
//! The file is parsed once into a `tree` and walked by key (`section`, `setting`). The simulator reads its scenarios
//! with this module too.

pub mod error;
pub(super) mod foreign;
pub(super) mod lookalike;
pub mod section;
pub(super) mod setting;
pub(super) mod spelling;
pub mod tree;
pub(super) mod unit;
