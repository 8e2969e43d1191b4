//! Reads and writes the lines of the line protocol: UTF-8, with a tab between fields.
//!
//! Java, Node and Go use a text protocol, because Java and Node cannot receive a file descriptor without native
//! code, and Java has no JSON parser. Tickets keep the rules for permits, late outcomes and restarts in the agent.

use std::fmt::{Display, Write};
use std::str::{FromStr, Split};
use std::time::Duration;

use breaker_client::wire::instances::{Lookup, SecondAttempt};
use breaker_client::wire::waiting::WaitReport;
use breaker_client::wire::workers::{Learned, Limits, PoolDetails, PoolKind, PoolReport};
use breaker_client::wire::{
    CLASSES_MAX, CallReport, FallbackRule, Origin, Outcome, Purpose, Rejection, Retry, SUCCESSES_MAX,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::de::value::{Error, StrDeserializer};

use crate::mail::{
    Call, Choices, InstanceCalls, LineReply, LineRequest, Progress, ReportFields, Terms, Ticket, UsedCounts,
};

/// Reads a line without its line feed. Returns `None` if it is malformed. Fields after the known ones are ignored.
pub fn parse(line: &str) -> Option<LineRequest> {
    let mut fields = Fields(line.split('\t'));
    let (verb, service) = (fields.text(), fields.text().to_owned());
    Some(match verb {
        "caller" => LineRequest::Caller { name: service },
        "serves" => LineRequest::Serves { service },
        "acquire" => LineRequest::Acquire {
            service,
            sampled_ppm: fields.count()?,
            wait_us: fields.wait(),
            is_lifted: fields.text() == "1",
            held: fields.ticket(),
            progress: fields.progress().unwrap_or_default(),
        },
        "hold" => LineRequest::Hold(fields.ticket()),
        "release" => LineRequest::Release(fields.ticket()),
        "waiting" => LineRequest::Waiting(WaitReport {
            service,
            wait_us: fields.wait(),
            calls: fields.count()?,
            rejected: fields.count()?,
        }),
        "watch" => LineRequest::Watch { service },
        "report" => LineRequest::Report { service, ticket: fields.ticket(), call: fields.call()? },
        "choosing" => LineRequest::Choices(Choices { service, offered: fields.count()?, calls: Vec::new() }),
        "chosen" | "overdue" => {
            let (instance, calls, was_overdue) = (fields.text().to_owned(), fields.count()?, fields.text() == "1");
            let end = if verb == "chosen" { Some(fields.call()?) } else { None };
            let calls = vec![InstanceCalls { instance, calls, was_overdue, end }];
            LineRequest::Choices(Choices { service, offered: 0, calls })
        }
        "lookup" => LineRequest::Lookup(Lookup {
            service,
            name: fields.text().to_owned(),
            is_continued: fields.text() == "1",
            addresses: fields.text().split_terminator(',').map(str::to_owned).collect(),
        }),
        "testing" => LineRequest::Testing { service, instance: fields.text().to_owned() },
        "repeated" => LineRequest::SecondAttempt(SecondAttempt {
            service,
            is_late: fields.text() == "late",
            has_saved: fields.text() == "1",
        }),
        "succeeded" => {
            let (ticket, calls) = (fields.ticket(), fields.count()?);
            let durations = fields.text().split_terminator(',').take(DURATIONS_MAX);
            let durations_us = durations.map(|us| Some(us.parse::<u64>().ok()?.min(DAY_US))).collect::<Option<_>>()?;
            LineRequest::Succeeded { service, ticket, calls, durations_us }
        }
        "used" => {
            let counts = UsedCounts {
                allowed: fields.count()?,
                rejected: fields.count()?,
                in_flight: fields.count()?,
                fallbacks: fields.count()?,
                answered: fields.count()?,
                uses_policy: fields.text() == "1",
                policy_tried: fields.count().unwrap_or(0),
                policy_answered: fields.count().unwrap_or(0),
            };
            LineRequest::Used { service, counts }
        }
        "pool" => LineRequest::Pool(PoolReport {
            service,
            workers: fields.count()?,
            source: fields.word()?,
            group: fields.optional().ok()?.unwrap_or(0),
            threads: fields.count()?,
            held: fields.count()?,
            rejected: fields.count()?,
            would_reject: fields.count()?,
            details: fields.learned().map(|learned| PoolDetails { learned, kind: fields.pool_kind() }),
            connections: fields.text().parse().ok(),
        }),
        "claim" => LineRequest::Claim { service, application: fields.text().to_owned() },
        "own" => LineRequest::OwnBreaker { service, is_rejecting: fields.text() == "1", rejected: fields.count()? },
        "lag" => LineRequest::Lag(Duration::from_micros(service.parse().ok()?)),
        "sync" => LineRequest::Sync,
        _ => return None,
    })
}

struct Fields<'l>(Split<'l, char>);

