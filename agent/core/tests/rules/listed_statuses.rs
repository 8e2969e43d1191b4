//! A policy counts an ignored status only by its own number.

use breaker_core::breaker::state::StateKind::{Closed, Open};
use breaker_core::outcome::{Call, Kind, Outcome};
use breaker_core::policy::Policy;

use crate::support::{Fixture, S};

#[test]
fn an_ignored_status_trips_only_if_its_number_is_listed() {
    let cases = [
        ("http_402", "http_402", Open),
        ("402", "http_402", Open),
        ("grpc_9", "grpc_9", Open),
        ("http_402", "http_404", Closed),
        ("4xx", "http_402", Closed),
        ("HTTPError", "http_402", Closed),
        ("OSError", "http_402", Closed),
        ("NotFoundException", "grpc_5", Closed),
    ];
    for (listed, reported, state) in cases {
        let mut fixture = Fixture::new(Policy { exceptions: vec![Kind::parse(listed).unwrap()], ..Policy::default() });
        let kind = Kind::parse(reported).unwrap().with_classes(["HTTPError", "OSError"].into_iter());
        for _ in 0..10 {
            fixture.call_of(S, &Call { kind: Some(kind.clone()), ..Call::of(Outcome::Ignored) });
        }
        assert_eq!(fixture.state(S), state, "{reported} under {listed}");
    }
}
