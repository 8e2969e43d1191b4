//! The Helm chart and the image, with a real control plane and runc. `kubelet.rs` stands in for the kubelet.
//!
//! A control plane is slow to start, so each mode of the chart has one test, which follows an installation through its
//! life. `BREAKERD_IMAGE` names an image to test; by default, one is built from the programs under test.
//! They run before a release, and need root, Kubernetes, helm, buildah, runc and dnsmasq.
//!
//! - Helm installs the chart on a real API server, which admits the example's pods under the Pod Security level
//!   `restricted`. The controller manager binds the claim, and replaces the DaemonSet's agents although two nodes are
//!   broken.
//! - The release is upgraded from the last released chart, given a misspelt policy, rolled back, uninstalled, and
//!   installed as a subchart.
//! - runc runs the check, and the image as three hosts in network namespaces. The agents join through DNS, reload a
//!   policy, share an outage, and keep its incident while all are replaced. The dashboard is read on the pod's
//!   loopback, as `kubectl port-forward` would read it.
//!
//! No scheduler, registry, network plugin, Argo CD or Prometheus Operator runs, so the priority, the network policy and
//! the monitors are only admitted. Resource limits, seccomp, `SELinux` and sandboxed runtimes are untested.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod container;
mod control_plane;
mod image;
mod kubelet;
mod process;
mod scenario;
mod slips;

use std::fs;

use breaker_tests::harness::{Network, Web, require_root};
use breaker_tests::tidy::root;
use serde_json::{Value, json};

use control_plane::{ControlPlane, chart};
use kubelet::{Kubelet, Pod};
use process::{items, text};

#[test]
fn a_daemon_set_serves_restricted_pods_through_an_outage_and_a_replacement() {
    require_root();
    let network = Network::new(10).unwrap();
    let cluster = ControlPlane::start(network.host(0));
    cluster.create_namespace("breakerd", "privileged");
    cluster.create_namespace("shop", "restricted");
    let mut kubelet = Kubelet::start(&network, &cluster, "breakerd");
    slips::upgrade_from_the_release(&cluster, &mut kubelet);
    let application = connect_example(&cluster, "breakerd");
    slips::the_claim_is_bound_and_read_only(&cluster, &application);

    let template = || cluster.get("breakerd", "daemonset/breakerd")["spec"]["template"].take();
    let agent = template();
    let applications = [0, 1, 2].map(|node| kubelet.run("shop", &application, node));
    let mut agents = Vec::from([0, 1, 2].map(|node| kubelet.run("breakerd", &agent, node)));
    assert_eq!(agents[0].object["spec"]["priority"], 1_000_000);
    scenario::wait_for_members(&agents);
    scenario::only_the_agents_container_operates(&agents[0], &applications[0]);
    scenario::an_upgrade_reloads_the_policy(&cluster, &mut kubelet, &agents);
    assert_eq!(template(), agent, "a new policy restarts no agent");

    let mut web = Web::start_in(network.host(0));
    let incident = scenario::outage(&mut web, &agents, &applications);
    // The first agent returns to its node and its files. The other two nodes are replaced.
    for node in [0, 3, 4] {
        kubelet.delete(agents.remove(0));
        agents.push(kubelet.run("breakerd", &agent, node));
        scenario::wait_for_members(&agents);
    }
    scenario::all_remember(&agents, &incident);
    applications[0].application().ctl(&["check", "pay"]).well();

    optional_values_are_admitted(&cluster, &mut kubelet);
    assert_ne!(template()["metadata"], agent["metadata"], "a new gossip setting restarts the agents");
    slips::broken_nodes_do_not_block_an_upgrade(&cluster, &mut kubelet);
    slips::the_claim_outlives_the_release(&cluster, &mut kubelet, &application);
}

