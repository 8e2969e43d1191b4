//! Tests the traffic of an idle cluster.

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
#[ignore = "needs an optimized build"]
async fn twenty_hosts_at_rest_send_little_whatever_their_names() {
    let (short, long) = (bytes_at_rest(20, 5, 10).await, bytes_at_rest(20, 60, 10).await);
    assert!(short <= 2_500 && long <= short + short / 20, "{short} and {long} bytes a second");
}

/// Every other host is killed, and the others stop cleanly.
#[tokio::test(start_paused = true)]
#[ignore = "needs an optimized build"]
async fn replacing_a_host_every_30_s_bounds_the_member_list_and_the_traffic() {
    let (stable, fabric, names) = (bytes_at_rest(4, 60, 10).await, Fabric::default(), random_names(30, 1));
    let start =
        |port: u16| Agent::start_at(&fabric, &names[usize::from(port)][..60], port, 1, Some(key(1)), &["127.0.0.1:1"]);
    let sent = |agents: &[Agent]| agents.iter().map(|agent| agent.counted("seal_sent_bytes")).sum::<u64>();
    let mut agents: Vec<_> = (1..=4).map(start).collect();
    for port in 5..30 {
        let before = sent(&agents);
        for _ in 0..30 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            agents.iter_mut().for_each(|agent| _ = agent.now());
        }
        let bytes = (sent(&agents) - before) / 4 / 30;
        assert!(bytes <= 2 * stable, "{bytes} bytes a second, and {stable} in a stable cluster");
        assert!(agents[0].now().members.len() <= 3 + 20, "the departures of ten minutes");
        assert_eq!(agents[3].now().members.len(), 3, "the newest host lists only those that run");
        let oldest = agents.remove(1);
        if port % 2 == 0 {
            oldest.kill().await;
        } else {
            oldest.shut_down().await;
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        agents.push(start(port));
    }
}
