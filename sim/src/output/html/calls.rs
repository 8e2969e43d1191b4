//! Plots a service: its calls by result against its capacity, and the wait in its queue.

use super::frame::{Frame, LEFT, round_up};
use super::markup::legend;
use crate::metric::plain;
use crate::series::ServiceSeries;

/// Draws a service, on a scale that fits all of `alike`.
pub(super) fn plots(frame: Frame<'_>, step_s: f64, service: &ServiceSeries, alike: &[&ServiceSeries]) -> String {
    let calls = || alike.iter().flat_map(|it| stacked(it).into_iter().flatten().chain(it.offered.clone()));
    let capacities = || alike.iter().flat_map(|it| it.capacity.iter().copied());
    // A capacity far above the calls would flatten them, so its line stays at the upper edge.
    let fitting = CAPACITY_SHOWN * calls().fold(0.0, f64::max);
    let is_cut_off = fitting > 0.0 && capacities().any(|capacity| capacity > fitting);
    let plot =
        Plot::new(frame, step_s, CALLS_HEIGHT, calls().chain(capacities().filter(|it| !is_cut_off || *it <= fitting)));
    // The highest layer comes first, so that the lower ones cover it.
    let layers: String =
        stacked(service).iter().zip(RESULTS).rev().map(|(tops, (fill, _))| plot.area(tops, fill)).collect();
    let lines = plot.line(&service.offered, OFFERED, "3 2") + &plot.line(&service.capacity, CAPACITY, "none");
    let (labels, above) = frame.labels();
    let content = plot.grid("calls/s") + &layers + &frame.bands(CALLS_HEIGHT) + &lines + &labels;
    let results = RESULTS.map(|(fill, name)| (format!("background:{fill}"), ' ', name));
    let lines = [
        (CAPACITY, '━', if is_cut_off { "capacity (above the scale)" } else { "capacity" }),
        (OFFERED, '╍', "load that reached the service"),
    ];
    let lines = lines.map(|(colour, mark, name)| (format!("color:{colour}"), mark, name));
    let mut html =
        legend(results.into_iter().chain(lines)) + &frame.svg("Calls over time", above, CALLS_HEIGHT, &content);

    let delays = || alike.iter().flat_map(|it| it.queue_delay.iter().copied());
    if delays().any(|delay| delay >= DELAY_SHOWN_MS) {
        let plot = Plot::new(frame, step_s, QUEUE_HEIGHT, delays());
        let content = plot.grid("queue, ms") + &plot.area(&service.queue_delay, "#8d87c7") + &frame.bands(QUEUE_HEIGHT);
        html += &frame.svg("Wait in the queue over time", 0.0, QUEUE_HEIGHT, &content);
    }
    html
}

/// Returns the upper edge of each layer of [`RESULTS`].
fn stacked(service: &ServiceSeries) -> [Vec<f64>; 3] {
    let on = |below: &[f64], values: &[f64]| below.iter().zip(values).map(|(low, own)| low + own).collect::<Vec<_>>();
    let failed = on(&service.succeeded, &service.failed);
    let rejected = on(&failed, &service.rejected);
    [service.succeeded.clone(), failed, rejected]
}

/// Values over time, from zero to `top`.
struct Plot<'a> {
    frame: Frame<'a>,
    step_s: f64,
    height: f64,
    /// The value between two lines of the grid.
    gap: f64,
    top: f64,
}

impl<'a> Plot<'a> {
    fn new(frame: Frame<'a>, step_s: f64, height: f64, values: impl Iterator<Item = f64>) -> Self {
        let largest = values.filter(|value| value.is_finite()).fold(1.0, f64::max);
        let gap = round_up(largest / (height / GRID_GAP));
        Self { frame, step_s, height, gap, top: (largest / gap).ceil() * gap }
    }

    fn y_of(&self, value: f64) -> f64 {
        if value.is_nan() { self.height } else { self.height * (1.0 - (value / self.top).clamp(0.0, 1.0)) }
    }

    fn points(&self, values: &[f64]) -> String {
        let point = |(index, value): (usize, &f64)| {
            format!("{:.1},{:.1} ", self.frame.x_of(self.step_s * (index as f64 + 0.5)), self.y_of(*value))
        };
        values.iter().enumerate().map(point).collect()
    }

    fn area(&self, values: &[f64], fill: &str) -> String {
        let (end, bottom) = (self.frame.x_of(self.step_s * values.len() as f64), self.height);
        format!("<polygon fill=\"{fill}\" points=\"{LEFT},{bottom} {}{end:.1},{bottom}\"/>\n", self.points(values))
    }

    fn line(&self, values: &[f64], colour: &str, dashes: &str) -> String {
        let points = self.points(values);
        format!(
            "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.4\" stroke-dasharray=\"{dashes}\" points=\"{points}\"/>\n"
        )
    }

    fn grid(&self, unit: &str) -> String {
        let line = |index: u32| {
            let value = self.gap * f64::from(index);
            format!(
                "<path d=\"M{LEFT} {y:.1}H{}\" stroke=\"#ddd\"/><text x=\"{}\" y=\"{y:.1}\" dy=\"4\" text-anchor=\"end\">{}</text>\n",
                self.frame.right(),
                LEFT - 6.0,
                plain(value),
                y = self.y_of(value),
            )
        };
        let lines: String = (0..=(self.top / self.gap).round() as u32).map(line).collect();
        let middle = self.height / 2.0;
        format!("{lines}<text transform=\"translate(22 {middle}) rotate(-90)\" text-anchor=\"middle\">{unit}</text>\n")
    }
}

/// The layers from the bottom up, in colours that differ in lightness too.
const RESULTS: [(&str, &str); 3] = [("#8fd19e", "succeeded"), ("#c62828", "failed"), ("#ffd98a", "rejected")];
const CAPACITY: &str = "#222222";
const OFFERED: &str = "#1f5fbf";

const CALLS_HEIGHT: f64 = 200.0;
const QUEUE_HEIGHT: f64 = 60.0;
const GRID_GAP: f64 = 22.0;

/// A queue with shorter waits is not plotted.
const DELAY_SHOWN_MS: f64 = 20.0;

/// The largest capacity that the scale includes, relative to the most calls.
const CAPACITY_SHOWN: f64 = 5.0;
