//! Values survive a round trip, the encoding is stable, and malformed values are refused.

use std::num::NonZeroU32;
use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::Span;
use crate::core::digest::{Flags, Participation, Phase, RampStatus};
use crate::core::policy::Rate;
use crate::core::recovery::probes::Probes;
use crate::core::recovery::ramp::Delays;
use crate::gossip::wire::digest::LABEL_MAX;
use crate::gossip::wire::digest::tests::digests;

const STAMP: Stamp = Stamp { heartbeat: 900, beat: Duration::from_millis(50), held: Duration::from_millis(7) };

fn service() -> ServiceName {
    ServiceName::parse("payments/10.0.0.5:8080").unwrap()
}

fn digest(state: StateKind) -> FailureDigest {
    let span = |calls, failed| Span { calls, failed };
    FailureDigest {
        sequence: 7,
        age: Duration::from_secs(3),
        total: 20,
        failed: 12,
        flags: Flags { tripped: true, wanted: true, ..Flags::default() },
        spans: [span(0, 0), span(1, 1), span(3, 2), span(9, 5), span(20, 12), span(20, 12), span(400, 12)],
        ..FailureDigest::of(service(), state)
    }
}

fn read_back(digest: &FailureDigest) -> Result<KeyValue, Malformed> {
    KeyValue::read(&digest_key(&digest.service), &digest_value(digest, STAMP))
}

fn host(zone: Option<&str>) -> RoundedStatus {
    RoundedStatus::of(&HostStatus { zone: zone.map(Into::into), ..HostStatus::default() })
}

#[test]
fn the_encoding_stands_still() {
    let kinds = [
        StateKind::Closed,
        StateKind::Open,
        StateKind::HalfOpen,
        StateKind::ForcedOpen,
        StateKind::Disabled,
        StateKind::MetricsOnly,
        StateKind::Ramping,
    ];
    for (index, state) in kinds.into_iter().enumerate() {
        let bytes = STANDARD_NO_PAD.decode(digest_value(&digest(state), STAMP)).unwrap();
        let mut expected = vec![7, u8::try_from(index).unwrap(), 251, 184, 11, 20, 12, 0b1_0001];
        expected.extend([0, 0, 1, 1, 2, 1, 6, 3, 11, 7, 0, 0, 251, 124, 1, 0, 0, 0, 0, 0]);
        expected.extend([251, 132, 3, 251, 80, 195, 7]);
        assert_eq!(bytes, expected);
        assert_eq!(value_bytes(&STANDARD_NO_PAD.encode(&bytes)), bytes.len());
    }
    let participation = |phase| Participation { number: 3, phase, age: Duration::from_millis(9), probes: probes() };
    for (index, phase) in [Phase::Open, Phase::HalfOpen, Phase::Closed].into_iter().enumerate() {
        let digest = FailureDigest {
            participation: Some(participation(phase)),
            ..FailureDigest::of(service(), StateKind::Open)
        };
        let bytes = STANDARD_NO_PAD.decode(digest_value(&digest, STAMP)).unwrap();
        assert_eq!(bytes[20..29], [1, 3, u8::try_from(index).unwrap(), 9, 1, 2, 3, 4, 5]);
    }
    assert_eq!(digest_key(&service()), "d/payments/10.0.0.5:8080");
    let rates = vec![(service(), 10_000), (ServiceName::parse("payments/10.0.0.6:8080").unwrap(), 7)];
    let content = HostStatus { zone: Some("eu-1".into()), rates, outlier: false, isolated: true };
    let bytes = STANDARD_NO_PAD.decode(host_value(&RoundedStatus::of(&content))).unwrap();
    let mut expected = b"\x01\x04eu-1\x02\x02\x00\x16payments/10.0.0.5:8080".to_vec();
    expected.extend([26, 16, 6]);
    expected.extend(b"6:8080\x05");
    assert_eq!(bytes, expected);
}

fn probes() -> Probes {
    Probes { claimed: 1, highest: 2, failed: 3, failures: 4, good: 5, fastest_us: None }
}

