//! Runs admitted pods as kubelets would, and serves the headless Service's name as the cluster's DNS would.
//!
//! It applies arguments, variables, users, capabilities, volumes and probes, but no resource limit or seccomp profile.
//! A node is a directory for host paths. An application's image is this machine's `/usr`, with the image's `breakerctl`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::net::IpAddr;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::thread;

use breaker_tests::harness::{Ended, Folder, Network, Space};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::container::{Container, bind_mount};
use crate::control_plane::ControlPlane;
use crate::image::Image;
use crate::process::{Process, eventually, items, text};

pub(crate) struct Kubelet<'a> {
    network: &'a Network,
    cluster: &'a ControlPlane,
    image: Image,
    release_namespace: &'a str,
    /// The release's Service, while it has one.
    service: Option<Value>,
    endpoints: BTreeSet<IpAddr>,
    dns: Process,
    /// The number of pods so far. Each gets a new address.
    started: usize,
    folder: Folder,
}

pub(crate) struct Pod {
    pub(crate) object: Value,
    space: Space,
    containers: BTreeMap<String, Container>,
}

impl<'a> Kubelet<'a> {
    pub(crate) fn start(network: &'a Network, cluster: &'a ControlPlane, release_namespace: &'a str) -> Self {
        let (folder, server) = (Folder::new(), network.host(0));
        let search = format!("search {release_namespace}.svc.cluster.local svc.cluster.local cluster.local");
        folder.write("resolv.conf", format!("nameserver {}\n{search}\noptions ndots:5\n", server.address()));
        let mut dnsmasq = server.command("dnsmasq".as_ref());
        dnsmasq.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/cluster.local/"]);
        let dns = Process::start(dnsmasq.arg("--addn-hosts").arg(folder.write("records", "")), folder.join("dns.log"));
        eventually("DNS", || fs::read_to_string(folder.join("dns.log")).unwrap().contains("records"));
        let (image, endpoints) = (Image::unpack(folder.path()), BTreeSet::new());
        Self { network, cluster, image, release_namespace, service: None, endpoints, dns, started: 0, folder }
    }

    /// Runs a verb on the release, and meanwhile the pods of its hooks.
    pub(crate) fn helm(&mut self, words: &[&str]) -> Ended {
        let (cluster, namespace) = (self.cluster, self.release_namespace);
        let of_jobs = format!("/api/v1/namespaces/{namespace}/pods?labelSelector=job-name");
        let ended = thread::scope(|scope| {
            let helm = scope.spawn(|| cluster.helm(namespace, words));
            eventually("Helm to end", || {
                let pods = cluster.request("GET", &of_jobs).well().json();
                items(&pods["items"])
                    .filter(|pod| pod["status"]["phase"] == "Pending")
                    .for_each(|pod| self.run_hook(pod));
                helm.is_finished()
            });
            helm.join().unwrap()
        });
        // No garbage collector runs.
        cluster.request("DELETE", &of_jobs).well();
        self.service = items(&cluster.get(namespace, "services")["items"]).next().cloned();
        self.publish_endpoints();
        ended
    }

    fn run_hook(&self, object: &Value) {
        let pod = Pod { object: object.clone(), space: self.network.host(0).clone(), containers: BTreeMap::new() };
        let mut container = self.start_container(&pod, &object["spec"]["containers"][0], &self.sync_volumes(&pod));
        let (has_succeeded, log) = container.wait_for_exit();
        self.cluster.publish_log(object, &log);
        self.cluster.set_status(object, &json!({"phase": if has_succeeded { "Succeeded" } else { "Failed" }})).well();
    }

    /// Submits a pod to the API server, and starts its containers in order.
    pub(crate) fn run(&mut self, namespace: &str, template: &Value, node: usize) -> Pod {
        self.started += 1;
        let space = self.network.host(self.started).clone();
        let mut object =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": template["metadata"], "spec": template["spec"]});
        object["metadata"]["name"] = json!(format!("pod-{}", self.started));
        object["spec"]["nodeName"] = json!(format!("node-{node}"));
        let mut object = self.cluster.create(namespace, &object.to_string(), &[]).well().json();
        object["status"]["podIP"] = json!(space.address());
        if self.service.as_ref().is_some_and(|service| selects(&service["spec"]["selector"], &object)) {
            self.endpoints.insert(space.address());
            self.publish_endpoints();
        }

        let mut pod = Pod { object, space, containers: BTreeMap::new() };
        let volumes = self.sync_volumes(&pod);
        for list in ["initContainers", "containers"] {
            for spec in items(&pod.object["spec"][list]) {
                let mut container = self.start_container(&pod, spec, &volumes);
                if list == "initContainers" && spec["restartPolicy"] != "Always" {
                    container.wait_for_success();
                } else {
                    container.wait_for_start(|| pod.passes_probes(spec));
                    pod.containers.insert(text(&spec["name"]).to_owned(), container);
                }
            }
        }
        pod
    }

