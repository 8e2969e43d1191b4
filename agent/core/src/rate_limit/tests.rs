//! The limit and its shares on several hosts. The simulator repeats the faults with whole agents.

mod cluster;

use std::time::Duration;

use proptest::prelude::*;

use super::{CallEvent, NAMES_MAX, RateLimits};
use crate::calls::wait::WaitClass::{self, Brief, Immediate, Job};
use crate::name::ServiceName;
use crate::policy::{Rate, RateLimit, Scope};
use crate::time::MonoTime;
use cluster::{Call, Cluster, name};

fn allowed(calls: &[Call], is_counted: impl Fn(&Call) -> bool) -> usize {
    calls.iter().filter(|call| call.is_allowed && is_counted(call)).count()
}

fn by_host<const N: usize>(calls: &[Call]) -> [usize; N] {
    std::array::from_fn(|host| allowed(calls, |call| call.host == host))
}

#[track_caller]
fn assert_near<const N: usize>(actual: [usize; N], expected: [usize; N], tolerance: usize) {
    assert!(actual.iter().zip(expected).all(|(a, b)| a.abs_diff(b) <= tolerance), "{actual:?} is not {expected:?}");
}

fn burst(cluster: &mut Cluster, host: usize, calls: usize) -> usize {
    (0..calls).filter(|_| cluster.ask(host, Immediate).is_ok()).count()
}

fn share(cluster: &Cluster, host: usize) -> Rate {
    cluster.hosts[host].limits.usage(cluster.now, &name()).share
}

#[test]
fn burst_is_half_a_second_or_a_tenth_of_a_low_limit() {
    for (calls, seconds, expected) in [(600, 60, 5), (1_000, 1, 500), (5_000, 3_600, 5), (20, 60, 2), (1, 3_600, 1)] {
        let mut cluster = Cluster::new(1, calls, seconds, 1);
        assert_eq!((burst(&mut cluster, 0, 2_000), cluster.limit.burst() as usize), (expected, expected));
    }
}

#[test]
fn retry_hint_is_the_time_until_the_next_permit() {
    let mut cluster = Cluster::new(1, 60, 60, 1);
    burst(&mut cluster, 0, 5);
    cluster.run(0.3);
    let hint = cluster.ask(0, Immediate).unwrap_err();
    cluster.run(hint.as_secs_f64() - 0.01);
    assert!(cluster.ask(0, Immediate).is_err());
    cluster.run(0.01);
    assert!(cluster.ask(0, Immediate).is_ok());
}

#[test]
fn busy_host_gets_what_the_others_leave() {
    let mut cluster = Cluster::new(8, 100, 1, 1);
    (cluster.hosts[0].users, cluster.hosts[1].users) = ((300.0, 1), (10.0, 1));
    cluster.run(3.0);
    let calls = cluster.run(10.0);
    assert!(calls.iter().all(|call| call.is_allowed || call.host == 0));
    assert_near([allowed(&calls, |_| true)], [950], 50);
}

#[test]
fn busy_host_also_gets_the_tokens_that_quiet_hosts_leave_unused() {
    let mut cluster = Cluster::new(3, 20, 1, 1);
    [60.0, 2.0, 2.0].into_iter().enumerate().for_each(|(host, rate)| cluster.hosts[host].users = (rate, 1));
    assert_near([allowed(&cluster.run(60.0), |_| true)], [1_170], 40);
}

#[test]
fn retry_hint_of_a_new_caller_anticipates_its_share() {
    for start in 0..20 {
        let mut cluster = Cluster::new(3, 600, 60, start);
        cluster.hosts[0].users = (40.0, 1);
        cluster.run(3.0 + start as f64 * 0.005);
        for _ in 0..100 {
            for host in [1, 2] {
                let hint = cluster.ask(host, Immediate).err().unwrap_or_default();
                assert!(hint < Duration::from_secs(1), "{hint:?}");
            }
            cluster.run(0.005);
        }
    }
}

#[test]
fn jobs_that_begin_together_spread_their_later_calls() {
    let mut cluster = Cluster::new(3, 6, 60, 1);
    cluster.hosts.iter_mut().for_each(|host| host.backlog = Some(Job));
    cluster.run(60.0);
    let calls = cluster.run(120.0);
    assert_eq!(by_host(&calls), [4; 3]);
    assert!(calls.windows(2).all(|pair| pair[1].at.since(pair[0].at) >= Duration::from_secs(5)), "{calls:?}");
}

#[test]
fn calls_of_a_silent_host_leave_the_usage_after_one_period() {
    let mut cluster = Cluster::new(2, 50, 5, 1);
    cluster.start([1], Job);
    cluster.run(10.0);
    cluster.isolate(1);
    cluster.run(6.0);
    assert_eq!(cluster.hosts[0].limits.usage(cluster.now, &name()).all_calls, 0);
}

