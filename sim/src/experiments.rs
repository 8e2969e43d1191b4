//! Experiments that need many runs: sweeps over seeds, comparisons of modes and detectors, and mutation tests.

pub mod advice;
pub mod batch;
pub mod compare;
pub mod detectors;
pub mod journal;
pub mod mutants;
pub mod runner;
pub mod sweep;
pub mod what_if;
