//! Raises a notice for each limit that the agent has reached.
//!
//! Code that enforces a limit only counts. The counters and the sizes of the tables are sampled here at each publish,
//! so at least once a second. A notice outlasts its cause by a minute, so that a scrape sees it.
//!
//! A client that floods the agent can delay its answers without filling the mailbox. That raises no notice, and so no
//! alert.

use std::time::Duration;

use super::Driver;
use super::publish::DIGESTS_MAX;
use crate::core::proxy::ProxyKind;
use crate::core::registry::PERMITS_MAX;
use crate::core::services::SERVICES_MAX;
use crate::core::time::MonoTime;
use crate::counters::{Count, LOG_LINES_DROPPED};
use crate::notices::{Source, notice};

/// The last samples, in the order of [`LIMITS`] and of [`PROXIES`].
#[derive(Debug, Default)]
pub(super) struct Limits {
    samples: [Sample; LIMITS.len()],
    unanswered: [u64; PROXIES.len()],
}

#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    count: u64,
    reached_at: Option<MonoTime>,
}

struct Limit {
    code: &'static str,
    gauge: Gauge,
    /// The effect and the remedy.
    text: &'static str,
}

/// How to tell that a limit is reached.
enum Gauge {
    /// A counter rises.
    Counter(fn(&Driver) -> u64),
    /// A table is full.
    Full(fn(&Driver) -> bool),
    /// A table says when it last had no room.
    Time(fn(&Driver) -> Option<MonoTime>),
}

impl Driver {
    /// Samples all limits and updates their notices.
    pub(super) fn check_limits(&mut self, now: MonoTime) {
        let mut samples = self.limits.samples;
        let mut notices = Vec::new();
        for (limit, sample) in LIMITS.iter().zip(&mut samples) {
            let reached_at = match limit.gauge {
                Gauge::Counter(read) => has_risen(&mut sample.count, read(self)).then_some(now),
                Gauge::Full(is_full) => is_full(self).then_some(now),
                Gauge::Time(read) => read(self),
            };
            sample.reached_at = reached_at.or(sample.reached_at);
            if sample.reached_at.is_some_and(|at| now.since(at) < SHOWN_FOR) {
                notices.push(notice(limit.code, limit.text.to_owned()));
            }
        }
        self.limits.samples = samples;
        self.engine.notices.update(Source::Limits, notices, now);
        self.check_proxies(now);
    }

    /// Marks the proxies that may have forwarded a call without a decision.
    fn check_proxies(&mut self, now: MonoTime) {
        let counters = &self.engine.counters;
        for (proxy, before) in PROXIES.into_iter().zip(&mut self.limits.unanswered) {
            // The sender of a refused connection is unknown, so it counts against each proxy that uses HTTP.
            let refused = if proxy == ProxyKind::HaProxy { 0 } else { counters.http_connections_refused.value() };
            if has_risen(before, refused + counters.unanswered(proxy).value()) {
                self.proxies.turned_away(now, proxy);
            }
        }
    }
}

fn has_risen(before: &mut u64, now: u64) -> bool {
    std::mem::replace(before, now) < now
}

fn sum<const N: usize>(counts: [&Count; N]) -> u64 {
    counts.into_iter().map(Count::value).sum()
}

const PROXIES: [ProxyKind; 3] = [ProxyKind::HaProxy, ProxyKind::Envoy, ProxyKind::Nginx];

/// How long a notice stays after its limit was last reached.
const SHOWN_FOR: Duration = Duration::from_secs(60);

