//! Names hosts, services and faults in words.

use std::time::Duration;

use crate::metric::plain;
use crate::partition::{self, SIDES_MAX, blocks_calls, hosts_of};
use crate::plan::{Cuts, Down, Endpoint, FaultKind, HostEffect, Scenario};

/// The names of a scenario's hosts and services.
#[derive(Clone, Debug)]
pub struct Names {
    /// The zone of each host.
    zones: Vec<Option<String>>,
    services: Vec<String>,
}

/// A fault in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// A noun phrase, such as `Outage of payments`.
    pub label: String,
    /// What the fault does; empty if the label says it all.
    pub detail: String,
}

impl Names {
    pub fn of(scenario: &Scenario) -> Self {
        let zones = (0..scenario.hosts()).map(|host| scenario.zone_of(host).map(str::to_owned)).collect();
        Self { zones, services: scenario.services.keys().cloned().collect() }
    }

    /// Names hosts with their zones: `zone east (h0..h3)`, `h5 (west)` or `all 12 hosts`.
    pub fn hosts(&self, hosts: &[usize]) -> String {
        let (zones, is_whole) = self.zones_of(hosts);
        match zones.len() {
            _ if hosts.len() == self.zones.len() && hosts.len() > 1 => format!("all {} hosts", hosts.len()),
            0 => ranges(hosts),
            1 if is_whole => format!("zone {} ({})", list(&zones), ranges(hosts)),
            _ if is_whole => format!("zones {} ({})", list(&zones), ranges(hosts)),
            _ => format!("{} ({})", ranges(hosts), list(&zones)),
        }
    }

    /// Names hosts for the head of a column: `east` or `h0..h5`.
    pub fn short(&self, hosts: &[usize]) -> String {
        match self.zones_of(hosts) {
            (zones, true) if !zones.is_empty() => zones.join(", "),
            _ => ranges(hosts),
        }
    }

    /// Returns the zones of some hosts, and whether they are all hosts of these zones.
    fn zones_of(&self, hosts: &[usize]) -> (Vec<&str>, bool) {
        let mut zones: Vec<&str> = hosts.iter().filter_map(|host| self.zones.get(*host)?.as_deref()).collect();
        zones.dedup();
        let members = self.zones.iter().flatten().filter(|zone| zones.contains(&zone.as_str())).count();
        (zones, members == hosts.len())
    }

    /// Returns the services that a host can reach during a fault, and those that it cannot.
    pub fn reach(&self, what: &FaultKind, host: usize) -> (Vec<&str>, Vec<&str>) {
        self.services.iter().map(String::as_str).partition(|service| !blocks_calls(what, host, service))
    }

