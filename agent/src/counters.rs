//! Everything that the agent counts. One set is shared by the driver, the socket, gossip and the seal.
//!
//! A field's name is the name that status and Prometheus show, and its doc comment is the metric's HELP text. Counts
//! only grow until the agent restarts. They are relaxed atomics, because nothing is ordered by them.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::core::proxy::ProxyKind;

/// Log lines dropped because the queue was full. The log belongs to the process, not to one agent.
pub static LOG_LINES_DROPPED: Count = Count(AtomicU64::new(0));

#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    pub fn one(&self) {
        self.add(1);
    }

    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    /// For a count that is a maximum.
    pub fn raise_to(&self, size: usize) {
        self.0.fetch_max(size as u64, Ordering::Relaxed);
    }

    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Declares the counters. `fine / n => name` is added up in a finer unit than it is shown in.
macro_rules! counters {
    (
        counted { $($(#[doc = $help:literal])+ $name:ident,)* }
        scaled { $($(#[doc = $scaled_help:literal])+ $fine:ident / $by:literal => $shown:ident,)* }
        sampled { $($(#[doc = $sampled_help:literal])+ $sampled:ident,)* }
    ) => {
        #[derive(Debug, Default)]
        pub struct Counters {
            $($(#[doc = $help])+ pub $name: Count,)*
            $($(#[doc = $scaled_help])+ pub $fine: Count,)*
        }

        /// Counts that the core or the operating system keeps. They are read for each status.
        #[derive(Clone, Copy, Debug, Default)]
        pub struct Sampled {
            $($(#[doc = $sampled_help])+ pub $sampled: u64,)*
        }

        impl Counters {
            /// Every count with its name.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($name), self.$name.value()),)* $((stringify!($shown), self.$fine.value() / $by),)*].into_iter()
            }
        }

        impl Sampled {
            /// Every count with its name.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($sampled), self.$sampled),)*].into_iter()
            }
        }

        /// Returns the description of the counter that is shown under this name.
        pub fn help(name: &str) -> Option<&'static str> {
            let help = match name {
                $(stringify!($name) => concat!($($help),+),)*
                $(stringify!($shown) => concat!($($scaled_help),+),)*
                $(stringify!($sampled) => concat!($($sampled_help),+),)*
                _ => return None,
            };
            Some(help.trim_start())
        }
    };
}

counters! {
    counted {
        /// Requests that the agent handled, from its socket and from HTTP.
        requests,
        /// Calls that were allowed, by the agent or from its shared memory page.
        calls_granted,
        /// Calls that were rejected, by the agent, from its shared memory page or by a proxy.
        calls_rejected,
        /// Calls that got no decision because the service name is invalid or not admitted by unknown_services.
        calls_unserved,
        /// Call outcomes that clients and proxies reported.
        outcomes_reported,
        /// Reported outcomes that no breaker used, for example because its state had changed meanwhile.
        outcomes_dropped,
        /// Reports for a permit that was unknown, already used or expired.
        permits_unknown,
        /// State changes of all breakers.
        transitions,
        /// Times that a breaker under a metrics-only override would have tripped.
        conditions_exceeded,
        /// Changes of the share of traffic that a ramp allows.
        shares_changed,
        /// Events that were not delivered because a watching client read too slowly.
        events_missed,
        /// Responses that were dropped because a client's queue was full.
        answers_lost,
        /// Urgent messages, which report failures, that were queued for peers.
        alerts_raised,
        /// Urgent messages that were dropped because the queue was full.
        alerts_lost,
        /// Urgent messages from peers that the agent processed.
        alerts_heard,
        /// Total age of the gossip alerts from peers at the time they were processed.
        alerts_heard_age_us,
        /// Failure reports from peers that the agent processed, including gossip alerts.
        testimonies_heard,
        /// Times that this host became isolated: fewer than half of its peers were reachable.
        became_deaf,
        /// Times that this host became an outlier: calls failed here but succeeded elsewhere.
        became_sick,
        /// Cluster-wide trips that this host detected first.
        openings_started,
        /// Cluster-wide trips that this host detected after another host.
        openings_joined,
        /// Cluster-wide trips that this host took over from its peers.
        openings_adopted,
        /// Probe calls that this host allowed on behalf of the cluster.
        probes_claimed,
        /// Health checks that this host completed.
        health_checks,
        /// Completed health checks that failed.
        health_checks_failed,
        /// Health checks that this host could not start. They do not count as completed.
        health_checks_not_started,
        /// Health checks that were postponed because too many were running.
        health_checks_delayed,
        /// Warnings raised because a service was slower or failed more than its baseline, or exceeded a latency limit.
        warnings,

        /// Socket connections accepted, including those then refused at the limit.
        connections_accepted,
        /// Socket connections refused because the connection limit was reached.
        connections_refused_full,
        /// Errors when accepting a socket connection, usually for lack of file descriptors.
        server_accept_errors,
        /// Socket connections closed because they did not begin with a valid handshake.
        connections_bad_hello,
        /// Socket connections closed because the handshake timed out.
        connections_hello_timeout,
        /// Socket connections refused because the client supports none of the agent's protocol versions.
        connections_no_common_version,
        /// Socket connections closed because of an oversized or invalid frame.
        connections_malformed,
        /// Socket connections closed by the idle timeout.
        connections_closed_idle,
        /// Socket connections closed because the client did not read its responses.
        connections_cut_off_slow,
        /// Socket requests that got a busy response because the agent was overloaded.
        server_answers_busy,
        /// Responses replaced by an error because they did not fit in a frame.
        server_answers_too_large,
        /// Socket connections closed by a panic in the agent. Any increase is a bug.
        server_sessions_panicked,

        /// Idle HTTP connections closed to make room for a new one.
        http_connections_evicted,
        /// HTTP connections refused because the limit was reached and none was idle.
        http_connections_refused,
        /// Errors when accepting an HTTP connection.
        http_accept_errors,
        /// HTTP connections closed because the client sent or read too slowly.
        http_slow_clients_closed,
        /// HTTP reads and commands that got status 503 because too many were in progress.
        http_requests_refused,
        /// HTTP event streams that got status 503 because too many were open.
        http_streams_refused,
        /// Queries from Envoy that got no decision.
        envoy_unanswered,
        /// Queries from nginx that got no decision, and failures to write its gate files.
        nginx_unanswered,
        /// Agent checks from HAProxy that got no decision.
        haproxy_unanswered,
        /// Calls, log requests or statistics polls of proxies that were dropped or truncated at a limit.
        proxy_logs_dropped,

        /// Size of the largest failure digest sent, including its names and before base64 encoding.
        gossip_digest_bytes_max,
        /// Times that the gossip task failed and was restarted.
        gossip_deaths,
        /// Times that another agent used this node id with an equal or higher incarnation.
        gossip_name_clashes,
        /// Values that this host published to its peers or deleted.
        gossip_writes,
        /// Failing services that were not published to peers because of the limit on digests.
        gossip_unpublished,
        /// Authenticated membership messages that could not be decoded.
        gossip_unreadable,
        /// Authenticated membership messages dropped because their queue was full.
        gossip_inbox_full,
        /// Values from peers that had an invalid format.
        gossip_malformed_values,
        /// Values from peers that were older than a value received earlier.
        gossip_stale_values,
        /// Peers, or failure digests of a peer, that were dropped at a limit.
        gossip_beyond_limits,
        /// Urgent messages that this host sent, including the peer reports that it attached as evidence.
        gossip_alerts_sent,
        /// Urgent messages received from peers, including duplicates.
        gossip_alerts_received,
        /// Received gossip alerts that were relayed to other peers.
        gossip_alerts_relayed,
        /// Urgent messages that were not sent or relayed because they were redundant.
        gossip_alerts_suppressed,
        /// Urgent messages dropped at any limit, including the routine rate limit on isolated failures.
        gossip_alerts_dropped,
        /// Urgent messages dropped at a queue or size limit.
        gossip_alerts_overflowed,
        /// Urgent messages that were not sent or relayed because they had waited too long.
        gossip_alerts_late,
        /// Received gossip alerts that were invalid or belonged to another cluster.
        gossip_alerts_malformed,
        /// Datagrams of gossip alerts that were sent.
        gossip_alert_datagrams_sent,
        /// Greetings sent to peers, so that they accept the first gossip alert from this host.
        gossip_greetings,
        /// Times that the agent found that it had been paused, and discarded the gossip received meanwhile.
        gossip_away,
        /// Gossip messages discarded because they arrived while the agent was paused.
        gossip_away_dropped,
        /// Membership messages that were not sent while the agent caught up after a pause.
        gossip_away_unsent,
        /// Times that the member list became too full for all running hosts.
        gossip_size_alarms,
        /// Superseded or unreachable incarnations evicted from a full member list.
        gossip_members_evicted,

        /// Gossip datagrams sent.
        seal_sent,
        /// Bytes of gossip sent.
        seal_sent_bytes,
        /// Gossip datagrams that could not be sent because of a socket error.
        seal_send_errors,
        /// Gossip messages that were not sent because they exceeded the size limit.
        seal_oversized_messages,
        /// Datagrams received on the gossip port, valid or not.
        seal_received,
        /// Bytes received on the gossip port.
        seal_received_bytes,
        /// Socket errors when receiving gossip.
        seal_receive_errors,
        /// Received datagrams that were authentic, new and addressed to the current boot id.
        seal_accepted,
        /// Datagrams dropped because they were too short.
        seal_truncated,
        /// Datagrams dropped because they were too long.
        seal_oversized,
        /// Datagrams dropped because they failed authentication or were not gossip.
        seal_forged,
        /// Datagrams dropped because they were encrypted with a key that is not in the keyring.
        seal_wrong_key,
        /// Authentic datagrams dropped because they had an unknown version or an invalid part.
        seal_malformed,
        /// Datagrams dropped because they were duplicates, too old to check, or sent by this agent.
        seal_replayed,
        /// Datagrams dropped because they were not addressed to the current boot id, which is normal after a restart.
        seal_stale_boot,
        /// Datagrams dropped because their message type is unknown to this version.
        seal_unknown_plane,
        /// Datagrams from or to a non-loopback address that were dropped because there is no keyring.
        seal_non_loopback,
        /// Missing fragments of gossip messages whose reassembly was abandoned.
        seal_parts_lost,
        /// Replies that told a peer the current boot id.
        seal_hellos_sent,
        /// Replies with the current boot id that were omitted because of a rate limit.
        seal_hellos_withheld,
        /// Times that the agent chose a new boot id because its table of senders was full.
        seal_renewals,
    }
    scaled {
        /// Total time spent handling requests and messages from peers.
        requests_ns / 1_000 => requests_us,
        /// Estimated number of rejected calls that would have failed.
        failures_spared_ppm / 1_000_000 => failures_spared,
    }
    sampled {
        /// Calls that were allowed or reported without a breaker, because the service or permit table was full.
        calls_untracked,
        /// Permits that are granted and have no outcome yet.
        permits_out,
        /// Failure reports from peers that were dropped at a limit or were invalid.
        testimonies_dropped,
        /// Gossip datagrams that the operating system dropped because the receive buffer was full.
        gossip_overflowed,
    }
}

impl Counters {
    /// Counts an alert that was lost to a queue or size limit.
    pub fn alert_overflowed(&self) {
        self.gossip_alerts_dropped.one();
        self.gossip_alerts_overflowed.one();
    }

    /// The count of a proxy's questions that got no decision.
    pub fn unanswered(&self, proxy: ProxyKind) -> &Count {
        match proxy {
            ProxyKind::Envoy => &self.envoy_unanswered,
            ProxyKind::Nginx => &self.nginx_unanswered,
            ProxyKind::HaProxy => &self.haproxy_unanswered,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_add_up_before_they_are_rounded() {
        let counters = Counters::default();
        (0..5).for_each(|_| counters.failures_spared_ppm.add(500_000));
        counters.server_answers_busy.one();
        let counted: Vec<_> = counters.iter().filter(|(_, count)| *count > 0).collect();
        assert_eq!(counted, [("server_answers_busy", 1), ("failures_spared", 2)]);
    }

    #[test]
    fn every_counter_has_its_own_help_on_one_line() {
        let (counters, sampled) = (Counters::default(), Sampled::default());
        let mut seen = std::collections::BTreeSet::new();
        for (name, _) in counters.iter().chain(sampled.iter()) {
            let text = help(name).unwrap();
            assert!(text.starts_with(char::is_uppercase) && text.ends_with('.'), "{name}: {text}");
            // The OpenMetrics encoder does not escape HELP texts.
            assert!(!text.contains(['\n', '"', '\\']) && seen.insert(text), "{name}: {text}");
        }
        assert_eq!(help("requests_ns"), None, "it is shown as requests_us");
    }
}
