//! A past rejection is explained on its own host, and another host says where to ask.

use breaker_client::rejections::time;
use breaker_tests::harness::{Cluster, policy, wait_for};

#[test]
fn a_past_rejection_is_explained_with_the_setting_of_its_time() {
    let mut cluster = Cluster::start(3, &policy("max_concurrent: 1"));
    let [caller, other, _] = &mut cluster.agents[..] else { panic!("there are three") };
    let node = caller.status().agent.node;
    caller.ctl(&["check", "pay"]).well();
    assert_eq!(caller.ctl(&["check", "pay"]).code, 10);
    let then = time(caller.service_view("pay").hosts[0].rejections[0].first_ms);
    let facts = "Measured: 1 call in flight on this host.\nLimit: 1.\nGoverned by: `max_concurrent: 1` (";

    let events = caller.ctl(&["events", "pay"]).well().out;
    assert!(events.contains("pay: rejecting calls (max_concurrent): 1 call in flight"), "{events}");
    let explained = caller.ctl(&["explain", "pay"]).well().out;
    assert!(explained.contains(facts) && explained.contains(".yaml:"), "{explained}");
    let elsewhere = wait_for("the other host to know", || {
        Some(other.ctl(&["explain", "pay", "--at", &then]).well().out).filter(|text| text.contains(facts))
    });
    assert!(elsewhere.contains(&format!("Run this command on {node}.")), "{elsewhere}");
    let periods = wait_for("the caller to answer", || {
        other.service_view("pay").hosts.into_iter().map(|host| host.rejections).find(|periods| !periods.is_empty())
    });
    assert_eq!((periods[0].calls, periods[0].is_limit), (1, true));

    caller.signal(rustix::process::Signal::TERM);
    caller.wait_end();
    caller.start_again();
    let past = caller.ctl(&["explain", "pay", "--at", &then]).well().out;
    assert!(past.contains("rejected 1 call to pay at ") && past.contains(facts), "{past}");
    let earlier = caller.ctl(&["explain", "pay", "--at", "1h ago"]).well().out;
    assert!(earlier.contains("has no record of that time") && earlier.contains("nearest rejections"), "{earlier}");
    assert_eq!(caller.ctl(&["explain", "pay", "--at", "noon"]).code, 2);
}

#[test]
fn an_unaffected_host_speaks_only_for_itself_and_names_an_affected_one() {
    let cluster = Cluster::start(2, &policy("max_concurrent: 1"));
    let (caller, other) = (&cluster.agents[0], &cluster.agents[1]);
    caller.ctl(&["check", "pay"]).well();
    let advice = format!("What to do: run `breakerctl explain pay` on {}.", caller.status().agent.node);
    let text = wait_for("the other host to know", || {
        caller.ctl(&["check", "pay"]);
        Some(other.ctl(&["explain", "pay"]).well().out).filter(|text| text.contains(&advice))
    });
    assert!(text.contains("This host is not affected, and allows calls to pay."), "{text}");
}
