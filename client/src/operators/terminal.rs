//! Text and tables for a terminal or a pipe. `breakerctl` and the simulator print with them.

pub mod screen;
pub mod table;
pub mod text;
