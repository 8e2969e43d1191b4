//! Tests the harness on namespaces and on loopback: hosts reach each other and the service, and partitions work.

use breaker_tests::harness::{Ground, Hosts, WebHealth, policy, wait_for};

fn a_partition_separates_and_heals(ground: Ground) {
    let hosts = Hosts::start(ground, &policy("failure_threshold: off"));
    let web = hosts.web();
    for host in 0..3 {
        assert_eq!(hosts.call(host, "shop", &web).well().out, "well\n");
    }
    web.be(WebHealth::Failing);
    assert_eq!(hosts.call(0, "shop", &web).code, 22, "the status for a failed request");
    assert_eq!(web.requests(), 4);

    hosts.isolate(2);
    wait_for("the third to hear nobody", || hosts.reaches_nobody(2).then_some(()));
    wait_for("the others to hear each other", || (!hosts.reaches_nobody(0) && !hosts.reaches_nobody(1)).then_some(()));
    hosts.heal(2);
    wait_for("all to hear each other again", || hosts.is_whole().then_some(()));
}

on_each_ground!(a_partition_separates_and_heals);
