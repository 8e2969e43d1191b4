//! The time axis and the fault bands that all plots of a run share.

use super::markup::escaped;
use crate::metric::plain;
use crate::series::Band;

/// The horizontal layout of a plot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frame<'a> {
    width: f64,
    end_s: f64,
    bands: &'a [Band],
}

impl<'a> Frame<'a> {
    pub(super) fn new(width: f64, end_s: f64, bands: &'a [Band]) -> Self {
        Self { width, end_s: end_s.max(0.1), bands }
    }

    pub(super) fn x_of(self, seconds: f64) -> f64 {
        LEFT + (self.right() - LEFT) * (seconds / self.end_s).clamp(0.0, 1.0)
    }

    pub(super) fn right(self) -> f64 {
        self.width - 20.0
    }

    /// Returns a plot of this height, with the time axis below it. `above` is the room for the faults' labels.
    pub(super) fn svg(self, name: &str, above: f64, height: f64, content: &str) -> String {
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" role=\"img\" aria-label=\"{name}\" font-size=\"11\" \
             viewBox=\"0 {:.0} {:.0} {:.0}\">\n{content}{}</svg>\n",
            -above - PADDING,
            self.width,
            above + PADDING + height + FOOT,
            self.axis(height)
        )
    }

    /// Shades the span of each fault, and marks its edges.
    pub(super) fn bands(self, height: f64) -> String {
        let band = |band: &Band| {
            let (x, width) = self.span(band);
            format!(
                "<rect class=\"fault\" x=\"{x:.1}\" y=\"0\" width=\"{width:.1}\" height=\"{height}\" fill=\"#4a5a8a\" \
                 fill-opacity=\".08\" stroke=\"#4a5a8a\" stroke-width=\".7\" stroke-dasharray=\"0 {width:.1} {height} 0\"/>\n"
            )
        };
        self.bands.iter().map(band).collect()
    }

    /// Returns a labelled bar for each fault, and the height that they take. Bars that would overlap get further rows.
    pub(super) fn labels(self) -> (String, f64) {
        let (mut svg, mut rows) = (String::new(), Vec::<f64>::new());
        for band in self.bands {
            let ((x, width), text) = (self.span(band), CHARACTER * band.label.chars().count() as f64);
            let text_x = (x + 3.0).min(self.width - text).max(0.0);
            let row = rows.iter().position(|taken| *taken <= x.min(text_x)).unwrap_or(rows.len());
            if row == ROWS_MAX {
                continue;
            }
            rows.resize(rows.len().max(row + 1), 0.0);
            rows[row] = (x + width).max(text_x + text);
            let y = -ROW * (row + 1) as f64;
            svg += &format!(
                "<rect x=\"{x:.1}\" y=\"{y}\" width=\"{width:.1}\" height=\"{}\" fill=\"#d3d9ec\"/>\
                 <text x=\"{text_x:.1}\" y=\"{}\">{}</text>\n",
                ROW - 2.0,
                y + ROW - 5.0,
                escaped(&band.label)
            );
        }
        (svg, ROW * rows.len() as f64)
    }

    fn span(self, band: &Band) -> (f64, f64) {
        let x = self.x_of(band.from_s);
        (x, (self.x_of(band.to_s) - x).max(1.0))
    }

    fn axis(self, y: f64) -> String {
        let step = round_up(self.end_s / (self.width / TICK_GAP));
        let tick = |seconds: f64| {
            let x = self.x_of(seconds);
            format!(
                "<path d=\"M{x:.1} {y}v4\" stroke=\"#888\"/><text x=\"{x:.1}\" y=\"{}\" text-anchor=\"middle\">{} s</text>\n",
                y + 16.0,
                plain(seconds)
            )
        };
        (0..).map(|index| step * f64::from(index)).take_while(|seconds| *seconds <= self.end_s).map(tick).collect()
    }
}

/// The next of 1, 2, 5, 10, 20, 50 and so on.
pub(super) fn round_up(value: f64) -> f64 {
    let magnitude = 10_f64.powf(value.log10().floor());
    let steps = [1.0, 2.0, 5.0].map(|step| step * magnitude);
    steps.into_iter().find(|step| *step >= value).unwrap_or(10.0 * magnitude)
}

/// Sizes in points of the page, chosen by eye.
pub(super) const LEFT: f64 = 84.0;
const PADDING: f64 = 8.0;
const FOOT: f64 = 22.0;
const ROW: f64 = 16.0;
const ROWS_MAX: usize = 8;
const CHARACTER: f64 = 6.4;
const TICK_GAP: f64 = 60.0;
