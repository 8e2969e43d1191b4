//! Copies follow the live hosts.

use breaker_client::wire::{Cost, Incident, IncidentReport};

use super::*;

fn at(seconds: u64) -> MonoTime {
    MonoTime::from_millis(seconds * 1_000)
}

/// An incident of host 0 that began at second `began`, as recorded at second `now`.
fn copy(began: u64, now: u64, lasted_ms: Option<u64>) -> IncidentCopy {
    let (service, ago_ms) = ("pay".into(), (now - began) * 1_000);
    let incident =
        Incident { service, ago_ms, noticed_by: None, noticed_ms: None, lasted_ms, recovered: true, hosts: 1 };
    let report = IncidentReport { incident, first_cause: None, cost: Cost::default() };
    let incident = HostIncident { undetected_ms: 1, ..HostIncident::from(report) };
    IncidentCopy { host: "0".into(), incarnation: 1, uptime_ms: now * 1_000, began_unix_ms: 0, age_ms: 0, incident }
}

/// Lets each host make its offers. Returns the number of messages.
fn exchange(hosts: &mut BTreeMap<u16, Copies>, now: MonoTime, is_lost: bool) -> usize {
    let names: BTreeMap<u16, String> = hosts.keys().map(|port| (*port, port.to_string())).collect();
    let mut messages = 0;
    for sender in names.keys() {
        let live = names.iter().map(|(port, host)| Carrier {
            host,
            incarnation: 1,
            address: (port != sender).then(|| ([127, 0, 0, 1], *port).into()),
        });
        for (address, offered) in hosts.get_mut(sender).unwrap().offers(now, live) {
            messages += 1;
            for (number, copy) in offered.into_iter().filter(|_| !is_lost) {
                hosts.get_mut(&address.port()).unwrap().store(now, copy);
                hosts.get_mut(sender).unwrap().confirm(address, 1, &[number]);
            }
        }
    }
    messages
}

#[test]
fn an_incident_outlives_many_replacements_on_two_hosts() {
    for size in [2, 3, 12] {
        let mut hosts: BTreeMap<u16, Copies> = (0..size).map(|port| (port, Copies::default())).collect();
        hosts.get_mut(&0).unwrap().store(at(0), copy(0, 0, Some(0)));
        for second in 0..400 {
            if second % 5 == 4 && second < 300 {
                let (oldest, _) = hosts.pop_first().unwrap();
                hosts.insert(oldest + size, Copies::default());
            }
            let messages = exchange(&mut hosts, at(second), second % 2 == 0);
            assert!(second < 310 || messages == 0);
        }
        let kept: Vec<_> = hosts.values().flat_map(|copies| copies.newest(at(400), |_| true)).collect();
        assert_eq!(Vec::from_iter(kept.iter().map(IncidentCopy::began_ago_ms)), [400_000; CARRIERS]);
    }
}

#[test]
fn a_delayed_copy_does_not_replace_a_later_one() {
    let (ongoing, ended, next) = (copy(5, 6, None).aged(3_000), copy(5, 9, Some(500)), copy(6, 9, None));
    let mut copies = Copies::default();
    [&ended, &ongoing, &next].into_iter().for_each(|copy| copies.store(at(9), copy.clone()));
    assert_eq!(copies.newest(at(9), |_| true), [next, ended.clone()]);
    let restarted = IncidentCopy { incarnation: 2, uptime_ms: 1, ..ended.aged(40) };
    assert_eq!(distinct(vec![ongoing, restarted.clone(), ended])["0"], [restarted]);
}

#[test]
fn the_copies_of_retired_instances_make_room_first() {
    let mut copies = Copies::default();
    for second in 0..530 {
        let mut copy = copy(second, second, Some(0));
        copy.incident.is_retired = second > 0;
        copies.store(at(second), copy);
    }
    assert_eq!(copies.newest(at(530), |copy| !copy.incident.is_retired).len(), 1);
}

#[test]
fn copies_are_bounded_in_number_and_age() {
    let mut copies = Copies::default();
    (0..600).for_each(|second| copies.store(at(second), copy(second, second, Some(0))));
    let kept = copies.newest(at(599), |_| true);
    assert_eq!((kept.len(), kept[0].began_ago_ms()), (COPIES_MAX, 0));
    let alone = Carrier { host: "0", incarnation: 1, address: None };
    copies.offers(at(598 + KEPT_MS / 1_000), std::iter::once(alone));
    assert_eq!(copies.entries.len(), 1);
}
