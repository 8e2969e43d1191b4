//! The views name what began an incident, count what it cost, and say what happens to calls.

use std::collections::VecDeque;

use breaker_client::wire::Outcome;

use super::*;
use crate::core::calls::wait::WaitClass;
use crate::core::services::users::Caller;

const STEP: Duration = Duration::from_millis(20);

/// A call in each step, to a service that answers them in order.
struct Traffic {
    fixture: Fixture,
    client: Client,
    queue: VecDeque<(u64, MonoTime)>,
}

impl Traffic {
    fn healthy(policy: &str) -> Self {
        let mut fixture = Fixture::with(&format!("circuit_breaker: {policy}"));
        let mut traffic = Self { client: fixture.connect(Some(USER)), fixture, queue: VecDeque::new() };
        traffic.serve(12, 1);
        traffic
    }

    /// `answer` ends the oldest call in a step, or none. Returns the distinct causes that were shown, in order.
    fn run(&mut self, seconds: u32, answer: impl Fn(u32) -> Option<CallReport>) -> Vec<String> {
        let (Self { fixture, client, queue }, mut causes) = (self, Vec::new());
        for step in 1..=seconds * 50 {
            if let Response::Granted(Permit { id: Some(permit), .. }) = fixture.acquire(client, S) {
                queue.push_back((permit, fixture.now));
            }
            fixture.pass(STEP);
            if let Some(call) = answer(step)
                && let Some((permit, began)) = queue.pop_front()
            {
                fixture.report(client, permit, call.took(fixture.now.since(began)));
            }
            if step % 50 == 0 {
                causes.extend(fixture.driver.own_verdicts(fixture.now, S).remove(0).cause);
            }
        }
        causes.dedup();
        causes
    }

    fn serve(&mut self, seconds: u32, steps_per_call: u32) -> Vec<String> {
        self.run(seconds, |step| (step % steps_per_call == 0).then(CallReport::success))
    }

    fn abandon(&mut self, waited: Duration, calls: u32) {
        let entries = vec![entry(S, CallReport::of(Outcome::Abandoned).took(waited), calls)];
        self.fixture.ask(&mut self.client, Request::ReportBatch { entries });
    }

    /// The failed calls in the totals, and in the latest incident.
    fn failed(&self) -> (u64, Option<u64>) {
        let view = self.fixture.driver.engine.services().view(S).unwrap();
        let incident = self.fixture.driver.recorder.ledger().latest(&view.name);
        (view.totals.ended.unsuccessful(), incident.map(|incident| incident.cost.failed))
    }

    fn explain(&mut self) -> String {
        self.fixture.driver.explanation(self.fixture.now, Some(USER), S).unwrap().sentences("").join(" ")
    }
}

#[test]
fn a_kill_remains_the_cause_of_a_slow_recovery() {
    let mut traffic = Traffic::healthy("{}");
    traffic.run(5, |_| Some(CallReport::failure("connect")));
    assert_eq!(traffic.serve(25, 3), ["connection errors"]);
    let text = traffic.explain();
    assert!(text.contains("degraded") && text.contains("calls are limited"), "{text}");
    assert_eq!(traffic.serve(30, 3), ["connection errors", "overload after connection errors"]);
}

#[test]
fn a_freeze_remains_the_cause_of_a_slow_recovery() {
    let mut traffic = Traffic::healthy("{}");
    assert_eq!(traffic.run(4, |_| None), ["hanging calls"]);
    for (permit, began) in traffic.queue.drain(..) {
        let call = CallReport::success().took(traffic.fixture.now.since(began));
        traffic.fixture.report(&mut traffic.client, permit, call);
    }
    traffic.serve(2, 1);
    let causes = traffic.serve(25, 3);
    assert!(causes.last().unwrap() == "hanging calls" && !causes.join(" ").contains("overload"), "{causes:?}");
    assert_eq!(traffic.serve(30, 3).pop().unwrap(), "overload");
}

#[test]
fn calls_that_callers_give_up_on_in_an_overload_have_failed() {
    let mut traffic = Traffic::healthy("{}");
    traffic.abandon(STEP * 10, 2);
    assert_eq!(traffic.failed(), (0, None));

    assert_eq!(traffic.serve(4, 2).pop().unwrap(), "overload");
    traffic.abandon(STEP, 5);
    traffic.abandon(STEP * 10, 2);
    assert_eq!(traffic.failed(), (2, Some(2)));
    assert_eq!(traffic.fixture.service(&mut traffic.client, S).window.failed, 0);
    assert_eq!(traffic.serve(2, 2), ["overload"]);
    let text = traffic.explain();
    assert!(text.contains("% fail"), "{text}");
}

#[test]
fn tolerated_failures_restrict_retries_only_if_the_policy_is_enforced() {
    for (policy, is_enforced) in [("{}", true), ("{enforce: 0%}", false)] {
        let mut traffic = Traffic::healthy(policy);
        traffic
            .run(15, |step| Some(if step % 3 == 0 { CallReport::success() } else { CallReport::failure("http_500") }));
        let text = traffic.explain();
        assert!(text.contains("tolerating failures"), "{text}");
        assert_eq!([text.contains("retries"), text.contains("while retries succeed")], [is_enforced; 2], "{text}");
    }
}

#[test]
fn explain_says_that_jobs_are_paced_while_they_are() {
    for (policy, is_paced) in [("{}", true), ("{enforce: 0%}", false)] {
        let mut traffic = Traffic::healthy(policy);
        let (registry, mut context) =
            traffic.fixture.driver.engine.context_for(traffic.fixture.now, Caller::User(USER));
        let slot = registry.services().find(S).unwrap();
        registry.record_waiting(&mut context, slot, WaitClass::Job, 0);
        traffic.run(2, |step| Some(CallReport::of(if step % 20 == 0 { Outcome::Throttled } else { Outcome::Success })));
        let text = traffic.explain();
        assert_eq!(text.contains("On this host, jobs are paced, because calls were throttled."), is_paced, "{text}");
        traffic.fixture.pass(20 * SECOND);
        assert!(!traffic.explain().contains("paced"));
    }
}
