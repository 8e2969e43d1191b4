//! Gossip dies and comes back, while the breakers work on.

use std::time::{Duration, Instant};

use breaker_agent::seal::keyring::Keyring;
use breaker_client::wire::{GossipHealth, Member, Presence, State};
use breaker_tests::abuse::{Insider, deadly_acknowledgement};
use breaker_tests::harness::{Agent, Cluster, Timing, policy, wait_for};

/// From sending the bytes to seeing the notice, including polling.
const A_SECOND: Duration = Duration::from_secs(1);

pub(crate) fn own(agent: &Agent) -> Member {
    let members = agent.members();
    members.into_iter().find(|member| member.presence == Presence::Myself).expect("an agent is its own member")
}

pub(crate) fn failed_gossip_is_reported_and_restarts_while_breakers_work() -> [Timing; 1] {
    let cluster = Cluster::start(2, &policy("failure_threshold: 1, recovery_timeout: 10m"));
    let victim = &cluster.agents[0];
    assert_eq!(victim.ctl(&["run", "shop", "--", "false"]).code, 1);
    let former = own(victim);
    let ring = Keyring::read(&cluster.ring).expect("a keyring").keyring;
    let address = victim.gossip_address();
    let mut client = victim.connect();
    let mut deaths = 0;
    // Gossip restarts after a second. If this process is paused for that long, it needs another death to look at.
    let took = wait_for("the word that gossip is degraded", || {
        let (insider, deadly) = (Insider::new(ring.clone(), [66 + deaths; 32]), deadly_acknowledgement(&own(victim)));
        let sent = Instant::now();
        deaths += 1;
        std::thread::scope(|scope| {
            scope.spawn(|| insider.send(address, &deadly));
            wait_for("the death of gossip", || {
                client.call("well");
                (client.counter("gossip_deaths") == u64::from(deaths)).then_some(())
            });
            (client.status().agent.gossip == GossipHealth::Degraded).then(|| sent.elapsed())
        })
    });
    assert_eq!(victim.ctl(&["run", "shop", "--", "true"]).code, 75, "the breaker is as it was");
    wait_for("gossip to come back", || {
        client.call("well");
        (client.status().agent.gossip == GossipHealth::Running && cluster.is_whole()).then_some(())
    });
    assert_eq!(victim.counter("gossip_deaths"), u64::from(deaths));
    assert!(own(victim).incarnation > former.incarnation, "a life of its own");
    wait_for("the other to hear what it says", || {
        let told = cluster.agents[1].service("shop").peers;
        told.iter().any(|digest| digest.node == "a" && digest.state == State::Open).then_some(())
    });
    [Timing { step: "the notice", took, limit: A_SECOND }]
}
