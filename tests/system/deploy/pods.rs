//! Runs the pods of a rendered chart as real processes, in place of a kubelet.
//!
//! Arguments, variables, mounts, user and probes come from the manifest. Each pod has a network namespace, its DNS
//! name, and a new address at every start. The network has no route to the outside.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use ampora_test_kit::{Process, source};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;
use tempfile::TempDir;

use super::chart::Release;
use super::{items, output, text};
use crate::AMPORA;

/// The maximum number of pods. A network namespace is created for each in advance.
const PODS: usize = 3;

pub(super) struct Pods {
    pub(super) release: Release,
    /// The Secrets that exist outside the release, by name and key.
    pub(super) secrets: Value,
    domain: &'static str,
    home: TempDir,
    /// The name of the bridge's network namespace. The names of the pods' namespaces start with it.
    network: String,
    /// The address and process of each running pod.
    running: BTreeMap<usize, (String, Process)>,
    start_count: u8,
}

fn ip(line: &str) {
    output(Command::new("ip").args(line.split(' '))).expect(line);
}

fn write(path: &Path, content: impl AsRef<[u8]>) {
    fs::create_dir_all(path.parent().expect("a parent")).unwrap();
    fs::write(path, content).unwrap();
}

impl Pods {
    pub(super) fn new(release: Release, domain: &'static str) -> Self {
        let home = TempDir::with_prefix("ampora-").unwrap();
        let network = home.path().file_name().expect("a name").display().to_string();
        ip(&format!("netns add {network}"));
        ip(&format!("-n {network} link add name hub up type bridge"));
        for pod in 0..PODS {
            let namespace = format!("{network}-{pod}");
            ip(&format!("netns add {namespace}"));
            ip(&format!("-n {network} link add pod{pod} up master hub type veth peer eth0 netns {namespace}"));
            ip(&format!("-n {namespace} link set eth0 up"));
            ip(&format!("-n {namespace} link set lo up"));
        }
        Self { release, secrets: Value::Null, domain, home, network, running: BTreeMap::new(), start_count: 0 }
    }

    pub(super) fn path(&self, pod: usize, name: &str) -> PathBuf {
        self.home.path().join(format!("{pod}/{name}"))
    }

    fn spec(&self) -> &Value {
        &self.release.spec("StatefulSet")["template"]["spec"]
    }

    pub(super) fn start(&mut self, pod: usize) {
        self.start_count += 1;
        let address = format!("192.0.2.{}", self.start_count);
        ip(&format!("-n {}-{pod} address flush eth0", self.network));
        ip(&format!("-n {}-{pod} address add {address}/24 dev eth0", self.network));
        self.write_volumes(pod);
        let log = File::create(self.path(pod, "log")).unwrap();
        let mut command = self.container_command(pod);
        command.args(items(&self.spec()["containers"][0]["args"]).iter().map(text));
        command.stdout(log.try_clone().unwrap()).stderr(log);
        self.running.insert(pod, (address, Process::spawn(&mut command)));
        self.publish_dns_names();
    }

    pub(super) fn kill(&mut self, pod: usize) {
        self.running.remove(&pod);
        self.publish_dns_names();
    }

    pub(super) fn lose_disk(&mut self, pod: usize) {
        self.kill(pod);
        fs::remove_dir_all(self.path(pod, "volume")).expect("a volume");
    }

    fn publish_dns_names(&self) {
        let set = self.release.spec("StatefulSet");
        let name = text(&set["serviceName"]);
        let service = &self.release.find("Service", name).unwrap()["spec"];
        // Without these settings, Kubernetes starts pods one by one and publishes DNS names only for ready pods.
        assert_eq!(set["podManagementPolicy"], "Parallel");
        assert!(service["clusterIP"] == "None" && service["publishNotReadyAddresses"] == true);
        let lines = self
            .running
            .iter()
            .map(|(pod, (address, _))| format!("{address} prod-ampora-{pod}.{name}.telemetry.svc.{}\n", self.domain));
        let hosts: String = lines.collect();
        for pod in 0..PODS {
            write(&self.path(pod, "root/etc/hosts"), &hosts);
        }
    }

