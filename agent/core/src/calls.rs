//! The types that count calls and their outcomes: windows, spans, histograms and totals.

pub mod abandonments;
pub mod answer_times;
pub mod completion_order;
pub mod contribution;
pub mod counts;
pub mod demand;
pub mod durations;
pub mod progress;
pub mod short_deadlines;
pub mod spans;
pub mod token_bucket;
pub mod totals;
pub mod trailing;
pub mod wait;
pub mod window;