#[test]
fn sidecars_serve_restricted_pods_through_an_outage_and_a_replacement() {
    require_root();
    let network = Network::new(8).unwrap();
    let cluster = ControlPlane::start(network.host(0));
    cluster.create_namespace("shop", "restricted");
    cluster
        .kubectl(&["-n", "shop", "create", "secret", "generic", "token", "--from-literal=token=0123456789abcdef"])
        .well();
    let example = format!("config={}", root().join("agent/breakerd.example.yaml").display());
    let mut kubelet = Kubelet::start(&network, &cluster, "shop");
    kubelet.helm(&["install", &chart(), "--set", "mode=sidecar,tokenSecret=token", "--set-file", &example]).well();
    let config = cluster.get("shop", "configmap/breakerd");
    assert!(text(&config["data"]["breakerd.yaml"]).contains("\ndrills: off\n"), "the file stays as written: {config}");
    assert_eq!(cluster.get("shop", "networkpolicies")["items"], json!([]), "the application is not isolated");
    let application = connect_example(&cluster, "shop");

    let mut pods: Vec<Pod> = (0..3).map(|node| kubelet.run("shop", &application, node)).collect();
    scenario::wait_for_members(&pods);
    scenario::only_the_agents_container_operates(&pods[0], &pods[0]);
    pods[0].loopback("/v1/keys", &["--oauth2-bearer", "0123456789abcdef"]).well();
    scenario::an_upgrade_reloads_the_policy(&cluster, &mut kubelet, &pods);

    let mut web = Web::start_in(network.host(0));
    let incident = scenario::outage(&mut web, &pods, &pods);
    // A Deployment starts the new pod first. No file survives.
    for node in 0..3 {
        pods.push(kubelet.run("shop", &application, node));
        scenario::wait_for_members(&pods);
        kubelet.delete(pods.remove(0));
    }
    scenario::wait_for_members(&pods);
    scenario::all_remember(&pods, &incident);

    slips::a_misspelt_policy_fails_the_release(&cluster, &mut kubelet);
    slips::a_rollback_restores_no_key(&cluster, &mut kubelet);
    slips::a_sidecar_starts_after_all_slips(&cluster, &mut kubelet, &application);
}

/// Creates the example application, patches it as the manual says, and returns its pod template.
fn connect_example(cluster: &ControlPlane, release_namespace: &str) -> Value {
    let example = fs::read_to_string(root().join("agent/packaging/example-application.yaml")).unwrap();
    cluster.create("shop", &example, &[]).well();
    let patch = cluster.get(release_namespace, "configmap/breakerd-patch");
    let patch = text(&patch["data"]["patch"]).replace("APPLICATION", "web");
    let patched = cluster.kubectl(&["-n", "shop", "patch", "deployment/web", "--patch", &patch, "-o", "json"]);
    patched.well().json()["spec"]["template"].take()
}

fn optional_values_are_admitted(cluster: &ControlPlane, kubelet: &mut Kubelet<'_>) {
    for kind in ["PodMonitor", "PrometheusRule"] {
        cluster.define("monitoring.coreos.com", kind);
    }
    let values = "networkPolicy.restrictEgress=true,networkPolicy.httpFrom=null,daemonset.priority=5000000,\
        daemonset.maxUnavailable=10%,config.gossip.interval=1s,monitoring.runbookUrl=https://wiki.example/runbooks,\
        commonLabels.team=edge,podLabels.tier=node,tolerations[0].key=gpu,serviceAccount.create=true,\
        podSecurityContext.runAsUser=2000,securityContext.readOnlyRootFilesystem=false";
    kubelet.helm(&["upgrade", &chart(), "--set", values]).well();

    let pod = cluster.get("breakerd", "daemonset/breakerd")["spec"]["template"].take();
    assert!(kubelet::selects(&json!({"team": "edge", "tier": "node"}), &pod));
    let (spec, security) = (&pod["spec"], &pod["spec"]["containers"][0]["securityContext"]);
    assert_eq!([&spec["serviceAccountName"], &spec["tolerations"][1]["key"]], ["breakerd", "gpu"]);
    assert_eq!(json!([security["runAsUser"], security["readOnlyRootFilesystem"]]), json!([2000, false]));
    assert_eq!(spec["initContainers"][0]["args"][2], "2000");
    let monitor = cluster.get("breakerd", "podmonitor/breakerd")["spec"].take();
    assert!(kubelet::selects(&monitor["selector"]["matchLabels"], &pod));
    let scraped = &monitor["podMetricsEndpoints"][0]["port"];
    assert!(items(&pod["spec"]["containers"][0]["ports"]).any(|port| port["name"] == *scraped));
    let rules = cluster.get("breakerd", "prometheusrule/breakerd")["spec"]["groups"].to_string();
    assert!(rules.contains("https://wiki.example/runbooks#agentdown"), "{rules}");
    let policy = cluster.get("breakerd", "networkpolicy/breakerd")["spec"].take();
    assert!(kubelet::selects(&policy["podSelector"]["matchLabels"], &pod));
    assert_eq!((items(&policy["ingress"]).count(), items(&policy["egress"]).count()), (1, 2), "{policy}");

    let misspelt = cluster.helm("breakerd", &["upgrade", &chart(), "--set", "applicationNamespace=shop"]);
    assert!(misspelt.code != 0 && misspelt.err.contains("applicationNamespace"), "{misspelt:?}");
}
