//! Tests the register under any order of delivery, after absences, and at its limits.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const S: &str = "payments";

const EPOCH_MS: u64 = 1_800_000_000_000;

fn at(seconds: u64) -> MonoTime {
    MonoTime::from_millis(seconds * 1_000)
}

fn cluster_override(service: &str, host: &str, command: Command, lasting: Option<u64>) -> ClusterOverride {
    ClusterOverride {
        service: ServiceName::parse(service).unwrap(),
        number: 0,
        host: HostId::new(host),
        uid: 7,
        command,
        reason: None,
        age: Duration::ZERO,
        lasting: lasting.map(Duration::from_secs),
        is_expired: false,
        issued_ms: None,
        is_estimated: false,
        is_recursive: false,
    }
}

fn issue(overrides: &mut OverrideRegister, second: u64, cluster_override: ClusterOverride) -> ClusterOverride {
    let cluster_override = overrides.stamp(at(second), EPOCH_MS + second * 1_000, cluster_override).unwrap();
    overrides.record(at(second), cluster_override.clone());
    cluster_override
}

/// `to` fetches everything that `from` has differently.
fn pull(to: &mut OverrideRegister, from: &OverrideRegister, second: u64) {
    for first in 0..SHARDS {
        from.differences(at(second), &to.checksums(), first)
            .into_iter()
            .for_each(|state| _ = to.merge(at(second), state));
    }
}

/// Carries out the pending changes and returns them.
fn effects(overrides: &mut OverrideRegister, second: u64) -> Vec<Effect> {
    let pending = overrides.pending(at(second));
    pending.iter().for_each(|(subject, effect)| overrides.settle(subject, effect));
    pending.into_iter().map(|(_, effect)| effect).collect()
}

fn latest(overrides: &OverrideRegister, second: u64, service: &str) -> Option<ClusterOverride> {
    let subject = cluster_override(service, "a", Command::Reset, None).subject();
    overrides.shard(&subject).entries.get(&subject).map(|entry| entry.override_at(at(second)))
}

/// Names that share the shard of [`S`].
fn neighbours() -> impl Iterator<Item = String> {
    let index = |name: &str| index_of(&cluster_override(name, "a", Command::Reset, None).subject());
    (0..).map(|number| format!("s{number}")).filter(move |name| index(name) == index(S))
}

#[test]
fn all_hosts_end_with_the_latest_command_whoever_meets_whom() {
    let commands = [Command::ForceOpen, Command::Disable, Command::MetricsOnly, Command::ForceClose, Command::Reset];
    let step = (0..3_usize, 0..3_usize, prop::option::of((0..3_usize, 0..5_usize)));
    proptest!(ProptestConfig::with_cases(48), |(steps in prop::collection::vec(step, 1..16))| {
        let mut hosts = vec![OverrideRegister::default(); 3];
        let mut last = BTreeMap::new();
        for (second, (host, other, command)) in (1..).zip(steps) {
            if let Some((service, command)) = command {
                let service = format!("s{service}");
                let issued = cluster_override(&service, &format!("h{host}"), commands[command], None);
                last.insert(service, issue(&mut hosts[host], second, issued).number);
            } else {
                let other = hosts[other].clone();
                pull(&mut hosts[host], &other, second);
            }
        }
        for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
            let from = hosts[from].clone();
            pull(&mut hosts[to], &from, 99);
        }
        for host in &hosts {
            prop_assert_eq!(host.checksum(), hosts[0].checksum());
            for (service, number) in &last {
                prop_assert_eq!(latest(host, 99, service).map(|cluster_override| cluster_override.number), Some(*number));
            }
        }
    });
}

#[test]
fn new_command_outranks_known_one_despite_slow_clock() {
    let mut overrides = OverrideRegister::default();
    let first = issue(&mut overrides, 9_000, cluster_override(S, "z", Command::ForceOpen, None));
    let second = overrides.stamp(at(9_001), 5, cluster_override(S, "a", Command::ForceClose, None)).unwrap();
    assert_eq!(second.number, first.number + 1);
}

#[test]
fn a_late_host_applies_the_remaining_time_and_nothing_after_the_end() {
    let mut first = OverrideRegister::default();
    issue(&mut first, 100, cluster_override(S, "a", Command::ForceOpen, Some(60)));
    let mut late = OverrideRegister::default();
    pull(&mut late, &first, 130);
    let [Effect::Apply(applied)] = &effects(&mut late, 130)[..] else { panic!("it is in force") };
    assert_eq!(applied.local_override(at(130)).until, Some(at(160)));
    pull(&mut late, &first, 131);
    assert_eq!(effects(&mut late, 131), [], "it is applied once");

    let mut later = OverrideRegister::default();
    pull(&mut later, &first, 160);
    assert!(matches!(effects(&mut later, 160)[..], [Effect::Lift(_)]));
}

#[test]
fn a_wrong_age_neither_prolongs_an_order_nor_ends_it_for_others() {
    let mut first = OverrideRegister::default();
    let issued = issue(&mut first, 0, cluster_override(S, "a", Command::ForceOpen, Some(60)));
    let mut too_old = OverrideRegister::default();
    too_old.merge_override(at(1), ClusterOverride { age: Duration::from_secs(9_999), ..issued.clone() });
    too_old.expire(at(30));
    pull(&mut first, &too_old, 30);
    assert!(latest(&first, 30, S).unwrap().is_in_force());

    let mut too_young = OverrideRegister::default();
    too_young.merge_override(at(50), issued);
    effects(&mut too_young, 50);
    assert!(first.expire(at(62)));
    pull(&mut too_young, &first, 62);
    assert!(matches!(effects(&mut too_young, 62)[..], [Effect::Lift(_)]));
}

