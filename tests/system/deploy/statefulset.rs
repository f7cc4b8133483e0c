//! The chart's pods form a single cluster, which survives the loss of any pod's disk.

use serde_json::{Value, json};

use super::chart::{EVERYTHING, MINIMAL, Release};
use super::pods::Pods;
use super::{items, wait_for};

/// Waits until the first `count` pods form a cluster that accepts writes.
///
/// Each pod must pass its probes and report exactly `count` members, all of them live voters.
fn wait_for_cluster(pods: &Pods, count: usize) {
    for pod in 0..count {
        for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
            wait_for(probe, || pods.passes_probe(pod, probe));
        }
        wait_for("all members are live voters", || {
            let status = pods.exec(pod, "cluster status -o json").unwrap();
            let status: Value = serde_json::from_str(&status).expect("JSON");
            let nodes = items(&status["nodes"]);
            nodes.len() == count && nodes.iter().all(|node| node["role"] == "voter" && node["live"] == true)
        });
    }
    wait_for("a write", || pods.exec(0, "admin enrollment create probe").is_ok());
}

/// Waits until a pod logs that it is waiting for its seeds because of `reason`, then checks that it is not ready.
fn assert_waiting_for_seeds(pods: &Pods, pod: usize, reason: &str) {
    wait_for(reason, || {
        let log = pods.log(pod);
        log.lines().any(|line| line.contains("waiting for its seeds") && line.contains(reason))
    });
    assert!(!pods.passes_probe(pod, "readinessProbe"));
}

#[test]
fn three_pods_keep_their_cluster_when_disks_are_lost() {
    let mut pods = Pods::new(Release::render(MINIMAL), "cluster.local");
    for pod in [2, 0, 1] {
        pods.start(pod);
    }
    wait_for_cluster(&pods, 3);
    pods.exec(1, "groups put kept --selector a=b").unwrap();
    for pod in [0, 2] {
        pods.lose_disk(pod);
        pods.start(pod);
        wait_for_cluster(&pods, 3);
        pods.exec(pod, "groups show kept").unwrap();
    }
    let audit = pods.exec(1, "admin audit list --limit 1000").unwrap();
    assert_eq!(audit.matches("node.remove").count(), 2, "{audit}");

    // The first pod must not create a second cluster while the other pods are down.
    pods.kill(1);
    pods.kill(2);
    pods.lose_disk(0);
    pods.start(0);
    assert_waiting_for_seeds(&pods, 0, "prod-ampora-2");
    pods.start(1);
    wait_for("a member without a quorum is alive", || pods.passes_probe(1, "startupProbe"));
    pods.start(2);
    wait_for_cluster(&pods, 3);
    pods.exec(0, "groups show kept").unwrap();

    pods.exec(0, "cluster backup save /var/lib/ampora/backup").unwrap();
    let backup = std::fs::read(pods.path(0, "volume/backup")).unwrap();

    // Two pods with empty disks must not outvote the only pod that still has the data.
    pods.lose_disk(0);
    pods.lose_disk(1);
    pods.start(0);
    pods.start(1);
    assert_waiting_for_seeds(&pods, 0, "no quorum");
    pods.exec(2, "groups show kept").unwrap();
    pods.exec(2, "admin audit list").unwrap();

    for pod in 0..3 {
        pods.lose_disk(pod);
    }
    // Restore the backup on the first pod. The backup records that node 1 was removed.
    pods.write_volumes(0);
    std::fs::write(pods.path(0, "root/backup"), backup).unwrap();
    pods.exec(0, "cluster backup restore /backup --data-dir /var/lib/ampora/data").unwrap();
    for pod in 0..3 {
        pods.start(pod);
    }
    wait_for_cluster(&pods, 3);
    pods.exec(1, "groups show kept").unwrap();
}

#[test]
fn one_pod_with_tls_scales_to_three_and_rejects_a_wrong_cluster_secret() {
    let release = Release::render(&format!("{EVERYTHING} --set replicas=1"));
    assert!(release.find("PodDisruptionBudget", "prod-ampora").is_none());
    let mut pods = Pods::new(release, "example.internal");
    let pair = rcgen::generate_simple_self_signed(["ampora.example.com".to_owned()]).unwrap();
    pods.secrets = json!({
        "own": {"secret": "a".repeat(32)},
        "certificate": {"tls.crt": pair.cert.pem(), "tls.key": pair.signing_key.serialize_pem()},
        "database": {"url": "postgres://ampora@127.0.0.1/absent"},
        "vault": {"key": format!("{}=", "A".repeat(43))},
        "provider": {"clientSecret": "client secret"},
    });
    pods.start(0);
    wait_for_cluster(&pods, 1);
    let link = pods.exec(0, "dashboard").unwrap();
    assert!(link.contains("https://ampora.example.com/"), "{link}");
    let file = pods.exec(0, "agents onboard --no-wait").unwrap();
    assert!(file.contains("wss://opamp.example.com"), "{file}");
    let settings = pods.exec(0, "serve --check").unwrap();
    for path in ["/run/ampora/secrets-key/key", "/run/ampora/oidc/clientSecret"] {
        assert!(settings.contains(path), "{settings}");
    }

    // Kubernetes adds the new pods before it restarts the first one with the new list of seeds.
    pods.release = Release::render(EVERYTHING);
    pods.start(1);
    pods.secrets["own"]["secret"] = json!("b".repeat(32));
    pods.start(2);
    assert_waiting_for_seeds(&pods, 2, "compare `cluster.secret`");
    pods.kill(2);
    pods.secrets["own"]["secret"] = json!("a".repeat(32));
    pods.start(2);
    wait_for_cluster(&pods, 3);
}
