//! What is recorded about services for people to read: metrics, figures over time, and incidents.

pub mod incidents;
pub mod metrics;
pub mod series;