#[test]
fn users_go_before_jobs_on_other_hosts() {
    let mut cluster = Cluster::new(3, 600, 60, 1);
    cluster.start(0..2, Job);
    cluster.hosts[2].users = (2.5, 1);
    let calls = cluster.run(120.0);
    assert!(calls.iter().filter(|call| !call.is_allowed).count() <= 3);
    assert_near([allowed(&calls, |_| true)], [1_170], 30);
}

#[test]
fn each_class_of_waiting_calls_keeps_a_tenth() {
    for [users, brief, job] in [[0, 1, 2], [0, 0, 0]] {
        for class in [Brief, Job] {
            let mut cluster = Cluster::new(3, 100, 1, 1);
            cluster.hosts[users].users = (400.0, 1);
            cluster.start([if class == Brief { brief } else { job }], class);
            cluster.run(3.0);
            let calls = cluster.run(10.0);
            assert_near([Immediate, class].map(|class| allowed(&calls, |call| call.class == class)), [900, 100], 5);
        }
    }
    let mut cluster = Cluster::new(2, 100, 1, 1);
    cluster.start([0], Brief);
    cluster.start([1], Job);
    cluster.run(2.0);
    assert_near(by_host(&cluster.run(10.0)), [900, 100], 5);
}

#[test]
fn quiet_host_has_its_burst_beside_a_job_or_an_overloaded_host() {
    for is_job in [true, false] {
        let mut cluster = Cluster::new(3, 600, 60, 1);
        (cluster.hosts[0].backlog, cluster.hosts[0].users) =
            if is_job { (Some(Job), (0.0, 1)) } else { (None, (50.0, 1)) };
        for _ in 0..5 {
            cluster.run(10.0);
            assert_eq!(burst(&mut cluster, 1, 5), 5);
        }
    }
}

#[test]
fn overloaded_hosts_share_one_burst() {
    let mut cluster = Cluster::new(8, 57, 5, 1);
    cluster.hosts.iter_mut().for_each(|host| host.users = (2.5, 1));
    let calls = cluster.run(60.0);
    assert!(cluster.peak(&calls) <= 57 + 10, "{}", cluster.peak(&calls));
    assert_near([allowed(&calls, |_| true)], [675], 20);
}

#[test]
fn use_follows_a_change_of_demand_within_a_second() {
    let mut cluster = Cluster::new(3, 100, 1, 1);
    cluster.start([0], Job);
    cluster.run(5.0);
    cluster.start([1], Job);
    cluster.run(1.0);
    assert_near(by_host(&cluster.run(1.0)), [50, 50], 2);
    cluster.hosts[2].users = (60.0, 1);
    cluster.run(1.0);
    assert!(share(&cluster, 2) >= Rate::percent(60));
    cluster.hosts[2].users = (0.0, 1);
    cluster.run(1.0);
    assert!(cluster.run(1.0).len() >= 90);
}

#[test]
fn more_hosts_than_calls_take_turns() {
    for seed in 0..4 {
        let mut cluster = Cluster::new(8, 4, 10, seed);
        cluster.start(0..8, Job);
        let calls = cluster.run(59.0);
        assert!(cluster.peak(&calls) <= 5, "{seed}: {}", cluster.peak(&calls));
        assert_eq!(calls.chunks(8).map(by_host).collect::<Vec<_>>(), [[1; 8]; 3], "{seed}");
    }
}

#[test]
fn first_call_of_a_job_waits_to_hear_of_the_peers() {
    let mut cluster = Cluster::new(2, 60, 60, 1);
    assert_eq!(cluster.ask(0, Job), Err(Duration::from_millis(200)));
    cluster.run(0.2);
    assert_eq!(cluster.ask(0, Job), Ok(()));
    assert_eq!(Cluster::new(1, 60, 60, 1).ask(0, Job), Ok(()));
}

#[test]
fn share_of_a_silent_host_goes_to_the_majority_after_30_seconds() {
    let mut cluster = Cluster::new(3, 30, 1, 1);
    cluster.start(0..3, Job);
    cluster.run(5.0);
    cluster.isolate(2);
    assert_near(by_host(&cluster.run(28.0)), [280; 3], 3);
    cluster.run(4.0);
    assert_near(by_host(&cluster.run(10.0)), [150, 150, 100], 3);
    cluster.cut.clear();
    cluster.run(2.0);
    assert_near(by_host(&cluster.run(10.0)), [100; 3], 3);
}

#[test]
fn calls_that_begin_in_a_partition_divide_the_limit_by_hosts() {
    let mut cluster = Cluster::new(2, 30, 1, 1);
    cluster.isolate(1);
    cluster.run(5.0);
    cluster.start(0..2, Job);
    assert_near(by_host(&cluster.run(60.0)), [900; 2], 10);
}

