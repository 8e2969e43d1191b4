//! Results as people read them: accounts of runs, tables and pages.

pub mod account;
pub mod file;
pub mod html;
pub mod medians;
pub mod report;
pub mod table;
pub mod what_if;
pub mod wrong_views;