    /// Stops a pod that has an agent. A sidecar stops last.
    pub(crate) fn delete(&mut self, mut pod: Pod) {
        let agent = pod.containers.remove("breakerd").unwrap();
        pod.containers.clear();
        agent.stop();
        self.endpoints.remove(&pod.space.address());
        self.publish_endpoints();
    }

    /// Creates or updates the pod's volumes, and returns their directories by name.
    pub(crate) fn sync_volumes(&self, pod: &Pod) -> BTreeMap<String, PathBuf> {
        let volumes = items(&pod.object["spec"]["volumes"]);
        volumes.map(|volume| (text(&volume["name"]).to_owned(), self.sync_volume(pod, volume))).collect()
    }

    fn sync_volume(&self, pod: &Pod, volume: &Value) -> PathBuf {
        let get = |kind: &str, name: &Value| self.cluster.get(pod.namespace(), &format!("{kind}/{}", text(name)));
        if let Some(claim) = volume.get("persistentVolumeClaim") {
            let claim = get("pvc", &claim["claimName"]);
            return self.sync_volume(pod, &get("pv", &claim["spec"]["volumeName"])["spec"]);
        }
        if let Some(host_path) = volume.get("hostPath") {
            return self.directory(&format!("{}{}", pod.field("spec.nodeName"), text(&host_path["path"])));
        }
        let directory = self.directory(&format!("{}/{}", pod.field("metadata.name"), text(&volume["name"])));
        if let Some(source) = volume.get("configMap") {
            for (name, content) in get("configmap", &source["name"])["data"].as_object().unwrap() {
                pod.project(&directory.join(name), text(content), source);
            }
        } else if let Some(projected) = volume.get("projected") {
            for secret in items(&projected["sources"]).map(|source| &source["secret"]) {
                for item in items(&secret["items"]) {
                    let decoded = format!("--template={{{{index .data {} | base64decode}}}}", item["key"]);
                    let words = ["-n", pod.namespace(), "get", "secret", text(&secret["name"]), &decoded];
                    let content = self.cluster.kubectl(&words).well().out;
                    pod.project(&directory.join(text(&item["path"])), &content, projected);
                }
            }
        } else {
            assert!(volume["emptyDir"].is_object(), "unsupported: {volume}");
            fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
        }
        directory
    }

    fn start_container(&self, pod: &Pod, spec: &Value, volumes: &BTreeMap<String, PathBuf>) -> Container {
        let mut mounts = vec![bind_mount(&self.folder.join("resolv.conf"), "/etc/resolv.conf", "ro")];
        for mount in items(&spec["volumeMounts"]) {
            let access = if mount["readOnly"] == true { "ro" } else { "rw" };
            mounts.push(bind_mount(&volumes[text(&mount["name"])], text(&mount["mountPath"]), access));
        }
        let (files, config) = if spec["name"] == "web" {
            let system = ["/usr", "/bin", "/lib", "/lib64"].into_iter().filter(|path| Path::new(path).exists());
            mounts.extend(system.map(|path| bind_mount(path.as_ref(), path, "ro")));
            mounts.push(bind_mount(&self.image.files.join("usr/local/bin"), "/opt", "ro"));
            (self.directory("application"), json!({"Entrypoint": ["sleep", "1h"], "Env": ["PATH=/opt:/usr/bin:/bin"]}))
        } else {
            assert_eq!(spec["image"], self.image.reference);
            (self.image.files.clone(), self.image.config.clone())
        };
        let root = json!({"path": files, "readonly": spec["securityContext"]["readOnlyRootFilesystem"] == true});
        Container::start(&pod.space, &pod.process(spec, &config), &root, mounts)
    }

