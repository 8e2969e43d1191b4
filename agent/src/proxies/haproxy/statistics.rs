//! Reads HAProxy's statistics once a second, and tells the driver which calls have passed since.
//!
//! The answer to `show stat` has a line for each server. CSV is the shortest form that HAProxy has: the typed one has seven times
//! as many bytes. A backend is a service, and its servers are the instances. Calls of a backend named `payments-unguarded`
//! count for `payments`.
//!
//! If HAProxy is down, silent or another program, that is logged once and retried every second. The response is read
//! line by line, with limits on size and time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use breaker_client::wire::{BATCH_MAX, Outcome};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_util::either::Either;

use super::counters::{OpenSessions, Passed, ResponseCounts, ServerCounters};
use super::interleave;
use super::latency::Average;
use super::sessions::{SESSIONS_MAX, Sessions};
use crate::config::ProxyDoor;
use crate::core::name::ServiceName;
use crate::core::proxy::{ProxyId, Target, WaitingCalls};
use crate::core::services::SERVICES_MAX;
use crate::mail::{ProxiedCalls, ProxyMail};
use crate::proxies::driver_handle::DriverHandle;
use crate::proxies::uploads::RequestSizes;

/// Polls HAProxy's statistics and reports the outcomes until it is dropped.
pub(crate) async fn learn(door: ProxyDoor, proxy: ProxyId, driver: DriverHandle) {
    let mut before: Option<StatsSnapshot> = None;
    let mut is_lost = false;
    let mut ticks = interval(READ_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let read = timeout(ANSWER_TIME_MAX, async { ask(connect(&door).await?).await })
            .await
            .unwrap_or(Err(StatsError::Silent));
        let mut waiting = None;
        let calls = match read {
            Ok(mut now) => {
                if std::mem::take(&mut is_lost) {
                    tracing::info!("HAProxy's statistics are readable again");
                }
                if let Some(before) = &before
                    && let Some(sessions) = before.list_sessions(&now, &door).await
                {
                    now.add_sessions(sessions, before);
                }
                let calls = before.as_ref().map(|before| before.until(&mut now)).unwrap_or_default();
                waiting = before.as_ref().map(|before| before.waiting_until(&now));
                if !now.delayed.is_empty() {
                    driver.send(proxy, ProxyMail::Delayed(std::mem::take(&mut now.delayed))).await;
                }
                if before.as_ref().map_or(!now.drainable.is_empty(), |before| before.drainable != now.drainable) {
                    driver.send(proxy, ProxyMail::Drainable(now.drainable.clone())).await;
                }
                if before.as_ref().map_or(!now.hashed.is_empty(), |before| before.hashed != now.hashed) {
                    driver.send(proxy, ProxyMail::Hashed(now.hashed.clone())).await;
                }
                if now.has_applied_replies {
                    driver.send(proxy, ProxyMail::Applied).await;
                }
                if !now.own_errors.is_empty() {
                    driver.send(proxy, ProxyMail::Rejected(std::mem::take(&mut now.own_errors))).await;
                }
                driver.counters.proxy_logs_dropped.add((now.servers.len() >= SERVICES_MAX).into());
                before = Some(now);
                calls
            }
            Err(error) => {
                if !std::mem::replace(&mut is_lost, true) {
                    tracing::warn!(%error, ?door, "cannot read HAProxy's statistics; retrying");
                }
                Vec::new()
            }
        };
        driver.send(proxy, ProxyMail::Calls(calls)).await;
        if let Some(waiting) = waiting.filter(|waiting| !waiting.is_empty()) {
            driver.send(proxy, ProxyMail::Waiting(waiting)).await;
        }
    }
}

