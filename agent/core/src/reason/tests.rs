//! Each reason has its own code, and shows its figures.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{RateOf, Reason};
use crate::outcome::Kind;
use crate::policy::Rate;

fn all() -> Vec<Reason> {
    let kind = || Kind::parse("http_503").unwrap();
    let rate = |of| Reason::Rate { of, part: 12, total: 20, threshold: Rate::percent(50) };
    vec![
        Reason::ConsecutiveFailures { failures: 5, threshold: 5 },
        rate(RateOf::Failures),
        rate(RateOf::SlowCalls),
        rate(RateOf::Timeouts),
        rate(RateOf::Kind(kind())),
        Reason::Count { kind: None, failures: 7, threshold: 7 },
        Reason::Count { kind: Some(kind()), failures: 7, threshold: 7 },
        Reason::AverageResponseTime { average: Duration::from_millis(1_500), threshold: Duration::from_secs(1) },
        Reason::RecoveryTimeoutOver,
        Reason::ProbesSucceeded { probes: 3 },
        Reason::ProbeFailed,
        Reason::ProbesOut { out: 3 },
        Reason::PermitsOut,
        Reason::ProbeLeaseOver,
        Reason::MaxWaitOver,
        Reason::Operator(None),
        Reason::OverrideExpired,
        Reason::ClusterOpened {
            number: 3,
            failed: 61,
            calls: 80,
            failing_hosts: 9,
            callers: 20,
            span: Duration::from_millis(256),
        },
        Reason::ClusterAdopted { number: 3, hosts: 11, callers: 20 },
        Reason::ClusterHastened { failed: 2, calls: 3, failing_hosts: 9, callers: 20 },
        Reason::NotOurProbe { number: 3 },
        Reason::Ramping { share: Rate::percent(35) },
        Reason::RampBusy { in_flight: 4 },
        Reason::RampOver,
        Reason::RampFailed,
        Reason::RampAdopted { number: 3 },
        Reason::Saturated { most: 3 },
        Reason::RecoveredElsewhere,
        Reason::Unused,
        Reason::ProbingEarly,
    ]
}

#[test]
fn no_two_reasons_share_a_word_or_a_sentence() {
    assert_eq!(all().iter().map(Reason::code).collect::<BTreeSet<_>>().len(), all().len());
    assert_eq!(all().iter().map(Reason::to_string).collect::<BTreeSet<_>>().len(), all().len());
}

#[test]
fn a_reason_says_its_figures() {
    let said: Vec<_> = all().iter().map(Reason::to_string).collect();
    assert_eq!(said[0], "5 failures in a row (limit 5)");
    assert_eq!(said[1], "failure rate 60 % >= 50 % (12 of 20 calls)");
    assert_eq!(said[4], "rate of http_503 60 % >= 50 % (12 of 20 calls)");
    assert_eq!(said[6], "7 failures of kind http_503 in the window (limit 7)");
    assert_eq!(said[7], "average response time 1.5s >= 1.0s");
    let opened = "failing on 9 of 20 hosts: 61 of 80 calls failed within 256ms (cluster trip 3)";
    assert_eq!(said[17], opened);
    assert_eq!(said[18], "open on 11 of 20 hosts (cluster trip 3)");
    assert_eq!(said[19], "2 of 3 calls failed on this host, and 9 of 20 hosts see failures");
}
