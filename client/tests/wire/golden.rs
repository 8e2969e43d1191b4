//! The bytes of every sample are those of the committed files, and the files' bytes decode to the samples.
//!
//! A line is a name and the bytes in hexadecimal, a frame with its length first. A file changes by new lines only: a
//! changed line means that agents and clients of different builds no longer understand each other.

use std::collections::BTreeSet;
use std::fmt::{Debug, Write};

use breaker_client::wire::workers::{
    self, Learned, Limits, Mixed, MixedDecoder, PoolDetails, PoolKind, PoolReport, ReserveMode, SizeSource,
};
use breaker_client::wire::{AgentCodec, ClientCodec, Greeting, RequestFrame, ResponseFrame, VersionRange};
use bytes::BytesMut;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_util::codec::{Decoder, Encoder};

use crate::samples::{REQUEST_NAMES, RESPONSE_NAMES, hellos, request_name, requests, response_name, responses};

const HELLOS: &str = include_str!("../golden/hellos.txt");
const REQUESTS: &str = include_str!("../golden/requests.txt");
const RESPONSES: &str = include_str!("../golden/responses.txt");

fn line(name: &str, bytes: &[u8]) -> String {
    bytes.iter().fold(format!("{name} "), |mut line, byte| {
        write!(line, "{byte:02x}").expect("a string takes everything");
        line
    }) + "\n"
}

/// The bytes of every line of a golden file.
fn bytes_of(file: &str) -> Vec<BytesMut> {
    let of = |line: &str| {
        let (_, hex) = line.split_once(' ').expect("a name and bytes");
        let byte = |index| u8::from_str_radix(&hex[index..index + 2], 16).expect("hexadecimal");
        (0..hex.len()).step_by(2).map(byte).collect()
    };
    file.lines().map(of).collect()
}

/// Ids of one, three and five bytes in turn.
fn id(index: usize) -> u32 {
    [7, 300, u32::MAX][index % 3]
}

fn request_frames() -> Vec<RequestFrame> {
    requests().into_iter().enumerate().map(|(index, request)| RequestFrame { id: id(index), request }).collect()
}

fn response_frames() -> Vec<ResponseFrame> {
    responses().into_iter().enumerate().map(|(index, response)| ResponseFrame { id: id(index), response }).collect()
}

#[test]
fn hellos_have_the_bytes_of_the_golden_file() {
    let text: String = hellos().iter().map(|(name, bytes)| line(name, bytes)).collect();
    assert_eq!(text, HELLOS, "\n{text}");
    let hello = |index: usize| <[u8; 8]>::try_from(&bytes_of(HELLOS)[index][..]).unwrap();
    assert_eq!(VersionRange::from_hello(hello(1)).unwrap(), VersionRange { min: 1, max: 515 });
    assert_eq!(Greeting::from_hello(hello(2)).unwrap(), Greeting::Welcome { version: 6 });
    assert_eq!(Greeting::from_hello(hello(3)).unwrap(), Greeting::NoCommonVersion { agent_max: 6 });
    assert_eq!(Greeting::from_hello(hello(4)).unwrap(), Greeting::Full);
}

#[test]
fn requests_have_the_bytes_of_the_golden_file() {
    let mut text = String::new();
    for frame in request_frames() {
        let mut bytes = BytesMut::new();
        ClientCodec::default().encode(&frame, &mut bytes).unwrap();
        text += &line(request_name(&frame.request), &bytes);
    }
    assert_eq!(text, REQUESTS, "\n{text}");
}

#[test]
fn responses_have_the_bytes_of_the_golden_file() {
    let mut text = String::new();
    for frame in response_frames() {
        let mut bytes = BytesMut::new();
        AgentCodec::default().encode(&frame, &mut bytes).unwrap();
        text += &line(response_name(&frame.response), &bytes);
    }
    assert_eq!(text, RESPONSES, "\n{text}");
}

#[test]
fn the_golden_bytes_decode_to_the_samples() {
    let decoded = |mut bytes: BytesMut| AgentCodec::default().decode(&mut bytes).unwrap().unwrap();
    assert_eq!(bytes_of(REQUESTS).into_iter().map(decoded).collect::<Vec<_>>(), request_frames());
    let decoded = |mut bytes: BytesMut| ClientCodec::default().decode(&mut bytes).unwrap().unwrap();
    assert_eq!(bytes_of(RESPONSES).into_iter().map(decoded).collect::<Vec<_>>(), response_frames());
}

#[test]
fn every_variant_has_a_sample() {
    let requests: BTreeSet<_> = requests().iter().map(request_name).collect();
    assert_eq!(requests, BTreeSet::from(REQUEST_NAMES));
    let responses: BTreeSet<_> = responses().iter().map(response_name).collect();
    assert_eq!(responses, BTreeSet::from(RESPONSE_NAMES));
}

