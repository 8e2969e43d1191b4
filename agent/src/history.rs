//! What is recorded about services for people to read: metrics, figures over time, incidents, and the reports from
//! which cluster views are built.

pub mod activity;
pub mod called;
pub mod copies;
pub mod host_report;
pub mod impact;
pub mod incidents;
pub mod metrics;
pub mod reductions;
pub mod rejections;
pub mod series;
