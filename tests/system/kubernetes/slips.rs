//! Ordinary mistakes with Helm, none of which may stop an application's pods or weaken their protection.

use std::fs;
use std::os::unix::fs::symlink;

use breaker_tests::harness::Folder;
use serde_json::{Value, json};

use crate::control_plane::{ControlPlane, chart};
use crate::kubelet::{Kubelet, selects};
use crate::process::{eventually, items};

const MISSPELT: &str = "config.circuit_breaker.failure_treshold=5";

/// Installs the last release's chart, and upgrades it without its values.
pub(crate) fn upgrade_from_the_release(cluster: &ControlPlane, kubelet: &mut Kubelet<'_>) {
    let released = std::env::var("BREAKERD_RELEASED_CHART").expect("tests/run packages names the last release's chart");
    kubelet.helm(&["install", &released, "--set", "applicationNamespaces={shop}"]).well();
    let keyring = || cluster.get("breakerd", "secret/breakerd")["data"].take();
    let before = keyring();
    kubelet.helm(&["upgrade", &chart(), "--reset-values"]).well();
    assert_eq!(keyring(), before);
}

pub(crate) fn the_claim_is_bound_and_read_only(cluster: &ControlPlane, application: &Value) {
    eventually("the claim to be bound", || cluster.get("shop", "pvc/breakerd")["status"]["phase"] == "Bound");
    assert_eq!(cluster.get("shop", "pvc/breakerd")["metadata"]["deletionTimestamp"], Value::Null);
    // The API server obeys a deleted policy for a moment.
    cluster.get("shop", "validatingadmissionpolicy/breakerd.breakerd.shop");
    cluster.get("shop", "validatingadmissionpolicybinding/breakerd.breakerd.shop");
    let rejection = |volume: Value| {
        let mut spec = application["spec"].clone();
        spec["volumes"] = json!([volume]);
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "trial"}, "spec": spec});
        cluster.create("shop", &pod.to_string(), &["--dry-run=server"]).err
    };
    let host_path = rejection(json!({"name": "breakerd", "hostPath": {"path": "/run/breakerd"}}));
    assert!(host_path.contains("violates PodSecurity"), "{host_path}");
    eventually("the API server to load the admission policy", || {
        rejection(json!({"name": "breakerd", "persistentVolumeClaim": {"claimName": "breakerd"}}))
            .contains("needs persistentVolumeClaim.readOnly")
    });
}

/// The DaemonSet's controller must replace every agent, although two of them never become ready.
pub(crate) fn broken_nodes_do_not_block_an_upgrade(cluster: &ControlPlane, kubelet: &mut Kubelet<'_>) {
    cluster.kubectl(&["-n", "breakerd", "delete", "pods", "--all", "--force", "--warnings-as-errors=false"]).well();
    let linux = json!({"kubernetes.io/os": "linux"});
    let fargate = json!({"kubernetes.io/os": "linux", "eks.amazonaws.com/compute-type": "fargate"});
    for (name, labels) in [("good", &linux), ("broken-1", &linux), ("broken-2", &linux), ("virtual", &fargate)] {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}});
        cluster.create("default", &node.to_string(), &[]).well();
    }
    let roll_out = || {
        eventually("each agent to be replaced", || {
            let pods = cluster.get("breakerd", "pods");
            for pod in items(&pods["items"]).filter(|pod| pod["spec"]["affinity"].to_string().contains("good")) {
                let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"});
                // The controller may have deleted the pod.
                cluster.set_status(pod, &json!({"conditions": [ready]}));
            }
            let set = cluster.get("breakerd", "daemonset/breakerd");
            let counts = ["desiredNumberScheduled", "updatedNumberScheduled", "numberAvailable"];
            set["status"]["observedGeneration"] == set["metadata"]["generation"]
                && counts.map(|count| set["status"][count].as_u64()) == [3, 3, 1].map(Some)
        });
    };
    roll_out();
    kubelet.helm(&["upgrade", &chart(), "--set", "logFormat=json"]).well();
    roll_out();
}

/// Replaces the release with a parent chart, which first leaves breakerd out.
pub(crate) fn the_claim_outlives_the_release(cluster: &ControlPlane, kubelet: &mut Kubelet<'_>, application: &Value) {
    kubelet.helm(&["uninstall"]).well();
    the_claim_is_bound_and_read_only(cluster, application);

    let folder = Folder::new();
    let dependency = json!({"name": "breakerd", "version": "*", "condition": "breakerd.enabled"});
    let parent = json!({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]});
    folder.write("Chart.yaml", parent.to_string());
    fs::create_dir(folder.join("charts")).unwrap();
    symlink(chart(), folder.join("charts/breakerd")).unwrap();
    let parent = folder.path().display().to_string();
    for (verb, is_enabled) in [("install", false), ("upgrade", true)] {
        kubelet.helm(&[verb, &parent, "--set", &format!("breakerd.enabled={is_enabled}")]).well();
        assert_eq!(items(&cluster.get("breakerd", "daemonsets")["items"]).count(), usize::from(is_enabled));
    }
    the_claim_is_bound_and_read_only(cluster, application);
}

pub(crate) fn a_misspelt_policy_fails_the_release(cluster: &ControlPlane, kubelet: &mut Kubelet<'_>) {
    let config = || cluster.get("shop", "configmap/breakerd")["data"].take();
    let before = config();
    let failed = kubelet.helm(&["upgrade", &chart(), "--reset-then-reuse-values", "--set", MISSPELT]);
    assert!(failed.code != 0 && failed.err.contains("circuit_breaker.failure_treshold"), "{failed:?}");
    assert_eq!(config(), before);
    assert_eq!(cluster.get("shop", "job/breakerd-check")["spec"]["activeDeadlineSeconds"], 240);
}

pub(crate) fn a_rollback_restores_no_key(cluster: &ControlPlane, kubelet: &mut Kubelet<'_>) {
    let keyring = || cluster.get("shop", "secret/breakerd")["data"].take();
    let rotated = json!({"stringData": {"keyring": format!("0000abcd {}=\n", "A".repeat(43))}}).to_string();
    cluster.kubectl(&["-n", "shop", "patch", "secret/breakerd", "--patch", &rotated]).well();
    let before = keyring();
    kubelet.helm(&["rollback", "1"]).well();
    assert_eq!(keyring(), before);
}

/// An upgrade without the check and without any value of the installation, and then an uninstall.
pub(crate) fn a_sidecar_starts_after_all_slips(cluster: &ControlPlane, kubelet: &mut Kubelet<'_>, application: &Value) {
    kubelet.helm(&["upgrade", &chart(), "--set", &format!("configCheck.enabled=false,{MISSPELT}")]).well();
    let isolated = cluster.get("shop", "networkpolicy/breakerd")["spec"]["podSelector"]["matchLabels"].take();
    assert!(!selects(&isolated, application), "{isolated}");
    kubelet.helm(&["uninstall"]).well();

    let pod = kubelet.run("shop", application, 0);
    pod.application().ctl(&["run", "pay", "--", "true"]).well();
    let status = pod.agent().ctl(&["status"]).well().out;
    assert!(status.contains("configuration is invalid") && status.contains("gossip running"), "{status}");
    assert_eq!(pod.object["spec"]["initContainers"][0]["startupProbe"], Value::Null);
}