    /// Describes a fault. `services` names the service of a fault that has one.
    pub fn fault(&self, what: &FaultKind, services: &str) -> Description {
        let on = |noun: &str, hosts: &[usize]| format!("{noun} {}", self.hosts(hosts));
        let (label, detail) = match what {
            FaultKind::ServiceDown { mode, .. } => {
                let detail = if *mode == Down::Hang { "calls hang" } else { "connections are refused" };
                (format!("Outage of {services}"), detail.to_owned())
            }
            FaultKind::ServiceErrors { rate, mode, .. } => {
                (format!("Error injection in {services}"), failing(*rate, *mode))
            }
            FaultKind::NotFound { .. } => (format!("Bad deploy of {services}"), "calls get a 404 at once".to_owned()),
            FaultKind::RateLimit { to, .. } => (format!("Rate limit of {services}"), throttled(*to)),
            FaultKind::PerHost { hosts, caller, effect: HostEffect::Errors { rate, mode }, .. } => (
                on(&format!("Error injection in {services} for{}", caller_on(caller.as_deref())), hosts),
                failing(*rate, *mode),
            ),
            FaultKind::PerHost { hosts, caller, effect: HostEffect::Quota { to, .. }, .. } => (
                on(&format!("Rate limit of {services} for{}", caller_on(caller.as_deref())), hosts),
                format!("each host's {}", throttled(*to)),
            ),
            FaultKind::ServiceSlow { by, .. } => {
                (format!("Slowdown of {services}"), format!("calls take {} longer", time(*by)))
            }
            FaultKind::Capacity { to, .. } => {
                (format!("Brownout of {services}"), format!("capacity falls to {}", percent(*to)))
            }
            FaultKind::Demand { target, to } => {
                let of = target.as_ref().map(|target| format!(" for {target}")).unwrap_or_default();
                (format!("Change in demand{of}"), format!("{} of the usual requests", percent(*to)))
            }
            FaultKind::Partition { cuts, .. } => {
                let is_split = *cuts != Cuts::Calls && partition::sides(what, self.zones.len()).len() > 1;
                let gossip = if is_split { "no gossip passes between the sides" } else { GOSSIP_WORKS };
                ("Partition".to_owned(), self.sides(what, gossip))
            }
            FaultKind::OneWay { from, to } => ("One-way partition".to_owned(), self.sides(what, &self.way(from, to))),
            FaultKind::SickHost { hosts, fails } => {
                (on("Host fault on", hosts), format!("{} of the outgoing calls fail", percent(*fails)))
            }
            FaultKind::Liar { hosts, .. } => {
                (on("False reporting by", hosts), format!("successful calls to {services} are reported as failures"))
            }
            FaultKind::Loss { share } => ("Gossip loss".to_owned(), of_datagrams(*share)),
            FaultKind::Duplicate { share } => ("Gossip duplication".to_owned(), of_datagrams(*share)),
            FaultKind::Reorder { share } => ("Gossip reordering".to_owned(), of_datagrams(*share)),
            FaultKind::Delay { by } => ("Gossip delay".to_owned(), format!("datagrams take {} longer", time(*by))),
            FaultKind::Crash { hosts, .. } => (on("Crash of", hosts), String::new()),
            FaultKind::Pause { hosts } => (on("Pause of", hosts), String::new()),
            FaultKind::RollingRestart { every } => {
                ("Rolling restart".to_owned(), format!("one agent every {}", time(*every)))
            }
            FaultKind::GossipDead { hosts } => (on("Gossip failure on", hosts), String::new()),
            FaultKind::Operator { host, command } => (format!("Command '{command}'"), on("run on", &[*host])),
            FaultKind::Join { hosts } => (on("First start of", hosts), String::new()),
            FaultKind::Leave { hosts } => (on("Shutdown of", hosts), String::new()),
            FaultKind::ClockSkew { hosts, ahead_ms } => {
                let way = if *ahead_ms < 0 { "behind" } else { "ahead" };
                (on("Clock skew on", hosts), format!("{} {way}", time(Duration::from_millis(ahead_ms.unsigned_abs()))))
            }
        };
        Description { label, detail }
    }

    /// Says which side reaches which service.
    fn sides(&self, what: &FaultKind, gossip: &str) -> String {
        let sides = partition::sides(what, self.zones.len());
        let of_side = |hosts: &Vec<usize>| {
            let ((reached, cut), side) = (self.reach(what, hosts[0]), self.hosts(hosts));
            match (reached.is_empty(), cut.is_empty()) {
                (true, true) => format!("one side is {side}"),
                (false, true) => format!("{side} can reach {}", list(&reached)),
                (true, false) => format!("{side} cannot reach {}", list(&cut)),
                (false, false) => format!("{side} can reach {}, but not {}", list(&reached), list(&cut)),
            }
        };
        let more = (sides.len() > SIDES_MAX).then(|| format!("there are {} sides in all", sides.len()));
        let clauses = sides.iter().take(SIDES_MAX).map(of_side).chain(more).chain([gossip.to_owned()]);
        clauses.collect::<Vec<_>>().join("; ")
    }

    fn way(&self, from: &[Endpoint], to: &[Endpoint]) -> String {
        let (from, to) = (hosts_of(from), hosts_of(to));
        if from.is_empty() || to.is_empty() {
            return GOSSIP_WORKS.to_owned();
        }
        format!("gossip from {} to {} is lost", self.hosts(&from), self.hosts(&to))
    }
}

impl Description {
    /// Returns the label and the detail as one line.
    pub fn line(&self) -> String {
        if self.detail.is_empty() { self.label.clone() } else { format!("{}: {}", self.label, self.detail) }
    }
}

/// Lists names: `a`, `a and b`, or `a, b, c and 7 more`.
pub fn list<T: AsRef<str>>(names: &[T]) -> String {
    let mut shown: Vec<String> = names.iter().take(LISTED_MAX + 1).map(|name| name.as_ref().to_owned()).collect();
    if names.len() > shown.len() {
        shown[LISTED_MAX] = format!("{} more", names.len() - LISTED_MAX);
    }
    match shown.pop() {
        Some(last) if !shown.is_empty() => format!("{} and {last}", shown.join(", ")),
        last => last.unwrap_or_default(),
    }
}

/// Lists sorted hosts as a scenario writes them: `h0..h3 and h7`.
fn ranges(hosts: &[usize]) -> String {
    let range = |run: &[usize]| match run {
        [first, .., last] => format!("h{first}..h{last}"),
        _ => format!("h{}", run[0]),
    };
    let runs: Vec<String> = hosts.chunk_by(|one, next| one + 1 == *next).map(range).collect();
    if runs.len() > LISTED_MAX + 1 { format!("{} hosts from {}", hosts.len(), runs[0]) } else { list(&runs) }
}

