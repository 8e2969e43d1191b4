//! Failure digests survive a round trip, and invalid ones are refused.

use proptest::prelude::*;

use super::*;

fn service() -> ServiceName {
    ServiceName::parse("payments").unwrap()
}

/// Any digest the core can make.
pub(crate) fn digests() -> impl Strategy<Value = FailureDigest> {
    let kinds = [StateKind::Closed, StateKind::Open, StateKind::HalfOpen, StateKind::MetricsOnly, StateKind::Ramping];
    let extensions = proptest::sample::select(vec![None, Some(TOLERATING), Some(THAWED)]);
    let flags = (any::<u8>(), extensions).prop_map(|(bits, extension)| flags_of(bits, extension));
    let spans = prop::array::uniform7((0_u32..10_000, 0_u32..10_000)).prop_map(|more| {
        let nested = more.map(|(calls, failed)| (calls, failed.min(calls)));
        sums(nested).unwrap()
    });
    let probes = prop::array::uniform5(any::<u32>()).prop_map(|[claimed, highest, failed, failures, good]| Probes {
        claimed,
        highest,
        failed,
        failures,
        good,
        fastest_us: NonZeroU32::new(claimed),
    });
    let phases = prop::sample::select(vec![Phase::Open, Phase::HalfOpen, Phase::Closed]);
    let participation = (any::<u64>(), phases, any::<u32>(), probes).prop_map(|(number, phase, age, probes)| {
        Participation { number, phase, age: Duration::from_millis(age.into()), probes }
    });
    let seen = (prop::array::uniform6(any::<u32>()), any::<u32>());
    let ramp = (0..=1_000_000_u32, seen, any::<u32>()).prop_map(|(ppm, (delayed, failed), baseline_us)| {
        let baseline = Duration::from_micros(baseline_us.into());
        Box::new(RampStatus { share: Rate::from_ppm(ppm).unwrap(), seen: Delays { delayed, failed }, baseline })
    });
    let recovery = (any::<u32>(), prop::option::of(ramp));
    let numbers = (any::<u64>(), any::<u32>(), any::<u32>(), any::<u32>());
    (numbers, prop::sample::select(kinds.to_vec()), flags, spans, prop::option::of(participation), recovery).prop_map(
        |((sequence, age, total, failed), state, flags, spans, participation, (demand, ramp))| FailureDigest {
            service: service(),
            sequence,
            state,
            age: Duration::from_millis(age.into()),
            total: total.max(failed).into(),
            failed: failed.into(),
            flags,
            spans,
            participation,
            demand,
            ramp,
        },
    )
}

proptest! {
    #[test]
    fn a_digest_reads_back_as_written(digest in digests()) {
        let word: WireDigest = decode(&encode(&WireDigest::of(&digest))).unwrap();
        prop_assert_eq!(word.into_digest(service()), Ok(digest));
    }

    #[test]
    fn no_bytes_make_it_panic_and_what_it_reads_is_nested(bytes: Vec<u8>) {
        let read = decode::<WireDigest>(&bytes).and_then(|word| word.into_digest(service()));
        if let Ok(digest) = read {
            prop_assert!(digest.failed <= digest.total);
            prop_assert!(digest.spans.windows(2).all(|w| w[0].calls <= w[1].calls && w[0].failed <= w[1].failed));
            prop_assert!(digest.spans.iter().all(|span| span.failed <= span.calls));
        }
    }
}

#[test]
fn more_failures_than_calls_are_malformed_in_all_and_in_a_span() {
    let well = WireDigest::of(&FailureDigest::of(service(), StateKind::Open));
    assert!(well.clone().into_digest(service()).is_ok());
    let in_all = WireDigest { failed: 1, ..well.clone() };
    assert_eq!(in_all.into_digest(service()), Err(Malformed));
    let mut in_a_span = well.clone();
    in_a_span.more[3] = (1, 2);
    assert_eq!(in_a_span.into_digest(service()), Err(Malformed));
    let mut too_many = well;
    (too_many.more[0], too_many.more[6]) = ((u32::MAX, 0), (1, 0));
    assert_eq!(too_many.into_digest(service()), Err(Malformed));
}

#[test]
fn kinds_and_phases_of_a_later_version_are_malformed_and_all_flags_are_read() {
    let word = WireDigest { flags: 0xC0, ..WireDigest::of(&FailureDigest::of(service(), StateKind::Open)) };
    let bytes = encode(&word);
    assert_eq!(
        decode::<WireDigest>(&bytes).unwrap().into_digest(service()).unwrap().flags,
        Flags { overdue: true, overloaded: true, ..Flags::default() }
    );
    let mut later = bytes;
    later[1] = 7;
    assert!(decode::<WireDigest>(&later).is_err());
}
