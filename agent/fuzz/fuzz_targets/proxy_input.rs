//! HAProxy's agent checks, statistics and sessions, nginx's log, and Envoy's log in OTLP. The first byte selects one.

#![no_main]

use breaker_agent::proxies::{
    EnvoyLines, HaproxySessions, checked_service, haproxy_statistics, nginx_line, otlp_bodies,
};
use breaker_fuzz::{block_on, pieces};

/// The first piece is the header, and each other piece a reading.
async fn statistics(input: &[u8]) {
    let pieces = pieces(input);
    let mut readings = Vec::new();
    for rows in &pieces[1..] {
        let answer = [pieces[0], rows].concat();
        let Ok(now) = haproxy_statistics(tokio::io::join(&answer[..], tokio::io::sink())).await else { return };
        readings.push(now);
    }
    readings.into_iter().reduce(|before, mut now| {
        before.until(&mut now);
        now
    });
}

/// Each piece is a list.
async fn sessions(input: &[u8]) {
    let mut before = HaproxySessions::default();
    for list in pieces(input) {
        let mut now = HaproxySessions::ask(tokio::io::join(list, tokio::io::sink())).await.unwrap_or_default();
        before.until(&mut now, std::time::Duration::from_secs(1));
        before = now;
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut envoy = EnvoyLines::default();
    match input {
        [b'c', check @ ..] => drop(checked_service(check)),
        [b's', readings @ ..] => block_on(statistics(readings)),
        [b'l', lists @ ..] => block_on(sessions(lists)),
        [b'n', line @ ..] => drop(nginx_line(&String::from_utf8_lossy(line), |_, _| ())),
        [b'e', lines @ ..] => pieces(lines).iter().for_each(|line| drop(envoy.read(&String::from_utf8_lossy(line)))),
        [b'o', message @ ..] => otlp_bodies(message).for_each(|line| drop(envoy.read(line))),
        _ => {}
    }
});