/// Limits that leave calls unprotected come first.
const LIMITS: [Limit; 22] = [
    Limit {
        code: "limit_untracked_calls",
        gauge: Gauge::Counter(|driver| driver.engine.registry.untracked()),
        text: "calls are allowed without a breaker, because the service table or the permit table is full",
    },
    Limit {
        code: "limit_rate_limits",
        gauge: Gauge::Time(|driver| driver.engine.services().rate_limits.full_at()),
        text: "too many names with a rate_limit are in use, so calls to further ones are not limited; set it on fewer \
               names or patterns",
    },
    Limit {
        code: "limit_services",
        gauge: Gauge::Full(|driver| driver.engine.services().tracked() >= SERVICES_MAX),
        text: "the service table is full, so each new name evicts an idle service and its statistics; check for \
               names that contain request or user ids",
    },
    Limit {
        code: "limit_permits",
        gauge: Gauge::Full(|driver| !driver.engine.registry.permits().has_room(PERMITS_MAX)),
        text: "the permit table is full; an application acquires permits without reporting outcomes",
    },
    Limit {
        code: "limit_connections",
        gauge: Gauge::Counter(|driver| driver.engine.counters.connections_refused_full.value()),
        text: "the socket refuses connections, and those applications call without protection; use one client for \
               each process, or raise a low hard limit of open files",
    },
    Limit {
        code: "limit_open_files",
        gauge: Gauge::Counter(|driver| {
            sum([&driver.engine.counters.server_accept_errors, &driver.engine.counters.http_accept_errors])
        }),
        text: "connections cannot be accepted; raise the agent's limit of open files (LimitNOFILE)",
    },
    Limit {
        code: "limit_mailbox",
        gauge: Gauge::Counter(|driver| driver.engine.counters.server_answers_busy.value()),
        text: "the agent is overloaded and answers busy, so calls are allowed without protection; check the host's CPU",
    },
    Limit {
        code: "limit_proxy_questions",
        gauge: Gauge::Counter(|driver| sum(PROXIES.map(|proxy| driver.engine.counters.unanswered(proxy)))),
        text: "a proxy's requests get no decision, so it forwards those calls; check the names that HAProxy sends, \
               what else connects to the agent check port, and that the agent can write nginx's directory",
    },
    Limit {
        code: "limit_proxy_logs",
        gauge: Gauge::Counter(|driver| driver.engine.counters.proxy_logs_dropped.value()),
        text: "a proxy reports more outcomes than the agent can process, so some are not counted",
    },
    Limit {
        code: "limit_http_connections",
        gauge: Gauge::Counter(|driver| {
            sum([&driver.engine.counters.http_connections_evicted, &driver.engine.counters.http_connections_refused])
        }),
        text: "HTTP is at its connection limit, so a new connection closes an idle one, or is refused if none is \
               idle; look for a client that leaks connections, and check the limit of open files",
    },
    Limit {
        code: "limit_http_requests",
        gauge: Gauge::Counter(|driver| driver.engine.counters.http_requests_refused.value()),
        text: "too many HTTP reads or commands run at once, so some get 503; decisions are not affected",
    },
    Limit {
        code: "limit_http_streams",
        gauge: Gauge::Counter(|driver| driver.engine.counters.http_streams_refused.value()),
        text: "too many event streams are open, so new ones get 503; decisions are not affected",
    },
    Limit {
        code: "limit_slow_clients",
        gauge: Gauge::Counter(|driver| {
            let counters = &driver.engine.counters;
            sum([
                &counters.http_slow_clients_closed,
                &counters.connections_cut_off_slow,
                &counters.answers_lost,
                &counters.events_missed,
            ])
        }),
        text: "clients that send or read too slowly were disconnected, or missed events",
    },
    Limit {
        code: "limit_users",
        gauge: Gauge::Counter(|driver| driver.engine.registry.unisolated()),
        text: "more than eight users call one service, so one user's failures can get another's calls rejected",
    },
    Limit {
        code: "limit_calls_in_flight",
        gauge: Gauge::Full(|driver| driver.in_flight.is_full() || driver.waiting.is_full()),
        text: "clients report more calls in flight than the agent tracks, so the counts are too low",
    },
    Limit {
        code: "limit_instances",
        gauge: Gauge::Time(|driver| driver.instances.limited_at),
        text: "balancers use more instances than the agent tracks, so some keep their full weight when they fail; \
               check for instance names that contain request ids",
    },
    Limit {
        code: "limit_health_checks",
        gauge: Gauge::Full(|driver| driver.engine.config.health_checks_skipped() > 0),
        text: "the configuration has more health checks than an agent runs, so the last ones are skipped",
    },
    Limit {
        code: "limit_pings",
        gauge: Gauge::Counter(|driver| driver.engine.counters.health_checks_delayed.value()),
        text: "too many health checks run at once, so some are delayed; raise their interval or lower their timeout",
    },
    Limit {
        code: "limit_digests",
        gauge: Gauge::Full(|driver| driver.engine.outlets.published.borrow().digests.len() >= DIGESTS_MAX),
        text: "more services are failing than this host can publish, so peers do not learn of some",
    },
    Limit {
        code: "limit_peers",
        gauge: Gauge::Counter(|driver| {
            let counters = &driver.engine.counters;
            driver.engine.registry.peers().dropped() + sum([&counters.gossip_beyond_limits, &counters.seal_renewals])
        }),
        text: "there are more peers or peer reports than the agent keeps, so some are ignored; split the cluster",
    },
    Limit {
        code: "limit_gossip",
        gauge: Gauge::Counter(|driver| {
            let counters = &driver.engine.counters;
            let overflowed = driver.datagrams.as_ref().map_or(0, |socket| socket.overflowed());
            overflowed
                + sum([
                    &counters.alerts_lost,
                    &counters.gossip_alerts_overflowed,
                    &counters.gossip_inbox_full,
                    &counters.gossip_unpublished,
                    &counters.seal_oversized_messages,
                ])
        }),
        text: "gossip messages were dropped at a queue or size limit, so hosts learn of failures later",
    },
    Limit {
        code: "limit_log",
        gauge: Gauge::Counter(|_| LOG_LINES_DROPPED.value()),
        text: "log lines were dropped, because the reader of standard error is too slow",
    },
];