#[test]
fn the_largest_numbers_fit_the_longest_value() {
    let all = u32::MAX;
    let participation = Participation {
        number: u64::MAX,
        phase: Phase::Closed,
        age: Duration::from_millis(u64::MAX),
        probes: Probes {
            claimed: all,
            highest: all,
            failed: all,
            failures: all,
            good: all,
            fastest_us: NonZeroU32::new(all),
        },
    };
    let largest = FailureDigest {
        sequence: u64::MAX,
        age: Duration::from_millis(u64::MAX),
        total: u64::MAX,
        failed: u64::MAX,
        // Differences of five bytes each, as far as they can add up.
        spans: [1, 2, 3, 4, 5, 6, 7].map(|part| Span { calls: all / 7 * part, failed: all / 7 * part }),
        participation: Some(participation),
        demand: all,
        ramp: Some(Box::new(RampStatus {
            share: Rate::ALL,
            seen: Delays { delayed: [all; 6], failed: all },
            baseline: Duration::from_micros(all.into()),
        })),
        ..FailureDigest::of(service(), StateKind::Open)
    };
    let stamp =
        Stamp { heartbeat: u64::MAX, beat: Duration::from_micros(u64::MAX), held: Duration::from_millis(u64::MAX) };
    let value = digest_value(&largest, stamp);
    assert!(value_bytes(&value) <= 245, "{}", value_bytes(&value));
    assert!(value.len() <= DIGEST_VALUE_MAX);
    assert_eq!(KeyValue::read(&digest_key(&service()), &value), Ok(KeyValue::Digest { digest: largest, stamp }));
}

#[test]
fn a_malformed_value_is_told_whatever_is_wrong_with_it() {
    let good = digest_value(&digest(StateKind::Open), STAMP);
    let more_failed_than_all = digest_value(&FailureDigest { failed: 21, ..digest(StateKind::Open) }, STAMP);
    let long = "A".repeat(DIGEST_VALUE_MAX + 1);
    for value in ["", "?", &good[1..], &format!("{good}AA"), &long, &more_failed_than_all] {
        assert_eq!(KeyValue::read("d/payments", value), Err(Malformed), "{value}");
    }
    assert!(KeyValue::read("d/payments", &good).is_ok());
    for key in ["d/", "d//", "d/a b", "d/a\u{1b}[2J"] {
        assert_eq!(KeyValue::read(key, &good), Err(Malformed), "{key:?}");
    }
    assert_eq!(KeyValue::read("later", "whatever"), Ok(KeyValue::Unknown));
}

#[test]
fn zones_that_are_too_long_empty_or_unprintable_are_refused() {
    let zone = |text: &str| KeyValue::read(HOST, &host_value(&host(Some(text))));
    assert!(zone(&"z".repeat(LABEL_MAX)).is_ok());
    assert_eq!(zone(&"z".repeat(LABEL_MAX + 1)), Err(Malformed));
    assert_eq!(zone("\u{1b}[2J"), Err(Malformed));
    assert_eq!(zone(""), Err(Malformed));
    assert_eq!(KeyValue::read(HOST, &host_value(&host(None))), Ok(KeyValue::Host(HostStatus::default())));
    assert_eq!(KeyValue::read(HOST, &"A".repeat(HOST_VALUE_MAX + 1)), Err(Malformed));
}

proptest! {
    #[test]
    fn a_digest_reads_back_as_written(digest in digests()) {
        prop_assert_eq!(read_back(&digest), Ok(KeyValue::Digest { digest, stamp: STAMP }));
    }

    #[test]
    fn no_key_and_value_make_it_panic(key in "(d/|host|bye|).{0,9}", bytes: Vec<u8>) {
        let _ = KeyValue::read(&key, &STANDARD_NO_PAD.encode(bytes));
    }
}

#[test]
fn waits_round_trip_and_invalid_ones_are_refused() {
    let waits = |callers: usize, name: &str| -> Waits {
        (0..callers).map(|number| (format!("s{number}").into(), name.into())).collect()
    };
    let told = waits(50, "stock");
    assert!(matches!(KeyValue::read(WAITS, &waits_value(&told)), Ok(KeyValue::Waits(heard)) if heard == told));
    for odd in [waits(1, ""), waits(1, "two\nlines"), waits(1_000, "stock")] {
        assert!(KeyValue::read(WAITS, &waits_value(&odd)).is_err(), "{odd:?}");
    }
}
