//! Formats the evidence for decisions: the cluster trip, the judgement, and each peer's report. Pure.
//!
//! A user whose calls the cluster rejects has three questions: for how long, based on how many calls and hosts, and
//! reported by whom. The sentences answer the first two, with observed and required values side by side. The table
//! answers the third over the judged span, so its figures add up to the sentence's, except for silent callers.

use breaker_client::summary::Summary;
use breaker_client::wire::{
    DigestFlags, Entry, Evidence, JudgementStatus, OpeningStatus, OpeningStep, PeerDigest, Phase, Rejection, SPANS_MS,
    Scope, ServiceStatus, State,
};

use super::screen::{Ink, Screen};
use super::table::{Cell, Column, Table};
use super::text::{brief, count, state};

/// Returns the cluster trip and the judgement as titled facts.
pub(crate) fn facts(service: &Summary<'_>) -> Vec<(&'static str, String)> {
    let Some(cluster) = &service.status.cluster else { return Vec::new() };
    let trip = cluster.opening.as_ref().map(|trip| ("trip", participation(trip)));
    // The judgement is about a new trip, so it would mislead for a service that is down or overridden.
    let can_trip =
        matches!(service.status.state, State::Closed | State::Ramping) && service.open_elsewhere_ms().is_none();
    let judged = Some(&cluster.judged).filter(|judged| can_trip && (judged.trips || judged.calls > 0)).map(|judged| {
        let is_reached = judged.failed >= judged.failed_needed && judged.failing_hosts >= judged.hosts_needed;
        let verdict = match (judged.trips, is_reached) {
            (true, _) => "above the trip threshold",
            (false, true) => "no trip, because the policy tolerates these failures",
            (false, false) => "below the trip threshold",
        };
        ("cluster", format!("{verdict}: {}", judgement(judged)))
    });
    trip.into_iter().chain(judged).collect()
}

/// Describes the evidence for a rejection by the cluster: its source, and the judgement. Returns `None` for other
/// rejections, whose reason says everything.
pub(crate) fn of_rejection(rejection: &Rejection) -> Option<String> {
    let whose = match rejection.evidence {
        Evidence::Own | Evidence::Operator => return None,
        Evidence::Cluster => "calls on this host and its peers",
        Evidence::Hearsay => "calls on other hosts",
    };
    let number = rejection.number.map(|number| format!(", cluster trip {number}")).unwrap_or_default();
    let judged = rejection.judged.as_ref().map(|judged| format!(": {}", judgement(judged))).unwrap_or_default();
    Some(format!("{whose}{number}{judged}"))
}

/// Describes a step in a cluster trip: `cluster trip 3 started: 27 of 40 calls failed in 256ms …`.
pub(crate) fn step(number: u64, step: &OpeningStep) -> String {
    let what = match step {
        OpeningStep::Entered { how, from, evidence, judged } => {
            let source = if *evidence == Evidence::Hearsay { " on peer reports" } else { "" };
            let from = from.map(|from| format!(", from trip {from}")).unwrap_or_default();
            format!(" {}{source}{from}: {}", entry(*how), judgement(judged))
        }
        OpeningStep::Capped { refused, used } => {
            format!(" not joined: {refused} of {used} services are already open on peer reports alone")
        }
        OpeningStep::HalfOpen => ", probing".to_owned(),
        OpeningStep::ProbeClaimed { probe } => format!(", probe {probe} claimed"),
        OpeningStep::ProbeOver { probe, good: true } => format!(", probe {probe} succeeded"),
        OpeningStep::ProbeOver { probe, good: false } => format!(", probe {probe} failed"),
        OpeningStep::Left { reason } => format!(" closed: {}", reason.text),
    };
    format!("cluster trip {number}{what}")
}

