//! The simulator as users start it. These tests share one program, because each further one must be linked.

mod accounts;
mod cascade;
mod command_line;
mod fabrics;
mod instances;
mod many_runs;
mod operators;
mod own_system;
mod pools;
mod rate_limits;
mod released_files;
mod twins;
