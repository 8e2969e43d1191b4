//! Gossip and HTTP over IPv6.

use breaker_client::wire::Presence;
use breaker_tests::harness::{HttpClient, Plan, policy, wait_for};

/// The addresses are written as Kubernetes expands `$(ADDRESS):7373`.
#[test]
fn agents_with_the_longest_names_meet_over_ipv6() {
    let start = |end: &str, flags: &[&str]| {
        let plan = Plan::new(&format!("{}{end}", "n".repeat(252)), &policy("failure_threshold: 1"));
        plan.flags(&["--gossip-listen", "::1:0", "--http-listen", "::1:0"]).flags(flags).start()
    };
    let first = start("1", &[]);
    let second = start("2", &["--seed", &format!("::1:{}", first.gossip_address().port())]);
    for agent in [&first, &second] {
        wait_for("a live peer", || agent.members().into_iter().find(|member| member.presence == Presence::Live));
        assert_eq!(HttpClient::tcp(&agent.http()).get("/metrics").send().status, 200);
    }
    assert_eq!(first.ctl(&["run", "cart", "--", "false"]).code, 1);
    wait_for("the failure to arrive", || (!second.service("cart").peers.is_empty()).then_some(()));
    assert_eq!((first.counter("gossip_name_clashes"), second.counter("gossip_alerts_malformed")), (0, 0));
}
