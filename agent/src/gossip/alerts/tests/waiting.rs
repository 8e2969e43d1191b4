//! Alerts that were delayed in the channel from the driver, or by the budget.

use super::*;

fn ages(sent: &[OutgoingAlerts]) -> BTreeSet<(HostId, Duration)> {
    sent.iter().flat_map(read).map(|told| (told.peer_report.host, told.peer_report.age)).collect()
}

#[test]
fn our_own_news_is_as_much_older_as_it_waited_for_gossip() {
    let mut me = Host::with_peers(20);
    let alert = Alert { urgency: Urgency::Trip, digest: open("pay", 1, 3) };
    let waited = Duration::from_millis(1_234);
    me.alerts.push(alert, waited, me.now);
    assert_eq!(ages(&me.sent_within(0)), [(host(0), waited)].into());
}

#[test]
fn alerts_over_three_seconds_in_the_channel_are_dropped_and_counted() {
    for urgency in [Urgency::Trip, Urgency::Failing, Urgency::Lone] {
        for (waited, late) in [(WAIT_MAX, 0), (WAIT_MAX + Duration::from_nanos(1), 1)] {
            let mut me = Host::with_peers(20);
            let alert = Alert { urgency, digest: open("pay", 1, 3) };
            me.alerts.push(alert, waited, me.now);
            assert_eq!((me.sent_within(10).is_empty(), me.counted("s_late")), (late == 1, late), "{urgency:?}");
        }
    }
}

/// The process does not run while something is gathered.
#[test]
fn alerts_over_three_seconds_in_the_queue_are_dropped_and_counted() {
    for (waited, late) in [(WAIT_MAX, 0), (WAIT_MAX + Duration::from_nanos(1), 1)] {
        let mut me = Host::with_peers(20);
        me.push(Urgency::Failing, failing("a", 1));
        me.sent_within(0);
        me.push(Urgency::Failing, failing("b", 2));
        me.receive(4, &[told_of(5, failing("b", 3))]);
        me.now = me.now + waited;
        let sent = me.alerts.send(me.now, &mut me.rng);
        assert_eq!((sent.is_empty(), me.counted("s_late")), (late == 1, 2 * late));
        assert_eq!(me.alerts.next_at(), None, "nothing waits any more");
        if late == 0 {
            let heard = Duration::from_millis(3) + waited;
            assert_eq!(ages(&sent), [(host(0), waited), (host(5), heard)].into());
        }
    }
}