/// The counters of all servers by `backend/server`, and of all backends by `backend/BACKEND`.
pub struct StatsSnapshot {
    at: Instant,
    servers: BTreeMap<String, ServerCounters>,
    sessions: Sessions,
    /// Whether the last agent check of any server succeeded.
    has_applied_replies: bool,
    /// The active servers with a health check of HAProxy's own.
    checked: BTreeSet<String>,
    /// The backends with a backup server that is up.
    with_standby: BTreeSet<String>,
    drainable: BTreeSet<ServiceName>,
    hashed: BTreeSet<ServiceName>,
    /// The 5xx responses since the last reading that came from no server, by service.
    own_errors: BTreeMap<ServiceName, u32>,
    /// The calls that have completed a second of waiting since the last reading, by instance.
    delayed: BTreeMap<ServiceName, u32>,
    /// The reading up to which each server's response times have been reported.
    averages: BTreeMap<String, Average>,
}

/// Why there are no statistics.
#[derive(Debug, thiserror::Error)]
pub enum StatsError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("no response within {ANSWER_TIME_MAX:?}")]
    Silent,
    #[error("expected statistics, got {0:?}")]
    Strange(String),
}

impl StatsSnapshot {
    /// The calls between two readings. After a long pause there are none: they would count as if they had been made now.
    pub fn until(&self, now: &mut Self) -> Vec<ProxiedCalls> {
        let elapsed = now.at - self.at;
        if elapsed > PAUSE_MAX {
            return Vec::new();
        }
        // A server that is new here may have had calls long ago.
        let known = now
            .servers
            .iter_mut()
            .filter_map(|(server, now)| Some((server, self.servers.get(server)?.until(now, elapsed))));
        let (backends, mut passed): (Vec<_>, Vec<(&String, Passed)>) =
            known.filter(|(_, passed)| *passed != Passed::default()).partition(|(server, _)| server.ends_with(BACKEND));
        let mut errors: BTreeMap<&str, u64> =
            backends.iter().map(|(backend, passed)| (backend_of(backend), passed.server_errors)).collect();
        for (server, passed) in &mut passed {
            let backend = backend_of(server);
            errors
                .entry(backend)
                .and_modify(|errors| *errors = errors.saturating_sub(passed.failures() - passed.hung + passed.silent));
            // HAProxy fails over by itself, and a trip would reject the calls that the standby can serve.
            if now.checked.contains(*server) && now.with_standby.contains(backend) {
                passed.unconnected = 0;
            }
        }
        let errors = errors.into_iter().filter(|(_, errors)| *errors > 0);
        now.own_errors = errors
            .filter_map(|(backend, errors)| Some((ServiceName::fitted(backend)?, u32::try_from(errors).ok()?)))
            .collect();
        let failures: u64 = passed.iter().map(|(_, passed)| passed.failures()).sum();
        let part = failures.div_ceil(FAILURES_MAX).max(1);
        // Small counts are rounded up to one, so many servers together could exceed the limit.
        let mut left = FAILURES_MAX;
        let reported =
            passed.into_iter().map(|(server, passed)| (server, passed.one_of(part))).take_while(|(_, passed)| {
                left = left.saturating_sub(passed.failures());
                left > 0
            });
        let mut services: BTreeMap<ServiceName, Vec<(Target, Passed)>> = BTreeMap::new();
        for (target, passed) in reported.filter_map(|(server, passed)| Some((target(server)?, passed))) {
            services.entry(target.service.clone()).or_default().push((target, passed));
        }
        let mut calls: Vec<_> = services.values().flat_map(|servers| interleave::reports(servers)).collect();
        self.add_timing(now, &mut calls);
        calls
    }

