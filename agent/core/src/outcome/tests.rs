//! The cause of a failed call.

use super::{Call, Cause, Kind, Outcome};

#[test]
fn cause_is_timeout_for_timeouts_and_none_for_successes() {
    let kind = Kind::parse("other").unwrap();
    let met = |outcome| Call { kind: Some(kind.clone()), ..Call::of(outcome) }.cause();
    assert_eq!(met(Outcome::Timeout), Some(Cause::TIMEOUT));
    for outcome in [Outcome::Failure, Outcome::Throttled, Outcome::Ignored] {
        assert_eq!((met(outcome), Call::of(outcome).cause()), (Some(kind.cause()), None));
    }
    for outcome in [Outcome::Success, Outcome::Cancelled] {
        assert_eq!(met(outcome), None);
    }
    let read = Kind::parse("ReadTimeout").unwrap();
    let call = Call { kind: Some(read.clone()), ..Call::of(Outcome::Timeout) };
    assert_eq!(call.cause(), Some(read.cause()), "which sort of timeout it was is known");
}
