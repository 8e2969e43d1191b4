//! Alerts that are suppressed because the service has already tripped: our own failures while we are in the cluster
//! trip, and peers' failures once the cluster trip has settled.

use super::*;

/// Whether a peer's report that arrives after `later` is relayed.
fn passes_on(mut me: Host, later: Duration) -> bool {
    me.sent_within(later.as_millis().try_into().unwrap());
    assert_eq!(me.receive(4, &[told_of(5, failing("pay", 1))]), ["host-5 pay"], "the driver is always told");
    let (sent, suppressed) = (me.sent_within(10), me.counted("s_suppressed"));
    assert_eq!(sent.len() == FAN_OUT_REPORT, suppressed == 0);
    assert_eq!(sent.is_empty(), suppressed == 1);
    suppressed == 0
}

/// A host that has just received a trip update.
fn told_of_a_trip() -> Host {
    let mut me = Host::with_peers(20);
    me.receive(3, &[told_of(3, open("pay", 1, 3))]);
    me
}

/// A host that has just entered a cluster trip.
fn in_a_cluster_trip() -> Host {
    let mut me = Host::with_peers(20);
    me.push(Urgency::Trip, open("pay", 1, 3));
    me
}

#[test]
fn own_failures_are_suppressed_during_our_cluster_trip() {
    let mut me = Host::with_peers(20);
    me.alerts.published(&[open("published", 1, 3)].into_iter().collect());
    me.push(Urgency::Trip, open("pushed", 2, 3));
    me.receive(3, &[told_of(3, open("heard", 1, 3))]);
    me.sent_within(100);
    for name in ["published", "pushed"] {
        me.push(Urgency::Failing, failing(name, 3));
        assert_eq!(me.sent_within(10), [], "{name}");
    }
    for (name, urgency) in [("heard", Urgency::Failing), ("heard", Urgency::Lone)] {
        me.push(urgency, failing(name, 4));
        assert_eq!(me.sent_within(10).len(), FAN_OUT_REPORT, "this host did not join, and says what it sees");
    }
    assert_eq!(me.counted("s_suppressed"), 2);
    for name in ["published", "pushed"] {
        me.push(Urgency::Failing, failing(name, 5));
        assert_eq!(me.sent_within(10).len(), FAN_OUT_REPORT, "the digest before this one said it is closed: {name}");
    }
}

#[test]
fn with_what_is_published_our_own_failures_are_left_unsaid_and_told_again() {
    let mut me = Host::with_peers(20);
    for sequence in 0..3 {
        me.alerts.published(&[open("pay", 10 * sequence + 1, 3)].into_iter().collect());
        me.push(Urgency::Failing, open("pay", 10 * sequence + 2, 3));
        me.push(Urgency::Lone, open("pay", 10 * sequence + 3, 3));
        assert_eq!(me.sent_within(10), []);
        me.alerts.published(&Published::default());
        me.push(Urgency::Failing, failing("pay", 10 * sequence + 4));
        assert_eq!(me.sent_within(10).len(), FAN_OUT_REPORT);
    }
    assert_eq!(me.counted("s_suppressed"), 6);
}

#[test]
fn peer_reports_are_suppressed_while_a_trip_is_settled_and_fresh() {
    for (later, expected) in [(0, true), (499, true), (500, false), (1_999, false), (2_000, true)] {
        assert_eq!(passes_on(told_of_a_trip(), Duration::from_millis(later)), expected, "{later} ms later");
    }
}

#[test]
fn a_participant_suppresses_reports_for_the_whole_settled_trip() {
    for (later, expected) in [(0, true), (499, true), (500, false), (2_000, false), (3_600_000, false)] {
        assert_eq!(passes_on(in_a_cluster_trip(), Duration::from_millis(later)), expected, "{later} ms later");
    }
    let mut me = in_a_cluster_trip();
    me.alerts.published(&Published::default());
    assert!(passes_on(me, TRIP_FRESH), "we are in it no more");
}

#[test]
fn each_new_phase_except_closed_restarts_the_settling_time() {
    let then = |phase| {
        let mut me = told_of_a_trip();
        me.sent_within(1_000);
        me.receive(3, &[told_of(3, cluster_trip("pay", 2, 3, phase, Probes::default()))]);
        assert_eq!(me.sent_within(0).len(), FAN_OUT);
        me
    };
    for (phase, later, expected) in [
        (Phase::HalfOpen, 499, true),
        (Phase::HalfOpen, 500, false),
        (Phase::Closed, 0, true),
        (Phase::Closed, 500, true),
    ] {
        assert_eq!(passes_on(then(phase), Duration::from_millis(later)), expected, "{phase:?} {later} ms later");
    }
}
