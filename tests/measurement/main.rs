//! Rates, ratios and upper bounds on real time. They hold only on an idle machine, so `tests/run measurement` runs
//! them one at a time, outside the gate.

mod abuse;
mod cluster;
mod cold_start;
mod conformance;
mod dashboard;
mod demo;
mod eventful;
mod hosts;
mod one_host;
mod passing_names;
mod proxies;
mod simulator;