impl<'l> Fields<'l> {
    fn text(&mut self) -> &'l str {
        self.0.next().unwrap_or_default()
    }

    /// An empty field is `Ok(None)`.
    fn optional<T: FromStr>(&mut self) -> Result<Option<T>, T::Err> {
        Some(self.text()).filter(|text| !text.is_empty()).map(str::parse).transpose()
    }

    fn word<T: DeserializeOwned>(&mut self) -> Option<T> {
        T::deserialize(StrDeserializer::<Error>::new(self.text())).ok()
    }

    fn count(&mut self) -> Option<u32> {
        Some(self.optional::<u64>().ok()?.unwrap_or(0).try_into().unwrap_or(u32::MAX).min(64 * SUCCESSES_MAX))
    }

    fn wait(&mut self) -> u64 {
        self.text().parse().unwrap_or(0)
    }

    fn progress(&mut self) -> Option<Progress> {
        Some(Progress { levels: self.text().parse().ok()?, ago: Duration::from_micros(self.text().parse().ok()?) })
    }

    fn pool_kind(&mut self) -> PoolKind {
        if self.text() == "1" { PoolKind::VirtualThreads } else { PoolKind::Unknown }
    }

    fn learned(&mut self) -> Option<Learned> {
        let (samples, latency_us) = (self.text().parse().ok()?, self.text().parse().ok()?);
        Some(Learned { samples, latency_us, shortage_ppm: self.text().parse().ok()? })
    }

    /// A ticket that cannot be read is from another release, and counts as none.
    fn ticket(&mut self) -> Option<Ticket> {
        let (kind, rest) = self.text().split_at_checked(1)?;
        let (issuer, number) = rest.split_once('.')?;
        let [issuer, number] = [issuer, number].map(|hex| u64::from_str_radix(hex, 16).ok());
        Some(Ticket { issuer: issuer?, is_permit: kind == "p", number: number? })
    }

    fn call(&mut self) -> Option<Call> {
        let outcome: Outcome = self.word()?;
        let (duration_us, kind) = (self.optional().ok()?, Some(self.text().replace(char::is_control, "")));
        let origin = if self.text() == "host" { Origin::Host } else { Origin::Service };
        let retry_after = self.optional().ok()?.map(Duration::from_micros);
        let classes: Vec<&str> = self.text().split_terminator(',').take(CLASSES_MAX).collect();
        let CallReport { duration_us, kind, .. } = CallReport { outcome, duration_us, kind, origin }.fitting();
        let kind = kind.or_else(|| (!classes.is_empty()).then(|| word(outcome)));
        let fields = ReportFields { outcome, duration_us, kind: kind.as_deref(), classes, origin, retry_after };
        fields.validate().ok()
    }
}

