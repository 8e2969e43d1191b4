//! Text and documents that `breakerctl` and the agent's HTTP interface share.

pub mod accounts;
pub mod documents;
pub mod duration;
pub mod explain;
mod incidents;
pub mod rejections;
pub mod summary;
