//! Agents converge on the same ring, and it is never empty.

use proptest::prelude::*;

use super::*;

fn key(id: u32) -> Key {
    Key { id: KeyId(id), secret: [id as u8; 32] }
}

fn ring(ids: &[u32]) -> Ring {
    Ring::of(&Keyring { keys: ids.iter().copied().map(key).collect() })
}

fn ids(ring: &Ring) -> Vec<u32> {
    ring.keyring().keys.iter().map(|key| key.id.0).collect()
}

/// Changes a ring as an operator would; what is refused changes nothing.
fn change(ring: &mut Ring, what: u8, id: u32) {
    match what {
        0 => ring.install(&key(id)),
        1 => ring.choose(KeyId(id)),
        _ => ring.remove(KeyId(id)),
    }
    .ok();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn rings_converge_and_always_have_a_key(
        changes in prop::collection::vec((0..2_usize, 0..3_u8, 1..6_u32), 0..30),
        heard in prop::collection::vec((0..3_usize, 0..3_usize), 0..20),
    ) {
        let mut rings = [ring(&[1]), ring(&[1]), ring(&[1])];
        let mut heard = heard.into_iter();
        for (at, what, id) in changes {
            change(&mut rings[at], what, id);
            if let Some((from, to)) = heard.next() {
                let status = rings[from].status(true);
                rings[to].receive(&status);
            }
            for ring in &rings {
                prop_assert!(!ring.keyring().keys.is_empty() && ring.keyring().keys.len() <= KEYS_MAX);
            }
        }
        // Twice around, everybody has heard all.
        for (from, to) in [(0, 1), (1, 2), (2, 0), (0, 1), (1, 2), (2, 0)] {
            let status = rings[from].status(true);
            rings[to].receive(&status);
        }
        prop_assert_eq!(&rings[0], &rings[1]);
        prop_assert_eq!(&rings[1], &rings[2]);
    }

    #[test]
    fn changes_read_as_they_were_written(changes in prop::collection::vec((0..3_u8, 1..12_u32), 0..30)) {
        let mut changed = ring(&[1, 2]);
        changes.into_iter().for_each(|(what, id)| change(&mut changed, what, id));
        let text = changed.changes();
        let read = text.map_or_else(|| ring(&[1, 2]), |text| {
            Ring::restored(&Keyring { keys: vec![key(1), key(2)] }, &text).unwrap()
        });
        prop_assert_eq!(read, changed);
    }
}

#[test]
fn a_rotation_is_install_use_remove() {
    let mut a = ring(&[1]);
    let mut b = a.clone();
    assert_eq!(a.remove(KeyId(1)), Err(RingError::Seals(KeyId(1))));
    assert_eq!(a.choose(KeyId(2)), Err(RingError::Unknown(KeyId(2))));
    a.install(&key(2)).unwrap();
    assert!(b.receive(&a.status(true)));
    assert_eq!((ids(&a), ids(&b)), (vec![1, 2], vec![1, 2]));
    b.choose(KeyId(2)).unwrap();
    assert!(a.receive(&b.status(true)) && !b.receive(&a.status(true)));
    a.remove(KeyId(1)).unwrap();
    assert!(b.receive(&a.status(true)));
    assert_eq!((ids(&a), ids(&b)), (vec![2], vec![2]));
    let other = Key { id: KeyId(1), secret: [9; 32] };
    assert_eq!(a.install(&other), Err(RingError::SameId(KeyId(1))));
}

#[test]
fn file_keys_are_never_shared_and_stay_removed() {
    let mut a = ring(&[1, 2]);
    assert!(a.status(true).keys.values().all(|(number, told)| (*number, told) == (0, &SharedKey::Held)));
    a.remove(KeyId(2)).unwrap();
    let file = Keyring { keys: vec![key(2), key(1)] };
    assert_eq!(ids(&Ring::restored(&file, &a.changes().unwrap()).unwrap()), [1]);
}

#[test]
fn a_removed_key_of_the_file_stays_removed_however_many_follow() {
    let mut a = ring(&[1, 2]);
    a.remove(KeyId(2)).unwrap();
    for id in 3..30 {
        a.install(&key(id)).unwrap();
        a.remove(KeyId(id)).unwrap();
    }
    let file = Keyring { keys: vec![key(1), key(2)] };
    assert_eq!(ids(&Ring::restored(&file, &a.changes().unwrap()).unwrap()), [1]);
}

#[test]
fn a_full_ring_refuses_to_reinstall_a_removed_key() {
    let mut a = ring(&[1, 2, 3, 4, 5, 6, 7, 8]);
    a.remove(KeyId(8)).unwrap();
    a.install(&key(9)).unwrap();
    assert_eq!(a.install(&key(8)), Err(RingError::TooMany));
    assert_eq!(ids(&a), [1, 2, 3, 4, 5, 6, 7, 9]);
}

#[test]
fn a_damaged_text_is_none() {
    let mut changed = ring(&[1]);
    changed.install(&key(2)).unwrap();
    let text = changed.changes().unwrap();
    let file = Keyring { keys: vec![key(1)] };
    for wrong in ["", "breakerd-keys 2\n", &text[..text.len() - 9], &text.replace("key", "kez"), &format!("{text}\n")] {
        assert_eq!(Ring::restored(&file, wrong), None, "{wrong:?}");
    }
}