    /// Adds each instance's recent mean to its first successes. Counters do not show how a delayed call has ended, so
    /// it is taken to be one of the failures, or the slow call of that mean.
    fn add_timing(&self, now: &mut Self, calls: &mut [ProxiedCalls]) {
        let delays = self.sessions.delays(&now.sessions);
        let mut instances = BTreeMap::new();
        for (server, counters) in now.servers.iter().filter(|(server, _)| !server.ends_with(BACKEND)) {
            let last = self.averages.get(server).copied().or_else(|| self.servers.get(server)?.average());
            let Some((mut last, average)) = last.zip(counters.average()) else { continue };
            let (mean, delays) = (last.advance(average), delays.get(server.as_str()).copied().unwrap_or_default());
            now.averages.insert(server.clone(), last);
            if (mean.is_some() || delays.began + delays.ended > 0)
                && let Some(instance) = target(server).and_then(|target| target.instance)
            {
                now.delayed.extend((delays.began > 0).then(|| (instance.clone(), delays.began)));
                let backlog =
                    self.servers.get(server).and_then(|before| before.backlog_at(*counters, now.at - self.at));
                instances.insert(instance, (mean, backlog, delays.ended));
            }
        }
        for ProxiedCalls { target, call, timing, .. } in calls {
            let Some((mean, backlog, delayed)) = instances.get_mut(target.name()) else { continue };
            let has_failed = matches!(call.outcome, Outcome::Failure | Outcome::Timeout);
            timing.mean = mean.take_if(|_| call.outcome == Outcome::Success);
            timing.backlog = timing.mean.and(*backlog);
            timing.was_delayed = *delayed > 0 && (has_failed || timing.mean.is_some());
            *delayed -= u32::from(has_failed && timing.was_delayed);
        }
    }

    /// Returns the unanswered sessions of `now`. HAProxy is asked only if there are any, and its list is short enough.
    async fn list_sessions(&self, now: &Self, door: &ProxyDoor) -> Option<Sessions> {
        let (backends, servers): (Vec<_>, Vec<_>) = now.servers.iter().partition(|(name, _)| name.ends_with(BACKEND));
        let mut known = servers.into_iter().filter_map(|(name, now)| Some((self.servers.get(name)?, now)));
        if !known.any(|(before, now)| before.has_unanswered_at(*now)) {
            return Some(Sessions::default());
        }
        if backends.iter().map(|(_, counters)| counters.scur).sum::<u64>() >= SESSIONS_MAX as u64 {
            return None;
        }
        timeout(ANSWER_TIME_MAX, async { Sessions::ask(connect(door).await.ok()?).await }).await.ok()?
    }

    fn add_sessions(&mut self, sessions: Sessions, before: &Self) {
        self.sessions = sessions;
        let counts = before.sessions.until(&mut self.sessions, self.at - before.at);
        for (server, counters) in &mut self.servers {
            counters.listed = Some(counts.get(server).copied().unwrap_or_default());
        }
    }

    /// The changes in each service's waiting calls, after [`Self::until`].
    fn waiting_until(&self, now: &Self) -> BTreeMap<ServiceName, WaitingCalls> {
        let mut services: BTreeMap<_, WaitingCalls> = BTreeMap::new();
        if now.at - self.at > PAUSE_MAX {
            return services;
        }
        for (server, counters) in now.servers.iter().filter(|(server, _)| !server.ends_with(BACKEND)) {
            if let Some(calls) = self.servers.get(server).and_then(|before| before.waiting_until(*counters))
                && let Some(target) = target(server)
            {
                services.entry(target.service).or_default().merge(calls);
            }
        }
        services
    }
}

async fn connect(door: &ProxyDoor) -> io::Result<Either<UnixStream, TcpStream>> {
    match door {
        ProxyDoor::Socket(path) => UnixStream::connect(path).await.map(Either::Left),
        ProxyDoor::Address(address) => TcpStream::connect(address).await.map(Either::Right),
    }
}

