//! Workers that take their next item at once, beside users on the same host.

mod system;

use breaker_core::policy::{Policy, Rate};

use system::{Service, System};

#[test]
fn users_go_before_a_waiting_job() {
    let limited = Policy { max_concurrent: Some(8), ..Policy::default() };
    for (service, policy, possible) in [
        (Service::Quota(8), Policy::default(), 8),
        (Service::Quota(40), Policy::default(), 40),
        (Service::Slots(3), Policy::default(), 15),
        // Two of the eight slots stay free for users.
        (Service::Healthy, limited, 30),
    ] {
        let run = System { service, policy, workers: 60, ..System::default() }.run();
        let (users, all) = (run.users_percent(30..90), run.served(30..90) * 100 / (possible * 60));
        assert!(users >= 90 && all >= 85, "{service:?}: {users} % of the users, {all} % of the capacity");
    }
}

crate::needs_rule!(turns, users_go_before_a_waiting_job);

#[test]
fn a_job_gets_a_tenth_although_users_need_everything() {
    let limited = Policy { max_concurrent: Some(4), ..Policy::default() };
    for (service, policy) in [(Service::Slots(4), Policy::default()), (Service::Healthy, limited)] {
        let run = System { service, policy, users: 60, ..System::default() }.run();
        let share = run.items(30..90) * 100 / run.served(30..90);
        assert!((9..=20).contains(&share), "{service:?}: {share} %");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn asking_more_often_earns_nothing() {
    for pause_ms in [10, 100, 500] {
        let run =
            System { service: Service::Slots(3), workers: 90, pause_ms: Some(pause_ms), ..System::default() }.run();
        assert!(run.served(30..90) >= 15 * 60 * 90 / 100, "{pause_ms} ms: {}", run.served(30..90));
    }
}

crate::needs_rule!(
    reference,
    #[ignore = "needs an optimized build"]
    asking_more_often_earns_nothing
);

#[test]
fn a_waiting_job_sends_a_trickle_into_an_outage_and_returns_gradually() {
    for seconds in [2, 15] {
        let run = System { service: Service::Outage(seconds), workers: 30, users: 0, ..System::default() }.run();
        let (end, usual) = (30 + seconds, run.items(20..30) / 10);
        let lost = usual * 20 - run.items(end..end + 20).min(usual * 20);
        assert!(run.failed <= 150 + 4 * seconds, "{} calls failed in {seconds} s", run.failed);
        assert!(lost <= usual * 3, "{lost} items at {usual} a second");
        assert!(run.largest_burst(end) < 20);
    }
}

crate::needs_rule!(job_pace, a_waiting_job_sends_a_trickle_into_an_outage_and_returns_gradually);

#[test]
#[ignore = "needs an optimized build"]
fn errors_that_do_not_depend_on_load_hardly_slow_a_job() {
    for service in [Service::Errors(60), Service::Throttles(2), Service::Throttles(20), Service::Throttles(50)] {
        let shadow = Policy { enforce: Rate::percent(0), ..Policy::default() };
        let [paced, twin] =
            [Policy::default(), shadow].map(|policy| System { service, policy, ..System::default() }.run());
        assert_eq!(twin.longest_wait_ms, 0);
        assert!(paced.items(10..90) * 100 >= twin.items(10..90) * 85, "{service:?}");
    }
}

#[test]
fn no_process_starves() {
    let policy = Policy { max_concurrent: Some(2), ..Policy::default() };
    let run = System { policy, users: 0, processes: 6, workers: 1, ..System::default() }.run();
    assert!(run.longest_wait_ms <= 3_000 && run.items(10..90) >= 720, "{} ms", run.longest_wait_ms);
}

#[test]
#[ignore = "needs an optimized build"]
fn a_job_uses_a_quota_with_fixed_windows_and_leaves_users_their_part() {
    for (calls, window, workers, stall_ms) in
        [(60, 5, 8, 0), (60, 5, 40, 0), (100, 2, 18, 0), (200, 10, 18, 0), (200, 10, 18, 700)]
    {
        for users in [0, 2] {
            let service = Service::Window(calls, window);
            let run = System { service, workers, users, stall_ms, has_retry_after: true, ..System::default() }.run();
            let used = run.served(10..90) * 100 / (80 / window * calls);
            assert!(used >= 95, "{service:?}: {used} % of the quota");
            assert!(users == 0 || run.users_percent(30..90) >= 90, "{service:?}: {} %", run.users_percent(30..90));
        }
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn a_job_follows_a_quota_that_changes() {
    for (first, second, has_retry_after) in [(40, 8, false), (40, 20, false), (40, 20, true), (10, 40, true)] {
        let service = Service::ChangingQuota(first, second);
        let run = System { service, has_retry_after, seconds: 120, ..System::default() }.run();
        let (users, used) = (run.users_percent(60..120), run.served(60..120) * 100 / (60 * second));
        assert!(users >= 90 && used >= 85, "{service:?}: {users} % of the users, {used} % of the quota");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn jobs_that_share_a_quota_leave_users_their_part() {
    for users in 6..=12 {
        let run =
            System { service: Service::Quota(24), names: 3, processes: 3, workers: 8, users, ..System::default() }
                .run();
        assert!(run.users_percent(30..90) >= 90, "{users} users a second: {} %", run.users_percent(30..90));
    }
}

#[test]
fn random_throttling_with_retry_after_is_not_taken_for_fixed_windows() {
    for users in 1..=6 {
        let [paced, twin] = [100, 0].map(|enforce| {
            let policy = Policy { enforce: Rate::percent(enforce), ..Policy::default() };
            let system = System { policy, users, workers: 8, has_retry_after: true, ..System::default() };
            System { service: Service::Throttles(20), ..system }.run().items(10..90)
        });
        assert!(paced * 2 >= twin, "beside {users} users a second: {paced} of {twin} items");
    }
}
