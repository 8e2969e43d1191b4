//! etcd, the API server and the controllers of claims, Jobs and DaemonSets, on the loopback of a network namespace.

use std::fs;
use std::process::Command;

use breaker_tests::harness::{Ended, Folder, Space};
use breaker_tests::tidy::root;
use serde_json::{Value, json};

use crate::process::{Process, eventually, text};

pub(crate) struct ControlPlane {
    servers: Vec<Process>,
    space: Space,
    folder: Folder,
}

impl ControlPlane {
    pub(crate) fn start(space: &Space) -> Self {
        let mut plane = Self { servers: Vec::new(), space: space.clone(), folder: Folder::new() };
        plane.folder.write("tokens", "test,admin,admin,system:masters\n");
        plane.folder.write("kubeconfig", KUBECONFIG);
        Ended::of(plane.command("openssl").args(CERTIFICATE.split_whitespace())).well();
        plane.serve("etcd", "--listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379");
        plane.serve("kube-apiserver", &format!("{API_SERVER} --advertise-address {}", space.address()));
        eventually("the API server", || {
            plane.servers.iter_mut().for_each(Process::assert_running);
            plane.request("GET", "/readyz").code == 0
        });
        plane.serve("kube-controller-manager", CONTROLLERS);
        plane.serve("openssl", LOG_SERVER);
        let addresses = [json!({"type": "InternalIP", "address": space.address()})];
        let status = json!({"addresses": addresses, "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}}});
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "hooks"}, "status": status});
        plane.create("default", &node.to_string(), &[]).well();
        plane
    }

    /// Creates a namespace that enforces a Pod Security level.
    pub(crate) fn create_namespace(&self, name: &str, level: &str) {
        let metadata = json!({"name": name, "labels": {"pod-security.kubernetes.io/enforce": level}});
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}});
        self.create(name, &format!("{namespace}\n{account}"), &[]).well();
    }

    /// Defines a custom resource that accepts any fields.
    pub(crate) fn define(&self, group: &str, kind: &str) {
        let plural = format!("{}s", kind.to_lowercase());
        let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}")},
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
            },
        });
        self.create("default", &definition.to_string(), &[]).well();
        eventually("the new kind to be served", || self.kubectl(&["api-resources"]).out.contains(kind));
    }

    pub(crate) fn create(&self, namespace: &str, manifest: &str, flags: &[&str]) -> Ended {
        self.folder.write("manifest", manifest);
        self.kubectl(&[&["-n", namespace, "create", "-f", "manifest", "-o", "json"], flags].concat())
    }

    pub(crate) fn get(&self, namespace: &str, object: &str) -> Value {
        self.kubectl(&["-n", namespace, "get", object, "-o", "json"]).well().json()
    }

    pub(crate) fn kubectl(&self, words: &[&str]) -> Ended {
        Ended::of(self.command("kubectl").arg("--warnings-as-errors").args(words))
    }

    /// Calls the API server directly, which is cheaper than kubectl.
    pub(crate) fn request(&self, method: &str, path: &str) -> Ended {
        let flags = ["--fail", "--cacert", "cert.pem", "--oauth2-bearer", "test", "--request", method];
        Ended::of(self.command("curl").args(flags).arg(format!("https://127.0.0.1:6443{path}")))
    }

    /// Runs a verb on the release `breakerd`.
    pub(crate) fn helm(&self, namespace: &str, words: &[&str]) -> Ended {
        Ended::of(self.command("helm").args([words[0], "-n", namespace, "breakerd"]).args(&words[1..]))
    }

    pub(crate) fn set_status(&self, pod: &Value, status: &Value) -> Ended {
        let (namespace, name) = (text(&pod["metadata"]["namespace"]), text(&pod["metadata"]["name"]));
        let patch = json!({"status": status}).to_string();
        self.kubectl(&["-n", namespace, "patch", "pod", name, "--subresource=status", "--patch", &patch])
    }

    /// Binds a pod to the node whose logs the API server can read, and publishes the log of its first container.
    pub(crate) fn publish_log(&self, pod: &Value, log: &str) {
        let (namespace, name) = (text(&pod["metadata"]["namespace"]), text(&pod["metadata"]["name"]));
        let directory = self.folder.join(&format!("containerLogs/{namespace}/{name}"));
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join(text(&pod["spec"]["containers"][0]["name"])), log).unwrap();
        let binding =
            json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"name": "hooks"}});
        self.create(namespace, &binding.to_string(), &[]).well();
    }

    fn serve(&mut self, program: &str, flags: &str) {
        let log = self.folder.join(&format!("{program}.log"));
        self.servers.push(Process::start(self.command(program).args(flags.split_whitespace()), log));
    }

    fn command(&self, program: &str) -> Command {
        let mut command = self.space.command(program.as_ref());
        command.current_dir(self.folder.path());
        command.env("HOME", self.folder.path()).env("KUBECONFIG", self.folder.join("kubeconfig"));
        command
    }
}

pub(crate) fn chart() -> String {
    root().join("agent/packaging/chart").display().to_string()
}

/// Serves files at the kubelet's port.
const LOG_SERVER: &str = "s_server -WWW -accept 10250 -cert cert.pem -key key.pem";

const CERTIFICATE: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem
    -subj /CN=kubernetes -addext subjectAltName=IP:127.0.0.1";

const API_SERVER: &str = "--etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --token-auth-file tokens
    --tls-cert-file cert.pem --tls-private-key-file key.pem --service-cluster-ip-range 10.96.0.0/24
    --service-account-key-file cert.pem --service-account-signing-key-file key.pem
    --service-account-issuer https://127.0.0.1:6443 --watch-cache=false";

const CONTROLLERS: &str = "--kubeconfig kubeconfig
    --controllers persistentvolume-binder-controller,job-controller,daemonset-controller
    --pvclaimbinder-sync-period 1s --leader-elect=false --secure-port 0";

const KUBECONFIG: &str = "
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: 'https://127.0.0.1:6443', certificate-authority: cert.pem}}]
users: [{name: test, user: {token: test}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
";
