//! A service dies for all hosts. The host that never called it rejects calls too, and all allow them when it is back.

use breaker_client::wire::State;
use breaker_tests::harness::{Ground, Hosts, Impairment, Web, wait_for};

use crate::scenarios::{callers_trip, config, host_without_calls_trips_with_its_peers, peers};

/// Every host calls until the service is closed on all of them; then calls go through everywhere.
fn recover(hosts: &Hosts, web: &Web) {
    wait_for("all hosts to be closed", || {
        (0..hosts.agents.len()).for_each(|host| drop(hosts.call(host, "shop", web)));
        hosts.all("shop").iter().all(|service| service.state == State::Closed).then_some(())
    });
    for host in 0..hosts.agents.len() {
        assert_eq!(hosts.call(host, "shop", web).well().out, "well\n");
    }
}

fn host_without_calls_recovers_with_its_peers(ground: Ground) {
    let hosts = Hosts::start(ground, &config("10s"));
    hosts.suffer(Impairment { delay_ms: 2, loss_percent: 5 });
    let mut web = hosts.web();
    callers_trip(&hosts, &mut web);
    wait_for("the third host to join the trip", || {
        // A trip ends unless calls keep failing, and a host tracks only the services that it is asked about.
        (0..2).for_each(|host| drop(hosts.call(host, "shop", &web)));
        hosts.agents[2].ctl(&["check", "shop"]);
        (hosts.agents[2].service("shop").state != State::Closed).then_some(())
    });
    web.start_again();
    recover(&hosts, &web);
}

/// The stage's partition, in the middle of an outage.
fn isolated_host_decides_alone_and_joins_the_cluster_trip_on_return(ground: Ground) {
    // A long timeout, so that after the partition the host joins the existing cluster trip, not a new one.
    let hosts = Hosts::start(ground, &config("10m"));
    let (mut web, third) = (hosts.web(), &hosts.agents[2]);
    assert_eq!(hosts.call(2, "shop", &web).well().out, "well\n");
    hosts.isolate(2);
    wait_for("the third to hear nobody", || hosts.reaches_nobody(2).then_some(()));
    let json = third.ctl(&["--format", "json", "status"]).well().json();
    assert_eq!(json["agent"]["gossip"], "running", "a partition is not the death of gossip");
    wait_for("the third to know that it is deaf", || {
        let json = third.ctl(&["--format", "json", "status"]).well().json();
        (json["agent"]["deaf"] == true).then_some(())
    });

    callers_trip(&hosts, &mut web);
    for host in [0, 1] {
        assert_eq!(hosts.agents[host].service("shop").state, State::Open);
    }
    // It knows nothing of that, and its own breaker is a whole one.
    assert_eq!(third.service("shop").state, State::Closed);
    for _ in 0..4 {
        assert_eq!(third.ctl(&["run", "local", "--", "false"]).code, 1);
    }
    assert_eq!(third.ctl(&["run", "local", "--", "true"]).code, 75);

    hosts.heal(2);
    wait_for("the third to join the others' cluster trip", || {
        (third.service("shop").state == State::Open).then_some(())
    });
    assert_eq!(hosts.call(2, "shop", &web).code, 75, "not one failed call of its own");
    // A service that has failed only on the third host is rejected only there.
    wait_for("the others to hear of it", || (peers(&hosts.agents[0], "local") == ["c"]).then_some(()));
    assert_eq!(hosts.agents[0].ctl(&["check", "local"]).code, 0);
}

/// An outage that is over when the network is whole again leaves nobody behind.
fn after_a_partition_and_an_outage_all_hosts_are_closed(ground: Ground) {
    let hosts = Hosts::start(ground, &config("1s"));
    let mut web = hosts.web();
    callers_trip(&hosts, &mut web);
    wait_for("the third to reject calls, too", || (hosts.call(2, "shop", &web).code == 75).then_some(()));
    hosts.isolate(2);
    wait_for("the third to hear nobody", || hosts.reaches_nobody(2).then_some(()));
    web.start_again();
    hosts.heal(2);
    recover(&hosts, &web);
    wait_for("all to hear each other", || hosts.is_whole().then_some(()));
    for agent in &hosts.agents {
        assert_eq!(agent.service("shop").state, State::Closed);
    }
}

on_each_ground!(
    host_without_calls_trips_with_its_peers,
    host_without_calls_recovers_with_its_peers,
    isolated_host_decides_alone_and_joins_the_cluster_trip_on_return,
    after_a_partition_and_an_outage_all_hosts_are_closed
);
