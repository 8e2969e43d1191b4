//! The defaults of gRPC's health and reflection services.
//!
//! Every server has them under the same name, so one breaker would let dead servers fail the checks of healthy ones.
//! Their calls are counted, but only written keys and overrides reject them.

use super::effective::unwritten;
use super::layer::Layer;
use crate::core::name::plain_of;

/// Whether a name is one of these services, or an endpoint of one.
pub(super) fn is_standard_service(name: &str) -> bool {
    ["grpc.health.", "grpc.reflection."].iter().any(|package| plain_of(name).starts_with(package))
}

/// Turns off the rules that reject calls by default, unless the layer has their keys.
pub(super) fn with_standard_defaults(layer: Layer) -> Layer {
    Layer {
        failure_threshold: layer.failure_threshold.or(unwritten(None)),
        error_rate: layer.error_rate.or(unwritten(None)),
        adaptive_concurrency: layer.adaptive_concurrency.or(unwritten(false)),
        ..layer
    }
}