#[test]
fn the_frames_of_worker_pools_have_the_bytes_of_the_golden_file() {
    fn checked<T: Serialize + DeserializeOwned + PartialEq + Debug>(name: &str, message: T) -> String {
        let mut bytes = BytesMut::new();
        workers::encode(&message, &mut bytes).expect("it fits");
        let decode = |len| MixedDecoder::<RequestFrame, T>::default().decode(&mut bytes[..len].into()).expect("valid");
        assert!((0..bytes.len()).all(|len| decode(len).is_none()));
        assert_eq!(decode(bytes.len()), Some(Mixed::Workers(message)));
        line(name, &bytes)
    }
    let reports = [SizeSource::Assumed, SizeSource::Default, SizeSource::Server, SizeSource::Option].map(|source| {
        let service = "pay".into();
        checked(
            "pool",
            PoolReport {
                service,
                workers: 300,
                source,
                group: 7,
                threads: 2,
                held: 24,
                rejected: 3,
                would_reject: 4,
                ..PoolReport::default()
            },
        )
    });
    let limits = [ReserveMode::Off, ReserveMode::Shadow, ReserveMode::Enforce]
        .map(|mode| checked("limits", Limits { service: "pay".into(), mode, max_concurrent: 20, learned: None }));
    let learned = Learned { samples: 20, latency_us: 300, shortage_ppm: 9 };
    let details = Some(PoolDetails { learned, kind: PoolKind::Tasks });
    let detailed = [
        checked("pool", PoolReport { service: "pay".into(), details, ..PoolReport::default() }),
        checked(
            "limits",
            Limits { service: "pay".into(), mode: ReserveMode::Off, max_concurrent: 0, learned: Some(learned) },
        ),
    ];
    assert_eq!(detailed.concat(), include_str!("../golden/worker_details.txt"));
    assert_eq!(reports.concat() + &limits.concat(), include_str!("../golden/workers.txt"));
    assert!(!bytes_of(REQUESTS).iter().chain(&bytes_of(RESPONSES)).any(|frame| workers::is_next(frame)));
}

#[test]
fn frames_of_waiting_calls_keep_their_bytes() {
    use breaker_client::wire::waiting::{self, WaitMessage, WaitReport};
    use breaker_client::wire::{Hold, Pick, Request, workers};

    let request =
        Request::Acquire { service: "pay".into(), timeout_us: None, hold: Hold::Connection, pick: Pick::Agent };
    let messages = [
        WaitMessage::Attempt { wait_us: 300, frame: RequestFrame { id: 7, request: request.clone() } },
        WaitMessage::Report(WaitReport { service: "pay".into(), wait_us: 300, calls: 5, rejected: 2 }),
        WaitMessage::Hold { permit: 9 },
        WaitMessage::Release { permit: 9 },
        WaitMessage::Inner { held: 9, wait_us: 300, frame: RequestFrame { id: 7, request: request.clone() } },
        WaitMessage::Continued {
            levels: 2,
            ago_us: 70,
            held: Some(9),
            wait_us: 300,
            frame: RequestFrame { id: 7, request },
        },
        WaitMessage::Serves { service: "pay".into() },
        WaitMessage::SecondAttempt(breaker_client::wire::instances::SecondAttempt {
            service: "pay".into(),
            is_late: true,
            has_saved: false,
        }),
        WaitMessage::Lag { delay_us: 300 },
    ];
    let goldens = bytes_of(concat!(include_str!("../golden/waiting.txt"), include_str!("../golden/holds.txt")));
    for (message, golden) in messages.into_iter().zip(goldens) {
        let mut bytes = BytesMut::new();
        waiting::encode(&message, &mut bytes).unwrap();
        assert_eq!(bytes[..], golden[..]);
        assert!(waiting::is_next(&bytes) && !workers::is_next(&bytes));
        assert_eq!(workers::decode(&mut bytes).unwrap(), Some(message));
    }
}

#[test]
fn frames_of_instances_keep_their_bytes() {
    use breaker_client::CallReport;
    use breaker_client::wire::instances::{self, ChoiceReport, ChosenCalls, InstanceWeight, Weights};
    use breaker_client::wire::waiting::{self, WaitMessage};

    let end = Some(CallReport { duration_us: Some(300), ..CallReport::failure("io") });
    let calls = vec![
        ChosenCalls { instance: "a".into(), calls: 2, was_overdue: false, end: None },
        ChosenCalls { instance: "b".into(), calls: 1, was_overdue: true, end },
    ];
    let choice = WaitMessage::Choice(ChoiceReport { service: "pay".into(), offered: 12, calls });
    let instances = vec![InstanceWeight { instance: "a".into(), weight_ppm: 7, is_failing: true, is_guarded: false }];
    let weights = Weights {
        service: "pay".into(),
        guards_all: true,
        slow_after_us: 300,
        spread_ppm: 9,
        instances,
        ..Weights::default()
    };
    let (mut sent, mut pushed) = (BytesMut::new(), BytesMut::new());
    waiting::encode(&choice, &mut sent).unwrap();
    instances::encode(weights.clone(), &mut pushed).unwrap();
    assert_eq!(line("choice", &sent) + &line("weights", &pushed), include_str!("../golden/instances.txt"));
    assert_eq!(workers::decode(&mut sent).unwrap(), Some(choice));
    assert_eq!(workers::decode(&mut pushed).unwrap(), Some(weights));
    assert!(!bytes_of(RESPONSES).iter().any(|frame| waiting::is_next(frame)));
}
