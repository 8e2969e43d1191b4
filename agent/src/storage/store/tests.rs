//! Saved state reads back unchanged, a save writes only what changed, and damage is detected.

use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::core::breaker::adaptive::{BaselineSnapshot, Hour};
use crate::core::breaker::snapshot::{Snapshot, SnapshotState};
use crate::core::breaker::state::StateKind;
use crate::core::calls::counts::Counts;
use crate::core::calls::totals::{OutcomeCounts, Totals};
use crate::core::fnv::Fnv;
use crate::core::name::ServiceName;
use crate::core::outage::OutageStats;
use crate::storage::saved::SavedService;

/// A directory that is removed with the value.
struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn state(&self) -> PathBuf {
        self.0.path().join("agent.state")
    }

    fn open(&self) -> (Store, Loaded) {
        Store::open(self.state(), self.0.path().join("agent.keys"), "web-07")
    }
}

fn kept(state: SnapshotState) -> Snapshot {
    let mut latency = crate::core::calls::durations::Durations::default();
    latency.note(Duration::from_millis(2), 400);
    latency.note(Duration::from_millis(200), 600);
    Snapshot {
        latency,
        service: ServiceName::parse("pay/a").unwrap(),
        state,
        reason: Some("10 failures in a row".into()),
        trips: 3,
        row: 2,
        window: Counts { total: 9, failed: 2, slow: 1, timeouts: 1, host_faults: 0, timed: 8, duration_us: 800 },
        totals: Totals {
            granted: 9,
            ended: OutcomeCounts { succeeded: 7, ..OutcomeCounts::default() },
            ..Totals::default()
        },
        baseline: Some(BaselineSnapshot {
            hours: vec![Hour { calls: 900, failures: 3, highest: 7_000 }, Hour::default()],
            known_for: Duration::from_secs(5_000),
        }),
    }
}

fn saved_state(at_ms: u64, state: SnapshotState) -> Saved {
    let outage_stats = Some(OutageStats { recovered: 4, ..OutageStats::default() });
    Saved {
        at_ms,
        node: "web-07".into(),
        services: vec![SavedService::of(&kept(state), outage_stats)],
        ..Saved::default()
    }
}

fn held(state: StateKind, left_ms: u64) -> SnapshotState {
    SnapshotState::Overridden {
        state,
        uid: 7,
        comment: Some("deploy".into()),
        left: Some(Duration::from_millis(left_ms)),
    }
}

fn save(store: &mut Store, saved: &Saved) -> Result<(), String> {
    let scope = store.begin(Scope::Complete)?;
    store.stage(saved.clone(), true)?;
    store.commit(scope, saved.at_ms)
}

/// A file of format 1, as it stands on disks.
fn first_format_file() -> String {
    let document = r#"{"at_ms":1766491200000,"node":"web-07","services":[{"name":"pay","away_ms":1500,"reason":"10 failures in a row (limit 10)","openings":1,"row":0,"window":[0,0,0,0,0,0,0],"calls":[10,3,0,0,0,0,10,0,0,0],"troubles":{"entered":[0,1,0,0,0,0,0],"refused":[3,0,0,0],"recovered":0,"recovering":{"secs":0,"nanos":0},"prevented_ppm":3000000}},{"name":"cart","held":{"state":"disabled","uid":0,"said":"deploy","left_ms":null},"openings":0,"row":0,"window":[0,0,0,0,0,0,0],"calls":[0,0,0,0,0,0,0,0,0,0],"troubles":null}],"orders":[{"service":"cart","number":2,"host":"web-01","uid":0,"command":"disable","reason":"deploy","age_ms":9000,"lasting_ms":null}],"life":1766491100000,"told":1,"events":[{"id":{"life":1766491100000,"number":1},"ago_ms":1500,"event":{"transition":{"service":"pay","from":"closed","to":"open","reason":{"code":"consecutive_failures","text":"10 failures in a row (limit 10)"},"retry_after_ms":3000}}}]}"#;
    format!("{}{:016x}\n{document}\n", first_format::HEAD, Fnv::of(document.as_bytes()).value())
}

#[test]
fn every_state_comes_back_as_it_was() {
    let folder = Folder::new();
    let automatic = [SnapshotState::Closed, SnapshotState::Away { left: Duration::from_millis(250) }];
    let overridden =
        [StateKind::ForcedOpen, StateKind::Disabled, StateKind::MetricsOnly].map(|state| held(state, 5_000));
    for state in automatic.into_iter().chain(overridden) {
        let saved = saved_state(9_000, state.clone());
        save(&mut folder.open().0, &saved).unwrap();
        let mut read = folder.open().1.saved.unwrap();
        assert_eq!(read, saved);
        assert_eq!(read.services.remove(0).kept().unwrap().0, kept(state));
    }
}

#[test]
fn the_passing_of_time_writes_nothing() {
    let folder = Folder::new();
    let (mut store, _) = folder.open();
    save(&mut store, &saved_state(1_000, held(StateKind::ForcedOpen, 60_000))).unwrap();
    let before = fs::read(folder.state()).unwrap();
    save(&mut store, &saved_state(31_000, held(StateKind::ForcedOpen, 30_000))).unwrap();
    assert!(fs::read(folder.state()).unwrap() == before);
}

/// A state in which each service has had `calls` calls, and the first one has `state`.
fn many_services(services: usize, calls: u64, state: &SnapshotState) -> Saved {
    let service = |number| {
        let mut kept = kept(if number == 0 { state.clone() } else { SnapshotState::Closed });
        (kept.service, kept.totals.granted) = (ServiceName::parse(&format!("s{number:04}")).unwrap(), calls);
        SavedService::of(&kept, None)
    };
    Saved { services: (0..services).map(service).collect(), ..saved_state(1_000, SnapshotState::Closed) }
}

