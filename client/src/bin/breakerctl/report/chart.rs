//! The report's chart, as inline SVG: the calls that failed or were rejected in each step of the period.

use breaker_client::views::Step;

use super::Timeline;
use crate::text::count;

/// A layer of the bars: its label, its colour, and its calls in a step.
type Layer = (&'static str, &'static str, fn(&Step) -> u64);

const LAYERS: [Layer; 6] = [
    ("failed", "#c8372d", |step| step.figures.failed.saturating_sub(step.impact.would_avoid)),
    ("failed; enforcing would have avoided it", "#e8a09a", |step| step.impact.would_avoid),
    ("succeeded; enforcing would have rejected it", "#9db8d9", |step| {
        step.impact.would_reject.saturating_sub(step.impact.would_avoid)
    }),
    ("rejected; would have failed", "#2f7d5b", avoided),
    ("rejected; would have succeeded", "#d99a2b", |step| step.figures.refused - avoided(step) - step.unestimated()),
    ("rejected; effect unknown", "#8c8c8c", Step::unestimated),
];

/// Empty if no call failed or was rejected.
pub(super) fn chart(timeline: &Timeline) -> String {
    let total = |step: &Step| LAYERS.iter().map(|(_, _, calls)| calls(step)).fold(0, u64::saturating_add);
    let Some(highest) = timeline.steps.iter().map(total).max().filter(|highest| *highest > 0) else {
        return String::new();
    };
    let width = WIDTH / timeline.steps.len() as f64;
    let mut marks = String::new();
    for (index, step) in timeline.steps.iter().enumerate() {
        let (middle, mut top) = ((index as f64 + 0.5) * width, BASELINE);
        for (label, colour, calls) in LAYERS.iter().filter(|(_, _, calls)| calls(step) > 0) {
            let height = calls(step) as f64 / highest as f64 * BARS;
            top -= height;
            marks += &format!(
                "<rect x=\"{:.1}\" y=\"{top:.1}\" width=\"{:.1}\" height=\"{height:.1}\" fill=\"{colour}\">\
                 <title>{} {label}</title></rect>\n",
                middle - width * 0.35,
                width * 0.7,
                calls(step)
            );
        }
        let time = timeline.time(index);
        let label = if timeline.step_ms < DAY_MS { &time[11..16] } else { &time[5..10] };
        marks += &format!("<text x=\"{middle:.1}\" y=\"{}\">{label}</text>\n", BASELINE + 16.0);
        if total(step) > 0 {
            marks += &format!("<text x=\"{middle:.1}\" y=\"{:.1}\">{}</text>\n", top - 4.0, count(total(step)));
        }
    }
    let shown = LAYERS.iter().filter(|(_, _, calls)| timeline.steps.iter().any(|step| calls(step) > 0));
    let legend: String =
        shown.map(|(label, colour, _)| format!("<li><i style=\"background: {colour}\"></i>{label}</li>")).collect();
    format!(
        "<h2>{TITLE} (UTC)</h2>\n<svg viewBox=\"0 0 {WIDTH} {}\" role=\"img\" aria-label=\"{TITLE}\">\n\
         <path d=\"M0 {BASELINE}H{WIDTH}\" stroke=\"#bbb\"/>\n{marks}</svg>\n<ul>{legend}</ul>\n",
        BASELINE + 20.0
    )
}

fn avoided(step: &Step) -> u64 {
    (step.figures.spared_ppm / 1_000_000).min(step.figures.refused)
}

const TITLE: &str = "Failed and rejected calls";

const WIDTH: f64 = 900.0;

/// The height of the highest bar.
const BARS: f64 = 150.0;

const BASELINE: f64 = BARS + 20.0;

const DAY_MS: u64 = 86_400_000;
