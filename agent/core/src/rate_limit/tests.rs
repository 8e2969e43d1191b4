//! The limit and its shares on several hosts.

mod cluster;

use crate::calls::wait::WaitClass::Job;
use cluster::Cluster;

#[test]
fn the_share_of_a_silent_host_stays_reserved() {
    let mut cluster = Cluster::new(3, 10, 1, 1);
    cluster.start(0..3, Job);
    cluster.run(5.0);
    cluster.isolate(2);
    let calls = cluster.run(25.0);
    assert!((240..=253).contains(&calls.len()), "{}", calls.len());
    assert!(cluster.peak(&calls) <= 13);
}