#[test]
fn many_services_save_their_counts_less_often_but_their_states_at_once() {
    let disk = MemoryDisk::default();
    let (mut store, _) = Store::in_memory(&disk, "web-07");
    let mut calls_on_disk = |saved: Saved| {
        save(&mut store, &saved).unwrap();
        let read = Store::in_memory(&disk, "web-07").1.saved.unwrap().services;
        assert_eq!(read.len(), saved.services.len());
        [0, 1].map(|index| read[index].clone().kept().unwrap().0.totals.granted)
    };
    let (closed, open) = (SnapshotState::Closed, SnapshotState::Away { left: Duration::from_secs(30) });
    assert_eq!([1, 2].map(|calls| calls_on_disk(many_services(50, calls, &closed))), [[1, 1], [2, 2]]);
    let found = [3, 4, 5, 6].map(|calls| calls_on_disk(many_services(150, calls, &closed))[1]);
    assert_eq!(found, [3, 3, 3, 6]);
    assert_eq!(calls_on_disk(many_services(150, 7, &open)), [7, 6]);
    assert_eq!(calls_on_disk(Saved { ended: true, ..many_services(150, 8, &open) }), [8, 8]);
}

#[test]
fn a_partial_save_keeps_other_records_and_a_complete_one_deletes_them() {
    let folder = Folder::new();
    let saved = saved_state(1_000, SnapshotState::Closed);
    let nothing = Saved { services: Vec::new(), ..saved.clone() };
    let removal = Saved { removed: vec![ServiceName::parse("pay/a").unwrap()], ..nothing.clone() };
    for (scope, page, left) in
        [(Scope::Partial, &nothing, 1), (Scope::Partial, &removal, 0), (Scope::Complete, &nothing, 0)]
    {
        let (mut store, _) = folder.open();
        save(&mut store, &saved).unwrap();
        assert_eq!(store.begin(scope), Ok(scope));
        store.stage(page.clone(), scope == Scope::Complete).unwrap();
        store.commit(scope, 2_000).unwrap();
        drop(store);
        assert_eq!(folder.open().1.saved.unwrap().services.len(), left, "{scope:?}");
    }
}

#[test]
fn a_removed_directory_is_an_error_until_it_is_back() {
    let folder = Folder::new();
    let (mut store, _) = folder.open();
    let saved = saved_state(1_000, SnapshotState::Closed);
    save(&mut store, &saved).unwrap();
    fs::remove_dir_all(&folder.0).unwrap();
    assert!(save(&mut store, &saved).unwrap_err().contains("agent.state: No such file"));
    fs::create_dir(&folder.0).unwrap();
    assert_eq!(store.begin(Scope::Partial), Ok(Scope::Complete));
    save(&mut store, &saved).unwrap();
    drop(store);
    assert_eq!(folder.open().1.saved, Some(saved));
}

#[test]
fn format_1_migrates_whole() {
    let folder = Folder::new();
    fs::write(folder.state(), first_format_file()).unwrap();
    let (mut store, loaded) = folder.open();
    let saved = loaded.saved.unwrap();
    save(&mut store, &saved).unwrap();
    drop(store);
    assert!(!is_first_format(&mut File::open(folder.state()).unwrap()).unwrap());
    let mut migrated = folder.open().1.saved.unwrap();
    migrated.services.reverse();
    assert_eq!(migrated, saved);

    let services: Vec<_> = saved.services.into_iter().filter_map(SavedService::kept).collect();
    assert_eq!(services[0].0.state, SnapshotState::Away { left: Duration::from_millis(1_500) });
    assert_eq!(services[0].1.unwrap().prevented_ppm, 3_000_000);
    assert!(matches!(services[1].0.state, SnapshotState::Overridden { state: StateKind::Disabled, left: None, .. }));
    let overrides = saved.shards[0].clone().snapshot(Duration::ZERO).state.overrides;
    assert_eq!((overrides.len(), saved.events.len(), saved.told), (1, 1, 1));
}

#[test]
fn a_damaged_file_of_format_1_is_never_read_as_another_one() {
    let whole = first_format_file().into_bytes();
    let read = |bytes: &[u8]| first_format::read(io::Cursor::new(bytes)).ok();
    let saved = read(&whole).unwrap();
    proptest!(ProptestConfig::with_cases(128), |(state in 0..whole.len(), byte in any::<u8>(), cut in any::<bool>())| {
        let mut bytes = whole.clone();
        if cut { bytes.truncate(state) } else { bytes[state] = byte }
        prop_assert!(read(&bytes).is_none_or(|read| read == saved));
    });
}

#[test]
fn a_damaged_database_is_set_aside() {
    let folder = Folder::new();
    save(&mut folder.open().0, &saved_state(1_000, SnapshotState::Closed)).unwrap();
    let whole = fs::read(folder.state()).unwrap();
    let mut altered = whole.clone();
    for at in (0..whole.len()).filter(|at| whole[*at..].starts_with(b"10 failures")) {
        altered[at] = b'2';
    }
    for bytes in [&altered[..], &whole[..whole.len() / 2], &whole[..100], b"", b"text"] {
        fs::write(folder.state(), bytes).unwrap();
        let loaded = folder.open().1;
        assert_eq!(loaded.saved, None);
        assert!(loaded.set_aside.unwrap().ends_with("agent.state.damaged") && !folder.state().exists());
    }
}