#[test]
fn an_old_release_only_lifts_an_override() {
    let mut first = OverrideRegister::default();
    issue(&mut first, 100, cluster_override(S, "a", Command::ForceClose, None));
    for (second, is_applied) in [(109, true), (110, false)] {
        let mut peer = OverrideRegister::default();
        pull(&mut peer, &first, second);
        assert_eq!(matches!(effects(&mut peer, second)[..], [Effect::Apply(_)]), is_applied, "{second}");
    }
}

#[test]
fn local_command_outranks_earlier_override_that_arrives_late() {
    let (mut first, mut isolated) = (OverrideRegister::default(), OverrideRegister::default());
    let opened = issue(&mut first, 10, cluster_override(S, "a", Command::ForceOpen, None));
    isolated.record_local(at(20), cluster_override(S, "b", Command::Disable, None));
    pull(&mut isolated, &first, 30);
    assert_eq!(effects(&mut isolated, 30), [Effect::Keep]);
    assert_eq!(isolated.is_applied(&opened), Some(false));
    let closed = issue(&mut first, 40, cluster_override(S, "a", Command::ForceClose, None));
    assert_eq!(isolated.is_applied(&closed), None);
    pull(&mut isolated, &first, 41);
    assert!(matches!(effects(&mut isolated, 41)[..], [Effect::Apply(_)]));
    assert_eq!(isolated.is_applied(&closed), Some(true));
}

#[test]
fn a_revoked_order_does_not_return_after_its_tombstone_was_dropped() {
    let (mut present, mut absent) = (OverrideRegister::default(), OverrideRegister::default());
    let mut names = neighbours();
    let lasting = names.next().unwrap();
    issue(&mut present, 1, cluster_override(&lasting, "a", Command::Disable, None));
    issue(&mut present, 2, cluster_override(S, "a", Command::ForceOpen, None));
    pull(&mut absent, &present, 2);
    effects(&mut absent, 2);
    issue(&mut present, 3, cluster_override(S, "a", Command::ForceClose, None));
    for (second, name) in (4..).zip(names.take(SHARD_MAX)) {
        issue(&mut present, second, cluster_override(&name, "a", Command::Reset, None));
    }
    assert_eq!(latest(&present, 999, S), None);

    pull(&mut present, &absent, 999);
    assert_eq!(effects(&mut present, 999), []);
    pull(&mut absent, &present, 999);
    assert!(effects(&mut absent, 999).contains(&Effect::Lift(None)));
    assert_eq!(absent.checksum(), present.checksum());
    let mut new = OverrideRegister::default();
    pull(&mut new, &present, 999);
    assert!(latest(&new, 999, &lasting).unwrap().is_in_force(), "an order in force outlives the horizon");
}

#[test]
fn only_orders_in_force_count_towards_the_limit() {
    let mut overrides = OverrideRegister::default();
    let of = |number: usize, command| cluster_override(&format!("s{number}"), "a", command, None);
    for number in 0..OVERRIDES_MAX {
        issue(
            &mut overrides,
            1,
            ClusterOverride { lasting: Some(Duration::from_secs(60)), ..of(number, Command::ForceOpen) },
        );
    }
    let stamp = |second, cluster_override| overrides.stamp(at(second), EPOCH_MS, cluster_override).map(drop);
    assert_eq!(stamp(2, of(OVERRIDES_MAX, Command::ForceOpen)), Err(TooMany));
    assert_eq!(stamp(2, of(OVERRIDES_MAX, Command::ForceClose)), Ok(()));
    assert_eq!(stamp(2, of(0, Command::Disable)), Ok(()), "it replaces one");
    assert_eq!(stamp(61, of(OVERRIDES_MAX, Command::ForceOpen)), Ok(()));
}

#[test]
fn snapshots_restore_the_same_register() {
    let mut overrides = OverrideRegister::default();
    issue(&mut overrides, 0, cluster_override(S, "a", Command::ForceOpen, Some(60)));
    overrides.merge_override(
        at(0),
        ClusterOverride { number: 5, ..cluster_override("cart", "b", Command::Deploy, Some(9)) },
    );
    overrides.record_local(at(0), cluster_override("mail", "a", Command::Disable, None));
    let mut restored = OverrideRegister::default();
    overrides.snapshots(at(0), true).into_iter().for_each(|snapshot| restored.restore(snapshot));
    assert_eq!(overrides.snapshots(at(0), true), []);
    assert_eq!(restored.snapshots(at(0), false), overrides.snapshots(at(0), false));
    assert_eq!(restored.checksum(), overrides.checksum());
}

#[test]
fn invalid_stamps_and_shards_are_ignored() {
    let mut overrides = OverrideRegister::default();
    let valid = ClusterOverride { number: 1, ..cluster_override(S, "a", Command::ForceOpen, None) };
    let index = index_of(&valid.subject());
    assert!(!overrides.merge_override(at(0), ClusterOverride { number: u64::MAX, ..valid.clone() }));
    assert!(!overrides.merge(at(0), ShardState { index: (index + 1) % SHARDS, horizon: 0, overrides: vec![valid] }));
    assert!(!overrides.merge(at(0), ShardState { index, horizon: u64::MAX, overrides: Vec::new() }));
    assert!(!overrides.merge(at(0), ShardState { index: SHARDS, horizon: 1, overrides: Vec::new() }));
}
