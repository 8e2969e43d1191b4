//! What a cluster costs that has nothing to say.

use std::time::Duration;

use super::cluster::{Agent, key};
use super::fabric::{Fabric, random_names};

/// Bytes sent per second and host in an idle cluster that has been up for a while.
#[allow(clippy::print_stderr, reason = "a figure for whoever runs the test by itself")]
async fn bytes_at_rest(hosts: u16, name_len: usize, seconds: u64) -> u64 {
    let fabric = Fabric::default();
    let mut agents: Vec<_> = (1..=hosts)
        .zip(random_names(hosts.into(), 1))
        .map(|(port, name)| Agent::start_at(&fabric, &name[..name_len], port, 1, Some(key(1)), &["127.0.0.1:1"]))
        .collect();
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    while agents.iter_mut().any(|agent| agent.now().members.len() < usize::from(hosts) - 1) {
        assert!(tokio::time::Instant::now() < deadline, "they never meet");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    tokio::time::sleep(Duration::from_secs(30)).await;
    let sent = |agents: &[Agent]| agents.iter().map(|agent| agent.counted("seal_sent_bytes")).sum::<u64>();
    let before = sent(&agents);
    for _ in 0..seconds {
        tokio::time::sleep(Duration::from_secs(1)).await;
        agents.iter_mut().for_each(|agent| _ = agent.now());
    }
    let bytes = (sent(&agents) - before) / u64::from(hosts) / seconds;
    eprintln!("{hosts} hosts at rest send {bytes} bytes a second each");
    bytes
}

#[tokio::test(start_paused = true)]
async fn twenty_hosts_at_rest_send_little_whatever_their_names() {
    let (short, long) = (bytes_at_rest(20, 5, 10).await, bytes_at_rest(20, 60, 10).await);
    assert!(short <= 2_500 && long <= short + short / 20, "{short} and {long} bytes a second");
}