    fn mount_path(&self, volume: &Value) -> &str {
        let mut mounts = items(&self.spec()["containers"][0]["volumeMounts"]).iter();
        text(&mounts.find(|mount| mount["name"] == volume["name"]).unwrap()["mountPath"])
    }

    pub(super) fn write_volumes(&self, pod: usize) {
        let group = self.spec()["securityContext"]["fsGroup"].to_string();
        let disk = self.path(pod, "volume");
        output(Command::new("install").args(["-d", "-m", "2770", "-g", &group]).arg(&disk)).expect("a volume");
        fs::create_dir_all(disk.join("lost+found")).unwrap();
        for volume in items(&self.spec()["volumes"]) {
            let (kind, name) = match volume["secret"]["secretName"].as_str() {
                Some(name) => ("Secret", name),
                None => ("ConfigMap", text(&volume["configMap"]["name"])),
            };
            let rendered = self.release.find(kind, name).map(|object| &object["data"]);
            for (key, value) in rendered.unwrap_or(&self.secrets[name]).as_object().expect(name) {
                let path = self.path(pod, &format!("root{}/{key}", self.mount_path(volume)));
                if kind == "Secret" && rendered.is_some() {
                    write(&path, BASE64_STANDARD.decode(text(value)).expect("Base64"));
                } else {
                    write(&path, text(value));
                }
            }
        }
    }

    fn container_command(&self, pod: usize) -> Command {
        let mut variables = BTreeMap::<&str, String>::new();
        for variable in items(&self.spec()["containers"][0]["env"]) {
            let value = if variable["valueFrom"]["fieldRef"]["fieldPath"] == "metadata.name" {
                format!("prod-ampora-{pod}")
            } else {
                let template = text(&variable["value"]).to_owned();
                variables
                    .iter()
                    .fold(template, |template, (name, value)| template.replace(&format!("$({name})"), value))
            };
            variables.insert(text(&variable["name"]), value);
        }
        let claim = &self.release.spec("StatefulSet")["volumeClaimTemplates"][0]["metadata"];
        let security = &self.spec()["securityContext"];
        let mut command = Command::new("ip");
        command
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin")
            .envs(variables)
            // This also creates a mount namespace.
            .args(["netns", "exec", &format!("{}-{pod}", self.network)])
            .arg(source("tests/deploy/container.sh"))
            .args([self.path(pod, "root"), self.path(pod, "volume")])
            .arg(self.mount_path(claim))
            .arg(format!("{}:{}", security["runAsUser"], security["runAsGroup"]))
            .arg(AMPORA.path());
        command
    }

    /// Runs `ampora` with the arguments in `line` inside a pod, like `kubectl exec`.
    pub(super) fn exec(&self, pod: usize, line: &str) -> Result<String, String> {
        output(self.container_command(pod).args(line.split(' ')))
    }

    /// Returns whether a probe of the manifest succeeds.
    pub(super) fn passes_probe(&self, pod: usize, probe: &str) -> bool {
        let container = &self.spec()["containers"][0];
        let get = &container[probe]["httpGet"];
        let port = items(&container["ports"]).iter().find(|port| port["name"] == get["port"]);
        let (address, port) = (&self.running[&pod].0, &port.expect("a port")["containerPort"]);
        let url = format!("{}://{address}:{port}{}", text(&get["scheme"]), text(&get["path"]));
        let line = format!("netns exec {}-{pod} curl --fail --insecure --noproxy * -m 5 {url}", self.network);
        output(Command::new("ip").args(line.split(' '))).is_ok()
    }

    /// Returns the output of a pod since its last start.
    pub(super) fn log(&self, pod: usize) -> String {
        fs::read_to_string(self.path(pod, "log")).unwrap_or_default()
    }
}

impl Drop for Pods {
    fn drop(&mut self) {
        self.running.clear();
        let delete = |name: &str| drop(output(Command::new("ip").args(["netns", "delete", name])));
        for pod in 0..PODS {
            delete(&format!("{}-{pod}", self.network));
            if std::thread::panicking() {
                eprintln!("--- pod {pod}\n{}", self.log(pod));
            }
        }
        delete(&self.network);
    }
}
