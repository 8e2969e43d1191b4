//! The files match the shares, and nothing is written outside the directory.

use super::*;

fn gates(shares: &[(&str, u32)]) -> Gates {
    shares.iter().map(|(name, percent)| (ServiceName::parse(name).unwrap(), Rate::percent(*percent))).collect()
}

#[test]
fn the_closed_slots_add_up_to_the_rejected_share() {
    let parts = |suffix: &str| suffix.parse().map_or(0, |slot: u32| PARTS >> slot.min(8));
    for rejected in 0..=PARTS {
        assert_eq!(suffixes(rejected).into_iter().map(parts).sum::<u16>(), rejected);
    }
    assert_eq!([0, 1, 500_000, 1_000_000].map(|ppm| rejected_parts(Rate::from_ppm(ppm).unwrap())), [256, 255, 128, 0]);
}

#[test]
fn gates_are_reachable_for_two_seconds_and_are_removed_when_lifted() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("gates");
    let publisher = GatePublisher::new(directory.clone());
    publisher.add_alias("*.shop", &ServiceName::parse("_.shop").unwrap());
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(784_111_777);
    let exists = |second: u32, file: &str| {
        directory.join(format!("active/Sunday, 06-Nov-1994 08:49:{second} GMT/{file}")).exists()
    };

    let first = publisher.contents(&gates(&[("pay", 0), ("shop/cart", 75), ("_.shop", 0), ("../x", 0)]), now);
    assert_eq!(first.rejected.keys().collect::<Vec<_>>(), ["*.shop", "_.shop", "pay", "shop/cart"]);
    first.write(&directory, None).unwrap();
    assert_eq!([36, 37, 38, 39].map(|second| exists(second, "pay 9")), [false, true, true, false]);
    assert_eq!(["1", "2", "watch"].map(|suffix| exists(37, &format!("shop/cart {suffix}"))), [false, true, true]);

    let second = publisher.contents(&gates(&[("shop/cart", 50)]), now + Duration::from_secs(1));
    second.write(&directory, Some(&first)).unwrap();
    assert_eq!([exists(38, "pay 1"), exists(37, "shop/cart 1"), exists(39, "shop/cart 1")], [false, false, true]);

    // A new agent does not know what the last one has left.
    publisher.contents(&gates(&[("pay", 0)]), now).write(&directory, None).unwrap();
    assert_eq!([exists(38, "pay 1"), exists(38, "shop/cart 1"), exists(39, "pay 1")], [true, false, false]);
    publisher.contents(&gates(&[]), now).write(&directory, None).unwrap();
    assert!(!exists(38, "pay 1") && directory.join("active").is_file());
}