/// What peers say, as a table; the calls are those of the span that was judged.
pub(crate) fn peers(service: &ServiceStatus, screen: Screen) -> String {
    let span = judged_span(service);
    let columns = vec![
        Column::left("PEER", 18),
        Column::left("ZONE", 8),
        Column::left("STATE", 16),
        Column::right("CALLS"),
        Column::right("FAILED"),
        Column::right("AGE"),
    ];
    let mut table = Table::new(columns, "FLAGS");
    for digest in &service.peers {
        let counts = digest.spans.get(span).copied().unwrap_or_default();
        table.push(vec![
            digest.node.as_str().into(),
            digest.zone.as_deref().unwrap_or("-").into(),
            peer_state(digest),
            count(counts.calls.into()).into(),
            count(counts.failed.into()).into(),
            brief(digest.age_ms).into(),
            flags(digest.flags),
        ]);
    }
    table.render(screen)
}

/// The time whose calls the table of peers shows.
pub(crate) fn span_shown(service: &ServiceStatus) -> String {
    SPANS_MS.get(judged_span(service)).copied().map_or_else(String::new, span_text)
}

fn participation(trip: &OpeningStatus) -> String {
    let phase = match trip.phase {
        Phase::Open => "open",
        Phase::HalfOpen => "half-open",
        Phase::Closed => "closed",
    };
    let since = brief(trip.since_ms);
    format!("#{}, {phase} for {since}; cause: {}", trip.number, judgement(&trip.entered_by))
}

fn entry(how: Entry) -> &'static str {
    match how {
        Entry::Started => "started",
        Entry::Joined => "joined",
        Entry::Adopted => "adopted",
    }
}

/// Describes the observed and the required values.
fn judgement(judged: &JudgementStatus) -> String {
    let over = match judged.scope {
        Scope::Zone => " in this zone",
        Scope::All => "",
    };
    let JudgementStatus { failed, calls, failed_needed, failing_hosts, standing_hosts, callers, hosts_needed, .. } =
        judged;
    let calls = format!("{failed} of {calls} calls failed in {}", span_text(judged.span_ms));
    let hosts = |hosts| format!("{hosts} of {callers} hosts{over} (threshold {hosts_needed})");
    let good = if judged.first_hand_good { "; few calls fail on this host" } else { "" };
    if judged.trips && failed < failed_needed {
        return format!("breakers tripped on {}; {calls}{good}", hosts(standing_hosts));
    }
    let open = if *standing_hosts == 0 { String::new() } else { format!(", {standing_hosts} tripped") };
    format!("{calls} (threshold {failed_needed}) on {}{open}{good}", hosts(failing_hosts))
}

/// The span that was judged. It is the longest where nothing was, and while hosts probe, because only that has probes.
fn judged_span(service: &ServiceStatus) -> usize {
    let own = service.cluster.as_ref().and_then(|cluster| cluster.opening.as_ref()).map(|trip| trip.phase);
    let mut of_peers = service.peers.iter().filter_map(|peer| peer.opening).map(|trip| trip.phase);
    if own.map_or_else(|| of_peers.any(|phase| phase == Phase::HalfOpen), |phase| phase == Phase::HalfOpen) {
        return SPANS_MS.len() - 1;
    }
    let judged = service.cluster.as_ref().map(|cluster| cluster.judged.span_ms);
    SPANS_MS.iter().position(|span| judged == Some(*span)).unwrap_or(SPANS_MS.len() - 1)
}

/// `256ms`, `4.1s`: the spans as one says them.
fn span_text(ms: u64) -> String {
    if ms < 10_000 { format!("{ms}ms") } else { brief(ms) }
}

/// Shows a peer's state, with the number of its cluster trip, if any.
fn peer_state(digest: &PeerDigest) -> Cell {
    let Some(trip) = digest.opening else { return Cell::of_state(digest.state) };
    Cell::of_state(digest.state).with_text(&format!("{} #{}", state(digest.state), trip.number))
}

fn flags(flags: DigestFlags) -> Cell {
    let DigestFlags { standing, sick, deaf, advisory, wanted: _ } = flags;
    let said = [(sick, "unhealthy"), (deaf, "isolated"), (standing, "tripped"), (advisory, "advisory")];
    let said: Vec<&str> = said.into_iter().filter(|(is_said, _)| *is_said).map(|(_, word)| word).collect();
    let ink = if sick || deaf { Ink::Bad } else { Ink::Normal };
    Cell::inked(&said.join(" "), ink)
}
