//! The steps that both modes of the chart must pass.

use breaker_tests::harness::Web;
use serde_json::{Value, json};

use crate::container::CTL;
use crate::control_plane::{ControlPlane, chart};
use crate::kubelet::{Kubelet, Pod};
use crate::process::{eventually, items, text};

pub(crate) fn wait_for_members(agents: &[Pod]) {
    for agent in agents {
        eventually("each agent to list exactly the others as live", || {
            let page = agent.loopback("/v1/members", &[]).well().json();
            items(&page["members"]).filter(|member| member["presence"] == "live").count() == agents.len() - 1
        });
    }
}

pub(crate) fn only_the_agents_container_operates(agent: &Pod, application: &Pod) {
    for user in ["0:0", "65525:65525", "1000:1000"] {
        let exec = |command: &[&str]| application.application().exec_as(user, command);
        let ctl = |words: &[&str]| exec(&[&CTL, words].concat());
        ctl(&["check", "search"]).well();
        let denied = ctl(&["force-open", "search", "--cluster"]);
        assert!(denied.code == 13 && denied.err.contains("agent's own container"), "{user}: {denied:?}");
        assert_eq!(ctl(&["keys", "list"]).code, 13, "{user}");
        let over_http = exec(&["curl", "--unix-socket", "/run/breakerd/http.sock", "http://localhost/v1/keys"]);
        assert_eq!(over_http.well().json()["status"], 403, "{user}");
        assert!(exec(&["touch", "/run/breakerd/file"]).err.contains("Read-only"), "{user}");
    }
    agent.agent().ctl(&["-n", "shop", "force-open", "search", "--cluster"]).well();
    assert_eq!(application.application().ctl(&["check", "search"]).code, 10, "its services are in its namespace");
    agent.agent().ctl(&["force-close", "shop*search", "--cluster"]).well();
    assert!(agent.loopback("/", &[]).well().out.contains("<title>"));
    assert!(agent.loopback("/metrics", &[]).well().out.contains("breakerd_build_info"));
}

pub(crate) fn an_upgrade_reloads_the_policy(cluster: &ControlPlane, kubelet: &mut Kubelet<'_>, agents: &[Pod]) {
    let namespace = agents[0].namespace();
    let keyring = || cluster.get(namespace, "secret/breakerd")["data"].take();
    let before = keyring();
    // Helm reads numbers as floats. The wait keeps the outage's slow callers from all being probes.
    let policy = json!({"failure_criteria": {"failure_count": 7_654_321}, "cluster": {"recovery_timeout": "3s"}});
    let config = format!("config={}", json!({"services": {"pay": {"circuit_breaker": policy}}}));
    kubelet.helm(&["upgrade", &chart(), "--reset-then-reuse-values", "--set-json", &config]).well();
    assert_eq!(keyring(), before);
    for agent in agents {
        kubelet.sync_volumes(agent);
    }
    eventually("the new policy", || {
        agents.iter().all(|agent| agent.loopback("/v1/config", &[]).well().out.contains("7654321"))
    });
}

/// Two applications call a service that dies and returns. Returns the cost of the incident.
pub(crate) fn outage(web: &mut Web, agents: &[Pod], applications: &[Pod]) -> Value {
    let url = web.url();
    let call = |pod: &Pod| pod.application().ctl(&["run", "pay", "--", "curl", "-fsS", &url]).code;
    let state = |pod: &Pod| pod.loopback("/v1/services/shop*pay", &[]).well().json()["state"].take();
    assert!(applications.iter().all(|pod| call(pod) == 0));

    web.stop();
    let mut failed = 0;
    eventually("the third host to open without a failure of its own", || {
        failed += applications[..2].iter().filter(|pod| call(pod) == CONNECTION_REFUSED).count();
        text(&state(&agents[2])) != "closed"
    });
    eventually("the third host to reject a call", || {
        let status = call(&applications[2]);
        failed += usize::from(status == CONNECTION_REFUSED);
        status == REJECTED
    });

    web.start_again();
    eventually("all hosts to recover", || {
        let served = applications.iter().filter(|pod| call(pod) == 0).count();
        served == applications.len() && agents.iter().all(|pod| state(pod) == "closed")
    });
    let cost = incident_cost(&agents[2]);
    assert_eq!(cost["failed"], failed);
    cost
}

pub(crate) fn all_remember(agents: &[Pod], cost: &Value) {
    for agent in agents {
        let remembered = incident_cost(agent);
        assert_eq!((&remembered["failed"], &remembered["refused"]), (&cost["failed"], &cost["refused"]));
    }
}

/// The cost of the only incident, in a view to which all hosts have contributed.
fn incident_cost(agent: &Pod) -> Value {
    let mut page = Value::Null;
    eventually("all hosts to answer in time", || {
        page = agent.agent().ctl(&["incidents", "shop*pay", "--format", "json"]).well().json();
        page["answered"] == page["hosts"]
    });
    assert_eq!(items(&page["incidents"]).count(), 1, "{page}");
    page["incidents"][0]["cost"].take()
}

/// The exit status of curl.
const CONNECTION_REFUSED: i32 = 7;

/// The exit status of `breakerctl run`.
const REJECTED: i32 = 75;
