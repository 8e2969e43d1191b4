//! Everything that the agent counts. One set is shared by the driver, the socket, gossip and the seal.
//!
//! A field's name is the name that status and Prometheus show. Counts only grow until the agent restarts. They are
//! relaxed atomics, because nothing is ordered by them.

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
    ($($(#[$meaning:meta])* $name:ident,)* ; $($(#[$doc:meta])* $fine:ident / $by:literal => $shown:ident,)*) => {
        #[derive(Debug, Default)]
        pub struct Counters {
            $($(#[$meaning])* pub $name: Count,)*
            $($(#[$doc])* pub $fine: Count,)*
        }

        impl Counters {
            /// Every count with its name.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($name), self.$name.value()),)* $((stringify!($shown), self.$fine.value() / $by),)*].into_iter()
            }
        }
    };
}

counters! {
    requests,
    alerts_heard,
    calls_granted,
    calls_rejected,
    outcomes_reported,
    outcomes_dropped,
    permits_unknown,
    transitions,
    conditions_exceeded,
    shares_changed,
    events_missed,
    answers_lost,
    alerts_raised,
    /// Alerts that found gossip's queue full.
    alerts_lost,
    testimonies_heard,
    became_deaf,
    became_sick,
    openings_started,
    openings_joined,
    openings_adopted,
    probes_claimed,
    health_checks,
    health_checks_failed,
    /// Pings that this host could not send. They are not counted in `health_checks`.
    health_checks_not_started,
    /// Pings postponed because too many were running.
    health_checks_delayed,
    warnings,
    /// The sum of the ages of the alerts heard.
    alerts_heard_age_us,

    /// Connections accepted, including those then refused at the limit.
    connections_accepted,
    /// Connections refused because the limit was reached.
    connections_refused_full,
    /// Times that accepting a connection failed (out of file descriptors, mostly).
    server_accept_errors,
    /// Connections that did not open with the bytes of our hello.
    connections_bad_hello,
    /// Connections that did not finish their hello in time.
    connections_hello_timeout,
    /// Connections that share no version of the protocol with us.
    connections_no_common_version,
    /// Connections closed for a frame that was too large or no request.
    connections_malformed,
    /// Connections closed by the idle timeout.
    connections_closed_idle,
    /// Connections cut off because the client did not read its answers.
    connections_cut_off_slow,
    /// Requests answered `busy` because the driver was behind.
    server_answers_busy,
    /// Answers replaced by a failure because they did not fit in a frame.
    server_answers_too_large,
    server_sessions_panicked,

    /// HTTP connections closed to make room for a new one.
    http_connections_evicted,
    /// HTTP connections refused because all others were busy.
    http_connections_refused,
    /// Times that accepting an HTTP connection failed.
    http_accept_errors,
    /// HTTP connections closed because the client was too slow to send or to read.
    http_slow_clients_closed,
    /// Reads and commands answered 503 because too many of their kind were running.
    http_requests_refused,
    http_streams_refused,
    /// Questions of a proxy that got no decision.
    envoy_unanswered,
    nginx_unanswered,
    haproxy_unanswered,
    /// Calls, log requests or polls of statistics that a limit dropped or cut short.
    proxy_logs_dropped,

    /// Size of the largest failure digest sent, including the service name and, in an alert, the host name. On the
    /// state plane it is measured before base64.
    gossip_digest_bytes_max,
    /// Times gossip died and was started again.
    gossip_deaths,
    /// Times another agent used our node id with an equal or higher incarnation.
    gossip_name_clashes,
    /// Values written for peers to read, and deleted.
    gossip_writes,
    /// Services left out because more are in trouble than may be published.
    gossip_unpublished,
    /// Authentic messages that chitchat cannot decode.
    gossip_unreadable,
    /// Authentic messages dropped because chitchat was behind.
    gossip_inbox_full,
    /// Values from peers that do not have the format their key requires.
    gossip_malformed_values,
    /// Values of peers older than what was heard before.
    gossip_stale_values,
    /// Peers, or failure digests of a peer, dropped at a limit.
    gossip_beyond_limits,
    /// Our testimonies, and the evidence they were judged by, pushed to peers.
    gossip_alerts_sent,
    /// Testimonies that peers pushed here, new or not.
    gossip_alerts_received,
    /// Of these, passed on.
    gossip_alerts_relayed,
    /// Not pushed or relayed because redundant: the service is known to be refused, or just one more host joined.
    gossip_alerts_suppressed,
    /// Lost to a limit: the queue, the budget of lone failures, the length of an entry, the driver's mailbox.
    gossip_alerts_dropped,
    /// Of these, all but the lone failures over their budget, which are routine.
    gossip_alerts_overflowed,
    /// Alerts not pushed or relayed because they had waited too long.
    gossip_alerts_late,
    /// Testimonies that are invalid or belong to another cluster.
    gossip_alerts_malformed,
    /// Datagrams of alerts sent.
    gossip_alert_datagrams_sent,
    /// Peers greeted, so that the first alert to them is used when it arrives.
    gossip_greetings,
    /// Times this agent was paused and dropped everything that arrived meanwhile.
    gossip_away,
    /// Messages dropped because they arrived while this agent was paused.
    gossip_away_dropped,
    /// Messages not sent because chitchat was catching up on the rounds it missed during a pause.
    gossip_away_unsent,
    /// Times the member list became too full for all running hosts.
    gossip_size_alarms,
    /// Superseded or silent incarnations evicted from a full member list.
    gossip_members_evicted,

    /// Datagrams handed to the socket.
    seal_sent,
    seal_sent_bytes,
    /// Datagrams the socket would not take.
    seal_send_errors,
    /// Messages not sent because they are longer than allowed.
    seal_oversized_messages,
    /// Datagrams received, valid or not.
    seal_received,
    seal_received_bytes,
    /// Errors of the socket while receiving.
    seal_receive_errors,
    /// Authentic, new and addressed to the current boot id.
    seal_accepted,
    /// Too short to hold anything.
    seal_truncated,
    /// Longer than any of ours.
    seal_oversized,
    /// Not sealed with the key they name, or not of our format at all.
    seal_forged,
    /// Sealed with a key that is not in the keyring.
    seal_wrong_key,
    /// Authentic but unreadable: from another version, or with an invalid part.
    seal_malformed,
    /// Duplicates, datagrams too old to check, and our own reflected back.
    seal_replayed,
    /// Addressed to another boot id of this agent, or to none yet.
    seal_stale_boot,
    /// For a plane this agent does not know.
    seal_unknown_plane,
    /// From or to an address beyond loopback, without a key.
    seal_non_loopback,
    /// Missing parts of messages whose reassembly was abandoned.
    seal_parts_lost,
    /// Answers to a stale boot id, so that its sender learns the present one.
    seal_hellos_sent,
    /// Stale boot ids left unanswered because there were too many.
    seal_hellos_withheld,
    /// New boot ids taken because the table of senders was full.
    seal_renewals,
    ;
    /// Time that the driver spent on its mail.
    requests_ns / 1_000 => requests_us,
    /// Refused calls that would have failed.
    failures_spared_ppm / 1_000_000 => failures_spared,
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
}