/// Appends a reply with its line feed.
pub fn write(reply: &LineReply, out: &mut String) {
    let mut line = Line(out);
    match reply {
        LineReply::Decision { service, terms, permit, times_all, rejection, role } => {
            let permits = match permit {
                None => "none",
                Some(Purpose::Tracking) => "tracking",
                Some(_) => "required",
            };
            line.verb("decision")
                .field(service)
                .terms(terms)
                .field(permits)
                .field(u8::from(*times_all))
                .rejection(rejection)
                .field(u8::from(role.has_entry))
                .field(u8::from(role.enforced_ppm == 0))
                .field(role.enforced_ppm)
        }
        LineReply::Fallback { service, rule, listed } => {
            line.verb("fallback").field(service).fallback(rule);
            if listed.is_empty() { &mut line } else { line.field(listed.join(",")) }
        }
        LineReply::Forget { service } => line.verb("forget").field(service),
        LineReply::Granted { wait_us, terms } => line.verb("granted").field(wait_us).terms(terms),
        LineReply::Rejected { wait_us, rejection } => line.verb("rejected").field(wait_us).rejection(rejection),
        LineReply::Error(failure) => line.verb("error").text(&failure.text),
        LineReply::Limits(Limits { service, mode, max_concurrent, learned }) => {
            line.verb("limits").field(service).field(word(mode)).field(max_concurrent);
            match learned {
                Some(of) => line.field(of.samples).field(of.latency_us).field(of.shortage_ppm),
                None => &mut line,
            }
        }
        LineReply::Weights(weights) => {
            for of in &weights.instances {
                line.verb("weight").field(&weights.service).field(&of.instance).field(of.weight_ppm);
                line.field(u8::from(of.is_failing)).field(u8::from(of.is_guarded)).0.push('\n');
            }
            for (verb, instances) in [("out", &weights.out), ("test", &weights.to_test)] {
                for instance in instances {
                    line.verb(verb).field(&weights.service).field(instance).0.push('\n');
                }
            }
            line.verb("weights").field(&weights.service).field(u8::from(weights.guards_all));
            line.field(weights.slow_after_us).field(weights.spread_ppm)
        }
        LineReply::Synced => line.verb("synced"),
        LineReply::Heartbeat => line.verb("heartbeat").field(REVISION),
    };
    out.push('\n');
}

struct Line<'o>(&'o mut String);

impl Line<'_> {
    fn verb(&mut self, verb: &str) -> &mut Self {
        self.0.push_str(verb);
        self
    }

    fn field(&mut self, value: impl Display) -> &mut Self {
        write!(self.0, "\t{value}").expect("invariant: a string takes any text");
        self
    }

    fn optional(&mut self, value: Option<impl Display>) -> &mut Self {
        match value {
            Some(value) => self.field(value),
            None => self.field(""),
        }
    }

    /// Text that may come from a user, such as the reason of an override.
    fn text(&mut self, text: &str) -> &mut Self {
        self.field(text[..text.floor_char_boundary(TEXT_MAX)].replace(char::is_control, " "))
    }

    fn terms(&mut self, terms: &Terms) -> &mut Self {
        let ticket = terms.ticket.map(|Ticket { issuer, is_permit, number }| {
            format!("{}{issuer:x}.{number:x}", if is_permit { 'p' } else { 'd' })
        });
        self.optional(ticket)
            .field(terms.share_ppm)
            .optional(terms.timeout_us)
            .field(u8::from(terms.retry == Retry::Yes))
    }

    fn fallback(&mut self, rule: &FallbackRule) -> &mut Self {
        let (strategy, value) = match rule {
            FallbackRule::CachedResponse { max_age_ms, max_entries, max_bytes } => {
                self.field("cached_response").field(YEAR_MS.min(*max_age_ms) * 1_000);
                self.field(max_entries.unwrap_or(FallbackRule::DEFAULT_ENTRIES));
                return self.field(max_bytes.unwrap_or(FallbackRule::DEFAULT_BYTES)).field("");
            }
            // Compact JSON has neither tabs nor line feeds.
            FallbackRule::DefaultValue { json } => ("default_value", json.as_str()),
            FallbackRule::Off => ("off", ""),
            FallbackRule::DegradedFunction => ("degraded_function", ""),
            FallbackRule::AlternativeServices { .. } => ("alternative_services", ""),
            FallbackRule::BestService { .. } => ("best_service", ""),
            FallbackRule::FeatureOff => ("feature_off", ""),
        };
        self.field(strategy).field("").field("").field("").field(value)
    }

    fn rejection(&mut self, rejection: &Rejection) -> &mut Self {
        let Rejection { service, state, reason, evidence, retry_after_ms, .. } = rejection;
        let retry_after_us = retry_after_ms.map(|ms| ms.min(YEAR_MS) * 1_000);
        self.field(service).field(word(state)).field(&reason.code).field(word(evidence));
        self.optional(retry_after_us).text(&reason.text)
    }
}

/// The name that a variant has in JSON.
fn word(variant: impl Serialize) -> String {
    serde_json::to_value(variant).ok().and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}

/// Tells clients which verbs they may send.
const REVISION: u32 = 8;

