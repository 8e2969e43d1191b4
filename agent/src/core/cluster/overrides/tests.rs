//! Cluster-wide overrides, received in any order, late, twice, and by hosts that started later.

use proptest::prelude::*;

use super::*;

const S: &str = "payments";

fn order(host: &str, command: Command, lasting: Option<u64>) -> Order {
    Order {
        service: ServiceName::parse(S).unwrap(),
        number: 0,
        host: HostId::new(host),
        uid: 7,
        command,
        reason: None,
        age: Duration::ZERO,
        lasting: lasting.map(Duration::from_secs),
    }
}

fn at(seconds: u64) -> MonoTime {
    MonoTime::START + Duration::from_secs(seconds)
}

/// The order that a host relays if it is a carrier of everything.
fn told(orders: &Orders, now: MonoTime) -> Option<Order> {
    orders.passed_on(now, &HostId::new("me"), &[]).into_values().next()
}

/// Whichever way orders travel, all hosts end with the same one.
#[test]
fn the_order_in_which_words_are_heard_does_not_matter() {
    proptest!(ProptestConfig::with_cases(64), |(words in prop::collection::vec((1..4_u64, 0..3_usize, 0..5_usize), 1..8), seed in 0..1_000_usize)| {
        let commands = [Command::ForceOpen, Command::Disable, Command::MetricsOnly, Command::ForceClose, Command::Reset];
        let words: Vec<Order> = words
            .iter()
            // A host issues only one order per number.
            .map(|(number, host, _)| Order { number: *number, ..order(["a", "b", "c"][*host], commands[(*number as usize + host) % 5], None) })
            .collect();
        let (mut one, mut other) = (Orders::default(), Orders::default());
        words.iter().for_each(|word| drop(one.hear(at(9), word.clone())));
        (0..words.len()).for_each(|n| drop(other.hear(at(9), words[(n * 7 + seed) % words.len()].clone())));
        words.iter().for_each(|word| drop(other.hear(at(9), word.clone())));
        prop_assert_eq!(told(&one, at(9)), told(&other, at(9)));
    });
}

#[test]
fn a_host_that_starts_later_follows_what_holds_and_not_what_is_over() {
    let mut first = Orders::default();
    first.say(at(100), order("a", Command::ForceOpen, Some(60))).unwrap();
    let heard = told(&first, at(130)).unwrap();
    assert_eq!((heard.number, heard.age), (1, Duration::from_secs(30)));
    let mut late = Orders::default();
    let Some(Action::ForceOpen(hold)) = late.hear(at(1), heard.clone()) else { panic!("it holds") };
    assert_eq!(hold.until, Some(at(31)));
    assert!(hold.reason.unwrap().contains("said on a"));
    assert_eq!(late.hear(at(2), heard), None, "it is followed once");
    assert_eq!(Orders::default().hear(at(1), told(&first, at(160)).unwrap()), None);
}

#[test]
fn what_is_taken_back_is_taken_back_once_from_those_who_had_it_or_lived() {
    let mut first = Orders::default();
    first.say(at(100), order("a", Command::ForceOpen, None)).unwrap();
    let opened = told(&first, at(100)).unwrap();
    first.say(at(200), order("a", Command::ForceClose, None)).unwrap();
    let closed = told(&first, at(260)).unwrap();

    let mut cut_off = Orders::default();
    cut_off.hear(at(10), opened.clone());
    assert!(matches!(cut_off.hear(at(20), closed.clone()), Some(Action::ForceClose(_))), "it still had it");
    assert_eq!(cut_off.hear(at(21), opened), None, "and does not get it back");
    let mut newcomer = Orders::default();
    assert_eq!(newcomer.hear(at(5), closed.clone()), None, "it was not there");
    assert!(matches!(Orders::default().hear(at(60), closed), Some(Action::ForceClose(_))), "it was");
}

#[test]
fn words_outlive_the_host_where_they_were_said_and_few_carry_each() {
    let hosts: Vec<HostId> = (0..100).map(|n| HostId::new(&format!("host-{n}"))).collect();
    let mut orders = Orders::default();
    orders.say(at(1), order("host-7", Command::Disable, None)).unwrap();
    let carriers = |hosts: &[HostId]| {
        let carries = |me: &&HostId| {
            let others: Vec<HostId> = hosts.iter().filter(|host| host != me).cloned().collect();
            !orders.passed_on(at(2), me, &others).is_empty()
        };
        hosts.iter().filter(carries).count()
    };
    assert!((3..=4).contains(&carriers(&hosts)));
    let without: Vec<HostId> = hosts.iter().filter(|host| host.as_str() != "host-7").cloned().collect();
    assert_eq!(carriers(&without), 3);
}

#[test]
fn there_is_an_end_to_how_many_are_kept_and_for_how_long() {
    let mut orders = Orders::default();
    let of = |n: usize| Order {
        service: ServiceName::parse(&format!("s{n}")).unwrap(),
        ..order("a", Command::ForceOpen, Some(60))
    };
    for n in 0..ORDERS_MAX {
        orders.say(at(1), of(n)).unwrap();
    }
    assert_eq!(orders.say(at(2), of(ORDERS_MAX)), Err(TooMany));
    assert!(orders.say(at(2), of(0)).is_ok(), "another word on the same service");
    assert!(matches!(orders.hear(at(2), Order { number: 1, ..of(ORDERS_MAX) }), Some(Action::ForceOpen(_))));
    assert_eq!(orders.hear(at(2), Order { number: u64::MAX, ..of(1) }), None);
    assert_eq!(orders.kept(at(30)).len(), ORDERS_MAX);
    let week = 7 * 24 * 3_600;
    assert!(orders.say(at(week + 100), of(ORDERS_MAX)).is_ok(), "the others ended a week ago");
}

#[test]
fn a_word_that_ended_over_a_week_ago_is_neither_followed_nor_passed_on_nor_restored() {
    let week = 7 * 24 * 3_600;
    let now = at(10 * week);
    for (command, lasting, age) in [(Command::ForceClose, None, week), (Command::ForceOpen, Some(60), week + 60)] {
        let old = Order { number: 1, age: Duration::from_secs(age), ..order("a", command, lasting) };
        let young = Order { age: Duration::from_secs(age - 1), ..old.clone() };
        let mut orders = Orders::default();
        assert_eq!(orders.hear(now, old.clone()), None);
        orders.restore(now, vec![old]);
        assert_eq!(orders.kept(now), []);
        orders.hear(now, young);
        assert!(told(&orders, now).is_some());
        assert_eq!(told(&orders, now + Duration::from_secs(1)), None);
    }
}
