//! The settings of a service's policy.
//!
//! Policies are layers (`layer`) that are merged (`services`), checked for consistency (`contradiction`) and converted
//! for the core (`effective`). `interactions` explains how their keys affect each other.

pub(super) mod contradiction;
pub(super) mod detection;
pub(super) mod effective;
pub(super) mod fallback;
pub(super) mod grpc;
pub(super) mod health_check;
pub(super) mod interactions;
pub(super) mod keywords;
pub(super) mod latency;
pub(super) mod layer;
pub(super) mod normalization;
pub(super) mod ramp;
pub(super) mod rate_limit;
pub(super) mod services;
pub(super) mod targets;
pub(super) mod tuning;
