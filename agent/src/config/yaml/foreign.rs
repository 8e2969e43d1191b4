//! Keys of other circuit breakers, and other words for our own.
//!
//! Many users paste a policy from resilience4j, Hystrix, Envoy, Istio or Polly. So the error for a known foreign key
//! gives our equivalent and the converted value: `50` becomes `50%`, `30000` becomes `30s`. Foreign keys are never
//! accepted, because numbers without units mean different things in each.
//!
//! Spellings are compared by their letters and digits alone, since the same key is `failureRateThreshold` in Java, in
//! properties `failure-rate-threshold`, and ends a long path in Hystrix. The names are those of each one's own documentation.

use std::time::Duration;

use super::spelling::{as_percentage, duration_text, other_duration};
use super::tree::{Node, Scalar, ScalarKind, Value};

/// The policy keys to suggest for a misplaced key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Elsewhere<'p> {
    /// The prefix that leads to them from the current section: `circuit_breaker.`, or nothing.
    pub(crate) above: &'static str,
    /// Each as a path.
    pub(crate) paths: &'p [&'p [&'p str]],
}

/// Returns our equivalent of another breaker's key, if it is known.
pub(crate) fn counterpart(key: &str, node: &Node, elsewhere: Elsewhere<'_>) -> Option<String> {
    let (letters, last) = (letters(key), letters(key.rsplit('.').next().unwrap_or(key)));
    let exact = KEYS.iter().find(|(spelling, ..)| *spelling == letters);
    // Match the longest suffix, because Hystrix's keys are whole paths.
    let ending = KEYS.iter().filter(|(spelling, ..)| spelling.len() >= ENDING_MIN && letters.ends_with(spelling));
    if let Some((_, path, unit)) = exact.or_else(|| ending.max_by_key(|(spelling, ..)| spelling.len())) {
        let value = match &node.value {
            Value::Scalar(scalar) => unit.here(scalar).map(|here| format!(", written {here}")),
            Value::Nothing | Value::List(_) | Value::Map(_) => None,
        };
        return Some(format!("{key} is {}{path} here{}", elsewhere.above, value.unwrap_or_default()));
    }
    let (_, instead) = WITHOUT.iter().find(|(spelling, _)| *spelling == letters || *spelling == last)?;
    Some(format!("{key} is not supported: {instead}"))
}

