//! History is summed over all hosts, survives restarts, and shows which fallbacks helped.

use breaker_client::wire::{Request, Response};
use breaker_tests::harness::{Agent, Cluster, policy, wait_for};
use rustix::process::Signal;
use serde_json::Value;

/// Runs a command until so many hosts have answered in time.
fn answered_by(hosts: u32, agent: &Agent, words: &[&str]) -> Value {
    let ask = || agent.ctl(&[words, &["--format", "json"]].concat()).well().json();
    wait_for("the hosts to answer", || Some(ask()).filter(|page| page["answered"] == hosts))
}

/// The figures of the last week on so many hosts, and the whole answer.
fn week(hosts: u32, agent: &Agent, words: &[&str]) -> (Value, Value) {
    let page = answered_by(hosts, agent, &[&["history"], words].concat());
    let is_day = |stretch: &&Value| stretch["lasting_ms"] == 86_400_000;
    let day = page["stretches"].as_array().expect("stretches").iter().find(is_day).cloned();
    (day.map_or(Value::Null, |day| day["figures"].clone()), page)
}

#[test]
fn cluster_history_sums_its_hosts_and_survives_a_restart() {
    let mut cluster = Cluster::start(3, &policy("failure_threshold: 3, recovery_timeout: 10s"));
    for (agent, calls) in cluster.agents.iter().zip([1, 2, 4]) {
        for _ in 0..calls {
            agent.ctl(&["run", "fine", "--", "true"]).well();
        }
    }
    let dead = &cluster.agents[0];
    for _ in 0..3 {
        assert_ne!(dead.ctl(&["run", "pay", "--", "false"]).code, 0);
    }
    dead.ctl(&["run", "pay", "--fallback", "true", "--", "true"]).well();
    wait_for("it to come back", || {
        let _ = dead.ctl(&["run", "pay", "--", "true"]);
        (week(3, dead, &["pay"]).0["recovered"] == 1).then_some(())
    });

    for agent in &cluster.agents {
        let (all, page) = week(3, agent, &["fine"]);
        assert_eq!((&all["calls"], &page["hosts"], &page["answered"]), (&7.into(), &3.into(), &3.into()), "{page}");
        let (pay, page) = week(3, agent, &["pay"]);
        assert_eq!((&pay["trips"], &pay["fallbacks"], &pay["answered"]), (&1.into(), &1.into(), &1.into()), "{page}");
        assert_eq!(page["incidents"][0]["noticed_by"], "a");
        let page = answered_by(3, agent, &["incidents", "pay"]);
        let cost = &page["incidents"][0]["cost"];
        assert_eq!((&page["answered"], &cost["failed"]), (&3.into(), &3.into()), "{page}");
        let [rejected, spared_ppm] = ["refused", "spared_ppm"].map(|key| cost[key].as_u64().unwrap());
        assert!(rejected > 0 && (1..=rejected * 1_000_000).contains(&spared_ppm), "{page}");
    }
    let released = wait_for("all hosts to answer", || {
        match cluster.agents[1].connect().ask(Request::Incidents { service: None, cluster: true }) {
            Response::Incidents(page) => Some(page).filter(|page| page.answered == 3),
            other => panic!("no incidents: {other:?}"),
        }
    });
    assert_eq!(released.incidents.len(), 1, "{released:?}");
    assert_eq!(week(1, &cluster.agents[1], &["fine", "--here"]).0["calls"], 2);
    let file = cluster.agents[0].plan().folder().join("report.html");
    let words = ["report", "--since", "30d", "--cost-per-failed-call", "0.5", "--format", "json", "--page"];
    let report = || cluster.agents[1].ctl(&[&words[..], &[file.to_str().expect("a path")]].concat()).well().json();
    let worth = wait_for("the host with the trip to answer", || {
        Some(report()).filter(|worth| worth["services"][0]["trips"] == 1)
    });
    let [all, pay] = [0, 1].map(|row| &worth["services"][row]);
    assert_eq!((&all["service"], &pay["service"], &pay["trips"]), (&Value::Null, &"pay".into(), &1.into()), "{worth}");
    assert_eq!((&pay["failed"], &all["failed"], &pay["fallbacks_answered"]), (&3.into(), &3.into(), &1.into()));
    let spared = pay["spared"].as_u64().expect("a count");
    assert_eq!(pay["cost_spared_millionths"], spared * 500_000);
    assert!(std::fs::read_to_string(file).expect("a page").contains("<td>pay</td>"));

    let last = cluster.agents.last_mut().expect("there are three");
    last.signal(Signal::TERM);
    last.wait_end();
    assert_eq!(week(2, &cluster.agents[0], &["fine"]).0["calls"], 3, "who does not answer is left out");
    let last = cluster.agents.last_mut().expect("there are three");
    last.start_again();
    wait_for("the sum to be whole again", || (week(3, &cluster.agents[0], &["fine"]).0["calls"] == 7).then_some(()));
    let told = cluster.agents[0].ctl(&["history", "pay"]).well().out;
    assert!(told.contains("after it began on a; recovered after"), "{told}");
}