pub async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<StatsSnapshot, StatsError> {
    stream.write_all(QUESTION).await?;
    let mut lines = BufReader::new(stream.take(ANSWER_MAX));
    let mut line = String::new();
    next_line(&mut lines, &mut line).await?;
    let columns =
        StatsColumns::find(&line).ok_or_else(|| StatsError::Strange(line.chars().take(SHOWN_MAX).collect()))?;
    let (mut servers, mut has_applied_replies) = (BTreeMap::new(), false);
    let (mut checked, mut with_standby, mut drainable) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let (mut hashed, mut weighted) = (BTreeSet::new(), Vec::new());
    while servers.len() < SERVICES_MAX && next_line(&mut lines, &mut line).await? {
        let cells = cells(&line);
        has_applied_replies |= columns.has_applied_reply(&cells);
        if let Some((server, counters)) = columns.read(&cells) {
            match columns.health(&cells) {
                (status, "1") if status == NO_CHECK || status.starts_with("UP") => {
                    with_standby.insert(backend_of(&server).to_owned());
                }
                (status, "0") if status != NO_CHECK => drop(checked.insert(server.clone())),
                _ => {}
            }
            // The line of a backend follows those of its servers.
            if server.ends_with("/BACKEND") {
                let active = columns.active_under_leastconn(&cells);
                let spare = weighted.drain(..).filter(|(_, has_weight)| active > u32::from(*has_weight));
                drainable.extend(spare.filter_map(|(server, _): (String, _)| Some(target(&server)?.name().clone())));
            } else {
                weighted.push((server.clone(), columns.has_weight(&cells)));
            }
            if columns.is_hashed(&cells) {
                hashed.extend(ServiceName::fitted(backend_of(&server)));
            }
            servers.insert(server, counters);
        }
    }
    Ok(StatsSnapshot {
        at: Instant::now(),
        servers,
        sessions: Sessions::default(),
        has_applied_replies,
        checked,
        with_standby,
        drainable,
        hashed,
        own_errors: BTreeMap::new(),
        delayed: BTreeMap::new(),
        averages: BTreeMap::new(),
    })
}

/// Whether there was another line.
async fn next_line(lines: &mut (impl AsyncBufReadExt + Unpin), line: &mut String) -> Result<bool, StatsError> {
    line.clear();
    lines.take(LINE_MAX).read_line(line).await?;
    Ok(!line.is_empty())
}

/// Splits a line at the commas outside quotes.
fn cells(line: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let is_separator = |c: char| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    };
    line.split(is_separator).collect()
}

/// The column index of each counter. Releases of HAProxy add columns.
struct StatsColumns {
    required: [usize; NAMES.len()],
    /// A backend's algorithm, and the number of its servers that take new calls.
    balancing: [Option<usize>; 3],
}

impl StatsColumns {
    /// Finds them in the first line of an answer.
    fn find(head: &str) -> Option<Self> {
        let head: Vec<&str> = head.strip_prefix("# ")?.trim_end().split(',').collect();
        let mut indices = [0; NAMES.len()];
        for (index, name) in indices.iter_mut().zip(NAMES) {
            *index = head.iter().position(|title| *title == name)?;
        }
        let balancing = ["algo", "act", "weight"].map(|name| head.iter().position(|title| *title == name));
        Some(Self { required: indices, balancing })
    }

    /// The server of a line, and its counters.
    fn read(&self, cells: &[&str]) -> Option<(String, ServerCounters)> {
        let [_agent_status, _status, _is_backup, backend, server, counts @ ..] =
            self.required.map(|index| cells.get(index).copied().unwrap_or_default());
        if server.is_empty() {
            return None;
        }
        // What does not apply to a server is empty.
        let speaks_http = counts.last().is_some_and(|count| !count.is_empty());
        let counts = counts.map(|count| count.parse().map_or(0, |count: u64| count.min(COUNT_MAX)));
        let [scur, stot, econ, eresp, wretr, wredis, srv_abrt, cli_abrt, bin, rtime, statuses @ ..] = counts;
        let [hrsp_1xx, hrsp_2xx, hrsp_3xx, hrsp_4xx, hrsp_5xx] = statuses;
        let answers = speaks_http.then_some(ResponseCounts { hrsp_1xx, hrsp_2xx, hrsp_3xx, hrsp_4xx, hrsp_5xx });
        let (open, sizes) = (OpenSessions::default(), RequestSizes::UNKNOWN);
        let counters = ServerCounters {
            scur,
            stot,
            econ,
            eresp,
            wretr,
            wredis,
            srv_abrt,
            cli_abrt,
            bin,
            rtime,
            answers,
            open,
            sizes,
            listed: None,
        };
        Some((format!("{backend}/{server}"), counters))
    }