/// A key without what differs between languages: case, dashes, dots, underscores.
pub(crate) fn letters(key: &str) -> String {
    key.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// The unit of a foreign value.
#[derive(Clone, Copy)]
enum ForeignUnit {
    /// As here.
    Same,
    /// A whole percentage.
    Percent,
    /// A fraction from 0 to 1.
    Fraction,
    Millis,
    Seconds,
    /// A duration that is no plain number.
    Span,
    /// Time or count, in capitals.
    Window,
}

impl ForeignUnit {
    /// Converts the value to our notation, if that differs.
    fn here(self, scalar: &Scalar) -> Option<String> {
        let text = scalar.text.as_str();
        let number = (scalar.kind == ScalarKind::Number).then_some(text);
        let whole = || number?.parse::<u64>().ok();
        match self {
            Self::Same => None,
            Self::Percent => number.map(|number| format!("{number}%")),
            Self::Fraction => number.and_then(as_percentage),
            Self::Millis => whole().map(|ms| duration_text(Duration::from_millis(ms))).or_else(|| other_duration(text)),
            Self::Seconds => whole().map(|s| duration_text(Duration::from_secs(s))).or_else(|| other_duration(text)),
            Self::Span => other_duration(text),
            Self::Window => match letters(text).as_str() {
                "countbased" => Some("count".to_owned()),
                "timebased" => Some("time".to_owned()),
                _ => None,
            },
        }
    }
}

/// The foreign spelling, our key, and the foreign unit.
const KEYS: &[(&str, &str, ForeignUnit)] = &[
    // resilience4j, the older names and those of its time limiter and bulkhead included.
    ("failureratethreshold", "failure_criteria.error_rate", ForeignUnit::Percent),
    ("slowcallratethreshold", "failure_criteria.slow_call_rate", ForeignUnit::Percent),
    ("slowcalldurationthreshold", "failure_criteria.slow_call_duration", ForeignUnit::Millis),
    ("permittednumberofcallsinhalfopenstate", "half_open.permits", ForeignUnit::Same),
    ("ringbuffersizeinhalfopenstate", "half_open.permits", ForeignUnit::Same),
    ("maxwaitdurationinhalfopenstate", "half_open.max_wait", ForeignUnit::Millis),
    ("transitiontostateafterwaitduration", "half_open.after_max_wait", ForeignUnit::Same),
    ("slidingwindowtype", "sliding_window.type", ForeignUnit::Window),
    ("slidingwindowsize", "sliding_window.size", ForeignUnit::Same),
    ("ringbuffersizeinclosedstate", "sliding_window.size", ForeignUnit::Same),
    ("minimumnumberofcalls", "sliding_window.minimum_throughput", ForeignUnit::Same),
    ("waitdurationinopenstate", "recovery_timeout", ForeignUnit::Millis),
    ("exponentialbackoffmultiplier", "backoff.multiplier", ForeignUnit::Same),
    ("enableexponentialbackoff", "backoff.multiplier", ForeignUnit::Same),
    ("exponentialmaxwaitdurationinopenstate", "backoff.max", ForeignUnit::Millis),
    ("enablerandomizedwait", "backoff.jitter", ForeignUnit::Same),
    ("randomizedwaitfactor", "backoff.jitter", ForeignUnit::Same),
    ("recordexceptions", "exceptions", ForeignUnit::Same),
    ("ignoreexceptions", "ignore", ForeignUnit::Same),
    ("timeoutduration", "timeout", ForeignUnit::Millis),
    ("maxconcurrentcalls", "max_concurrent", ForeignUnit::Same),
    // Hystrix.
    ("errorthresholdpercentage", "failure_criteria.error_rate", ForeignUnit::Percent),
    ("requestvolumethreshold", "sliding_window.minimum_throughput", ForeignUnit::Same),
    ("sleepwindowinmilliseconds", "recovery_timeout", ForeignUnit::Millis),
    ("rollingstatstimeinmilliseconds", "sliding_window.size", ForeignUnit::Millis),
    ("rollingstatisticalwindowinmilliseconds", "sliding_window.size", ForeignUnit::Millis),
    ("timeinmilliseconds", "sliding_window.size", ForeignUnit::Millis),
    ("numbuckets", "sliding_window.buckets", ForeignUnit::Same),
    ("timeoutinmilliseconds", "timeout", ForeignUnit::Millis),
    ("maxconcurrentrequests", "max_concurrent", ForeignUnit::Same),
    // Envoy and Istio.
    ("consecutive5xx", "failure_threshold", ForeignUnit::Same),
    ("consecutive5xxerrors", "failure_threshold", ForeignUnit::Same),
    ("consecutiveerrors", "failure_threshold", ForeignUnit::Same),
    ("consecutivegatewayfailure", "failure_threshold", ForeignUnit::Same),
    ("consecutivegatewayerrors", "failure_threshold", ForeignUnit::Same),
    ("consecutivelocaloriginfailure", "failure_threshold", ForeignUnit::Same),
    ("consecutivelocaloriginfailures", "failure_threshold", ForeignUnit::Same),
    ("baseejectiontime", "recovery_timeout", ForeignUnit::Seconds),
    ("maxejectiontime", "backoff.max", ForeignUnit::Seconds),
    ("maxejectiontimejitter", "backoff.jitter", ForeignUnit::Same),
    ("failurepercentagethreshold", "failure_criteria.error_rate", ForeignUnit::Percent),
    ("failurepercentagerequestvolume", "sliding_window.minimum_throughput", ForeignUnit::Same),
    ("successraterequestvolume", "sliding_window.minimum_throughput", ForeignUnit::Same),
    ("enforcingconsecutive5xx", "enforce", ForeignUnit::Percent),
    ("enforcingfailurepercentage", "enforce", ForeignUnit::Percent),
    ("enforcingsuccessrate", "enforce", ForeignUnit::Percent),
    ("maxrequests", "max_concurrent", ForeignUnit::Same),
    ("http2maxrequests", "max_concurrent", ForeignUnit::Same),
    // Polly.
    ("failureratio", "failure_criteria.error_rate", ForeignUnit::Fraction),
    ("samplingduration", "sliding_window.size", ForeignUnit::Span),
    ("breakduration", "recovery_timeout", ForeignUnit::Span),
    ("durationofbreak", "recovery_timeout", ForeignUnit::Span),
    ("exceptionsallowedbeforebreaking", "failure_threshold", ForeignUnit::Same),
    ("attempttimeout", "timeout", ForeignUnit::Span),
    // Common guesses.
    ("failurerate", "failure_criteria.error_rate", ForeignUnit::Percent),
    ("errorpercentage", "failure_criteria.error_rate", ForeignUnit::Percent),
    ("errorratethreshold", "failure_criteria.error_rate", ForeignUnit::Percent),
    ("slowcallthreshold", "failure_criteria.slow_call_duration", ForeignUnit::Span),
    ("slowthreshold", "failure_criteria.slow_call_duration", ForeignUnit::Span),
    ("errorthreshold", "failure_threshold", ForeignUnit::Same),
    ("consecutivefailures", "failure_threshold", ForeignUnit::Same),
    ("maxfailures", "failure_threshold", ForeignUnit::Same),
    ("failmax", "failure_threshold", ForeignUnit::Same),
    ("volumethreshold", "sliding_window.minimum_throughput", ForeignUnit::Same),
    ("minimumcalls", "sliding_window.minimum_throughput", ForeignUnit::Same),
    ("minimumrequests", "sliding_window.minimum_throughput", ForeignUnit::Same),
    ("mincalls", "sliding_window.minimum_throughput", ForeignUnit::Same),
    ("minrequests", "sliding_window.minimum_throughput", ForeignUnit::Same),
    ("windowsize", "sliding_window.size", ForeignUnit::Same),
    ("window", "sliding_window.size", ForeignUnit::Same),
    ("recovery", "recovery_timeout", ForeignUnit::Span),
    ("recoverytime", "recovery_timeout", ForeignUnit::Span),
    ("resettimeout", "recovery_timeout", ForeignUnit::Span),
    ("opentimeout", "recovery_timeout", ForeignUnit::Span),
    ("openduration", "recovery_timeout", ForeignUnit::Span),
    ("cooldown", "recovery_timeout", ForeignUnit::Span),
    ("cooldownperiod", "recovery_timeout", ForeignUnit::Span),
    ("calltimeout", "timeout", ForeignUnit::Span),
    ("requesttimeout", "timeout", ForeignUnit::Span),
    ("halfopenrequests", "half_open.permits", ForeignUnit::Same),
    ("halfopenmaxcalls", "half_open.permits", ForeignUnit::Same),
    ("halfopenmaxrequests", "half_open.permits", ForeignUnit::Same),
];

/// Keys without a counterpart, and what there is instead.
const WITHOUT: &[(&str, &str)] = &[
    ("enabled", "breakers are always enabled; enforce: 0% allows every call and only records outcomes"),
    ("forceopen", "use the override breakerctl force-open SERVICE"),
    ("forceclosed", "use the override breakerctl metrics-only SERVICE"),
    ("automatictransitionfromopentohalfopenenabled", "probing starts automatically after recovery_timeout"),
    ("baseconfig", "put shared settings in defaults, or under a pattern such as payments/*"),
    ("registerhealthindicator", "breakerctl status shows every breaker"),
    ("interval", "each outcome is evaluated on arrival; sliding_window.size sets the period that is considered"),
    ("maxejectionpercent", "a breaker covers a whole service, and the cluster opens it when enough hosts see failures"),
    ("minhealthpercent", "a breaker covers a whole service, and the cluster opens it when enough hosts see failures"),
    ("shouldhandle", "exceptions lists the failure kinds that count, and ignore lists those that do not"),
    ("maxwaitduration", "max_concurrent rejects a call at once, without waiting for a free slot"),
    ("waitduration", "the wait between retries is set in the application"),
    ("exponentialmaxwaitduration", "the wait between retries is set in the application"),
    ("maxretries", "the client libraries retry, with their own budget"),
    ("maxattempts", "the client libraries retry, with their own budget"),
];

/// Shorter spellings are the end of too many words.
const ENDING_MIN: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::policy::layer::PATHS;

    #[test]
    fn every_counterpart_is_a_key_and_every_spelling_is_listed_once() {
        let mut spellings: Vec<&str> = KEYS.iter().map(|(spelling, ..)| *spelling).collect();
        spellings.extend(WITHOUT.iter().map(|(spelling, _)| *spelling));
        assert!(spellings.iter().all(|spelling| letters(spelling) == *spelling));
        for (spelling, path, _) in KEYS {
            assert!(PATHS.iter().any(|known| known.join(".") == *path), "{spelling}: {path}");
        }
        let ours = PATHS.iter().map(|path| letters(path[path.len() - 1]));
        spellings.sort_unstable();
        assert!(spellings.windows(2).all(|pair| pair[0] != pair[1]), "{spellings:?}");
        assert!(ours.into_iter().all(|own| !spellings.contains(&own.as_str())));
    }
}
