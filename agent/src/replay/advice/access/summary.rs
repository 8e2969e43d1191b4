//! Tells the user how logs were read: the formats, the fields used, the assumptions, and the lines skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::entry::{Entry, Skip};
use super::extra::Doubt;
use super::field::{Field, Role, Topic, Unit};
use super::format::{Matched, NAMES};
use super::hangs::{RUN_CALLS_MIN, RUN_SECONDS_MIN, Untimed};
use super::wrapper::Wrapper;

/// How logs were read. It is displayed as several lines, which may hold text from the logs.
#[derive(Debug, Default)]
pub struct Summary {
    formats: BTreeMap<&'static str, FormatUse>,
    skipped: BTreeMap<Skip, Skipped>,
    /// Files with lines but without calls.
    files_without_calls: Vec<String>,
    truncated_files: Vec<String>,
    /// Calls that nginx had first sent to another upstream.
    redirected: u64,
    /// Inbound calls of Istio without a TLS server name.
    inbound_plaintext: u64,
    pub(super) untimed: Untimed,
}

#[derive(Debug, Default)]
struct FormatUse {
    calls: u64,
    wrappers: BTreeSet<Wrapper>,
    fields: Vec<Field>,
    doubts: BTreeSet<Doubt>,
    /// A duration field that had a value without a unit.
    assumed_millis: Option<String>,
    /// For each key that is usually in seconds, how many more of its values are implausible than plausible.
    implausible_seconds: BTreeMap<String, i64>,
}

#[derive(Debug)]
struct Skipped {
    lines: u64,
    first: Option<Sample>,
}

/// Where a line is, and how it begins.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) location: String,
    pub(super) text: String,
}

impl Summary {
    pub(super) fn note_call(&mut self, matched: &Matched<'_>, entry: &Entry<'_>, wrappers: &[Wrapper]) {
        let Matched { title, record, doubt, usually_seconds, .. } = matched;
        self.redirected += u64::from(record.has_earlier_upstreams());
        self.inbound_plaintext += u64::from(entry.inbound_by == Some(Role::Host));
        let format = self.formats.entry(title).or_default();
        format.calls += 1;
        format.wrappers.extend(wrappers);
        format.doubts.extend(doubt);
        let is_used = |field: &&Field| match field.role {
            Role::End => record.value(Role::Start).is_none(),
            Role::Upstream | Role::Router | Role::Host => entry.named_by == Some(field.role),
            Role::ConnectTime => !record.has(Role::Status),
            role => role.topic().is_some(),
        };
        for field in record.fields().filter(is_used) {
            if !format.fields.contains(field) {
                format.fields.push(field.clone());
            }
        }
        if let Some(field) = usually_seconds
            && let Some(is_plausible) = record.value(field.role).and_then(is_plausible_in_seconds)
        {
            *format.implausible_seconds.entry(field.name.clone()).or_default() += if is_plausible { -1 } else { 1 };
        }
        if let Some(field) = record.field(Role::Total).filter(|field| field.unit == Unit::Unknown)
            && record.value(Role::Total).is_some_and(|value| value.parse::<f64>().is_ok())
        {
            format.assumed_millis.get_or_insert_with(|| field.name.clone());
        }
    }

    pub(super) fn note_skipped(&mut self, why: Skip, lines: u64, sample: impl FnOnce() -> Option<Sample>) {
        self.skipped.entry(why).or_insert_with(|| Skipped { lines: 0, first: sample() }).lines += lines;
    }

    pub(super) fn note_file_without_calls(&mut self, file: &str) {
        self.files_without_calls.push(file.to_owned());
    }

    pub(super) fn note_truncated_file(&mut self, file: &str) {
        self.truncated_files.push(file.to_owned());
    }

