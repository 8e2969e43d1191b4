//! Converts between the core's types and the protocol's. Nothing here decides anything.

pub mod answers;
pub(super) mod drills;
pub(super) mod evidence;
pub(super) mod member_list;
