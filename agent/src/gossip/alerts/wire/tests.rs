//! Tests the encoding and decoding of alert messages, including corrupt ones.

use proptest::prelude::*;

use super::*;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::Span;
use crate::core::digest::{FailureDigest, Flags, Participation, Phase};
use crate::core::recovery::probes::Probes;
use crate::gossip::wire::digest::tests::digests;

fn tag() -> ClusterTag {
    ClusterTag::of("test")
}

fn told(to: Audience, digest: FailureDigest) -> AlertEntry {
    let (host, age) = (HostId::new("web-042"), Duration::from_micros(1_234));
    AlertEntry { to, peer_report: PeerReport { host, incarnation: 1_760_000_000, age, digest } }
}

fn written(told: &AlertEntry, held: Duration) -> Option<Vec<u8>> {
    entry(told.to, &told.peer_report, held)
}

fn message(entries: &[Vec<u8>]) -> Vec<u8> {
    let mut message = AlertMessage::new(tag());
    entries.iter().for_each(|entry| message.add(entry));
    message.into_bytes()
}

/// A host that fails at ten calls a second, and has tripped.
fn baseline() -> FailureDigest {
    let span = |calls, failed| Span { calls, failed };
    let participation = Participation { number: 3, phase: Phase::Open, age: Duration::ZERO, probes: Probes::default() };
    FailureDigest {
        sequence: 1_000,
        age: Duration::ZERO,
        total: 100,
        failed: 4,
        flags: Flags { tripped: true, wanted: true, ..Flags::default() },
        spans: [span(0, 0), span(1, 1), span(3, 3), span(10, 4), span(41, 4), span(163, 4), span(650, 5)],
        participation: Some(participation),
        ..FailureDigest::of(ServiceName::parse("payments/eu").unwrap(), StateKind::Open)
    }
}

#[allow(clippy::print_stderr, reason = "a figure for whoever runs the test by itself")]
#[test]
fn a_usual_entry_takes_some_seventy_bytes() {
    let bytes = written(&told(Audience::All, baseline()), Duration::ZERO).unwrap().len();
    let peer_report = FailureDigest { participation: None, ..baseline() };
    let without = written(&told(Audience::All, peer_report), Duration::ZERO).unwrap().len();
    eprintln!("an entry takes {bytes} bytes, {without} without a participation");
    assert!(bytes <= 75 && without <= 66, "{bytes} {without}");
}

#[test]
fn an_entry_as_long_as_allowed_is_written_and_one_byte_more_is_not() {
    let named = |host: usize| {
        let service = ServiceName::parse(&"s".repeat(200)).unwrap();
        let mut told = told(Audience::All, FailureDigest { service, ..baseline() });
        told.peer_report.host = HostId::new(&"h".repeat(host));
        written(&told, Duration::ZERO).map(|bytes| bytes.len())
    };
    let longest = (1..=64).filter_map(named).max().unwrap();
    assert_eq!(longest, ENTRY_MAX);
    assert_eq!(named(64), None);
}

#[test]
fn the_cluster_and_the_version_must_be_ours() {
    let good = message(&[written(&told(Audience::All, baseline()), Duration::ZERO).unwrap()]);
    assert!(read(tag(), &good).all(|told| told.is_ok()));
    assert_eq!(read(ClusterTag::of("other"), &good).collect::<Vec<_>>(), [Err(Malformed)]);
    let later = [&[VERSION + 1], &good[1..]].concat();
    assert_eq!(read(tag(), &later).collect::<Vec<_>>(), [Err(Malformed)]);
    assert_eq!(read(tag(), &[]).collect::<Vec<_>>(), [Err(Malformed)]);
}

#[test]
fn a_greeting_says_nothing() {
    assert_eq!(read(tag(), &message(&[])).count(), 0);
}

#[test]
fn a_malformed_entry_spoils_no_other_and_a_broken_frame_ends_the_message() {
    let good = written(&told(Audience::All, baseline()), Duration::ZERO).unwrap();
    let long = [&good[..], &[0]].concat();
    let results = |entries: &[Vec<u8>]| read(tag(), &message(entries)).map(|told| told.is_ok()).collect::<Vec<_>>();
    assert_eq!(results(&[good.clone(), long, good.clone(), vec![]]), [true, false, true, false]);
    let mut cut = message(&[good.clone(), good.clone()]);
    cut.pop();
    assert_eq!(read(tag(), &cut).map(|told| told.is_ok()).collect::<Vec<_>>(), [true, false]);
    let mut half_a_length = message(std::slice::from_ref(&good));
    half_a_length.push(1);
    assert_eq!(read(tag(), &half_a_length).map(|told| told.is_ok()).collect::<Vec<_>>(), [true, false]);
    for host in [String::new(), "\u{1b}[2J".to_owned(), "h".repeat(65)] {
        let mut told = told(Audience::All, baseline());
        told.peer_report.host = HostId::from(std::sync::Arc::from(host.as_str()));
        assert_eq!(results(&[written(&told, Duration::ZERO).unwrap()]), [false], "{host:?}");
    }
}

#[test]
fn a_message_as_long_as_allowed_is_read_and_one_byte_more_is_not() {
    let good = written(&told(Audience::All, baseline()), Duration::ZERO).unwrap();
    let mut full = AlertMessage::new(tag());
    while full.has_room_for(&good) {
        full.add(&good);
    }
    let mut full = full.into_bytes();
    let entries = read(tag(), &full).count();
    assert!(entries >= 14 && read(tag(), &full).all(|told| told.is_ok()));
    let room = MESSAGE_MAX - full.len();
    full.extend(u16::try_from(room - LENGTH_LEN).unwrap().to_le_bytes());
    full.resize(MESSAGE_MAX, 0);
    assert_eq!(read(tag(), &full).count(), entries + 1);
    full.push(0);
    assert_eq!(read(tag(), &full).collect::<Vec<_>>(), [Err(Malformed)]);
}

proptest! {
    #[test]
    fn a_report_reads_back_older_by_the_time_it_was_held(digest in digests(), held_us in 0_u64..90_000_000) {
        for to in [Audience::All, Audience::Listeners] {
            let told = told(to, digest.clone());
            let held = Duration::from_micros(held_us);
            let bytes = message(&[written(&told, held).unwrap()]);
            let mut read: Vec<_> = read(tag(), &bytes).collect::<Result<_, _>>().unwrap();
            prop_assert_eq!(read.len(), 1);
            read[0].peer_report.age -= held;
            prop_assert_eq!(&read[0], &told);
        }
    }

    #[test]
    fn no_bytes_make_it_panic(bytes in prop::collection::vec(any::<u8>(), 0..1_300)) {
        read(tag(), &bytes).for_each(drop);
        let ours = [&message(&[])[..], &bytes].concat();
        read(tag(), &ours).for_each(drop);
    }
}
