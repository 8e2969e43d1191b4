//! The two exposition formats of `/metrics`, and the choice between them. Both have the same series.

use std::fmt;

use axum::http::HeaderMap;
use axum::http::header::ACCEPT;
use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// Prometheus text format 0.0.4, which every scraper and `promtool check metrics` can read.
    Text,
    OpenMetrics,
}

impl Format {
    /// Chooses OpenMetrics only if `Accept` names it, and does not prefer plain text.
    pub(super) fn negotiate(headers: &HeaderMap) -> Self {
        let quality = |wanted: &str| {
            let values = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
            let ranges = values.flat_map(|value| value.split(','));
            ranges.filter_map(|range| quality_of(range, wanted)).fold(0.0, f32::max)
        };
        let open_metrics = quality("application/openmetrics-text");
        if open_metrics > 0.0 && open_metrics >= quality("text/plain") { Self::OpenMetrics } else { Self::Text }
    }

    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::Text => prometheus_text::CONTENT_TYPE,
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    /// The type of a gauge that has a `quantile` label. The text format reserves that label for summaries, which the
    /// encoder cannot write, and for untyped metrics.
    pub(super) fn quantile_type(self) -> MetricType {
        match self {
            Self::Text => MetricType::Unknown,
            Self::OpenMetrics => MetricType::Gauge,
        }
    }

    /// Writes all metrics. Both formats end with `# EOF`, so that a reader can detect a truncated response; in the text
    /// format it is a comment.
    pub(super) fn encode(self, to: &mut impl fmt::Write, registry: &Registry) -> fmt::Result {
        match self {
            Self::Text => prometheus_text::encode(to, registry)?,
            Self::OpenMetrics => text::encode_registry(to, registry)?,
        }
        text::encode_eof(to)
    }
}

/// Returns the `q` of a media range such as `text/plain;q=0.5`, or `None` if the range is of another type.
fn quality_of(range: &str, wanted: &str) -> Option<f32> {
    let mut parts = range.split(';').map(str::trim);
    parts.next().filter(|media_type| media_type.eq_ignore_ascii_case(wanted))?;
    let quality = parts.find_map(|parameter| parameter.strip_prefix(['q', 'Q'])?.strip_prefix('='));
    quality.map_or(Some(1.0), |quality| quality.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_metrics_is_chosen_only_if_it_is_preferred() {
        let prometheus = "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,\
                          text/plain;version=0.0.4;q=0.5,*/*;q=0.1";
        for (values, format) in [
            (&[][..], Format::Text),
            (&["*/*"], Format::Text),
            (&["text/html"], Format::Text),
            (&["application/openmetrics-text; q=0"], Format::Text),
            (&["application/openmetrics-text; q=high"], Format::Text),
            (&["application/openmetrics-text; q=0.4, text/plain; version=0.0.4"], Format::Text),
            (&[prometheus], Format::OpenMetrics),
            (&["text/plain;Q=0.5", "Application/OpenMetrics-Text"], Format::OpenMetrics),
        ] {
            let headers: HeaderMap = values.iter().map(|value| (ACCEPT, value.parse().unwrap())).collect();
            assert_eq!(Format::negotiate(&headers), format, "{values:?}");
        }
    }
}