#[test]
fn new_caller_gets_a_share_from_peers_that_do_not_hear_each_other() {
    let mut cluster = Cluster::new(3, 30, 1, 1);
    cluster.cut.insert((0, 1));
    cluster.start(0..2, Job);
    cluster.run(5.0);
    cluster.start([2], Job);
    cluster.run(8.0);
    assert_near(by_host(&cluster.run(10.0)), [150, 150, 100], 3);
}

#[test]
fn calls_without_a_permit_are_repaid_by_all_classes() {
    for class in [Immediate, Job] {
        let mut cluster = Cluster::new(1, 600, 60, 1);
        cluster.hosts[0].limits.record(cluster.now, &name(), cluster.limit, Immediate, CallEvent::Reported(55));
        cluster.run(4.9);
        assert!(cluster.ask(0, class).is_err());
        cluster.run(0.8);
        assert!(cluster.ask(0, class).is_ok());
    }
}

#[test]
fn unenforced_calls_count_as_use_but_not_as_debt() {
    let mut cluster = Cluster::new(1, 600, 60, 1);
    (0..100).for_each(|_| {
        cluster.hosts[0].limits.record(cluster.now, &name(), cluster.limit, Immediate, CallEvent::Allowed);
    });
    cluster.run(0.6);
    assert_eq!(cluster.hosts[0].limits.usage(cluster.now, &name()).own_calls, 100);
    assert_eq!(burst(&mut cluster, 0, 10), 5);
}

#[test]
fn usage_covers_the_last_period_on_all_hosts() {
    let mut cluster = Cluster::new(3, 200, 10, 1);
    cluster.start(0..2, Job);
    cluster.run(25.0);
    let [caller, other] = [0, 2].map(|host| cluster.hosts[host].limits.usage(cluster.now, &name()));
    assert_near([caller.own_calls, caller.all_calls, other.all_calls].map(|calls| calls as usize), [100, 200, 200], 3);
    assert_eq!((caller.share, caller.hosts, other.share, other.hosts), (Rate::percent(50), 2, Rate::percent(0), 2));
}

#[test]
fn limit_with_scope_host_sends_no_reports() {
    let mut cluster = Cluster::new(2, 30, 1, 1);
    cluster.limit.scope = Scope::Host;
    cluster.start(0..2, Job);
    assert_near(by_host(&cluster.run(10.0)), [300; 2], 8);
    assert_eq!(cluster.reports, 0);
}

#[test]
fn unused_name_is_forgotten_on_all_hosts() {
    let mut cluster = Cluster::new(2, 30, 1, 1);
    burst(&mut cluster, 0, 5);
    cluster.run(61.0);
    assert!(cluster.hosts.iter().all(|host| host.limits.deadline().is_none()));
}

#[test]
fn names_beyond_the_table_are_not_limited() {
    let limit = RateLimit { calls: 1, per: Duration::from_secs(60), scope: Scope::Cluster };
    let mut limits = RateLimits::default();
    for number in 0..=NAMES_MAX {
        assert_eq!(limits.full_at(), None);
        let name = ServiceName::parse(&format!("api{number}")).unwrap();
        limits.record(MonoTime::START, &name, limit, Immediate, CallEvent::Allowed);
        assert_eq!(limits.delay(MonoTime::START, &name, limit, Immediate).is_some(), number < NAMES_MAX);
    }
    assert_eq!(limits.full_at(), Some(MonoTime::START));
}

fn any_demand() -> impl Strategy<Value = (usize, f64, u32, Option<WaitClass>)> {
    (0..5_usize, prop_oneof![Just(0.0), 0.0..2.0], 1..6_u32, prop::sample::select(vec![None, Some(Brief), Some(Job)]))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn shares_never_exceed_the_limit(
        calls in prop_oneof![1..10_u32, 10..300_u32],
        changes in prop::collection::vec((any_demand(), 1..30_u32), 1..12),
        seed: u64,
    ) {
        let mut cluster = Cluster::new(5, calls, 2, seed);
        for ((host, load, together, backlog), steps) in changes {
            (cluster.hosts[host].users, cluster.hosts[host].backlog) = ((load * f64::from(calls), together), backlog);
            for _ in 0..steps {
                cluster.run(0.055);
                let total: u32 = (0..5).map(|host| share(&cluster, host).ppm()).sum();
                prop_assert!(total <= Rate::ALL.ppm(), "{total}");
            }
        }
        // A host has one burst, and two calls for each class that waits. All together also save 0.4 s of the limit.
        prop_assert!(cluster.peak(&cluster.calls) <= calls + 5 * (cluster.limit.burst() + 4) + calls / 5);
    }
}