/// Formats a time in milliseconds below a second, and in seconds from there on.
pub fn time(time: Duration) -> String {
    match time.as_secs_f64() {
        0.0 => "0 s".to_owned(),
        seconds @ ..0.9995 => format!("{:.0} ms", (seconds * 1e3).max(1.0)),
        seconds => format!("{} s", format!("{seconds:.1}").trim_end_matches(".0")),
    }
}

/// Formats a share as a percentage.
pub fn percent(share: f64) -> String {
    format!("{} %", format!("{:.1}", share * 100.0).trim_end_matches(".0"))
}

/// Formats a count with thousands separators and its noun, which takes an `s` in the plural.
pub fn count(number: f64, noun: &str) -> String {
    let digits = thousands(number);
    format!("{digits} {noun}{}", if digits == "1" { "" } else { "s" })
}

/// Formats a count with thousands separators.
pub fn thousands(number: f64) -> String {
    if number.abs() >= 1e15 {
        return format!("{number:.0e}");
    }
    let digits = format!("{number:.0}");
    digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect::<Vec<_>>().join(",")
}

/// Formats a part of a whole as a percentage, which is 0 only for none and 100 only for all.
pub fn percent_of(part: u64, whole: u64) -> String {
    let share = part as f64 / whole.max(1) as f64;
    match share {
        _ if part > 0 && share < 0.000_5 => "<0.1 %".to_owned(),
        _ if part < whole && share >= 0.999_5 => ">99.9 %".to_owned(),
        _ => percent(share),
    }
}

/// Turns a clause into a sentence.
pub fn sentence(clause: &str) -> String {
    let mut characters = clause.chars();
    characters.next().map(|first| format!("{}{}.", first.to_uppercase(), characters.as_str())).unwrap_or_default()
}

fn caller_on(caller: Option<&str>) -> String {
    caller.map(|name| format!(" {name} on")).unwrap_or_default()
}

fn failing(rate: f64, mode: Down) -> String {
    format!("{} of the calls {}", percent(rate), if mode == Down::Hang { "hang" } else { "fail" })
}

fn throttled(above: f64) -> String {
    format!("calls above {} a second are throttled", plain(above))
}

fn of_datagrams(share: f64) -> String {
    format!("{} of the datagrams", percent(share))
}

const GOSSIP_WORKS: &str = "gossip is not affected";

/// The most names listed before the rest are counted.
const LISTED_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Names {
        let zones = ["east", "east", "west", "west", "north"].map(|zone| Some(zone.to_owned())).to_vec();
        Names { zones, services: vec!["pay".to_owned(), "search".to_owned()] }
    }

    #[test]
    fn hosts_are_named_with_their_zones() {
        assert_eq!(names().hosts(&[0, 1]), "zone east (h0..h1)");
        assert_eq!(names().hosts(&[0, 1, 4]), "zones east and north (h0..h1 and h4)");
        assert_eq!(names().hosts(&[2]), "h2 (west)");
        assert_eq!(names().hosts(&[0, 1, 2, 3, 4]), "all 5 hosts");
        assert_eq!([&[2, 3, 4][..], &[1, 2]].map(|hosts| names().short(hosts)), ["west, north", "h1..h2"]);
    }

    #[test]
    fn a_partition_says_which_side_reaches_which_service() {
        let second = (1..5).map(Endpoint::Host).chain([Endpoint::Service("search".to_owned())]).collect();
        let fault = FaultKind::Partition { groups: vec![vec![Endpoint::Host(0)], second], cuts: Cuts::All };
        let expected = "Partition: h0 (east) can reach pay, but not search; h1..h4 (east, west and north) can reach \
                        search, but not pay; no gossip passes between the sides";
        assert_eq!(names().fault(&fault, "").line(), expected);
    }

    #[test]
    fn numbers_have_units() {
        let times = [0, 75, 999, 1_000, 1_260, 90_000].map(|ms| time(Duration::from_millis(ms)));
        assert_eq!(times, ["0 s", "75 ms", "999 ms", "1 s", "1.3 s", "90 s"]);
        assert_eq!(
            [1.0, 999.0, 1_234_567.0].map(|calls| count(calls, "call")),
            ["1 call", "999 calls", "1,234,567 calls"]
        );
        assert_eq!(list(&["a", "b", "c", "d", "e"]), "a, b, c and 2 more");
    }
}
