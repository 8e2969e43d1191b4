//! Describes periods of rejections and their causes in sentences. All functions are pure.

use std::time::{Duration, SystemTime};

use crate::operators::text::plural;
use crate::operators::views::{GoverningSetting, HostLane, RejectionCause, RejectionPeriod, Rejections, some_of};

/// The present cause of rejections on this host, or else its latest period; then the other hosts that reject calls.
pub(crate) fn latest(service: &str, own: &Rejections, peers: &[&HostLane]) -> Vec<String> {
    let mut describer = Describer::default();
    let ongoing: Vec<_> = own.periods.iter().filter(|period| period.is_ongoing).take(ONGOING_MAX).collect();
    let mut sentences: Vec<String> = match &own.current {
        _ if !ongoing.is_empty() => ongoing.iter().flat_map(|of| describer.period("This host", of)).collect(),
        Some(current) => [vec![format!("This host would reject calls: {}.", current.text)], cause(current)].concat(),
        None => last_ended(&own.periods).map(|of| describer.period("This host last", of)).unwrap_or_default(),
    };
    let rejecting = peers.iter().filter_map(|lane| Some((lane.node.as_str(), last_ended(&lane.rejections)?)));
    let rejecting: Vec<_> = rejecting.filter(|(_, of)| sentences.is_empty() || of.is_ongoing).collect();
    let Some((node, newest)) = rejecting.iter().max_by_key(|(_, of)| (of.is_ongoing, of.last_ms)) else {
        return sentences;
    };
    if sentences.is_empty() {
        sentences.push(format!("This host has no record of a rejected call to {service}."));
        sentences.extend(describer.period(node, newest));
    }
    let nodes: Vec<String> = rejecting.iter().take(NODES_MAX).map(|(node, _)| (*node).to_owned()).collect();
    let nodes = some_of(&nodes, rejecting.len() as u64);
    sentences.push(format!("For the rejections on another host, run `breakerctl explain {service}` there: {nodes}."));
    sentences
}

/// Periods overlap, so the one that began last need not have the latest rejection. Of equal ones, the first is returned.
fn last_ended(periods: &[RejectionPeriod]) -> Option<&RejectionPeriod> {
    periods.iter().rev().max_by_key(|of| (of.is_ongoing, of.last_ms))
}

/// Describes periods. Those with the same code and settings usually agree, so only the first gets the details.
#[derive(Debug, Default)]
pub struct Describer {
    detailed: Vec<(String, Vec<GoverningSetting>)>,
}

impl Describer {
    /// Describes a period of the host that `subject` names.
    pub fn period(&mut self, subject: &str, period: &RejectionPeriod) -> Vec<String> {
        let RejectionPeriod { service, code, calls, .. } = period;
        let (calls, first, last) = (plural(*calls, "call"), time(period.first_ms), time(period.last_ms));
        let rejected = match period.is_ongoing {
            true => format!("has rejected {calls} to {service} since {first}"),
            false if first == last => format!("rejected {calls} to {service} at {first}"),
            false => format!("rejected {calls} to {service} from {first} to {last}"),
        };
        let Some(of) = &period.cause else {
            return vec![format!("{subject} {rejected}, with the reason code {code}.")];
        };
        let mut sentences = vec![format!("{subject} {rejected}: {}.", of.text)];
        let key = (code.clone(), of.settings.clone());
        if !self.detailed.contains(&key) {
            self.detailed.push(key);
            sentences.extend(cause(of));
        }
        sentences
    }
}

/// A time in milliseconds since 1970, in RFC 3339 with whole seconds.
#[must_use]
pub fn time(unix_ms: u64) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms.min(YEAR_9999_MS));
    humantime::format_rfc3339_seconds(time).to_string()
}

fn cause(cause: &RejectionCause) -> Vec<String> {
    let settings = cause.settings.iter().map(setting).collect::<Vec<_>>().join("; ");
    let facts = [
        ("Reason code", Some(&cause.code)),
        ("Measured", cause.measured.as_ref()),
        ("Limit", cause.limit.as_ref()),
        ("Governed by", Some(&settings).filter(|settings| !settings.is_empty())),
    ];
    facts.into_iter().filter_map(|(title, fact)| Some(format!("{title}: {}.", fact?))).collect()
}

fn setting(GoverningSetting { key, value, source, layer }: &GoverningSetting) -> String {
    let layer = layer.as_ref().map(|layer| format!(", under {layer}")).unwrap_or_default();
    format!("`{key}: {value}` ({source}{layer})")
}

/// Many endpoints can be open at once.
const ONGOING_MAX: usize = 3;

const NODES_MAX: usize = 5;

/// The latest time that RFC 3339 can express.
const YEAR_9999_MS: u64 = 253_402_300_799_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_rejection_can_belong_to_a_period_that_began_earlier() {
        let period = |first_ms, last_ms, calls| RejectionPeriod { first_ms, last_ms, calls, ..Default::default() };
        let periods = vec![period(29_000, 30_000, 3), period(0, 39_000, 184)];
        let sentences = latest("pay", &Rejections { periods, ..Default::default() }, &[]);
        assert!(sentences[0].starts_with("This host last rejected 184 calls"), "{sentences:?}");
    }
}
