//! Reads the keys of a caller that say how a request becomes calls.

use std::ops::RangeInclusive;
use std::time::Duration;

use breaker_agent::config::yaml::error::Findings;
use breaker_agent::config::yaml::section::{Found, Section};

use super::scalar::{count, duration, duration_of, required, share, switch, word};
use crate::plan::pattern::{Impatience, Pattern};

pub(super) const KEYS: [&str; 8] =
    ["fan_out", "cancel_siblings", "nested", "quiet_streams", "impatient", "wait", "in_turn", "scope"];

/// `timeout` is the caller's, or `None` if that is invalid.
pub(super) fn read(section: &Section<'_>, timeout: Option<Duration>, findings: &mut Findings) -> Option<Pattern> {
    let fan_out = section.found("fan_out").map_or(Some(1), |found| count(&found, findings, &CALLS));
    let in_turn = section.found("in_turn").map_or(Some(1), |found| count(&found, findings, &CALLS));
    let has_scope = section.found("scope").map_or(Some(false), |found| switch(&found, findings));
    let cancels = section.found("cancel_siblings").map_or(Some(false), |found| cancels(&found, fan_out, findings));
    let nested = section.found("nested").map_or(Some(None), |found| nested(&found, findings));
    let quiet_streams = section.found("quiet_streams").map_or(Some(0.0), |found| share(&found, findings));
    let impatient =
        section.found("impatient").map_or(Some(None), |found| impatience(&found, timeout, findings).map(Some));
    let wait = section.found("wait").map_or(Some(Duration::ZERO), |found| duration(&found, findings));
    Some(Pattern {
        fan_out: u32::try_from(fan_out?).ok()?,
        in_turn: u32::try_from(in_turn?).ok()?,
        has_scope: has_scope?,
        cancels_siblings: cancels?,
        nested: nested?,
        quiet_streams: quiet_streams?,
        impatient: impatient?,
        wait: wait?,
        workers: None,
    })
}

fn cancels(found: &Found<'_>, fan_out: Option<usize>, findings: &mut Findings) -> Option<bool> {
    let cancels = switch(found, findings)?;
    if cancels && fan_out == Some(1) {
        found.complain(findings, "expected a fan_out of 2 or more: a single call has no siblings");
        return None;
    }
    Some(cancels)
}

fn nested(found: &Found<'_>, findings: &mut Findings) -> Option<Option<Duration>> {
    let expected = "on, off, or the delay before the inner call such as 20ms, up to 1s";
    word(found, findings, expected, |scalar| match scalar.text.as_str() {
        "on" => Some(Some(Duration::ZERO)),
        "off" => Some(None),
        _ => duration_of(scalar).filter(|delay| *delay <= DELAY_MAX).map(Some),
    })
}

fn impatience(found: &Found<'_>, timeout: Option<Duration>, findings: &mut Findings) -> Option<Impatience> {
    let section = found.section(&["share", "after"], findings);
    let share = section.found("share").map_or(Some(1.0), |found| share(&found, findings));
    let written = required(found, &section, "after", findings)?;
    let (after, timeout) = (duration(&written, findings)?, timeout?);
    if after >= timeout {
        written.refuse(findings, &format!("a duration below the timeout of {}", humantime::format_duration(timeout)));
        return None;
    }
    Some(Impatience { share: share?, after })
}

/// The calls of one request, at once or in turn.
const CALLS: RangeInclusive<usize> = 1..=100;

/// With a quiet stream inside, the outer permit is then held for 2 s. An agent takes a longer wait for a hang.
const DELAY_MAX: Duration = Duration::from_secs(1);
