//! `breakerctl`: the agent's command line.
//!
//! This file only passes the arguments to `cli`.

mod cli;

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::main(std::env::args_os())
}
