//! Exchanges between two abbreviators.

use std::net::SocketAddr;

use proptest::prelude::*;

use super::*;
use crate::gossip::wire::compact::{MAGIC, SYN, SYN_ACK};

const LATER: MonoTime = MonoTime::from_millis(10_000);

fn entry(name: &str, heartbeat: u64, forgotten: u64, newest: u64) -> Listed {
    Listed { id: ChitchatId::new(name, 7, SocketAddr::from(([10, 0, 0, 1], 7373))), heartbeat, forgotten, newest }
}

fn message(kind: u8, list: &[Listed]) -> Vec<u8> {
    let empty = [&MAGIC[..], &[kind, 0, 0], b"rest"].concat();
    let mut listing = Listing::read(&empty).unwrap();
    listing.list = sorted(list.to_vec());
    listing.to_bytes()
}

fn sorted(mut list: Vec<Listed>) -> Vec<Listed> {
    list.sort_by(|a, b| a.id.cmp(&b.id));
    list
}

fn list_of(expanded: &Expanded) -> Vec<Listed> {
    assert!(expanded.message.ends_with(b"rest"));
    sorted(Listing::read(&expanded.message).unwrap().list)
}

fn knowing(list: &[Listed]) -> Abbreviator {
    let mut abbreviator = Abbreviator::default();
    abbreviator.encode(&message(SYN, list), false, MonoTime::START);
    abbreviator
}

/// What each side receives in an exchange that `a` begins, and the bytes sent.
fn exchange(a: &[Listed], b: &[Listed]) -> (Vec<Listed>, Vec<Listed>, usize) {
    let (mut first, mut second) = (knowing(a), knowing(b));
    let syn = first.encode(&message(SYN, a), true, LATER);
    let received = second.decode(&syn).unwrap().unwrap();
    let at_b = list_of(&received);
    let answer = received.question.unwrap().answer(&message(SYN_ACK, b));
    (list_of(&first.decode(&answer).unwrap().unwrap()), at_b, syn.len() + answer.len())
}

#[test]
fn the_size_of_an_exchange_does_not_depend_on_names() {
    let bytes = |width: usize| {
        let hosts = |lead: u64| (0..100).map(move |n| entry(&format!("{n:x<width$}"), 9_000 + n * 90 + lead, 0, 5));
        exchange(&Vec::from_iter(hosts(0)), &Vec::from_iter(hosts(9))).2
    };
    assert_eq!(bytes(3), bytes(64));
    assert!(bytes(64) < 850, "{}", bytes(64));
}

#[test]
fn a_new_incarnation_is_named_in_full() {
    let (old, new) = (entry("old", 5, 0, 1), entry("new", 1, 0, 0));
    let both = message(SYN, &[old.clone(), new.clone()]);
    let mut sender = knowing(std::slice::from_ref(&old));
    let syn = sender.encode(&both, true, LATER);
    assert_eq!(list_of(&Abbreviator::default().decode(&syn).unwrap().unwrap()), [new]);
}

#[test]
fn incarnations_with_the_same_mark_are_named_in_full() {
    let mut seen = BTreeMap::new();
    let hosts = (0..).map(|n| entry(&format!("host-{n}"), n, 0, 1));
    let pair = hosts.filter_map(|host| Some(vec![seen.insert(mark_of(&host.id), host.clone())?, host])).next().unwrap();
    let (_, at_b, _) = exchange(&pair, &pair[..1]);
    assert_eq!(at_b, sorted(pair.clone()));
    let (at_a, at_b, _) = exchange(&pair[..1], &pair);
    assert_eq!((at_a, at_b), (sorted(pair), Vec::new()));
}

#[test]
fn an_answer_counts_once_and_only_for_its_own_syn() {
    let list = [entry("a", 5, 0, 1)];
    let mut sender = knowing(&list);
    let syn = sender.encode(&message(SYN, &list), true, LATER);
    let answer = knowing(&list).decode(&syn).unwrap().unwrap().question.unwrap().answer(&message(SYN_ACK, &list));
    sender.encode(&message(SYN, &[entry("a", 6, 0, 1)]), true, LATER);
    assert_eq!(list_of(&sender.decode(&answer).unwrap().unwrap()), list);
    assert!(sender.decode(&answer).unwrap().is_none());
}

#[test]
fn a_peer_that_does_not_read_marks_gets_the_compact_form() {
    let list = [entry("a", 5, 0, 1)];
    let syn = message(SYN, &list);
    assert_eq!(decompress(&knowing(&list).encode(&syn, false, LATER)), Ok(syn));
}

fn lists() -> impl Strategy<Value = Vec<Listed>> {
    let number = || prop_oneof![0..4_u64, any::<u64>(), Just(u64::MAX), Just(1 << 62)];
    let entries = prop::collection::btree_map(0..12_u8, (number(), number(), number()), 0..12);
    entries.prop_map(|entries| {
        sorted(entries.into_iter().map(|(n, (a, b, c))| entry(&format!("host-{n}"), a, b, c)).collect())
    })
}

proptest! {
    #[test]
    fn the_initiator_gets_the_whole_list_and_the_peer_the_entries_that_it_knows(a in lists(), b in lists()) {
        let (at_a, at_b, _) = exchange(&a, &b);
        let shared: Vec<_> = a.into_iter().filter(|entry| b.iter().any(|other| other.id == entry.id)).collect();
        prop_assert_eq!((at_a, at_b), (b, shared));
    }

    #[test]
    fn a_truncated_syn_is_rejected(list in lists(), cut in any::<prop::sample::Index>()) {
        let syn = knowing(&list).encode(&message(SYN, &list), true, LATER);
        let len = cut.index(syn.len() - b"rest".len());
        prop_assert!(knowing(&list).decode(&syn[..len]).is_err());
    }
}
