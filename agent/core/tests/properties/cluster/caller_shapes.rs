//! A healthy service gets its traffic back, and a sick one stays protected, whatever the shape of the caller's code.

use breaker_core::breaker::state::StateKind;

use super::application::{Application, Backend, Shape};
use crate::support::S;

const SHAPES: [Shape; 11] = [
    Shape::FanOut(2),
    Shape::FanOut(5),
    Shape::FanOut(30),
    Shape::Nested { delay_ms: 0, wraps: false },
    Shape::Nested { delay_ms: 300, wraps: false },
    Shape::Nested { delay_ms: 0, wraps: true },
    Shape::Nested { delay_ms: 300, wraps: true },
    Shape::Impatient { in_ten: 9, after_ms: 10 },
    Shape::Streams { in_ten: 5 },
    Shape::Streams { in_ten: 9 },
    Shape::Streams { in_ten: 10 },
];

/// The milliseconds between the requests of each host.
const TRAFFIC: [&[u64]; 4] = [&[20], &[200], &[100, 100, 100], &[20, 200, 1_000]];

/// Runs a case for each shape and traffic pattern, and fails with all the faults that it returns.
fn for_all(shapes: &[Shape], case: impl Fn(&mut Application) -> Option<String>) {
    let runs = shapes.iter().flat_map(|shape| TRAFFIC.map(|traffic| (*shape, traffic)));
    let faults: Vec<String> = runs
        .filter_map(|(shape, traffic)| {
            let mut application = Application::new(shape, traffic);
            application.run(4, Backend::Healthy);
            case(&mut application).map(|fault| format!("{shape:?} every {traffic:?} ms: {fault}"))
        })
        .collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
#[ignore = "needs an optimized build"]
fn every_shape_recovers_within_ten_seconds() {
    for_all(&SHAPES, |application| {
        let outage = application.run(5, Backend::Dead);
        application.run(10, Backend::Healthy);
        let after = application.run(5, Backend::Healthy);
        (outage.rejected == 0 || after.rejected * 10 > after.requests).then(|| format!("{outage:?}, then {after:?}"))
    });
}

crate::needs_rule!(
    wrapped_rejections,
    #[ignore = "needs an optimized build"]
    every_shape_recovers_within_ten_seconds
);

crate::needs_rule!(
    late_returns,
    #[ignore = "needs an optimized build"]
    every_shape_recovers_within_ten_seconds
);

#[test]
#[ignore = "needs an optimized build"]
fn a_dead_service_stays_protected_from_every_shape() {
    for_all(&SHAPES, |application| {
        application.run(6, Backend::Dead);
        let late = application.run(20, Backend::Dead);
        // A cluster's budget is 50 probes in this time.
        (late.requests.saturating_sub(late.rejected) > 65).then(|| format!("{late:?}"))
    });
}

#[test]
fn a_hanging_service_stays_protected_from_impatient_callers() {
    let shapes = [(10, 60), (10, 500), (5, 60)].map(|(in_ten, after_ms)| Shape::Impatient { in_ten, after_ms });
    for_all(&shapes, |application| {
        application.run(6, Backend::Dead);
        let late = application.run(20, Backend::Hanging(30_000));
        // A single host sends three probes at once, about every 0.8 s.
        (late.arrived > 80).then(|| format!("{late:?}"))
    });
}

#[test]
fn calls_do_not_pile_up_behind_a_hanging_probe() {
    let shapes = [Shape::FanOut(5), Shape::Impatient { in_ten: 5, after_ms: 10 }, Shape::Streams { in_ten: 5 }];
    for_all(&shapes, |application| {
        application.run(6, Backend::Dead);
        application.run(20, Backend::Hanging(30_000));
        let waiting: usize = application.world.hosts.iter().map(|host| host.registry.permits().len()).sum();
        let calls = if let Shape::FanOut(calls) = application.shape { calls } else { 1 };
        (waiting > 65 * calls).then(|| format!("{waiting} calls in flight"))
    });
}

#[test]
fn a_breaker_closes_if_allowed_calls_neither_succeed_nor_fail() {
    for_all(&[Shape::Streams { in_ten: 10 }], |application| {
        application.run(5, Backend::Dead);
        application.run(65, Backend::Healthy);
        (!application.world.all_are(S, StateKind::Closed)).then(|| format!("{:?}", application.world.states(S)))
    });
}
