//! Plots the state of each host as a lane. Isolation is a stripe below the state, so that both can be read.

use super::frame::{Frame, LEFT};
use super::markup::{escaped, legend};
use crate::output::table::cut;
use crate::series::{HostState, Lane};

/// Draws the lanes of a run that ends at `end_s`.
pub(super) fn plot(frame: Frame<'_>, lanes: &[Lane], end_s: f64) -> String {
    let mut content = String::new();
    for (host, lane) in lanes.iter().enumerate() {
        let y = ROW * host as f64;
        if let Some(zone) = lane.zone.as_ref().filter(|_| host == 0 || lanes[host - 1].zone != lane.zone) {
            content += &format!(
                "<path d=\"M0 {y}H{LEFT}\" stroke=\"#bbb\"/><text y=\"{}\" font-weight=\"bold\">{}</text>",
                y + BASELINE,
                escaped(&cut(zone, ZONE_WIDTH))
            );
        }
        content += &format!("<text x=\"{}\" y=\"{}\" text-anchor=\"end\">h{host}</text>\n", LEFT - 6.0, y + BASELINE);
        let starts = starts(frame, lane);
        let ends = starts.iter().skip(1).map(|(x, _)| *x).chain([frame.x_of(end_s)]);
        content.extend(starts.iter().zip(ends).map(|((x, state), end)| segment(*x, y, end - x, *state)));
    }
    let height = ROW * lanes.len() as f64;
    let states = STATES.iter().map(|(letter, colour, meaning)| (format!("background:{colour}"), *letter, *meaning));
    let isolated = (format!("color:{ISOLATED}"), '▂', "isolated: hears too few peers, and decides alone");
    legend(states.chain([isolated]))
        + &frame.svg("State of each host over time", 0.0, height, &(content + &frame.bands(height)))
}

/// Returns where each state begins. Of those within half a point, the last one is drawn.
fn starts(frame: Frame<'_>, lane: &Lane) -> Vec<(f64, HostState)> {
    let mut starts: Vec<(f64, HostState)> = Vec::new();
    for (at, state) in &lane.states {
        let x = (frame.x_of(*at) * 2.0).floor() / 2.0;
        starts.pop_if(|(last, _)| *last == x);
        if starts.last().is_none_or(|(_, last)| last != state) {
            starts.push((x, *state));
        }
    }
    starts
}

fn segment(x: f64, y: f64, width: f64, state: HostState) -> String {
    let Some((letter, colour, _)) = STATES.iter().find(|(letter, ..)| *letter == state.letter && width > 0.0) else {
        return String::new();
    };
    let rect = |y: f64, height: f64, fill: &str| {
        format!("<rect x=\"{x}\" y=\"{y}\" width=\"{width:.1}\" height=\"{height}\" fill=\"{fill}\"/>")
    };
    let mut svg = rect(y, ROW - 1.0, colour);
    if state.is_isolated {
        svg += &rect(y + ROW - 1.0 - STRIPE, STRIPE, ISOLATED);
    }
    if width >= LETTER_WIDTH {
        svg += &format!("<text x=\"{}\" y=\"{}\">{letter}</text>", x + 2.0, y + BASELINE);
    }
    svg + "\n"
}

/// States by letter, with colours that differ in lightness too.
pub(super) const STATES: &[(char, &str, &str)] = &[
    ('C', "#d5efd0", "closed: allows calls"),
    ('R', "#7fcdbb", "ramping: allows a share"),
    ('H', "#fdb863", "half-open: rejects all but probes"),
    ('O', "#ee6a50", "open: rejects"),
    ('P', "#d0d0d0", "paused"),
    ('X', "#909090", "agent down"),
];

pub(super) const ISOLATED: &str = "#54278f";

const ROW: f64 = 16.0;
const BASELINE: f64 = 10.5;
const STRIPE: f64 = 3.5;
const LETTER_WIDTH: f64 = 11.0;
const ZONE_WIDTH: usize = 7;