    /// Returns the server's `status`, and `1` if it is a backup.
    fn health<'a>(&self, cells: &[&'a str]) -> (&'a str, &'a str) {
        [1, 2].map(|name| cells.get(self.required[name]).copied().unwrap_or_default()).into()
    }

    /// The servers of a backend that take new calls, or 0 with another algorithm. HAProxy counts none without a weight.
    fn active_under_leastconn(&self, cells: &[&str]) -> u32 {
        let [algorithm, active, _] = self.balancing.map(|index| cells.get(index?).copied());
        active.filter(|_| algorithm == Some("leastconn")).and_then(|active| active.parse().ok()).unwrap_or(0)
    }

    fn has_weight(&self, cells: &[&str]) -> bool {
        self.balancing[2].and_then(|index| cells.get(index)) != Some(&"0")
    }

    /// Whether the line is that of a backend that chooses a server by a hash.
    fn is_hashed(&self, cells: &[&str]) -> bool {
        let algorithm = self.balancing[0].and_then(|index| cells.get(index).copied());
        matches!(algorithm, Some("source" | "uri" | "url_param" | "hdr" | "rdp-cookie" | "hash"))
    }

    /// `agent_status` is `L7OK` after a reply of `up`, and `L7STS` after `down`.
    fn has_applied_reply(&self, cells: &[&str]) -> bool {
        cells.get(self.required[0]).is_some_and(|status| status.ends_with("L7OK") || status.ends_with("L7STS"))
    }
}

fn backend_of(server: &str) -> &str {
    server.split_once('/').map_or(server, |(backend, _)| backend)
}

/// The service and the instance of `backend/server`.
fn target(server: &str) -> Option<Target> {
    let (backend, server) = server.split_once('/')?;
    Some(Target::new(&ServiceName::fitted(backend.strip_suffix(UNGUARDED).unwrap_or(backend))?, Some(server)))
}

const NAMES: [&str; 20] = [
    "agent_status",
    "status",
    "bck",
    "pxname",
    "svname",
    "scur",
    "stot",
    "econ",
    "eresp",
    "wretr",
    "wredis",
    "srv_abrt",
    "cli_abrt",
    "bin",
    "rtime",
    "hrsp_1xx",
    "hrsp_2xx",
    "hrsp_3xx",
    "hrsp_4xx",
    "hrsp_5xx",
];

/// All backends and servers. HAProxy closes after the answer.
const QUESTION: &[u8] = b"show stat -1 6 -1\n";

/// The end of the name of a backend's own line.
const BACKEND: &str = "/BACKEND";

/// The status of a server without a health check.
const NO_CHECK: &str = "no check";

/// The suffix of a backend that takes another's calls while no agent answers.
const UNGUARDED: &str = "-unguarded";

/// A service that dies is found out this much later than by a client's reports, and an answer of a hundred servers has 30 KB.
const READ_EVERY: Duration = Duration::from_secs(1);

/// How long an answer may take: HAProxy gives one of ten thousand servers in a fraction of it.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// The longest gap between two readings whose calls are still reported: the span of the default window.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Longest answer in bytes: one of ten thousand servers has half of that.
const ANSWER_MAX: u64 = 8 * 1024 * 1024;

/// Longest line in bytes. A server's has some 300, the first some 1,400.
const LINE_MAX: u64 = 16 * 1024;

/// Most failures reported at once. The driver handles each separately while other clients wait. Beyond this, failures
/// and successes are scaled down alike.
const FAILURES_MAX: u64 = BATCH_MAX as u64;

/// Larger counters are cut to this, so that their sums over all servers cannot overflow. A server with a million calls
/// a second reaches it after two years.
const COUNT_MAX: u64 = 1 << 46;

/// Characters shown of an answer that is something else.
const SHOWN_MAX: usize = 80;

#[cfg(test)]
mod tests;