    /// Explains why there are no calls, and what to do.
    pub(super) fn why_no_calls(&self) -> String {
        let Some((why, skipped)) = self.skipped.iter().max_by_key(|(_, skipped)| skipped.lines) else {
            let truncated = |file| format!("{file} is a truncated gzip file");
            return self.truncated_files.first().map_or_else(|| "the log is empty".to_owned(), truncated);
        };
        let mut text = format!("{}: {}", counted(skipped.lines, "line"), reason(*why));
        if let Some(Sample { location, text: line }) = &skipped.first {
            text += &format!("\n{location}: {line}");
        }
        if matches!(why, Skip::UnknownFormat | Skip::UnknownKeys) {
            text += &format!(
                "\n--log-format takes your format string, JSON keys such as time=ts,status=code (one object a line), \
                 or one of {}",
                NAMES.join(", ")
            );
        }
        text
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (title, format) in &self.formats {
            write!(f, "format: {title}{format}")?;
        }
        let Untimed { left, hung } = self.untimed;
        if hung > 0 {
            writeln!(
                f,
                "assumed: {hung} calls timed out, because {RUN_CALLS_MIN} or more callers in a row left over at least \
                 {RUN_SECONDS_MIN}s without a response; log the duration to be sure"
            )?;
        }
        if left > hung {
            writeln!(
                f,
                "not counted: {} whose caller disconnected after an unknown time",
                counted(left - hung, "call")
            )?;
        }
        if self.redirected > 0 {
            let calls = counted(self.redirected, "call");
            writeln!(
                f,
                "skipped the attempts before an internal redirect in {calls}: $proxy_host names only the last upstream"
            )?;
        }
        if self.inbound_plaintext > 0 {
            writeln!(
                f,
                "assumed: the service of {} without a TLS server name is the pod's last known one, or else the \
                 authority; if services share an authority, replay each one's log separately",
                counted(self.inbound_plaintext, "inbound call")
            )?;
        }
        for file in &self.truncated_files {
            writeln!(f, "{file} is a truncated gzip file; it was read up to the cut")?;
        }
        if self.skipped.is_empty() {
            writeln!(f, "skipped 0 lines")?;
        }
        for (why, Skipped { lines, first }) in &self.skipped {
            let first = first.as_ref().map(|first| format!(" (first: {})", first.location)).unwrap_or_default();
            writeln!(f, "skipped {}: {}{first}", counted(*lines, "line"), reason(*why))?;
        }
        self.files_without_calls.iter().try_for_each(|file| writeln!(f, "no calls in {file}"))
    }
}

impl fmt::Display for FormatUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.wrappers.iter().try_for_each(|wrapper| write!(f, ", in {}", wrapper.title()))?;
        writeln!(f, " ({})", counted(self.calls, "call"))?;
        for (topic, label, if_none) in TOPICS {
            let fields = self.fields.iter().filter(|field| field.role.topic() == Some(topic));
            let names: Vec<String> = fields.map(described).collect();
            match (names.is_empty(), if_none) {
                (false, _) => writeln!(f, "  {label:<9} {}", names.join(", "))?,
                (true, Some(consequence)) => writeln!(f, "  {label:<9} none, so {consequence}")?,
                (true, None) => {}
            }
        }
        if let Some(key) = &self.assumed_millis {
            writeln!(f, "  assumed: {key} is in milliseconds; for seconds, give --log-format duration_s={key}")?;
        }
        for (key, _) in self.implausible_seconds.iter().filter(|(_, excess)| **excess > 0) {
            writeln!(
                f,
                "  assumed: {key} is in seconds, but its values suggest another unit; if so, the results are wrong: \
                 give --log-format duration_ms={key} (or duration_us, duration_ns)"
            )?;
        }
        // The other doubts have the same remedy.
        self.doubts.first().map_or(Ok(()), |doubt| writeln!(f, "  {}", explained(*doubt)))
    }
}

/// Seconds have a fraction and are few. Returns `None` for a value that is no evidence: zero, or one with its own unit.
fn is_plausible_in_seconds(value: &str) -> Option<bool> {
    let number = value.parse::<f64>().ok().filter(|number| *number > 0.0)?;
    Some(number < PLAUSIBLE_SECONDS_MAX && (number < 1.0 || value.contains('.')))
}

fn described(field: &Field) -> String {
    let detail = match (field.role, field.unit) {
        (Role::Start, _) => " (start)",
        (Role::End, _) => " (end)",
        (_, Unit::Seconds) => " (s)",
        (_, Unit::Millis) => " (ms)",
        (_, Unit::Micros) => " (us)",
        (_, Unit::Nanos) => " (ns)",
        (_, Unit::Unknown) => "",
    };
    format!("{}{detail}", field.name)
}

fn explained(doubt: Doubt) -> &'static str {
    match doubt {
        Doubt::AssumedDuration => "assumed: that number is $request_time; if not, give your format with --log-format",
        Doubt::UnusedInteger => "ambiguous: a number after the status may be a duration; to use it, give --log-format",
        Doubt::UnusedFields => "unused: further fields after the status; to use them, give --log-format",
    }
}

fn reason(why: Skip) -> &'static str {
    match why {
        Skip::UnknownFormat => "not in the expected format",
        Skip::UnknownKeys => "JSON without the expected keys for a time and a status",
        Skip::TooLong => "longer than 1 MiB",
        Skip::Incomplete => "the end of the line is missing",
        Skip::InvalidTime => "invalid time",
        Skip::InvalidStatus => "invalid status",
        Skip::NoRequest => "a connection without a request",
        Skip::NotForwarded => "answered by the proxy without calling a service",
        Skip::RareService => "too many services, so the least called were dropped",
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Few services take longer for most of their calls.
const PLAUSIBLE_SECONDS_MAX: f64 = 5.0;

/// Each topic, its label, and what follows if a format lacks it.
const TOPICS: [(Topic, &str, Option<&str>); 5] = [
    (Topic::Time, "time", None),
    (Topic::Status, "status", None),
    (Topic::Duration, "duration", Some("slow calls are not detected")),
    (Topic::Service, "service", Some("all calls count as one service")),
    (Topic::Instance, "instance", None),
];