    fn publish_endpoints(&self) {
        let mut records = Vec::new();
        if let Some(service) = &self.service {
            assert_eq!(service["spec"]["clusterIP"], "None");
            let name = format!("{}.{}.svc.cluster.local", text(&service["metadata"]["name"]), self.release_namespace);
            records.extend(self.endpoints.iter().map(|address| format!("{address} {name}\n")));
        }
        self.folder.write("records", records.concat());
        kill_process(Pid::from_child(&self.dns.child), Signal::HUP).unwrap();
    }

    fn directory(&self, name: &str) -> PathBuf {
        let directory = self.folder.join(name);
        fs::create_dir_all(&directory).unwrap();
        directory
    }
}

impl Pod {
    pub(crate) fn agent(&self) -> &Container {
        &self.containers["breakerd"]
    }

    pub(crate) fn application(&self) -> &Container {
        &self.containers["web"]
    }

    pub(crate) fn namespace(&self) -> &str {
        self.field("metadata.namespace")
    }

    /// Sends a request to the agent over the pod's loopback, where `kubectl port-forward` connects.
    pub(crate) fn loopback(&self, path: &str, flags: &[&str]) -> Ended {
        self.curl(&format!("http://127.0.0.1:7374{path}"), flags)
    }

    fn passes_probes(&self, container: &Value) -> bool {
        let probes = ["startupProbe", "livenessProbe", "readinessProbe"];
        probes.iter().filter_map(|probe| container[probe].get("httpGet")).all(|get| {
            self.curl(&format!("http://{}:{}{}", self.space.address(), get["port"], text(&get["path"])), &[]).code == 0
        })
    }

    fn curl(&self, url: &str, flags: &[&str]) -> Ended {
        Ended::of(self.space.command("curl".as_ref()).args(["-fsS", "--max-time", "20", url]).args(flags))
    }

    /// Translates a container and its image's configuration into a process of the OCI runtime specification.
    fn process(&self, container: &Value, image: &Value) -> Value {
        let mut env: Vec<String> = items(&image["Env"]).map(|pair| text(pair).to_owned()).collect();
        for variable in items(&container["env"]) {
            let field = || self.field(text(&variable["valueFrom"]["fieldRef"]["fieldPath"]));
            let mut value = variable["value"].as_str().unwrap_or_else(field).to_owned();
            for (name, earlier) in env.iter().filter_map(|pair| pair.split_once('=')) {
                value = value.replace(&format!("$({name})"), earlier);
            }
            env.push(format!("{}={value}", text(&variable["name"])));
        }
        let security = &container["securityContext"];
        assert_eq!(security["capabilities"]["drop"], json!(["ALL"]));
        let added: Vec<String> =
            items(&security["capabilities"]["add"]).map(|name| format!("CAP_{}", text(name))).collect();
        json!({
            "args": items(&image["Entrypoint"]).chain(items(&container["args"])).collect::<Vec<_>>(),
            "env": env,
            "cwd": "/",
            "user": {"uid": security["runAsUser"], "gid": security["runAsGroup"], "additionalGids": self.fs_group().as_slice()},
            "capabilities": {"bounding": added, "permitted": added, "effective": added},
            "noNewPrivileges": security["allowPrivilegeEscalation"] == false,
        })
    }

    /// Replaces a file of a ConfigMap or a Secret.
    fn project(&self, path: &Path, content: &str, source: &Value) {
        let new = path.with_extension("new");
        fs::write(&new, content).unwrap();
        let mode = source["defaultMode"].as_u64().unwrap().try_into().unwrap();
        fs::set_permissions(&new, Permissions::from_mode(mode)).unwrap();
        chown(&new, None, self.fs_group()).unwrap();
        fs::rename(new, path).unwrap();
    }

    fn fs_group(&self) -> Option<u32> {
        self.object["spec"]["securityContext"]["fsGroup"].as_u64().map(|group| group.try_into().unwrap())
    }

    /// A field of the downward API.
    fn field(&self, path: &str) -> &str {
        text(path.split('.').fold(&self.object, |object, key| &object[key]))
    }
}

/// Whether a pod, or its template, has all these labels.
pub(crate) fn selects(labels: &Value, pod: &Value) -> bool {
    labels.as_object().unwrap().iter().all(|(name, value)| pod["metadata"]["labels"][name] == *value)
}
