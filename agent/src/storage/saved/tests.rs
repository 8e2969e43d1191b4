//! Saved state reads back unchanged, and damage is always detected.

use proptest::prelude::*;

use std::fs;

use super::*;

fn folder(name: &str) -> std::path::PathBuf {
    let path = std::env::temp_dir().join(format!("breakerd-saved-{name}-{}", std::process::id()));
    fs::create_dir_all(&path).unwrap();
    path
}

fn kept(place: SnapshotState) -> Snapshot {
    Snapshot {
        service: ServiceName::parse("pay/a").unwrap(),
        place,
        reason: Some("10 failures in a row".into()),
        openings: 3,
        row: 2,
        window: Counts { total: 9, failed: 2, slow: 1, timeouts: 1, host_faults: 0, timed: 8, duration_us: 800 },
        totals: Totals {
            granted: 9,
            ended: OutcomeCounts { succeeded: 7, ..OutcomeCounts::default() },
            ..Totals::default()
        },
        usual: Some(UsualSnapshot {
            hours: vec![Hour { calls: 900, failures: 3, highest: 7_000 }, Hour::default()],
            known_for: Duration::from_secs(5_000),
        }),
    }
}

#[test]
fn every_place_comes_back_as_it_was() {
    let left = Some(Duration::from_secs(5));
    let held = |state| SnapshotState::Held { state, uid: 7, said: Some("deploy".into()), left };
    let places = [SnapshotState::Closed, SnapshotState::Away { left: Duration::from_millis(250) }];
    let held = [StateKind::ForcedOpen, StateKind::Disabled, StateKind::MetricsOnly].map(held);
    for place in places.into_iter().chain(held) {
        let kept = kept(place);
        let troubles = Some(Troubles { recovered: 4, ..Troubles::default() });
        let text = serde_json::to_string(&SavedService::of(&kept, troubles)).unwrap();
        assert_eq!(serde_json::from_str::<SavedService>(&text).unwrap().kept(), Some((kept, troubles)));
    }
}

#[test]
fn a_damaged_file_is_never_read_as_another_one() {
    let path = folder("damaged").join("agent.state");
    assert_eq!(read(&path).unwrap(), None);
    let saved = Saved {
        node: "a".into(),
        services: vec![SavedService::of(&kept(SnapshotState::Closed), None)],
        ..Saved::default()
    };
    write(&path, &saved).unwrap();
    assert_eq!(read(&path).unwrap(), Some(saved));
    let whole = fs::read(&path).unwrap();
    proptest!(ProptestConfig::with_cases(128), |(place in 0..whole.len() - 1, byte in any::<u8>(), cut in any::<bool>())| {
        let mut bytes = whole.clone();
        if cut { bytes.truncate(place) } else { bytes[place] = byte }
        prop_assume!(bytes != whole);
        fs::write(&path, &bytes).unwrap();
        // Only the spelling of the checksum may differ.
        let read = read(&path);
        prop_assert!(read.is_err() || place < HEAD.len() + 17, "{:?}", read);
    });
    fs::remove_dir_all(path.parent().unwrap()).unwrap();
}

/// A file of the first version, as it stands on disks.
#[test]
fn the_first_format_is_read_for_good() {
    let document = r#"{"at_ms":1766491200000,"node":"web-07","services":[{"name":"pay","away_ms":1500,"reason":"10 failures in a row (limit 10)","openings":1,"row":0,"window":[0,0,0,0,0,0,0],"calls":[10,3,0,0,0,0,10,0,0,0],"troubles":{"entered":[0,1,0,0,0,0,0],"refused":[3,0,0,0],"recovered":0,"recovering":{"secs":0,"nanos":0},"prevented_ppm":3000000}},{"name":"cart","held":{"state":"disabled","uid":0,"said":"deploy","left_ms":null},"openings":0,"row":0,"window":[0,0,0,0,0,0,0],"calls":[0,0,0,0,0,0,0,0,0,0],"troubles":null}],"orders":[{"service":"cart","number":2,"host":"web-01","uid":0,"command":"disable","reason":"deploy","age_ms":9000,"lasting_ms":null}],"life":1766491100000,"told":1,"events":[{"id":{"life":1766491100000,"number":1},"ago_ms":1500,"event":{"transition":{"service":"pay","from":"closed","to":"open","reason":{"code":"consecutive_failures","text":"10 failures in a row (limit 10)"},"retry_after_ms":3000}}}]}"#;
    let path = folder("first").join("agent.state");
    let head = format!("{HEAD}{:016x}", Fnv::of(document.as_bytes()).value());
    fs::write(&path, format!("{head}\n{document}\n")).unwrap();
    let saved = read(&path).unwrap().unwrap();
    fs::remove_dir_all(path.parent().unwrap()).unwrap();
    let services: Vec<_> = saved.services.into_iter().filter_map(SavedService::kept).collect();
    assert_eq!(services[0].0.place, SnapshotState::Away { left: Duration::from_millis(1_500) });
    assert_eq!(services[0].1.unwrap().prevented_ppm, 3_000_000);
    assert!(matches!(services[1].0.place, SnapshotState::Held { state: StateKind::Disabled, left: None, .. }));
    assert_eq!((saved.orders.len(), saved.events.len(), saved.told), (1, 1, 1));
}
