//! What hosts do together, against laws and in whole outages.

mod alone;
mod knowledge;
mod numbers;
mod operators;
mod outages;
mod outgoing;
mod paths;
mod probing;
mod ramps;
mod strategies;
mod unused;
mod world;