/// The most durations of one run of successes.
const DURATIONS_MAX: usize = 32;

const TEXT_MAX: usize = 2_048;

const DAY_US: u64 = 86_400_000_000;

/// Any wait fits into a client's 64 bits of nanoseconds.
const YEAR_MS: u64 = 365 * 86_400_000;

#[cfg(test)]
mod tests {
    use breaker_client::wire::{Evidence, Reason, State};
    use proptest::prelude::*;

    use super::*;

    fn written(reply: &LineReply) -> String {
        let mut line = String::new();
        write(reply, &mut line);
        line
    }

    const TICKET: Ticket = Ticket { issuer: 0xab, is_permit: false, number: 17 };

    #[test]
    fn report_has_the_same_fields_as_in_the_binary_protocol() {
        let decoded = |report| ReportFields::decode(&report).validate().unwrap();
        let call = CallReport::failure("http_503\u{1f}A\u{1f}B").took(Duration::from_micros(70)).own_fault();
        let call = decoded(call.retry_after(Duration::from_secs(2)));
        assert_eq!(call.retry_after, Some(Duration::from_secs(2)));
        let expected = LineRequest::Report { service: "größe".into(), ticket: Some(TICKET), call };
        assert_eq!(parse("report\tgröße\tdab.11\tfailure\t70\thttp_503\thost\t2000000\tA,B\tlater"), Some(expected));
        let bare =
            LineRequest::Report { service: "a".into(), ticket: None, call: decoded(CallReport::of(Outcome::Timeout)) };
        assert_eq!(parse("report\ta\t\ttimeout"), Some(bare));
    }

    #[test]
    fn an_acquire_has_progress_only_with_both_fields() {
        let progress = |fields| match parse(&format!("acquire\ta\t0\t0\t0\t{fields}")) {
            Some(LineRequest::Acquire { progress, .. }) => progress,
            other => panic!("{other:?}"),
        };
        assert_eq!(progress("\t2\t70"), Progress { levels: 2, ago: Duration::from_micros(70) });
        assert_eq!(["", "\t2", "\tx\t70", "\t2\t-1"].map(progress), [Progress::default(); 4]);
    }

    #[test]
    fn malformed_lines_are_refused() {
        for line in ["", "hello", "acquire\ta\t-1", "report\ta\t\tfine", "succeeded\ta\t\t2\t1,x", "used\ta\t1.5"] {
            assert_eq!(parse(line), None, "{line:?}");
        }
    }

    #[test]
    fn a_decision_is_one_line_whatever_an_operator_wrote() {
        let rejection = Box::new(Rejection {
            service: "pay".into(),
            state: State::ForcedOpen,
            reason: Reason { code: "operator".into(), text: "wrong\tprices\nsynced".into() },
            evidence: Evidence::Operator,
            retry_after_ms: Some(7),
            number: None,
            judged: None,
        });
        let terms = Terms { ticket: Some(TICKET), share_ppm: 0, timeout_us: None, retry: Retry::No };
        let role = crate::mail::AgentRole { has_entry: true, enforced_ppm: 5 };
        let decision =
            LineReply::Decision { service: "pay/a".into(), terms, permit: None, times_all: true, rejection, role };
        assert_eq!(
            written(&decision),
            "decision\tpay/a\tdab.11\t0\t\t0\tnone\t1\tpay\tforced_open\toperator\toperator\t7000\twrong prices synced\t1\t0\t5\n"
        );
    }

    proptest! {
        #[test]
        fn a_ticket_comes_back_as_it_was_issued(issuer: u64, is_permit: bool, number: u64) {
            let ticket = Some(Ticket { issuer, is_permit, number });
            let terms = Terms { ticket, share_ppm: 1, timeout_us: None, retry: Retry::Yes };
            let line = written(&LineReply::Granted { wait_us: 0, terms });
            prop_assert_eq!(Fields(line.split('\t').nth(2).unwrap().split('\t')).ticket(), ticket);
        }

        #[test]
        fn no_line_panics(line in "(acquire|watch|report|succeeded|used|pool|claim|own|waiting|hold|release|choosing|chosen|overdue|lookup|testing)(\t(failure|server|[0-9]{0,22}|.{0,9})){0,10}") {
            parse(&line);
        }
    }
}
